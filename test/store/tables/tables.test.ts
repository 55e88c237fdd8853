// @run slow
import { describe, expect, test } from 'vitest'
import { Message } from '../../../src/base/message/message.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { type DiskStore, openDiskStore } from '../../../src/store/disk-store.ts'
import { readStore } from '../../../src/store/inspect/offline.ts'
import { verifyStore } from '../../../src/store/inspect/verify.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { jsonCodec, numberCodec, textCodec } from '../../../src/store/tables/codecs.ts'
import { tableNumbers } from '../../../src/store/tables/names.ts'
import { SimulatedClock } from '../../sim/clock.ts'
import { SimDisk } from '../../sim/disk.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'
import { silent, storeId } from '../model.ts'

const topics = new TopicTable()

/** A store with two tables and one retained topic, on a disk that can crash. */
class TableStore {
  random
  clock
  disk
  options
  store!: DiskStore
  retained: Message | undefined
  hasRetained = false

  constructor(seed: number, options = {}) {
    this.random = new SimulationRandom(seed)
    this.options = { segmentBytes: 4096, checkpointBytes: 1024 << (seed % 5), ...options }
    this.clock = new SimulatedClock(this.random.fork(1))
    this.disk = new SimDisk(this.random.fork(2), (run) => void this.clock.after(this.random.between(0, 2), run))
    this.open()
  }

  open() {
    const { disk, clock } = this
    const given = { disk, clock, topics, log: silent, storeId, reserveBytes: 0, ...this.options }
    const { store, recovered } = openDiskStore(given)
    this.store = store
    this.hasRetained = [...recovered.retained].length > 0
    this.retained = this.hasRetained ? retainedMessage() : undefined
    store.setStateSource({
      session: () => undefined,
      retained: () => this.retained,
      retainedTopics: () => (this.retained ? ['a'] : []),
      moved: () => {},
    })
  }

  get numbers() {
    return this.store.table('received-serials', numberCodec)
  }

  get texts() {
    return this.store.table('transactions', jsonCodec<string>())
  }

  /** A packed table. */
  get devices() {
    return this.store.table('devices', textCodec)
  }

  get content() {
    return JSON.stringify([[...this.numbers].sort(), [...this.texts].sort(), [...this.devices].sort()])
  }

  run(ms: number) {
    const until = this.clock.now() + ms
    while (this.clock.nextMs <= until) this.clock.step()
    this.clock.stall(until - this.clock.now())
  }

  crash(how: 'kill' | 'crash' = 'crash') {
    this.disk = this.disk[how](this.random)
    this.clock = new SimulatedClock(this.random.fork(3))
    this.open()
  }
}

function retainedMessage(bytes = 1) {
  return new Message(topics.named('a'), 1, true, Buffer.alloc(bytes))
}

describe('tables', () => {
  searchSeeds('after a crash, they contain whole steps, and all durable ones', [8, 200], (seed) => {
    const node = new TableStore(seed)
    const { random } = node
    const change = () => {
      const key = `${random.pick(['u', 'ü'])}${random.below(15)}`
      if (random.chance(0.3)) random.pick([node.numbers, node.texts, node.devices]).delete(key)
      else if (random.chance(0.5)) node.numbers.set(key, random.between(-1e15, 1e15))
      else random.pick([node.texts, node.devices]).set(key, '\0é'.repeat(random.pick([0, 3, 400])))
    }
    for (let life = 0; life < 4; life++) {
      const states = [{ end: 0, content: node.content }]
      for (let steps = random.below(150); steps > 0; steps--) {
        const lsn = node.store.next
        node.store.atomically(() => {
          for (let left = 1 + random.below(5); left > 0; left--) change()
        })
        states.push({ end: lsn, content: node.content })
        if (random.chance(0.3)) node.run(random.between(0, 6))
      }
      const durable = states.findLastIndex(({ end }, at) => at === 0 || end < node.store.durable)
      node.crash(random.pick(['kill', 'crash'] as const))
      expect(states.slice(durable).map(({ content }) => content)).toContain(node.content)
      node.run(50)
    }
  })

  test('a row that is set during the record of a message is stored with it or not at all', () => {
    const outcomes = new Set()
    for (let seed = 0; seed < 60; seed++) {
      const node = new TableStore(seed)
      // Larger than a segment, which would otherwise end between the message and the row.
      const message = (node.retained = retainedMessage(5000))
      node.store.internalRecipient(message, 1, 0, 0, undefined, false)
      const lsn = node.numbers.set('id', 1)
      expect(node.store.message(message, true, 0, 0, 'fsync')).toBe(lsn)
      node.run(seed % 12)
      node.crash()
      expect(node.numbers.has('id')).toBe(node.hasRetained)
      outcomes.add(node.hasRetained)
    }
    expect(outcomes.size).toBe(2)
  })

  test('the rows of a table that is not opened survive checkpoints and the removal of the log', () => {
    const node = new TableStore(0)
    node.texts.set('kept', 'ü\0ÿ')
    node.run(50)
    node.crash()
    for (let at = 0; at < 2000; at++) {
      node.numbers.set(`${at % 7}`, at)
      if (at % 20 === 0) node.run(50)
    }
    node.run(50)
    expect(node.store.log.segments()[0]!.first).toBeGreaterThan(20_000)
    expect(verifyStore(readStore({ disk: node.disk, storeId })).damage).toEqual([])
    node.crash()
    expect([...node.texts]).toEqual([['kept', 'ü\0ÿ']])
  })

  test('a checkpoint ends while a table grows faster than it is written', () => {
    const node = new TableStore(0, { checkpointBytes: 1 << 30, segmentBytes: 1 << 24 })
    let rows = 0
    const grow = () => {
      for (let left = 2000; left > 0; left--) node.numbers.set(`${rows++}`, 0)
    }
    grow()
    node.store.maintenance.startCheckpoint()
    for (let steps = 0; steps < 60 && node.store.stats.checkpoints === 0; steps++) {
      grow()
      node.clock.step()
    }
    expect(node.store.stats.checkpoints).toBe(1)
  })

  test('a checkpoint of a large table has all earlier rows, although the table grows meanwhile', () => {
    const node = new TableStore(0, { checkpointBytes: 1 << 30, segmentBytes: 1 << 24 })
    let rows = 0
    const grow = (count: number) => {
      for (let left = count; left > 0; left--) node.store.table('stored-users', textCodec).set(`${rows++}`, '')
    }
    grow(3000)
    node.store.maintenance.startCheckpoint()
    for (let steps = 0; steps < 100 && node.store.stats.checkpoints === 0; steps++) {
      grow(200)
      node.clock.step()
    }
    expect(node.store.stats.checkpoints).toBe(1)
    node.run(500)
    node.crash()
    expect(node.store.table('stored-users', textCodec).size).toBe(rows)
  })

  test('a store without a disk has them in memory', () => {
    const store = new MemoryStore()
    expect(store.table('received-serials', numberCodec).set('a', 1)).toBe(0)
    expect([...store.table('received-serials', numberCodec)]).toEqual([['a', 1]])
  })

  test('no two have the same number', () => {
    expect(new Set(Object.values(tableNumbers)).size).toBe(Object.keys(tableNumbers).length)
  })
})
