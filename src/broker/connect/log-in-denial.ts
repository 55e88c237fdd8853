import type { DenyingSource } from '../../clients/access/identity.ts'
import { MqttError, Reason, temporary } from '../../base/message/reason.ts'
import type { Remedy } from '../../base/message/remedy.ts'
import { remedies } from '../../base/message/remedies.ts'
import { handshakeRemedy } from '../../base/platform/tls/handshake-remedy.ts'

export interface LogInDenial {
  /** The cause, for the operator. */
  readonly denied: string
  /** The credentials could not be checked, so the client may try again without delay. */
  readonly busy?: boolean | undefined
  /** Busy because too many checks are waiting. */
  readonly isOverload?: boolean | undefined
  /** The database of the users does not answer. */
  readonly unavailable?: boolean | undefined
  /** Undefined: no source knew the credentials. */
  readonly by: DenyingSource | undefined
  /** The credentials of this user were right, but the user may not log in. */
  readonly verifiedUser?: string
  /** The user has disappeared from a file, and its sessions are still kept. */
  readonly isMissing?: boolean
  /** Why the client's optional certificate was ignored. */
  readonly certificateFault?: string | undefined
}

const sourceNames: Record<DenyingSource, string> = {
  users: 'users file or built-in database',
  mosquitto: 'Mosquitto password file',
  jwt: 'JWT',
  certificate: 'client certificate',
  scram: 'SCRAM',
  http: 'HTTP service',
  sql: 'SQL database',
  psk: 'pre-shared key',
  'host-program': 'host application',
}

/**
 * The error that ends a denied log-in.
 * @param claimedUser the name that the client has sent
 * @param knownUser that name if such a user exists
 */
export function logInError(
  denial: LogInDenial,
  claimedUser: string | undefined,
  knownUser: string | undefined,
): MqttError {
  const { denied, busy, unavailable, by, certificateFault } = denial
  const wrongCredentials = claimedUser === undefined ? Reason.notAuthorized : Reason.badUserNameOrPassword
  const notChecked = unavailable ? Reason.serverUnavailable : Reason.serverBusy
  const ignored = certificateFault === undefined ? '' : `; the client certificate was ignored: ${certificateFault}`
  const detail = `authentication failed: ${denied}${by === undefined ? '' : ` (${sourceNames[by]})`}`
  const why = detail + ignored
  // The client gets the same text in all cases, so that it cannot learn which part was wrong.
  const error =
    busy || unavailable
      ? temporary(new MqttError(notChecked, 'MQTT-3.1.4-2', why, 'try again later'))
      : new MqttError(wrongCredentials, 'MQTT-3.1.4-2', why, 'not authorized')
  // After a restart, all clients of the node authenticate at once.
  const mayBeRestart = denial.isOverload
  const remedy = remedyOf({ ...denial, certificateFault: undefined }, claimedUser, knownUser)
  const facts =
    ignored === ''
      ? { remedy }
      : { remedy: remedyOf(denial, claimedUser, knownUser), withoutCertificate: { detail, remedy } }
  return error.with({ user: knownUser, mayBeRestart, ...facts })
}

/** Whether another program has the users, so that the broker cannot know which of them exist. */
export function isCheckedElsewhere({ by }: LogInDenial): boolean {
  return by === 'http' || by === 'host-program'
}

function remedyOf(
  { busy, unavailable, by, verifiedUser, isMissing, certificateFault }: LogInDenial,
  claimedUser: string | undefined,
  knownUser: string | undefined,
): Remedy {
  if (verifiedUser !== undefined) return remedies.userSettings
  if (by === 'http') return remedies.httpService
  if (unavailable) return remedies.sqlDatabase
  if (by === 'sql' && !busy) return remedies.sqlUser
  if (by === 'jwt') return remedies.token
  if (by === 'certificate') return remedies.certificate
  if (busy) return remedies.logInsWait
  if (by === undefined && certificateFault !== undefined) return handshakeRemedy(certificateFault)
  if (knownUser !== undefined) return remedies.password
  if (isMissing) return remedies.missingUser
  return claimedUser === undefined ? remedies.noCredentials : remedies.unknownUser
}
