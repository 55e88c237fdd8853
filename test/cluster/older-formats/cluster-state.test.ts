import { expect, test } from 'vitest'
import { convertClusterState } from '../../../src/cluster/older-formats/cluster-state.ts'
import { encodeRuns } from '../../../src/cluster/handover/serial-set.ts'
import { ReceivedMessages } from '../../../src/cluster/handover/received-messages.ts'
import { SessionRowTable } from '../../../src/cluster/handover/session-rows.ts'
import { clusterTables, rowKey } from '../../../src/cluster/tables.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import type { RecoveredSession } from '../../../src/store/port.ts'
import { PackedSubscriptions } from '../../../src/store/records/subscriptions.ts'

interface OldSession {
  readonly epoch?: number
  readonly incoming?: readonly number[]
  readonly keys?: Record<string, number>
}

/** The sessions get the numbers 1, 2 and so on. */
function converted(old: Record<string, OldSession>) {
  const ended: number[] = []
  const store = Object.assign(new MemoryStore(), { ended: (number: number) => ended.push(number) })
  const sessions = Object.entries(old).map(([clientId, { epoch = 0, incoming = [], keys = {} }], at) => {
    const subscriptions = PackedSubscriptions.of(Object.entries(keys))
    return { number: at + 1, clientId, epoch, incoming, subscriptions, queue: { release() {} } }
  })
  const tables = clusterTables(store)
  convertClusterState(store, tables, sessions as unknown as RecoveredSession[])
  return { ...tables, ended }
}

test('converts the incarnation and the serials, and leaves queues and clients alone', () => {
  const { node, serials, ended } = converted({
    '\0node': { epoch: 1_795_247_404_894 },
    '\0serial/b/': { epoch: 2 ** 50 + 1 },
    '\0out/b/5': {},
    '\0arriving/node': {},
    '\0moved/s': {},
    '\0source/table/1': {},
    xnode: {},
  })
  expect([[...node], [...serials], ended]).toEqual([[['incarnation', 1_795_247_404_894]], [['b', 2 ** 50 + 1]], [1, 2]])
})

test.each([
  [0, [], undefined],
  [0, [1], 0],
  [1, [16_390, 16_386], 16_389],
  // The packet ids begin again after message 65,534.
  [3, [2, 65_535, 1], 65_536],
  [40, [11, 12], 655_361],
])('a stream with the epoch %i and the packet ids %j has received message %s', (epoch, incoming, seq) => {
  const { incomingStreams, ended } = converted({ '\0in/b/17': { epoch, incoming } })
  expect([incomingStreams.get(rowKey('b', 17)), ended]).toEqual([seq, [1]])
})

test('joins the halves of large values, and a version from two shards', () => {
  const { peerValues, peerVersions } = converted({
    '\0table/b/0': { keys: { cx: -1, '^cx': 3, 'fa/#': 2, '^version': 7 } },
    '\0table/b/63': { keys: { '^^incarnation': 400, '^incarnation': 5, n: 1 } },
  })
  expect(Object.fromEntries(peerValues)).toEqual({ 'b\0cx': 4 * 2 ** 32 - 1, 'b\0fa/#': 2, 'b\0n': 1 })
  expect([...peerVersions]).toEqual([['b', { incarnation: 400 * 2 ** 32 + 5, version: 7 }]])
})

test('converts the notes of sessions that still exist', () => {
  const texts = ['floor 17 b', 'span 3 9 c', 'since 40 b', 'seen 20,2,5 b', 'seen 8 c\0$share/g/a b', 'exact']
  const { received, exports, ended } = converted({
    'a/b': {},
    empty: {},
    '\0seen/a/b': { keys: Object.fromEntries(texts.map((text) => [text, 1])) },
    '\0seen/empty': {},
    '\0given/a/b': { keys: { '{"to":"b","at":4,"missed":["c"],"heard":[["b",9]]}': 1 } },
    '\0given/ended': { keys: { '{"to":"c","at":1,"missed":[],"heard":[]}': 1 } },
  })
  const notes = new SessionRowTable(received)
  const filter = ReceivedMessages.recover(notes.takeRecovered(1)!)
  expect([...filter.directSince]).toEqual([['b', 40]])
  expect(filter.received.recordsDirect).toBe(true)
  expect(filter.received.ranges()).toEqual([
    ['b', 0, 17],
    ['c', 3, 9],
  ])
  expect(filter.received.runs()).toEqual([
    ['b', encodeRuns([20, 20, 22, 22, 27, 27])],
    ['c\0$share/g/a b', encodeRuns([8, 8])],
  ])
  expect(notes.takeRecovered(2)).toBeDefined()
  expect([...exports]).toEqual([
    [rowKey(1, 0), { to: 'b', completedTo: 4, missingNodes: ['c'], receivedUpTo: [['b', 9]] }],
  ])
  expect(ended).toEqual([3, 4, 5, 6])
})
