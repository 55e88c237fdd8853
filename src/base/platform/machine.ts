import { readdirSync } from 'node:fs'
import { hostname, networkInterfaces } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { attempt } from '../util/attempt.ts'
import { readText } from './files/read-file.ts'
import { tryReadText } from './files/file-system.ts'

/** The addresses of each network interface. */
function interfaces(): ReadonlyMap<string, readonly string[]> {
  const found = Object.entries(attempt(networkInterfaces) ?? {})
  return new Map(found.map(([name, all = []]) => [name, all.map(({ address }) => address)]))
}

/** What the meaning of a configuration depends on, besides its text. */
export const machine = {
  hostname,
  dirname,
  join,
  readText,
  /** Relative to the working directory. */
  absolute: (path: string): string => resolve(path),
  namesIn: (directory: string): string[] => readdirSync(directory),
  /** The addresses of one network interface, or of all. */
  addresses: (name?: string): string[] =>
    [...interfaces()].flatMap(([own, addresses]) => ((name ?? own) === own ? addresses : [])),
  interfaces,
  /** Read once, so that a reload after the change of the user gets the same result. */
  startedAsRoot: process.getuid?.() === 0,
  hasUser: (name: string): boolean => `\n${tryReadText('/etc/passwd') ?? ''}`.includes(`\n${name}:`),
}
