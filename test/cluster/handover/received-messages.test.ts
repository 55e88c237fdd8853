import { expect, test } from 'vitest'
import { seenPrefix } from '../../../src/cluster/internal-names.ts'
import { InternalSessions } from '../../../src/cluster/internal-sessions.ts'
import { SessionNoteWriter } from '../../../src/cluster/handover/session-notes.ts'
import { ReceivedMessages } from '../../../src/cluster/handover/received-messages.ts'
import type { RecoveredSession, Store } from '../../../src/store/port.ts'
import { PackedSubscriptions } from '../../../src/store/records/subscriptions.ts'
import { SimulationRandom } from '../../sim/random.ts'

/** A store with the received message numbers of one session. It commits when `commit` is called. */
function noteStore() {
  const subscriptions = new PackedSubscriptions()
  let commit = () => {}
  const store = {
    hasDisk: true,
    newSessionNumber: () => 1,
    onCommit: (listener: () => void) => (commit = listener),
    session: () => 1,
    subscribed: (_session: number, note: string, value: number) => subscriptions.set(note, value),
    unsubscribed: (_session: number, note: string) => subscriptions.delete(note),
    ended: () => subscriptions.clear(),
  } as unknown as Store
  const writer = new SessionNoteWriter(store, new InternalSessions())
  const restart = () => {
    commit()
    const copy = new PackedSubscriptions()
    for (const [note, value] of subscriptions) copy.set(note, value)
    const clientId = `${seenPrefix}s`
    writer.restore([{ number: 1, clientId, subscriptions: copy } as unknown as RecoveredSession])
    return writer.takeRecovered(clientId)!
  }
  return { writer, restart, subscriptions, commit: () => commit() }
}

test('the received messages are the same as in a model, after any number of crashes', { tags: 'slow' }, () => {
  for (let seed = 0; seed < 40; seed++) {
    const random = new SimulationRandom(seed)
    const { writer, restart, subscriptions } = noteStore()
    const nodes = ['a', 'node b', 'a $share/g/t']
    const model = new Map(nodes.map((node) => [node, new Set<number>()]))
    let received = new ReceivedMessages([['a', 50]], {
      ranges: [
        ['node b', 80, 90],
        ['node b', 10, 20],
        ['node b', 60, 85],
      ],
      singles: [['a', [120, 110, 115]]],
    })
    for (const serial of [120, 110, 115]) model.get('a')!.add(serial)
    received.keep(writer.begin('s'))
    let lasting = 3
    for (let step = 0; step < 1000; step++) {
      const node = random.pick(nodes)
      const serial = 100 + random.below(2000)
      const isNew = !model.get(node)!.has(serial)
      expect(received.add(node, serial, true), `seed ${seed}, step ${step}`).toBe(isNew)
      model.get(node)!.add(serial)
      if (isNew) lasting++
      if (random.chance(0.005)) received = ReceivedMessages.recover(restart()).received
    }
    received = ReceivedMessages.recover(restart()).received
    const seen = (all: Iterable<readonly [string, Iterable<number>]>) =>
      [...all].map(([node, serials]) => [node, [...serials].sort((a, b) => a - b)]).sort()
    expect(seen(received.singles())).toEqual(seen(model))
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
    expect(subscriptions.size).toBeLessThan(lasting / 2)
  }
})

test('directSince and recordsDirect survive a crash', () => {
  const { writer, restart, subscriptions, commit } = noteStore()
  const received = new ReceivedMessages([])
  received.keep(writer.begin('s'))
  received.noteDirectSince('b', 17)
  received.recordDirect()
  const after = ReceivedMessages.recover(restart())
  expect([after.received.recordsDirect, [...after.directSince]]).toEqual([true, [['b', 17]]])
  after.received.end()
  commit()
  expect(subscriptions.size).toBe(0)
})

test('above the limit the oldest serials are forgotten, in memory and in the notes', () => {
  const { writer, restart } = noteStore()
  const received = new ReceivedMessages([])
  received.keep(writer.begin('s'))
  for (let serial = 1; serial <= 70_000; serial++) received.add('a', serial, true)
  expect(received.singles()[0]![1].length).toBe(65_536)
  const after = ReceivedMessages.recover(restart()).received
  expect(after.singles()[0]![1].length).toBeLessThanOrEqual(65_536)
  expect([after.add('a', 1, true), after.add('a', 70_000, true)]).toEqual([true, false])
})

test('recovered notes with one serial each are packed gradually', () => {
  const { writer, restart, subscriptions } = noteStore()
  const notes = writer.begin('s')
  for (let serial = 1; serial <= 300; serial++) notes.add(`seen ${serial} a`)
  const { received } = ReceivedMessages.recover(restart())
  expect(received.add('a', 301, true)).toBe(true)
  const after = ReceivedMessages.recover(restart()).received
  // 128 of the 301 serials share a note.
  expect([after.singles()[0]![1].length, subscriptions.size]).toEqual([301, 174])
})
