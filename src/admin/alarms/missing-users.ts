import { timeText } from '../../base/platform/host.ts'
import { type AlarmCause, shortened } from './alarm.ts'
import { plural } from '../../base/util/quantities.ts'

/** The users that have disappeared from the files of a node, and are not deleted yet. */
export interface MissingUsers {
  readonly count: number
  /** The name of one of them. */
  readonly example: string
  /** All files of users, because a start cannot tell which one has had a user. */
  readonly files: readonly string[]
  /** Wall time. None is deleted earlier. Undefined: they are kept, because they may log in by another method. */
  readonly deletionMs: number | undefined
  /** Whether their certificates and pre-shared keys still authenticate. Undefined: neither method is configured. */
  readonly proofs?: 'accepted' | 'rejected' | undefined
}

const remedy =
  'restore the correct file and run godwit config reload; if the users were removed on purpose, delete them with godwit users rm --missing'

const withProofs = {
  accepted: {
    outcome: '; their passwords are rejected, but their certificates and pre-shared keys still authenticate',
    remedy: `${remedy}, which keeps the sessions of devices that have connected with a certificate or key; to lock out a certificate, run godwit devices revoke ID`,
  },
  rejected: {
    outcome: '; their passwords, certificates and pre-shared keys are rejected, and their sessions are kept',
    remedy: `${remedy}; to move a user to certificates, keep it in a users file or the built-in database, and run godwit users passwd NAME --certificate`,
  },
}

export function missingUsersAlarms(missing: MissingUsers | undefined): AlarmCause[] {
  if (missing === undefined) return []
  const { count, example, files, deletionMs, proofs } = missing
  const name = JSON.stringify(shortened(example))
  const who = count === 1 ? `user ${name} is` : `${plural(count, 'user')}, such as ${name}, are`
  const where = files.map(shortened).join(' or ') || 'a former users file'
  const outcome =
    deletionMs === undefined
      ? '; their passwords in the file are rejected, other authentication methods may still accept them, and their sessions are kept'
      : `, and cannot authenticate; sessions are kept until ${timeText(deletionMs)}`
  return [
    {
      alarm: 'users-missing',
      ...(files[0] !== undefined && { names: { file: shortened(files[0]) } }),
      text: `${who} missing from ${where}${proofs ? withProofs[proofs].outcome : outcome}`,
      remedy: proofs ? withProofs[proofs].remedy : remedy,
    },
  ]
}
