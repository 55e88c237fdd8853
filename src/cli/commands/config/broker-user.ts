import { type Stats, statSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import type { Config } from '../../../node/config/config.ts'
import { checkWritableDirectory } from '../../../base/platform/files/write-access.ts'
import { asUser, idsOfUser } from '../../../base/platform/process/system-user.ts'
import { attempt } from '../../../base/util/attempt.ts'

/**
 * The user who will run the broker, who need not be the one who checks its configuration.
 *
 *   self       the current user
 *   named      root checks, and the key `user` names the user
 *   owner      root checks, and another user has created the store
 *   presumed   root checks, and another user owns a data directory that has no store yet
 *   other      an ordinary user checks the broker of someone else, and cannot act as that user
 */
export interface BrokerUser {
  readonly kind: 'self' | 'named' | 'owner' | 'presumed' | 'other'
  /** The name or id, unless `kind` is `self`. */
  readonly name?: string
  /** Runs a synchronous action with the user's file access, if this process may. */
  readonly run: <T>(action: () => T) => T
}

type Ids = Pick<Stats, 'uid' | 'gid'>

const self: BrokerUser = { kind: 'self', run: (action) => action() }

/** The directories that systemd creates for the service of the Debian package. */
export const serviceDirectories: readonly string[] = ['/var/lib/godwit', '/var/log/godwit', '/run/godwit']

export function brokerUserOf({ user, data, store }: Config): BrokerUser {
  const uid = process.geteuid?.()
  if (uid === undefined) return self
  if (uid === 0 && user !== undefined)
    return (
      actingAs(
        'named',
        attempt(() => idsOfUser(user)),
      ) ?? self
    )
  const directory = store && attempt(() => statSync(data))
  if (!directory) return self
  const storeFile = attempt(() => statSync(join(data, 'store.json')))
  const owner = storeFile ?? directory
  if (owner.uid === uid) return self
  if (uid === 0) {
    const found = actingAs(storeFile ? 'owner' : 'presumed', owner)
    // A user who cannot reach the data directory sees the files under other paths, as in a container.
    return found?.run(() => attempt(() => statSync(data))) ? found : self
  }
  const isWritable = attempt(() => (checkWritableDirectory(data), true))
  // An empty directory of root is a volume that nobody has handed over to the broker.
  const isUnclaimed = owner.uid === 0 && !storeFile && (directory.mode & 0o001) !== 0
  return isWritable || isUnclaimed ? self : { ...self, kind: 'other', name: String(owner.uid) }
}

/** Undefined: root lacks the capability to change its user. */
function actingAs(kind: BrokerUser['kind'], ids: Ids | undefined): BrokerUser | undefined {
  if (ids === undefined) return undefined
  const run: BrokerUser['run'] = (action) => asUser(ids.uid, ids.gid, action)
  const name = attempt(() => run(() => attempt(() => userInfo().username) ?? String(ids.uid)))
  return name === undefined ? undefined : { kind, name, run }
}

/** Whether the start is sure to be denied access to a path that `BrokerUser.run` was denied. Call it outside `run`. */
export function isDenialCertain({ kind }: BrokerUser, path: string, access: 'read' | 'write'): boolean {
  if (kind !== 'owner') return kind === 'self' || kind === 'named'
  // A service can have supplementary groups that the user database does not list.
  const stats = attempt(() => statSync(path))
  return stats === undefined || stats.gid === 0 || (stats.mode & (access === 'read' ? 0o040 : 0o020)) === 0
}
