import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parseFilter, type TopicFilter, TopicTable } from '../../src/base/message/topic.ts'
import { Message } from '../../src/base/message/message.ts'
import { isNewer, type Stamp } from '../../src/base/message/stamp.ts'
import { type RetainedEntry, RetainedStore } from '../../src/retain/retained.ts'
import { Tombstone } from '../../src/retain/tombstones.ts'
import { filters, naiveMatches, topicNames } from '../routing/naive.ts'
import { MessagePacker } from '../../src/store/records/packed-message.ts'

const table = new TopicTable()
const made: Message[] = []
/** @param size payload bytes after a unique number; -1: empty payload */
const messageOf = (name: string, size = 1, expiresAtMs = Infinity, stamp?: Stamp): Message => {
  const payload = Buffer.alloc(size < 0 ? 0 : 4 + size)
  if (size >= 0) payload.writeUInt32LE(made.length)
  const topic = table.named(name)
  const message = new Message(topic, 0, true, payload, 0, payload.length, undefined, expiresAtMs)
  message.stamp = stamp
  made.push(message)
  return message
}
/** The original messages, of which the store returns copies. */
const original = (message: Message | undefined): Message | undefined =>
  message && made[Buffer.from(message.payload()).readUInt32LE()]
const packing = new MessagePacker()
const bytesOf = (message: Message | undefined): number => (message ? packing.pack(message).bytes : 0)
/** Counted bytes of a message with a topic of one letter, in addition to its payload. */
const besideSize = bytesOf(messageOf('a', 0))
const filter = (text: string): TopicFilter => parseFilter(text).filter
const unlimited = { messages: Infinity, bytes: Infinity }
function storeOf(...messages: Message[]): RetainedStore {
  const store = new RetainedStore(unlimited)
  for (const message of messages) store.set(message)
  return store
}
const names = (messages: Iterable<Message>): string[] => [...messages].map(({ topic }) => topic.name)

describe('limits', () => {
  const limited = new RetainedStore({ messages: 2, bytes: 2 * besideSize + 100 })
  for (const [what, message, taken, size, bytes] of [
    ['a first message', messageOf('a', 60), true, 1, 60],
    ['too many bytes', messageOf('b', 41), false, 1, 60],
    ['up to the limit', messageOf('b', 40), true, 2, 100],
    ['too many messages', messageOf('c', 0), false, 2, 100],
    ['a replacement that is too large', messageOf('a', 61), false, 2, 100],
    ['one of the same size', messageOf('a', 60), true, 2, 100],
    ['a smaller one', messageOf('a', 10), true, 2, 50],
    ['a larger one that fits', messageOf('b', 90), true, 2, 100],
  ] as const)
    test(`${what} is ${taken ? 'kept' : 'refused'}`, () => {
      const before = limited.get(message.topic.name)
      expect(limited.set(message)).toBe(taken)
      expect([limited.size, limited.bytes]).toEqual([size, size * besideSize + bytes])
      expect(original(limited.get(message.topic.name))).toBe(taken ? message : original(before))
    })

  test('lets a short state grow above the limit, but takes no new one', () => {
    const store = new RetainedStore({ messages: 10, bytes: besideSize })
    const sizes = [0, 3, 6, 9].map((size) => store.set(messageOf('a', size)))
    expect([sizes, store.set(messageOf('b', 0))]).toEqual([[true, true, true, false], false])
  })

  test('accepts a smaller message although the limit was lowered', () => {
    const limits = { messages: 10, bytes: 2 * besideSize + 100 }
    const store = new RetainedStore(limits)
    store.set(messageOf('a', 50))
    store.set(messageOf('b', 50))
    Object.assign(limits, { messages: 1, bytes: 10 })
    expect([store.set(messageOf('a', 49)), store.set(messageOf('a', 50)), store.bytes - 2 * besideSize]).toEqual([
      true,
      false,
      99,
    ])
  })
})

test('loads all messages after a restart, whatever the current limits', () => {
  const store = new RetainedStore({ messages: 0, bytes: 0 })
  const packing = new MessagePacker()
  const message = messageOf('a')
  expect(store.set(message)).toBe(false)
  store.restore(packing.pack(message))
  expect([store.size, original(store.get('a'))]).toEqual([1, message])
  store.restore(packing.pack(messageOf('a', -1)))
  expect(store.size).toBe(0)
})

test('clear removes a message, and reports whether there was one', () => {
  const store = storeOf(messageOf('a/b', 3), messageOf('a', 4))
  const [there, not] = [table.named('a/b'), table.named('a/c')]
  expect([store.clear(not), store.clear(there), store.clear(there)]).toEqual([false, true, false])
  expect([store.size, store.bytes, store.get('a/b'), names(store.matching(filter('#'), 0))]).toEqual([
    1,
    besideSize + 4,
    undefined,
    ['a'],
  ])
})

const retained = [
  '$SYS/up',
  '/',
  '/a',
  'a',
  'a!',
  'a!/x',
  'a/',
  'a/b',
  'a/b/c',
  'a/b!',
  'a/b!/c',
  'a/b0',
  'a/é/c',
  'ab',
  'b/b/c',
  '__proto__/x',
]
for (const text of [
  '#',
  '+',
  '+/#',
  'a',
  'a/#',
  'a/+',
  'a/+/c',
  '+/b/c',
  '+/+/c',
  'a/b/#',
  '/#',
  '/+',
  '+/',
  '$SYS/#',
  '$SYS/+',
  'z/#',
  'a/b/c/d',
  '__proto__/+',
  '+/+/+/+',
])
  test(`matching "${text}" follows the standard, and returns topics in order`, () => {
    const store = storeOf(...retained.map((name) => messageOf(name)))
    expect(names(store.matching(filter(text), 0))).toEqual(retained.filter((name) => naiveMatches(text, name)).sort())
  })

test('skips and removes expired messages, and expire removes the others', () => {
  const store = storeOf(
    messageOf('a/1', 1, 10),
    messageOf('a/2', 1, 20),
    messageOf('b/1', 1, 10),
    messageOf('b/2', 1, 30),
    messageOf('c'),
  )
  expect(names(store.matching(filter('a/#'), 10))).toEqual(['a/2'])
  expect([store.size, store.bytes]).toEqual([4, 3 * bytesOf(messageOf('a/1', 1, 10)) + bytesOf(messageOf('c'))])
  expect([store.removeExpired(9), store.removeExpired(20), store.removeExpired(20), store.removeExpired(1e9)]).toEqual([
    0, 2, 0, 1,
  ])
  expect(names(store.matching(filter('#'), 1e9))).toEqual(['c'])
})

test('a new expiry replaces the old one, and a limited expire continues where it stopped', () => {
  const store = new RetainedStore(unlimited)
  for (let round = 0; round < 3; round++)
    for (let i = 0; i < 1000; i++) store.set(messageOf(`d/${i}`, 1, 100 + ((i * 7) % 1000) + round))
  expect(store.removeExpired(101)).toBe(0)
  expect([store.removeExpired(601, 300), store.removeExpired(601, 300), store.size]).toEqual([300, 200, 500])
})

test('a search in many topics starts immediately, and continues despite changes', { tags: 'slow' }, () => {
  const count = 20_000
  const store = new RetainedStore(unlimited)
  for (let i = 0; i < count; i++) store.set(messageOf(`dev/${i}/temp`))
  const walk = store.matching(filter('#'), 0)
  const seen = new Set<string>()
  for (let i = 0; i < count / 2; i++) seen.add(walk.next().value!.topic.name)
  for (let i = 0; i < count; i += 2) store.clear(table.named(`dev/${i}/temp`))
  for (let i = 0; i < count; i++) store.set(messageOf(`dev/${i}/new`))
  for (const message of walk) {
    expect(seen.has(message.topic.name)).toBe(false)
    seen.add(message.topic.name)
  }
  for (let i = 1; i < count; i += 2) expect(seen.has(`dev/${i}/temp`)).toBe(true)
  expect([...seen].some((name) => name.endsWith('new'))).toBe(false)
})

test('nodes of the tree split and merge during searches', { tags: ['full'] }, async () => {
  const change = fc.tuple(fc.boolean(), fc.nat(2999), fc.nat(20))
  await fc.assert(
    fc.property(
      fc.array(change, { minLength: 50, maxLength: 50 }),
      fc.integer({ min: 1, max: 400 }),
      (changes, stride) => {
        const store = new RetainedStore(unlimited)
        const naive = new Set<string>()
        for (let i = 0; i < 3000; i += 2) naive.add(`dev/${i}`)
        for (const name of naive) store.set(messageOf(name))
        const untouched = new Set(naive)
        const walk = store.matching(filter('dev/+'), 0)
        const given: string[] = []
        for (const [add, from, pace] of changes) {
          for (let i = from; i < Math.min(3000, from + stride); i++) {
            const name = `dev/${i}`
            untouched.delete(name)
            if (add) store.set(messageOf(name))
            else store.clear(table.named(name))
            if (add) naive.add(name)
            else naive.delete(name)
          }
          for (let i = 0; i < pace; i++) {
            const next = walk.next()
            if (next.done !== true) given.push(next.value.topic.name)
          }
        }
        given.push(...names(walk))
        expect(new Set(given).size, 'each comes once').toBe(given.length)
        for (const name of untouched) expect(given).toContain(name)
        expect(names(store.matching(filter('#'), 0))).toEqual([...naive].sort())
      },
    ),
    { numRuns: 30 },
  )
})

test('a subscriber that clears each message gets every one', () => {
  const store = storeOf(...Array.from({ length: 1000 }, (_, i) => messageOf(`dev/${i}`)))
  let seen = 0
  for (const message of store.matching(filter('dev/+'), 0)) {
    seen++
    store.clear(message.topic)
  }
  expect([seen, store.size]).toEqual([1000, 0])
})

test('a search without matches pauses regularly for others', () => {
  const store = storeOf(...Array.from({ length: 1000 }, (_, i) => messageOf(`dev/${i}`)), messageOf('x/y/z'))
  const steps = [...store.matching(filter('+/+/z'), 0, 100)]
  expect(steps.filter((step) => step === undefined).length).toBeGreaterThanOrEqual(9)
  expect(steps.filter((step) => step !== undefined).length).toBe(1)
})

const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('set' as const),
      name: topicNames,
      size: fc.nat(9),
      lifeMs: fc.constantFrom(1, 5, 50, Infinity),
    }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('clear' as const), name: topicNames }) },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant('walk' as const), filter: filters, stride: fc.constantFrom(1, 2, 1000) }),
  },
  { weight: 5, arbitrary: fc.record({ do: fc.constant('step' as const), which: fc.nat(3), times: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('expire' as const), most: fc.constantFrom(1, 10_000) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('wait' as const), ms: fc.nat(6) }) },
)

test('any sequence of set, clear, expire and searches gives the same result as a Map', { tags: ['full'] }, async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: 'max' }), fc.constantFrom(20, 60, Infinity), (steps, limit) => {
      const limits = { messages: limit / 5, bytes: limit * 60 }
      const store = new RetainedStore(limits)
      const naive = new Map<string, Message>()
      const isFigure = ({ topic }: Message) => topic.name.startsWith('$SYS/')
      const sum = (messages: Message[]) => messages.reduce((sum, message) => sum + bytesOf(message), 0)
      const bytes = () => sum([...naive.values()])
      const walks: {
        text: string
        startMs: number
        due: Set<Message>
        given: Set<Message>
        steps: Iterator<Message | undefined, void>
      }[] = []
      let nowMs = 0
      const stepWalk = (walk: (typeof walks)[number]): boolean => {
        const { done, value: copy } = walk.steps.next()
        const value = original(copy ?? undefined)
        // A search may remove only messages that had expired when it began.
        for (const [name, message] of naive)
          if (message.expiresAtMs <= walk.startMs && store.get(name) === undefined) naive.delete(name)
        if (done === true) {
          for (const message of walk.due)
            if (naive.get(message.topic.name) === message) expect(walk.given).toContain(message)
          return false
        }
        if (value === undefined) return true
        expect(walk.due, 'it was there when the walk began').toContain(value)
        expect(walk.given, 'it comes once').not.toContain(value)
        expect(naive.get(value.topic.name), 'it is there still').toBe(value)
        walk.given.add(value)
        return true
      }
      for (const step of steps) {
        if (step.do === 'set') {
          const message = messageOf(step.name, step.size * 50, nowMs + step.lifeMs)
          const old = naive.get(step.name)
          const counted = [...naive.values()].filter((message) => !isFigure(message))
          const after = sum(counted) - bytesOf(old) + bytesOf(message)
          const taken =
            isFigure(message) ||
            ((old !== undefined || counted.length + 1 <= limits.messages) &&
              (after <= limits.bytes || (old !== undefined && bytesOf(message) <= bytesOf(old))))
          expect(store.set(message)).toBe(taken)
          if (taken) naive.set(step.name, message)
        } else if (step.do === 'clear') expect(store.clear(table.named(step.name))).toBe(naive.delete(step.name))
        else if (step.do === 'walk') {
          const matching = [...naive.values()].filter(
            ({ topic, expiresAtMs }) => naiveMatches(step.filter, topic.name) && expiresAtMs > nowMs,
          )
          const due = new Set(matching)
          walks.push({
            text: step.filter,
            startMs: nowMs,
            due,
            given: new Set(),
            steps: store.matching(filter(step.filter), nowMs, step.stride),
          })
        } else if (step.do === 'step') {
          const walk = walks[step.which]
          for (let i = 0; walk && i <= step.times; i++) if (!stepWalk(walk)) break
        } else if (step.do === 'wait') nowMs += step.ms
        else {
          const expired = [...naive.values()].filter(({ expiresAtMs }) => expiresAtMs <= nowMs)
          expect(store.removeExpired(nowMs, step.most)).toBe(Math.min(expired.length, step.most))
          for (const { topic } of expired) if (store.get(topic.name) === undefined) naive.delete(topic.name)
        }
        expect([store.size, store.bytes]).toEqual([naive.size, bytes()])
        for (const [name, message] of naive) expect(original(store.get(name))).toBe(message)
      }
      for (const walk of walks) while (stepWalk(walk));
    }),
    { numRuns: 400 },
  )
})

describe('in a cluster', () => {
  const stamp = (ms: number, count = 0, node = 'a'): Stamp => ({ ms, count, node })
  const cleared = (name: string, ms: number): Message => messageOf(name, -1, Infinity, stamp(ms))
  const watched = (most?: number) => {
    const store = new RetainedStore(unlimited, most)
    const told: string[] = []
    const tell =
      (what: string) =>
      (entry: RetainedEntry, { ms }: Stamp) => {
        const kind = entry instanceof Tombstone ? (entry.expired ? ' expired' : ' cleared') : ''
        told.push(`${what} ${entry.name} ${ms}${kind}`)
      }
    const [added, removed] = [tell('came'), tell('went')]
    store.watch({
      added,
      removed,
      replaced(entry, before, after) {
        removed(entry, before)
        added(entry, after)
      },
    })
    return { store, told }
  }

  test.each([1, 510, 511, 512, 2000])('a message of %i bytes keeps any stamp, which counts the same', (length) => {
    const sizes = new Set<number>()
    for (const given of [stamp(0), stamp(127, 128), stamp(1.8e12, 65_535, 'other'), stamp(2 ** 53 - 1, 2 ** 40)])
      for (const isLate of [false, true]) {
        const store = new RetainedStore(unlimited)
        const payload = Buffer.alloc(length, 0xff)
        const message = new Message(new TopicTable().named('t'), 1, true, payload)
        if (!isLate) message.stamp = given
        store.set(message)
        store.stampMissing(given, () => true)
        expect(store.stampOf('t')).toEqual(given)
        expect(Buffer.from(store.get('t')!.payload())).toEqual(payload)
        sizes.add(store.bytes)
        store.clear(message.topic)
        expect(store.bytes).toBe(0)
      }
    expect(sizes.size).toBe(1)
  })

  test.each<[stamp: Stamp, than: Stamp | undefined, newer: boolean]>([
    [stamp(1), undefined, true],
    [stamp(2), stamp(1, 9, 'z'), true],
    [stamp(1, 9, 'z'), stamp(2), false],
    [stamp(1, 2), stamp(1, 1, 'z'), true],
    [stamp(1, 1, 'b'), stamp(1, 1, 'a'), true],
    [stamp(1, 1, 'a'), stamp(1, 1, 'a'), false],
  ])('%j is newer than %j: %s', (one, than, newer) => expect(isNewer(one, than)).toBe(newer))

  test('a cleared topic keeps its stamp, and a listener gets all topics with stamps', () => {
    const { store, told } = watched()
    store.set(messageOf('t', 1, Infinity, stamp(1)))
    store.set(messageOf('t', 1, Infinity, stamp(2)))
    expect([store.admits('t', stamp(2)), store.admits('t', stamp(3)), store.admits('u', stamp(0))]).toEqual([
      false,
      true,
      true,
    ])
    expect(store.set(cleared('t', 3))).toBe(true)
    expect([store.size, store.tombstones, store.get('t'), store.stampOf('t')]).toEqual([0, 1, undefined, stamp(3)])
    expect(store.set(cleared('t', 4))).toBe(true)
    store.set(messageOf('t', 1, Infinity, stamp(5)))
    expect([store.size, store.tombstones]).toEqual([1, 0])
    store.set(messageOf('t'))
    expect(told).toEqual([
      'came t 1',
      'went t 1',
      'came t 2',
      'went t 2',
      'came t 3 cleared',
      'went t 3 cleared',
      'came t 4 cleared',
      'went t 4 cleared',
      'came t 5',
      'went t 5',
    ])
  })

  test('an expired message with a stamp leaves a tombstone', () => {
    const { store, told } = watched()
    store.set(messageOf('a', 1, 10, stamp(1)))
    store.set(messageOf('b', 1, 10))
    store.set(messageOf('c', 1, 10, stamp(2)))
    expect(names(store.matching(filter('c'), 10))).toEqual([])
    expect(store.removeExpired(10)).toBe(2)
    expect([store.size, store.tombstones, store.stampOf('a'), store.stampOf('c')]).toEqual([0, 2, stamp(1), stamp(2)])
    expect(told.slice(2)).toEqual(['went c 2', 'came c 2 expired', 'went a 1', 'came a 1 expired'])
  })

  test('a single node keeps no tombstones of expired messages', () => {
    const store = storeOf(messageOf('a', 1, 10, stamp(1)))
    expect([store.removeExpired(10), store.tombstones]).toEqual([1, 0])
  })

  test('removes excess tombstones: first those of expired messages, then the oldest', () => {
    const { store } = watched(2)
    store.set(cleared('a', 5))
    store.set(messageOf('b', 1, 10, stamp(7)))
    store.removeExpired(10)
    store.set(cleared('c', 6))
    expect([store.stampOf('a'), store.stampOf('b'), store.stampOf('c')]).toEqual([stamp(5), undefined, stamp(6)])
    store.set(cleared('d', 7))
    expect([store.stampOf('a'), store.tombstones, store.droppedTombstones]).toEqual([undefined, 2, 2])
  })

  test('lists tombstones by name', () => {
    const { store } = watched()
    for (let i = 0; i < 1000; i++) store.set(cleared(`t/${String(i).padStart(4, '0')}`, i + 1))
    const walked: string[] = []
    for (let some = store.tombstonesAfter('', 7); some.length > 0; some = store.tombstonesAfter(walked.at(-1)!, 7))
      walked.push(...some.map(({ name }) => name))
    expect(walked).toEqual(Array.from({ length: 1000 }, (_, i) => `t/${String(i).padStart(4, '0')}`))
  })
})

describe('the memory of a replaced message', () => {
  const size = 1000
  const replaceAll = (store: RetainedStore): void => {
    for (const name of ['a', 'b', 'a', 'b']) store.set(messageOf(name, size))
  }

  for (const [how, read] of [
    ['get', (store) => store.get('a')],
    ['matching', (store) => [...store.matching(filter('a'), 0)][0]],
    ['all', (store) => [...store.all()][0]],
    ['entries', (store) => [...store.entries(filter('a'), '', 0, Infinity)].map((kept) => store.unpack(kept!))[0]],
  ] satisfies [string, (store: RetainedStore) => Message | undefined][])
    test(`is not reused after ${how}`, () => {
      const first = messageOf('a', size)
      const store = storeOf(first)
      const message = read(store)
      replaceAll(store)
      expect(original(message)).toBe(first)
    })

  test('is reused after peek', () => {
    const store = storeOf(messageOf('a', size))
    const { source } = store.peek('a')!
    const [second, other] = [messageOf('a', size), messageOf('b', size)]
    store.set(second)
    store.set(other)
    expect(store.peek('b')!.source).toBe(source)
    expect(original(store.get('a'))).toBe(second)
    expect(original(store.get('b'))).toBe(other)
  })

  test('is not reused when its replacement is refused', () => {
    const first = messageOf('a', size)
    const store = new RetainedStore({ messages: 1, bytes: bytesOf(first) })
    store.set(first)
    expect(store.set(messageOf('a', size + 1))).toBe(false)
    expect(store.set(messageOf('b', size))).toBe(false)
    expect(original(store.get('a'))).toBe(first)
  })
})
