// Predicts whether a write would fail, without changing the disk.

import { accessSync, closeSync, constants, openSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { ifPresent } from './file-system.ts'

/** `O_TMPFILE` of Linux: the file has no name, so the directory stays unchanged. */
const unnamedFile = 0o20_000_000 | constants.O_DIRECTORY | constants.O_WRONLY

/** Whether an error means that this user, or this mount, allows no writes. */
export function isWriteDenied(error: unknown): boolean {
  return ['EACCES', 'EPERM', 'EROFS'].includes((error as NodeJS.ErrnoException).code ?? '')
}

/** @throws the system's error if the effective user cannot create a file in the directory */
export function checkWritableDirectory(directory: string): void {
  // The dot makes it fail for a file.
  statSync(`${directory}/.`)
  if (process.platform !== 'linux' || process.geteuid!() === process.getuid!())
    return accessSync(directory, constants.W_OK | constants.X_OK)
  // `access` checks the real user instead of the effective one.
  try {
    closeSync(openSync(directory, unnamedFile, 0o600))
  } catch (error) {
    // A file system without unnamed files says so only after it has checked the permissions.
    if (isWriteDenied(error)) throw error
  }
}

/** As `checkWritableDirectory`, for a directory that is created with its parents if it is missing. */
export function checkCreatableDirectory(directory: string): void {
  let existing = resolve(directory)
  while (!ifPresent(() => statSync(existing)) && existing !== dirname(existing)) existing = dirname(existing)
  checkWritableDirectory(existing)
}

/** @throws the system's error if the effective user can neither append to the file nor create it */
export function checkAppendable(file: string): void {
  const stats = ifPresent(() => statSync(file))
  if (stats === undefined) checkWritableDirectory(dirname(file))
  // Opening a pipe or a device can block, or have an effect.
  else if (stats.isFile() || stats.isDirectory()) closeSync(openSync(file, constants.O_WRONLY | constants.O_APPEND))
}
