import { rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { tryReadText, writeAtomically } from './file-system.ts'

// A backup often knows only the data directory, so a start leaves the path of its configuration file there.

const name = 'config-path'

/** @param file undefined: the broker has no configuration file. @throws as `node:fs` does */
export function writeConfigPath(data: string, file: string | undefined): void {
  if (file === undefined) rmSync(join(data, name), { force: true })
  else if (readConfigPath(data) !== resolve(file)) writeAtomically(join(data, name), `${resolve(file)}\n`, false)
}

/** The configuration file of the last start with this data directory. */
export function readConfigPath(data: string): string | undefined {
  return tryReadText(join(data, name))?.replace(/\n$/, '') || undefined
}
