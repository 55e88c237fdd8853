import type { Stamp } from '../../base/message/stamp.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { CollectionEntry, Ending, Incarnation, MergeRules } from './collection-entry.ts'
import { joinEntries, noEntry } from './collection-entry.ts'
import { changedWithoutHistory, entryWithoutHistory } from './older-formats/collection-rows.ts'
import { successorOf } from './hybrid-clock.ts'

// An entry as one text: a stamp of milliseconds (10 digits of base 36) and a counter (4 digits), then
//
//   {"password":HISTORY\n,"password":"…","groups":[…]}      the value that applies, as JSON
//   ~:HISTORY\n                                              after a deletion
//
// Parsing the value skips the history, because `JSON.parse` keeps the last of two equal keys.

const msDigits = 10
const stampDigits = msDigits + 4
const deleted = '~'
const rowStart = /^[0-9a-z]{14}[{~]/

/** Empty lists at the end are left out. The first incarnation has no value here. */
type History = readonly [
  incarnations: readonly (readonly [string, Incarnation['stamps']?, Incarnation['removals']?, object?])[],
  ended?: readonly string[],
  endings?: readonly Ending[],
]

export function hasValue(row: string | undefined): row is string {
  return row !== undefined && row[stampDigits] !== deleted
}

export function valueOfRow<T = object>(row: string | undefined): T | undefined {
  return hasValue(row) ? (JSON.parse(row.slice(stampDigits)) as T) : undefined
}

export function stampOf(row: string): Stamp {
  return { ms: parseInt(row.slice(0, msDigits), 36), count: parseInt(row.slice(msDigits, stampDigits), 36), node: '' }
}

export function stampText({ ms, count }: Stamp): string {
  return ms.toString(36).padStart(msDigits, '0') + count.toString(36).padStart(stampDigits - msDigits, '0')
}

/** Each value must have a property. */
export function rowOf(stamp: string, { incarnations, ended, endings }: CollectionEntry): string {
  const all = incarnations.map(({ id, stamps, removals, value }, at) => {
    const changes = stamps.some(Boolean) ? stamps : []
    return at === 0 ? withoutEmptyEnd([id, changes, removals]) : [id, changes, removals, value]
  })
  const history = JSON.stringify([all, ...withoutEmptyEnd([ended, endings])])
  const json = incarnations[0] && JSON.stringify(incarnations[0].value)
  // Unlike `+`, `join` gives a flat string, which takes less memory.
  if (json === undefined) return [stamp, deleted, ':', history, '\n'].join('')
  return [stamp, json.split(':', 1)[0], ':', history, '\n,', json.slice(1)].join('')
}

export function entryOf(row: string | undefined, rules: MergeRules): CollectionEntry {
  if (!row) return noEntry
  const value = valueOfRow(row)
  if (!hasHistory(row)) return entryWithoutHistory(row.slice(0, stampDigits), value, rules)
  const [all, ended = [], endings = []] = JSON.parse(row.slice(row.indexOf(':') + 1, row.indexOf('\n'))) as History
  const incarnations = all.map(([id, stamps = [], removals = [], own = value!]) => ({
    id,
    value: own,
    stamps,
    removals,
  }))
  return { incarnations, ended, endings }
}

/** Whether the row has the first value of its key, unchanged. Such a history has no comma, so the check needs no parser. */
export function isOriginal(row: string | undefined): row is string {
  return hasValue(row) && row.charAt(row.indexOf(',') - 1) === '\n'
}

/** The incarnation of a row for which `isOriginal` is true. */
export function originalIncarnation(row: string): string {
  return JSON.parse(row.slice(row.indexOf(':[[[') + 4, row.indexOf(']]]\n'))) as string
}

/** Whether all functions of this file can handle a row of another node. */
export function isValidRow(row: string, rules: MergeRules): boolean {
  const isConsistent = (): boolean => {
    const entry = entryOf(row, rules)
    const ids = [...entry.ended, ...entry.incarnations.map(({ id }) => id)]
    // Most rows are of a value that has never changed, and a new node checks millions of them.
    const isPlain = ids.length === 1 && entry.incarnations[0]?.removals.length === 0 && entry.endings.length === 0
    const { incarnations } = isPlain ? entry : joinEntries(entry, entry, rules)
    return ids.every((id) => typeof id === 'string') && incarnations.length > 0 === hasValue(row)
  }
  return rowStart.test(row) && attempt(isConsistent) === true
}

/** The row with the changes of both. Unless it is the greater of them, it has a later stamp. */
export function joinRows(a: string, b: string, rules: MergeRules): string {
  const [later, earlier] = a > b ? [a, b] : [b, a]
  if (!hasHistory(earlier)) return later
  const stamp = later.slice(0, stampDigits)
  const next = stampText(successorOf(stampOf(later)))
  const [first, second] = [entryOf(earlier, rules), entryOf(later, rules)]
  if (!hasHistory(later)) return rowOf(next, changedWithoutHistory(first, stamp, valueOfRow(later), rules))
  const joined = joinEntries(first, second, rules)
  return rowOf('', joined) === rowOf('', joinEntries(second, second, rules)) ? later : rowOf(next, joined)
}

function hasHistory(row: string): boolean {
  return row.includes('\n')
}

function withoutEmptyEnd(parts: readonly (string | readonly unknown[])[]): readonly unknown[] {
  return parts.slice(0, parts.findLastIndex((part) => typeof part === 'string' || part.length > 0) + 1)
}
