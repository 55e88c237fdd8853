import { existsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { attempt } from '../../util/attempt.ts'
import { shellWord } from './shell-word.ts'

// What to do about files and volumes that a process cannot use. Users are numbers, because a container often has no names for them.

/** Docker creates the source of a bind mount as a directory if it does not exist. */
export const directoryInPlaceOfFile =
  'it is a directory. Docker creates one if a mounted file is missing on the host: replace it there with the file, and create the container again'

/** For a file system such as SMB or exFAT, which gives all files the same mode. */
export const mountPrivately =
  'mount it for this user only, for SMB with the options uid, file_mode=0600 and dir_mode=0700'

/** `user:group` of this process; undefined on Windows. */
export function processOwner(): string | undefined {
  return process.geteuid && `${process.geteuid()}:${process.getegid?.()}`
}

/** The message of a system's error in `directory`, which this process must be able to write, with the remedy if one is known. */
export function withRemedy(directory: string, error: Error): string {
  const remedy = remedyFor(resolve(directory), error)
  return remedy === undefined ? error.message : `${error.message}. ${remedy}`
}

/** The warning for root, before it opens a store that another user has created. That user could not open the new files. */
export function rootWarning(directory: string): string | undefined {
  const owner = process.geteuid?.() === 0 ? attempt(() => statSync(join(directory, 'log'))) : undefined
  if (owner === undefined || owner.uid === 0) return undefined
  const { uid, gid } = owner
  const repair = `chown -R ${uid}:${gid} ${shellWord(resolve(directory))}`
  return `this broker runs as root, so user ${uid} cannot use the files that it adds to the data directory. Before that user starts it again, run ${repair}`
}

/**
 * Whether systemd has started this very process. Shells and CI jobs inherit the variables of their own unit.
 * SYSTEMD_EXEC_PID exists since systemd 248.
 */
export function isSystemdService(): boolean {
  const { SYSTEMD_EXEC_PID, INVOCATION_ID } = process.env
  return SYSTEMD_EXEC_PID ? SYSTEMD_EXEC_PID === String(process.pid) : Boolean(INVOCATION_ID) && process.ppid === 1
}

/** A sentence to append to the error of a `file` that systemd's sandbox makes read-only. Empty for other errors. */
export function serviceRemedy(file: string, error: unknown): string {
  const isReadOnly = (error as NodeJS.ErrnoException | undefined)?.code === 'EROFS'
  return isReadOnly && isSystemdService() ? `. ${readWritePaths(dirname(resolve(file)))}` : ''
}

function readWritePaths(directory: string): string {
  // systemd does not start a unit if such a path is missing.
  const first = existsSync(directory) ? 'Run' : `Create ${directory} for the service user. Then run`
  const path = /^[\w./-]+$/.test(directory) ? directory : JSON.stringify(directory.replaceAll('%', '%%'))
  return `${first} "systemctl edit godwit", and add ReadWritePaths=${path} under [Service]`
}

function remedyFor(directory: string, { code = '', syscall, path }: NodeJS.ErrnoException): string | undefined {
  if (code === 'EROFS' && isSystemdService()) return readWritePaths(directory)
  if (code === 'EROFS') return `Mount a volume at ${directory}, without :ro or readOnly, or specify another directory`
  if (syscall === 'listen' && ['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EIO'].includes(code))
    return 'The lock is a Unix socket, which this file system cannot hold: use a local disk, or a named Docker volume'
  return code === 'EACCES' || code === 'EPERM' ? ownerRemedy(directory, path ?? directory) : undefined
}

function ownerRemedy(directory: string, refused: string): string | undefined {
  const owner = processOwner()
  let existing = resolve(refused)
  while (!existsSync(existing) && existing !== dirname(existing)) existing = dirname(existing)
  const stats = attempt(() => statSync(existing))
  if (owner === undefined || stats === undefined) return undefined
  const { uid, gid, mode } = stats
  const facts = `This process runs as ${owner}, and ${existing} belongs to ${uid}:${gid} with mode ${(mode & 0o7777).toString(8)}`
  const word = shellWord(directory)
  if (uid === process.geteuid?.())
    return `${facts}. Run chmod -R u+rwX ${word}; if SELinux denies access to a container mount, add the :Z option to it`
  // A directory of another user may be that of a service, which would lose it by chown.
  if (uid !== 0)
    return `${facts}. Run this command as that user, with sudo -u '#${uid}', or in a container with --user ${uid}:${gid}. In Kubernetes, set fsGroup`
  const create = existsSync(directory) ? '' : `mkdir -p ${word} && `
  return `${facts}. Run ${create}chown -R ${owner} ${word} as root; for a container, on the host directory. In Kubernetes, set fsGroup`
}
