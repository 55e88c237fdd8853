import { closeSync, openSync, statSync } from 'node:fs'
import { userInfo } from 'node:os'
import { resolve } from 'node:path'
import type { Config } from '../../../node/config/config.ts'
import { asUser } from '../../../base/platform/process/system-user.ts'
import { attempt } from '../../../base/util/attempt.ts'

export interface UnreadableFile {
  readonly file: string
  readonly message: string
  readonly advice: string
}

/** systemd gives the service access to its credentials at each start. */
const credentialsFolder = '/run/credentials/'

/**
 * For a check by root, who can read everything: the files that the user of the broker cannot read. That user is assumed to be
 * the owner of the data directory, and a service can have further groups, so only `isDenialCertain` justifies an error.
 * @param loaded the files that were read for the configuration
 */
export function unreadableFiles(config: Config, loaded: readonly string[]): readonly UnreadableFile[] {
  const data = resolve(config.data)
  const owner = attempt(() => statSync(data))
  // With the key `user`, root starts the broker and reads the files.
  if (process.geteuid?.() !== 0 || !owner || owner.uid === 0 || config.user !== undefined) return []
  const files = filesOfStart(config, loaded)
  // A user who cannot reach the data directory sees the files under other paths, as in a container.
  const find = (): UnreadableFile[] =>
    isDenied(data) ? [] : files.filter(isDenied).map((file) => describe(file, owner.uid))
  // Root may lack the capability to change its user.
  return attempt(() => asUser(owner.uid, owner.gid, find)) ?? []
}

function filesOfStart({ file, admin, cluster }: Config, loaded: readonly string[]): string[] {
  const tokens = [admin?.tokenFile, ...(admin?.tokens ?? []).map((token) => token.file)]
  const named = [...loaded, ...(file?.converted?.included ?? []), ...tokens, cluster?.directory]
  const paths = new Set(named.filter((path) => path !== undefined).map((path) => resolve(path)))
  return [...paths].filter((path) => !path.startsWith(credentialsFolder) && isStored(path))
}

/** False for a token that the start creates, and for a pipe, whose opening can block. */
function isStored(path: string): boolean {
  const stats = attempt(() => statSync(path))
  return stats !== undefined && (stats.isFile() || stats.isDirectory())
}

/** Opens the file, because `access` checks for the real user instead of the effective one. */
function isDenied(path: string): boolean {
  try {
    closeSync(openSync(path, 'r'))
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES'
  }
}

/** Call it as that user, who cannot even find a file in a closed directory. */
function describe(file: string, uid: number): UnreadableFile {
  const user = attempt(() => userInfo().username) ?? uid
  const stats = attempt(() => statSync(file))
  const chown = stats?.isDirectory() ? 'chown -R' : 'chown'
  return {
    file,
    message: `user ${user}, who owns the data directory, cannot read it, so the broker cannot start as that user`,
    advice: stats
      ? `give that user access, for example with ${chown} ${user} ${file}`
      : 'let that user enter the directories on its path, or copy it to another directory',
  }
}
