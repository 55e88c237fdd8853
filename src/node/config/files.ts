import { expandHome } from '../../base/platform/files/home.ts'
import { directoryInPlaceOfFile, processOwner } from '../../base/platform/files/remedy.ts'

/**
 * Reads a whole text file; throws as `node:fs` does.
 * @param secret throws when other users of this machine can read the file
 */
export type ReadFile = (path: string, secret?: boolean) => string

/**
 * `ReadFile` in pieces, so that a long file does not block the event loop.
 * @param guessed called when the file is not in UTF-8 and the encoding was guessed
 */
export type ReadPieces = (path: string, secret: boolean, guessed: () => void) => Iterable<string>

export const guessedText = 'is not valid UTF-8 and was read as Windows-1252; save it as UTF-8 if that is wrong'

/** Resolves a path in a configuration file relative to that file, not to the working directory. `~/` is the home directory. */
export function besideFile(file: string, path: string): string {
  const absolute = /^([/\\]|[a-z]:[/\\])/i.test(path)
  const directory = file.slice(0, Math.max(file.lastIndexOf('/'), file.lastIndexOf('\\')) + 1)
  return absolute ? path : expandHome(path, directory + path.replace(/^(\.\/)+(?=.)/, ''))
}

/** Reads a file that the configuration names. Undefined: that has failed, and `report` was called with the reason. */
export function tryRead(
  readFile: ReadFile,
  path: string,
  secret: boolean,
  report: (message: string) => void,
): string | undefined {
  try {
    return readFile(path, secret)
  } catch (error) {
    report(`cannot read ${path}: ${readFaultText(error)}`)
    return undefined
  }
}

/** `faultText` for a file that the broker needs, with the remedy for the usual mistakes of mounts. */
export function readFaultText(error: unknown): string {
  const { code } = error as { code?: string }
  if (code === 'EISDIR') return directoryInPlaceOfFile
  const owner = code === 'EACCES' ? processOwner() : undefined
  if (owner === undefined) return faultText(error)
  return `permission denied. This process runs as ${owner}: run it with sudo or as the owner of the file, or give it access with chown or chgrp; for a container, on the host`
}

/** Why a file could not be opened, in words. */
export function faultText(error: unknown): string {
  const { code, message } = error as { code?: string; message?: string }
  return (code && words.get(code)) ?? message ?? String(error)
}

const words = new Map([
  ['ENOENT', 'no such file'],
  ['EACCES', 'permission denied'],
  ['EISDIR', 'it is a directory'],
])
