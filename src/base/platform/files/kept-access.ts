// `godwit restore --replace` leaves the backup as it is, and writes the later revocations to a file. The next start merges them into
// the store. The file also outlasts a restore that is interrupted after it has moved the replaced data.

import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseJson } from '../../util/attempt.ts'
import { DataFolderError } from './data-folder.ts'
import { ifPresent, sync, writeAtomically } from './file-system.ts'

/** A row of a collection, with its history, or of the device registry. */
export type KeptRow = readonly [table: string, key: string, row: string]

export const keptAccessName = 'restored-access'

/** @throws DataFolderError */
export function readKeptAccess(data: string): readonly KeptRow[] {
  const text = ifPresent(() => readFileSync(join(data, keptAccessName), 'utf8'))
  const rows = text === undefined ? [] : parseJson(text)
  const isRow = (row: unknown): boolean =>
    Array.isArray(row) && row.length === 3 && row.every((part) => typeof part === 'string')
  if (Array.isArray(rows) && rows.every(isRow)) return rows as KeptRow[]
  throw damagedKeptAccess(data)
}

export function writeKeptAccess(data: string, rows: readonly KeptRow[]): void {
  if (rows.length > 0) writeAtomically(join(data, keptAccessName), JSON.stringify(rows), true)
  else rmSync(join(data, keptAccessName), { force: true })
  sync(data)
}

export function damagedKeptAccess(data: string): DataFolderError {
  return new DataFolderError(
    'damaged',
    `${join(data, keptAccessName)} is damaged. It has the user removals and bans that a restore has kept; delete it, and repeat them after the start`,
  )
}
