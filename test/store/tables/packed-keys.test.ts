import { expect, test } from 'vitest'
import { KeyedHash } from '../../../src/base/util/keyed-hash.ts'
import { Column, PackedKeys, positionBits } from '../../../src/store/tables/packed-keys.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'
import { WeakHash } from '../../support/weak-hash.ts'

const columns = [Column.current, Column.stored, Column.routed]
const values = [1, 3, 127, 128, 2 ** 25 + 1, 2 ** 53 - 1]

function keyOf(number: number): string {
  if (number === 0) return ''
  if (number % 499 === 0) return `${number}`.padEnd(20_000, 'x')
  // The code units of the first are the UTF-8 bytes of the second.
  return [`Ã¼${number >> 2}`, `ü${number >> 2}`, `fd/${number}/😀`, `fd/${number}/set`][number % 4]!
}

/** A table beside one map for each column. */
class Modelled {
  readonly keys: PackedKeys
  readonly model = {
    [Column.current]: new Map<string, number>(),
    [Column.stored]: new Map<string, number>(),
    [Column.routed]: new Map<string, number>(),
  }
  readonly random: SimulationRandom
  hash: KeyedHash

  constructor(seed: number) {
    this.random = new SimulationRandom(seed)
    this.hash = seed % 2 === 0 ? new KeyedHash('a') : new WeakHash('a')
    this.keys = new PackedKeys(this.hash)
  }

  set(key: string, column: Column, value: number) {
    const map = this.model[column]
    if (this.keys.set(key, column, value) !== (map.get(key) ?? 0)) expect.fail(`wrong previous value of ${key}`)
    if (value === 0) map.delete(key)
    else map.set(key, value)
  }

  /** Returns the changed key. */
  change(removals = 0.4): string {
    const { random } = this
    const key = keyOf(random.below(2000))
    const value = random.chance(removals) ? 0 : random.pick(values)
    for (const column of random.chance(0.6) ? columns : [random.pick(columns)]) this.set(key, column, value)
    return key
  }

  positionOf(key: string) {
    this.hash.update(key)
    return this.hash.high >>> (32 - positionBits)
  }
}

const sorted = (entries: Iterable<unknown>) => Array.from(entries, String).sort().join('\n')

searchSeeds('has the contents of a model while it grows, shrinks and gets another hash', [2, 40], (seed) => {
  const table = new Modelled(seed)
  const { keys, model } = table
  for (const removals of [0.1, 0.5, 0.97, 0.2, 1]) {
    for (let left = 3000; left > 0; left--) table.change(removals)
    if (removals === 0.5) keys.rehash((table.hash = new KeyedHash('b')))
    for (const column of columns) {
      expect(keys.size(column)).toBe(model[column].size)
      expect(sorted(keys.entries(column))).toBe(sorted(model[column]))
      const byPosition = Array.from({ length: 1 << positionBits }, (_, at) => [...keys.entriesAt(at, column)])
      expect(sorted(byPosition.flat())).toBe(sorted(model[column]))
      expect(byPosition.every((entries, at) => entries.every(([key]) => table.positionOf(key) === at))).toBe(true)
      for (let number = 3; number < 2000; number += 4) {
        const key = Buffer.from(keyOf(number))
        const value = keys.getAscii(key, key.length, column)
        if (value !== (model[column].get(keyOf(number)) ?? 0)) expect.fail(`wrong value of ${keyOf(number)}`)
      }
    }
  }
})

searchSeeds('an iterator has current values, and misses no key, although the table changes', [2, 40], (seed) => {
  const table = new Modelled(seed)
  const { keys, random } = table
  const model = table.model[Column.current]
  for (let left = 3000; left > 0; left--) table.change()
  const position = table.positionOf([...model.keys()][0]!)
  for (const isWhole of [true, false]) {
    const seen = new Set<string>()
    for (const [key, value] of keys.entriesAt(isWhole ? undefined : position, Column.current)) {
      if (value !== model.get(key)) expect.fail(`outdated value of ${key}`)
      seen.add(key)
      if (random.chance(0.3)) table.change()
    }
    const missed = [...model.keys()].filter((key) => !seen.has(key) && (isWhole || table.positionOf(key) === position))
    expect(missed).toEqual([])
  }
})

searchSeeds('lists of present and recent keys stay complete while entries move', [2, 40], (seed) => {
  const table = new Modelled(seed)
  const { keys } = table
  const model = table.model[Column.stored]
  for (let left = 3000; left > 0; left--) table.change()
  keys.clearRecent()
  expect([...keys.recentKeys(Column.stored)]).toEqual([])
  for (let left = 300; left > 0; left--) table.change()
  const present = new Set(model.keys())
  const recent = [...present].filter((key) => keys.isRecent(key, Column.stored))
  const lists = [keys.presentKeys(Column.stored), keys.recentKeys(Column.stored)]
  for (let left = 3000; left > 0; left--) {
    const key = table.change()
    if (!model.has(key)) present.delete(key)
  }
  const [all, appended] = lists.map((list) => new Set(list))
  expect(recent.length).toBeGreaterThan(0)
  expect([...present].filter((key) => !all!.has(key))).toEqual([])
  expect(recent.filter((key) => present.has(key) && !appended!.has(key))).toEqual([])
})

test('takes little more than the keys, also when they are replaced, and frees its memory with them', () => {
  const keys = new PackedKeys(new KeyedHash(''))
  const random = new SimulationRandom(1)
  const numbers = Array.from({ length: 20_000 }, (_, at) => at)
  const set = (number: number, value: number) => {
    for (const column of columns) keys.set(`fd/${864475040000000 + number}/config`, column, value)
  }
  for (const number of numbers) set(number, 3)
  expect(keys.bytes / numbers.length).toBeLessThan(45)
  for (let next = numbers.length; next < 4 * numbers.length; next++) {
    const at = random.below(numbers.length)
    set(numbers[at]!, 0)
    set((numbers[at] = next), 3)
  }
  expect(keys.bytes / numbers.length).toBeLessThan(52)
  for (const number of numbers) set(number, 0)
  expect(keys.bytes).toBeLessThan(64 * 1024)
})
