import { expect, test } from 'vitest'
import { KeyedHash } from '../../../src/base/util/keyed-hash.ts'
import { RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { numberCodec } from '../../../src/store/tables/codecs.ts'
import type { NodeTable } from '../../../src/store/tables/node-rows.ts'
import { Column } from '../../../src/store/tables/packed-keys.ts'
import { type StoredTable, Tables } from '../../../src/store/tables/tables.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'

/** `peer-tables` with an index and a log that are lists of rows. */
class RowStore {
  index: Buffer[] = []
  log: Buffer[] = []
  table!: StoredTable & NodeTable

  constructor() {
    this.restart()
  }

  restart() {
    const tables = new Tables()
    for (const rows of [this.index, this.log])
      for (const row of rows) tables.load(new RecordReader().over(row, 0, row.length), rows === this.index)
    tables.record = (table, key) => {
      table.markDirty(key)
      return this.log.push(this.#encode(key))
    }
    this.table = tables.open('peer-tables', numberCodec) as StoredTable & NodeTable
    this.table.rows.useHash(new KeyedHash('cluster'))
  }

  /** Returns the number of written rows. */
  checkpoint(kind: 'changes' | 'all' | 'refused', meanwhile = () => {}) {
    const replayFrom = this.log.length
    const dirty = this.table.takeDirty()
    const written: Buffer[] = []
    meanwhile()
    for (const key of kind === 'all' ? this.table.presentKeys() : dirty.keys()) {
      written.push(this.#encode(key))
      meanwhile()
    }
    if (kind === 'refused') for (const key of dirty.keys()) this.table.markDirty(key)
    else {
      this.index = kind === 'all' ? written : [...this.index, ...written]
      this.log = this.log.slice(replayFrom)
    }
    return written.length
  }

  #encode(key: string) {
    const writer = new RecordWriter(64)
    this.table.writeRow(writer, key)
    return writer.view()
  }
}

searchSeeds('checkpoints and the log keep all rows, while the other columns change', [6, 200], (seed) => {
  const random = new SimulationRandom(seed)
  const store = new RowStore()
  const model = new Map<string, number>()
  const change = () => {
    const { table } = store
    const [node, key] = [random.pick(['a', 'ab', 'b']), `fü\0${random.below(300)}`]
    const row = `${node}\0${key}`
    const value = random.pick([0, 0, 3, 2 ** 40])
    if (random.chance(0.002))
      table.rows.deleteAll(node, (one) => {
        table.delete(table.rows.rowOf(node, one))
        model.delete(`${node}\0${one}`)
      })
    if (random.chance(0.7)) table.rows.keysOf(node).set(key, Column.current, value)
    if (random.chance(0.7)) table.rows.keysOf(node).set(key, Column.routed, random.pick([value, 1]))
    if (random.chance(0.4)) return
    if (value === 0) expect(table.delete(row) !== 0).toBe(model.delete(row))
    else table.set(row, model.set(row, value).get(row)!)
  }
  for (let round = 0; round < 30; round++) {
    for (let left = random.pick([3, 50, 600]); left > 0; left--) change()
    store.checkpoint(
      random.pick(['changes', 'changes', 'all', 'refused'] as const),
      () => random.chance(0.2) && change(),
    )
    if (random.chance(0.3)) store.restart()
    expect([...store.table].map(String).sort().join()).toBe([...model].map(String).sort().join())
    expect(store.table.size).toBe(model.size)
  }
})

test('new rows take no memory for the next checkpoint, which writes only them', () => {
  const store = new RowStore()
  const add = (from: number) => {
    for (let at = from; at < from + 500; at++) store.table.set(`b\0f${at}`, 3)
  }
  add(0)
  expect(store.checkpoint('changes')).toBe(500)
  add(500)
  store.restart()
  const { rows } = store.table
  // Gossip confirms the restored keys.
  for (let at = 0; at < 1000; at++) rows.keysOf('b').set(`f${at}`, Column.current, 3)
  expect(rows.bytes).toBe(rows.keysOf('b').bytes)
  expect(store.checkpoint('changes')).toBe(500)
  expect(store.checkpoint('changes')).toBe(0)
})
