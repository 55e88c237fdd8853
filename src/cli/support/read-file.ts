import { realpathSync } from 'node:fs'
import { faultText, type ReadFile, type ReadPieces } from '../../node/config/files.ts'
import { ArchiveError, readPieces, readText } from '../../base/platform/files/read-file.ts'
import { readOwned, readOwnedPieces } from '../../base/platform/files/owned-file.ts'
import { CliError, Exit } from './io.ts'
import { attempt } from '../../base/util/attempt.ts'

/** Reads files that a configuration names. */
export const readTextFile: ReadFile = (path, secret) => (secret ? readOwned(path) : readText(path))

export const readTextPieces: ReadPieces = (path, secret, guessed) =>
  secret ? readOwnedPieces(path, guessed) : readPieces(path, guessed)

/** `readTextFile` and `readTextPieces`, which add each path to `paths`. */
export function recordingReaders(): { readers: { readFile: ReadFile; readPieces: ReadPieces }; paths: string[] } {
  const paths: string[] = []
  const readers = {
    readFile(path: string, secret?: boolean): string {
      const text = readTextFile(path, secret)
      paths.push(path)
      return text
    },
    readPieces(path: string, secret: boolean, guessed: () => void): Iterable<string> {
      paths.push(path)
      return readTextPieces(path, secret, guessed)
    },
  }
  return { readers, paths }
}

/** Reads a text file. @throws CliError that names it */
export function readFile(path: string): string {
  return readWith(path, readText)
}

/** @throws CliError that names the file */
export function readWith<T>(path: string, read: (path: string) => T, exit?: Exit): T {
  try {
    return read(path)
  } catch (error) {
    throw readError(path, error, exit)
  }
}

/** Whether two paths lead to the same existing file. */
export function isSameFile(a: string, b: string): boolean {
  return attempt(() => realpathSync.native(a) === realpathSync.native(b)) ?? false
}

export function readError(name: string, error: unknown, exit: Exit = Exit.failure): CliError {
  return new CliError(exit, `cannot read ${name}: ${faultText(error)}`)
}

/** `readError` for the file of an import. The first file that an EMQX user tries is its export. */
export function importReadError(name: string, error: unknown): CliError {
  const fault = readError(name, error, Exit.config)
  if (error instanceof ArchiveError)
    fault.message += '. The archive of emqx ctl data export cannot be imported: see docs/guides/emqx.md'
  return fault
}
