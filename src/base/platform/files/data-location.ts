import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { tryReadText, writeAtomically } from './file-system.ts'

/** The file that marks a directory as a store. */
export const identityName = 'store.json'

export function containsStore(directory: string): boolean {
  return existsSync(join(directory, identityName))
}

// `docker exec` does not pass on the flags of `start`, so the broker records its data directory in the runtime directory.
const name = 'data-path'

/** @throws as `node:fs` does */
export function writeDataPath(runtimeDirectory: string, data: string): void {
  writeAtomically(join(runtimeDirectory, name), resolve(data), false)
}

/** The data directory of the broker that was last started with this runtime directory. */
export function readDataPath(runtimeDirectory: string | undefined): string | undefined {
  if (!runtimeDirectory) return undefined
  return tryReadText(join(runtimeDirectory, name)) || undefined
}
