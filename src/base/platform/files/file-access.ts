import type { Stats } from 'node:fs'
import { isWindows, tryReadText } from './file-system.ts'

/** User and groups of a process, for file permissions. */
export interface ProcessOwner {
  readonly user: number
  readonly groups: readonly number[]
}

/** Undefined on systems without file modes. */
function thisProcess(): ProcessOwner | undefined {
  const { geteuid, getegid, getgroups } = process
  if (!geteuid || !getegid || !getgroups) return undefined
  return { user: geteuid(), groups: [getegid(), ...getgroups()] }
}

/** The group of the container image, and that of the systemd unit. */
function isServiceGroup(gid: number): boolean {
  const groups = tryReadText('/etc/group') ?? ''
  return gid === 1883 || String(gid) === /^godwit:[^:]*:(\d+):/m.exec(groups)?.[1]
}

/**
 * Whether other users of this machine can read a file. Access for its group is allowed if root or the reader owns the file,
 * and the group is root's or one of the reader's: this is how Kubernetes (with fsGroup) and systemd provide secrets.
 */
export function isReadableByOthers(
  { mode, uid, gid }: Pick<Stats, 'mode' | 'uid' | 'gid'>,
  reader = thisProcess(),
): boolean {
  // Windows has access control lists, and reports the same mode for the owner and for others.
  if (isWindows() || reader === undefined || (mode & 0o077) === 0) return false
  if ((mode & 0o007) !== 0) return true
  // Root runs commands for the service without being in its group.
  if (reader.user === 0 && isServiceGroup(gid)) return false
  return !((uid === 0 || uid === reader.user) && (gid === 0 || reader.groups.includes(gid)))
}

/** How to correct the permissions of such a file. */
export function chmodHint(file: string): string {
  return `chmod 600 ${file}, or 640 with a group that only the broker is in; for a Kubernetes secret set fsGroup and defaultMode: 0440`
}
