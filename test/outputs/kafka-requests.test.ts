import { expect, test } from 'vitest'
import type { Host } from '../../src/base/host.ts'
import type { SinkContext } from '../../src/outputs/definition.ts'
import type { Sink } from '../../src/outputs/sink.ts'
import { arrivalMs, recordOf, send, sinkOf } from '../support/http-outputs.ts'
import { MockKafka } from './kafka-broker.ts'

const confirmed = { type: 'confirmed' }
const dayMs = 86_400_000
const sendOne = (sink: Sink, offset: number, text = '{"a":null}') => send(sink, recordOf(text, { offset }))

/** With `spreading`, record `n` goes to partition `n` modulo their number. */
const spread = (count: number, from = 0) =>
  Array.from({ length: count }, (_, at) => recordOf(`{"a":null,"n":${from + at}}`, { offset: from + at }))
const spreading = { key: 'payload.a', value: 'payload.n' }
const valuesOf = (kafka: MockKafka) => kafka.records.map(({ value }) => Number(value))

function storingContext(end: number) {
  const buffer = { state: new Map(), end, progress: { offset: 2 }, mayRun: () => true }
  const store = { sync: () => 0, whenDurable: (_: number, done: () => void) => done() }
  return { buffer, context: { buffer, broker: { parts: { store } } } as unknown as SinkContext }
}

function reopen(sink: Sink): Promise<unknown> {
  sink.close()
  return new Promise((done) => sink.open(done, () => {}, 's'))
}

test('timestamps that are far apart are unchanged', async () => {
  const kafka = await new MockKafka().start()
  const times = [0, 12, -12, 30, 0, -25, 9000].map((days) => arrivalMs + days * dayMs)
  await send(await sinkOf({ to: kafka.to }), ...times.map((atMs, offset) => recordOf('', { atMs, offset })))
  expect(kafka.records.map(({ timestamp }) => timestamp)).toEqual(times)
})

test.each([
  [10, { type: 'rejected' }],
  ['close', { type: 'retry' }],
] as const)('a large request that gets %s is split, and only a large record fails', async (answer, failure) => {
  const kafka = await new MockKafka().start()
  kafka.judge = ({ length }) => (length > 5000 ? answer : 0)
  const sink = await sinkOf({ to: kafka.to, each: 'payload' })
  const values = Array.from({ length: 60 }, (_, at) => String(at).padEnd(300))
  expect(await sendOne(sink, 1, JSON.stringify(values))).toMatchObject(confirmed)
  expect(kafka.records.map(({ value }) => value)).toEqual(values)
  expect(await sendOne(sink, 2, JSON.stringify([values.join().repeat(60)]))).toMatchObject(failure)
})

test('a higher epoch follows a lost answer, and a broker that has forgotten the producer', async () => {
  const kafka = await new MockKafka().start()
  kafka.judge = () => ([0, 'close', 0, 59, 0] as const)[kafka.numbers.length - 1]!
  const sink = await sinkOf({ to: kafka.to })
  for (const offset of [1, 2]) await sendOne(sink, offset)
  await reopen(sink)
  for (const offset of [2, 3]) expect(await sendOne(sink, offset)).toMatchObject(confirmed)
  expect(kafka.numbers.join(' ')).toBe('7,0,0 7,0,1 7,1,0 7,1,1 7,2,0')
})

test('a user who gets no producer id can write', async () => {
  const kafka = await new MockKafka().start()
  kafka.producerIdError = 31
  expect(await sendOne(await sinkOf({ to: kafka.to }), 1)).toMatchObject(confirmed)
  expect(kafka.numbers[0]![0]).toBe(-1n)
})

test('any known broker is asked for the leaders, and first the one that has answered', async () => {
  const kafka = await new MockKafka().start()
  const sink = await sinkOf({ to: kafka.to })
  kafka.down.add(0)
  expect(await reopen(sink)).toEqual({ type: 'open' })
  kafka.requests.length = 0
  await reopen(sink)
  expect(kafka.requests).toMatchObject([18, 3].map((key) => ({ broker: 1, key })))
})

test('a partition without a leader stops only batches with a record for it', async () => {
  const kafka = await new MockKafka().start()
  kafka.leaders = [1, -1]
  const sink = await sinkOf({ to: kafka.to, key: 'payload.a' })
  expect(await sendOne(sink, 2)).toMatchObject(confirmed)
  expect(await sendOne(sink, 3)).toMatchObject({ type: 'retry', why: 'partition 1 has no leader' })
})

test.each([1, 90 * dayMs])('a log-in for %i ms is renewed only before a request that needs it', async (lifetimeMs) => {
  const kafka = await new MockKafka().start()
  kafka.lifetimeMs = lifetimeMs
  let nowMs = 0
  const sink = await sinkOf({ to: kafka.to, username: 'ann', passwordFile: 'secret' }, { secret: 'x' }, () => nowMs)
  for (const [offset, share] of [0, 0.5, 0.9].entries()) {
    nowMs = share * lifetimeMs
    await sendOne(sink, offset)
  }
  expect(kafka.requests.filter(({ broker }) => broker === 1).map(({ key }) => key)).toEqual([
    18, 17, 36, 0, 0, 18, 17, 36, 0,
  ])
})

test.each([
  ['a crash', '7,32766,0 8,0,0 8,0,1'],
  ['a lost answer', '7,32766,0 8,0,0 8,0,1'],
  ['a stop', '8,0,0 8,0,1'],
  ['a crash without waiting messages', '8,0,0 8,0,1'],
  ['a crash and a change of the cluster', '8,0,0 8,0,1'],
])('the former producer is fenced only if its request can be under way: after %s', async (event, numbers) => {
  const kafka = await new MockKafka().start()
  const { buffer, context } = storingContext(0)
  const start = (): Promise<Sink> => sinkOf({ to: kafka.to }, {}, Date.now, context)
  const former = await start()
  kafka.judge = () => (event === 'a lost answer' && kafka.numbers.length === 1 ? 'close' : 0)
  await sendOne(former, 1)
  if (!event.includes('crash')) former.close()
  if (event.includes('cluster')) kafka.clusterId = 'other'
  buffer.end = event.includes('without') ? 2 : 4
  kafka.producerId++
  const sink = await start()
  for (const offset of [2, 3]) expect(await sendOne(sink, offset)).toMatchObject(confirmed)
  expect(kafka.numbers.slice(1).join(' ')).toBe(numbers)
  buffer.progress.offset = 4
  sink.close()
  expect([...buffer.state.values()].filter(Boolean)).toEqual([])
})

test('a server that closes the first connection gives a hint', async () => {
  const kafka = await new MockKafka().start()
  kafka.down.add(0).add(1)
  expect(await reopen(await sinkOf({ to: kafka.to }))).toMatchObject({
    why: expect.stringContaining('kafkas://') as string,
  })
})

test('another cluster at the same address gets a new producer', async () => {
  const kafka = await new MockKafka().start()
  const sink = await sinkOf({ to: kafka.to })
  await sendOne(sink, 1)
  Object.assign(kafka, { clusterId: 'other', producerId: 9n })
  await reopen(sink)
  await sendOne(sink, 2)
  expect(kafka.numbers.map(([id]) => id)).toEqual([7n, 9n])
})

test('a leader gets the records of all its partitions in one request', async () => {
  const kafka = await new MockKafka().start()
  kafka.leaders = Array.from({ length: 200 }, (_, partition) => partition % 2)
  expect(await send(await sinkOf({ to: kafka.to, ...spreading }), ...spread(500))).toMatchObject(confirmed)
  expect(kafka.produced.toSorted((a, b) => a - b)).toEqual([0, 1])
  expect(kafka.records).toHaveLength(500)
})

test('a former producer is fenced in all partitions of a leader with one request', async () => {
  const kafka = await new MockKafka().start()
  kafka.leaders = [1, 1, 1]
  const { context } = storingContext(4)
  const start = (): Promise<Sink> => sinkOf({ to: kafka.to, ...spreading }, {}, Date.now, context)
  await sendOne(await start(), 1, '{"a":null,"n":1}')
  kafka.producerId++
  kafka.judge = () => (kafka.numbers.length === 2 ? 45 : 0)
  expect(await send(await start(), ...spread(6, 2))).toMatchObject(confirmed)
  expect(kafka.numbers.slice(1).join(' ')).toBe('7,32766,0 7,32766,0 8,0,0 8,0,0 8,0,0')
  expect(kafka.produced).toHaveLength(3)
})

test('only the partition that has failed in a request is repeated, and only it gets a higher epoch', async () => {
  const kafka = await new MockKafka().start()
  kafka.leaders = [1, 1, 1]
  kafka.judge = () => (kafka.numbers.length === 2 ? 19 : 0)
  const sink = await sinkOf({ to: kafka.to, ...spreading })
  expect(await send(sink, ...spread(3))).toMatchObject({ type: 'retry' })
  expect(await send(sink, ...spread(6))).toMatchObject(confirmed)
  expect(valuesOf(kafka)).toEqual([0, 2, 1, 4, 3, 5])
  expect(kafka.numbers.slice(3).join(' ')).toBe('7,1,0 7,0,1 7,0,1')
})

test('a producer whose next epoch is refused too gets a new id', async () => {
  const kafka = await new MockKafka().start()
  kafka.judge = () => (kafka.numbers.at(-1)![0] === 7n ? 45 : 0)
  const sink = await sinkOf({ to: kafka.to })
  kafka.producerId++
  expect(await sendOne(sink, 1)).toMatchObject({ type: 'retry' })
  expect(await sendOne(sink, 1)).toMatchObject(confirmed)
  expect(kafka.numbers.join(' ')).toBe('7,0,0 7,1,0 8,0,0')
})

test.each([1500, 5000])('small records of many partitions pass a limit of %i bytes in order', async (bytes) => {
  const kafka = await new MockKafka().start()
  kafka.leaders = Array.from({ length: 50 }, () => 1)
  kafka.maxRequestBytes = bytes
  expect(await send(await sinkOf({ to: kafka.to, ...spreading }), ...spread(100))).toMatchObject(confirmed)
  expect(valuesOf(kafka)).toEqual(kafka.leaders.flatMap((_, partition) => [partition, partition + 50]))
})

test('a silent leader costs one timeout, and is not asked for its successor', async () => {
  const kafka = await new MockKafka().start()
  kafka.leaders = Array.from({ length: 20 }, () => 0)
  const sink = await sinkOf({ to: kafka.to, ...spreading, timeoutMs: 500 })
  kafka.silent.add(0)
  kafka.leaders.fill(1)
  kafka.requests.length = 0
  expect(await send(sink, ...spread(600))).toMatchObject({
    type: 'retry',
    why: `127.0.0.1:${kafka.ports[0]} did not respond within 0.5 s`,
  })
  await reopen(sink)
  expect(await send(sink, ...spread(600))).toMatchObject(confirmed)
  expect(kafka.requests.filter(({ broker }) => broker === 0)).toHaveLength(1)
  expect(kafka.records).toHaveLength(600)
})

/** A sink whose first record was answered with a throttle time of 90 s. */
async function throttled() {
  const kafka = await new MockKafka().start()
  let started: (timer: { ms: number; tick: () => void }) => void
  const timer = new Promise<{ ms: number; tick: () => void }>((resolve) => (started = resolve))
  const clock = {
    nowMs: 0,
    timers: 0,
    now: () => clock.nowMs,
    every(ms: number, tick: () => void) {
      clock.timers++
      // The other timers are the time limit of a request, and the keep-alive.
      if (ms !== 30_000 && ms !== 60_000) started({ ms, tick })
      return () => clock.timers--
    },
  }
  const { buffer, context } = storingContext(0)
  const sink = await sinkOf({ to: kafka.to }, {}, Date.now, { ...context, host: { clock } as unknown as Host })
  kafka.throttleMs = 90_000
  expect(await sendOne(sink, 1)).toMatchObject(confirmed)
  expect(sink.warning).toContain('quota')
  kafka.throttleMs = 0
  return { kafka, clock, buffer, sink, timer }
}

test.each([
  ['on the same connection', 1000, false],
  ['after the sink was opened again', 1000, true],
  ['after a request for the leaders', 70_000, false],
])('the next records wait for the throttle time %s', async (_, elapsedMs, isReopened) => {
  const { kafka, clock, sink, timer } = await throttled()
  clock.nowMs = elapsedMs
  if (isReopened) await reopen(sink)
  const result = sendOne(sink, 2)
  const { ms, tick } = await timer
  expect([ms, kafka.produced.length]).toEqual([90_000 - elapsedMs, 1])
  clock.nowMs += ms
  tick()
  expect(await result).toMatchObject(confirmed)
  clock.nowMs += 60_000
  expect(sink.warning).toBeUndefined()
})

test('a throttled connection is not asked for the leaders', async () => {
  const { kafka, clock, sink, timer } = await throttled()
  kafka.down.add(0)
  clock.nowMs = 70_000
  const before = kafka.connections
  void sendOne(sink, 2)
  await timer
  expect(kafka.connections).toBe(before + 1)
})

test('a stop during the throttle time leaves no timer, and no producer to fence', async () => {
  const { clock, buffer, sink, timer } = await throttled()
  void sendOne(sink, 2)
  await timer
  sink.close()
  expect([clock.timers, ...buffer.state.values()]).toEqual([0, undefined])
})

test('nothing is sent if another node may have taken over during the throttle time', async () => {
  const { kafka, clock, buffer, sink, timer } = await throttled()
  const result = sendOne(sink, 2)
  const { ms, tick } = await timer
  buffer.mayRun = () => false
  clock.nowMs += ms
  tick()
  expect(await result).toMatchObject({ type: 'retry' })
  expect(kafka.produced).toHaveLength(1)
})
