import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { PeerCertificate } from '../../base/host.ts'
import { Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { fingerprintOf } from '../../base/platform/identity/parsed-certificate.ts'
import type { CertificateRefusal } from '../../clients/monitoring/certificate-refusal.ts'
import type { RefusalReport } from '../../clients/monitoring/events.ts'
import type { PendingChanges } from './changes.ts'
import { rowRefusalOf } from './connections.ts'
import type { DeviceContext } from './context.ts'
import { settingsFor } from './groups.ts'
import { boundedName, deviceKey } from './keys.ts'
import { isAssignedId } from '../../sessions/client-key.ts'
import { isLibraryId } from './nameless-ids.ts'
import type { RowConnection } from './row.ts'

/** These say nothing about the device. */
const harmless = new Set<Reason>([
  Reason.serverShuttingDown,
  Reason.serverMoved,
  Reason.useAnotherServer,
  Reason.sessionTakenOver,
])

/**
 * Notes a refused CONNECT in the row that it concerns.
 *
 *   the client has logged in, or has the id and user of a device    that device
 *   only the user is known                                          the row with the user's name, so strangers add one row at most
 *   otherwise                                                       none
 */
export function noteRefusal(
  context: DeviceContext,
  changes: PendingChanges,
  client: MqttClient,
  report: RefusalReport,
  reason: Reason,
  onRejected: (key: string) => void,
): void {
  if (harmless.has(reason) || client.isTool) return
  const { users, table, clock, settings } = context
  const { clientId, isIdentified = false } = client
  const user = (isIdentified ? client.username : (report.user ?? client.username)) || undefined
  const listed = user === undefined ? undefined : users.get(user)
  const tenant = client.topicPrefix?.tenant ?? listed?.tenant
  const keyOf = (id: string): string => deviceKey({ id, user, tenant })
  const connectionOf = (id: string): RowConnection | undefined =>
    changes.get(keyOf(id))?.connection ?? table.get(keyOf(id))?.connection
  const ofUser = user === undefined ? undefined : connectionOf(user)
  const { isListed, identifyBy } = settingsFor(settings, listed?.groups ?? ofUser?.groups ?? [])
  if (!isListed) return

  const note = (id: string, isOwn: boolean): void => {
    const revoked = revokedCertificateOf(client, report)
    if (revoked && hasOtherCredentials(connectionOf(id), revoked)) return
    const change = changes.open(keyOf(id))
    if (change === undefined) return
    if (listed) change.account ||= users.accountOf(user!)
    change.refusal = rowRefusalOf(client, report, Math.floor(clock.wall()), isOwn)
    if (isOwn || !connectionOf(id)) onRejected(keyOf(id))
  }
  const hasOwnRow = clientId !== '' && !isAssignedId(clientId) && (user === undefined || identifyBy === 'client')
  if (hasOwnRow && ((isIdentified && !(user && isLibraryId(clientId))) || connectionOf(clientId))) note(clientId, true)
  // The report names a user only if it exists, perhaps in a database.
  else if (user !== undefined && (isIdentified || listed || ofUser || report.user === clientId))
    note(user, isIdentified || (ofUser?.client || user) === boundedName(clientId))
}

/** A handshake without a client ID concerns at most this many devices of a user, which bounds the work for it. */
const maxDevicesOfCertificate = 100

/**
 * Notes a rejected certificate in the rows of the user that it names.
 *
 *   the client ID is that of a device                              that device
 *   devices have last connected with this certificate              those
 *   the user has one device                                        that device
 *   otherwise                                                      the row with the user's name, so a certificate adds one row at most
 */
export function noteCertificateRefusal(
  { users, table, clock, settings }: DeviceContext,
  changes: PendingChanges,
  refusal: CertificateRefusal,
  onRejected: (key: string) => void,
): void {
  const { user, clientId, certificate } = refusal
  const listed = users.get(user)
  const owner = { user, tenant: listed?.tenant }
  const userKey = deviceKey({ id: user, ...owner })
  const devices = new Map<string, RowConnection>()
  const add = (key: string): boolean => {
    const connection = changes.lastConnection(key)
    if (connection) devices.set(key, connection)
    return connection !== undefined
  }
  if (!clientId || !add(deviceKey({ id: clientId, ...owner }))) {
    add(userKey)
    let left = maxDevicesOfCertificate
    for (const key of table.index.otherIdsOf(owner))
      if (left-- > 0) add(key)
      else break
  }
  const [first] = devices.values()
  const { isListed, identifyBy } = settingsFor(settings, listed?.groups ?? first?.groups ?? [])
  if (!isListed) return

  const fromMs = certificate.isProxied ? Infinity : Date.parse(certificate.valid_from)
  const fingerprint = rowFingerprintOf(certificate)
  const isRevoked = refusal.remedy === remedies.bannedCertificate || refusal.remedy === remedies.revoked
  let keys = [...devices.keys()]
  if (keys.length > 1) keys = keys.filter((key) => fingerprint && devices.get(key)!.fingerprint === fingerprint)
  if (keys.length === 0 || identifyBy === 'user') keys = [userKey]
  for (const key of keys) {
    if (isRevoked && hasOtherCredentials(changes.lastConnection(key), certificate)) continue
    const change = changes.open(key)
    if (change === undefined) return
    if (listed) change.account ||= users.accountOf(user)
    // Whoever still uses a certificate that the device has replaced is somebody else.
    const isReplaced = (devices.get(key)?.certificate?.fromMs ?? 0) > fromMs
    change.refusal = rowRefusalOf(refusal, refusal, Math.floor(clock.wall()), !isReplaced)
    if (!isReplaced) onRejected(key)
  }
}

/** The client's certificate, if a ban of its fingerprint or a CRL has revoked it. */
function revokedCertificateOf({ transport }: MqttClient, { remedy }: RefusalReport): PeerCertificate | undefined {
  if (remedy === remedies.bannedCertificate) return transport.certificate
  const rejected = transport.rejectedCertificate
  return rejected?.fault === 'CERT_REVOKED' ? rejected.ifSigned() : undefined
}

/**
 * Whether a device is known to have last connected without this certificate. A stolen unit keeps retrying with its revoked
 * certificate, which says nothing about its replacement. The dates do not tell them apart, because a spare unit can be the older one.
 */
function hasOtherCredentials(last: RowConnection | undefined, certificate: PeerCertificate): boolean {
  if (last?.authentication === undefined) return false
  return last.certificate === undefined || last.fingerprint !== rowFingerprintOf(certificate)
}

function rowFingerprintOf({ raw }: PeerCertificate): string | undefined {
  return raw && Buffer.from(fingerprintOf(raw), 'hex').toString('base64url')
}
