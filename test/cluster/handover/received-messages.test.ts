import { expect, test } from 'vitest'
import { SessionRowTable, SessionRows } from '../../../src/cluster/handover/session-rows.ts'
import { ReceivedMessages } from '../../../src/cluster/handover/received-messages.ts'
import { decodeRuns, encodeRuns } from '../../../src/cluster/handover/serial-set.ts'
import { clusterTables } from '../../../src/cluster/tables.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { SimulationRandom } from '../../sim/random.ts'

function serialsOf(received: ReceivedMessages): Map<string, number[]> {
  const all = new Map<string, number[]>()
  for (const [node, text] of received.runs()) {
    if (!all.has(node)) all.set(node, [])
    const bounds = decodeRuns(text)
    for (let at = 0; at < bounds.length; at += 2)
      for (let serial = bounds[at]!; serial <= bounds[at + 1]!; serial++) all.get(node)!.push(serial)
  }
  return all
}

/** The notes of session 1. A restart keeps only the rows, in another order. */
function noteStore() {
  const rows = clusterTables(new MemoryStore()).received
  let table = new SessionRowTable(rows)
  const restart = () => {
    for (const [key, note] of [...rows].reverse()) {
      rows.delete(key)
      rows.set(key, note)
    }
    table = new SessionRowTable(rows)
    return table.takeRecovered(1)!
  }
  return { notes: new SessionRows(table, 1), restart, rows, tick: () => table.deleteUnused() }
}

test('the received messages are the same as in a model, after any number of crashes', { tags: ['full'] }, () => {
  for (let seed = 0; seed < 40; seed++) {
    const random = new SimulationRandom(seed)
    const { notes, restart, rows } = noteStore()
    const nodes = ['a', 'node b', 'a $share/g/t']
    const model = new Map(nodes.map((node) => [node, new Set<number>()]))
    let received = new ReceivedMessages([['a', 50]], {
      ranges: [
        ['node b', 80, 90],
        ['node b', 10, 20],
        ['node b', 60, 85],
      ],
      runs: [['a', encodeRuns([110, 110, 115, 115, 120, 120])]],
    })
    for (const serial of [120, 110, 115]) model.get('a')!.add(serial)
    received.keep(notes)
    let addedCount = 3
    for (let step = 0; step < 2500; step++) {
      const node = random.pick(nodes)
      const serial = 100 + random.below(2000)
      const isNew = !model.get(node)!.has(serial)
      expect(received.add(node, serial, true), `seed ${seed}, step ${step}`).toBe(isNew)
      model.get(node)!.add(serial)
      if (isNew) addedCount++
      if (random.chance(0.005)) received = ReceivedMessages.recover(restart()).received
    }
    received = ReceivedMessages.recover(restart()).received
    const seen = (all: Iterable<readonly [string, Iterable<number>]>) =>
      [...all].map(([node, serials]) => [node, [...serials].sort((a, b) => a - b)]).sort()
    expect(seen(serialsOf(received))).toEqual(seen(model))
    const had = [
      received.inRanges('a', 50),
      received.inRanges('a', 51),
      received.inRanges('node b', 60),
      received.inRanges('node b', 90),
    ]
    expect(had).toEqual([true, false, false, true])
    expect(received.ranges().sort((a, b) => a[1] - b[1])).toEqual([
      ['a', 0, 50],
      ['node b', 10, 20],
      ['node b', 60, 90],
    ])
    // Most serials share a note.
    expect(rows.size).toBeLessThan(addedCount / 2)
  }
})

test('directSince and recordsDirect survive a crash', () => {
  const { notes, restart, rows, tick } = noteStore()
  const received = new ReceivedMessages([])
  received.keep(notes)
  received.recordDirectSince('b', 17)
  received.recordDirect()
  const after = ReceivedMessages.recover(restart())
  expect([after.received.recordsDirect, [...after.directSince]]).toEqual([true, [['b', 17]]])
  after.received.end()
  tick()
  expect(rows.size).toBe(0)
})

test('a queue of any length is remembered, and only the oldest serials beyond it are forgotten', () => {
  const { notes, restart, rows } = noteStore()
  const received = new ReceivedMessages([], undefined, 500)
  received.keep(notes)
  received.makeSpaceFor(2000)
  const add = (from: number, to: number) => {
    for (let at = from; at < to; at++) received.add('a', 2 ** 50 + 2 * at, true)
  }
  add(0, 2500)
  expect(serialsOf(received).get('a')!.length).toBe(2500)
  add(2500, 5000)
  expect(serialsOf(received).get('a')!.length).toBeLessThanOrEqual(2500)
  expect(rows.size).toBeLessThan(200)
  const after = ReceivedMessages.recover(restart()).received
  expect([0, 2600, 4999].map((at) => after.add('a', 2 ** 50 + 2 * at, true))).toEqual([true, false, false])
})

test('100,000 scattered serials are all recognised, in a few bytes each', { tags: 'slow' }, () => {
  const received = new ReceivedMessages([])
  const serials = Array.from({ length: 100_000 }, (_, at) => 2 ** 50 + 7 * at)
  for (const serial of serials) received.add('a', serial, false)
  expect(JSON.stringify(received.runs()).length).toBeLessThan(3 * serials.length)
  expect(serials.filter((serial) => received.add('a', serial, false))).toEqual([])
  expect(serials.every((serial) => received.add('a', serial + 3, false))).toBe(true)
})

test('consecutive serials take no more room than one', () => {
  const received = new ReceivedMessages([], undefined, 1)
  for (let serial = 1; serial <= 70_000; serial++) received.add('a', serial, false)
  expect(received.runs()).toEqual([['a', encodeRuns([1, 70_000])]])
})

test.each(['', ',', '+', '1+', '?', 'z'.repeat(20)])('the text %j has no runs', (text) => {
  expect(decodeRuns(text)).toEqual([])
})

test('recovered notes with one serial each are packed', () => {
  const { notes, restart, rows } = noteStore()
  for (let serial = 1; serial <= 300; serial++) notes.add({ kind: 'serials', node: 'a', serials: [serial] })
  const { received } = ReceivedMessages.recover(restart())
  expect(received.add('a', 301, true)).toBe(true)
  const after = ReceivedMessages.recover(restart()).received
  expect([serialsOf(after).get('a')!.length, rows.size]).toEqual([301, 2])
})

test('notes of a session that was not restored are deleted, and new notes of a session outlast its ended ones', () => {
  const { notes, rows } = noteStore()
  notes.add({ kind: 'records-direct' })
  const table = new SessionRowTable(rows)
  const ended = new SessionRows(table, 2)
  ended.add({ kind: 'direct-since', node: 'a', serial: 1 })
  ended.end()
  new SessionRows(table, 2).add({ kind: 'direct-since', node: 'a', serial: 2 })
  table.deleteUnused()
  expect([...rows].map(([, note]) => note)).toEqual([{ kind: 'direct-since', node: 'a', serial: 2 }])
})
