import { expect, test } from 'vitest'
import type { SinkContext } from '../../src/outputs/definition.ts'
import type { Sink } from '../../src/outputs/sink.ts'
import { arrivalMs, recordOf, send, sinkOf } from '../support/http-outputs.ts'
import { MockKafka } from './kafka-broker.ts'

const confirmed = { type: 'confirmed' }
const dayMs = 86_400_000
const sendOne = (sink: Sink, offset: number, text = '{"a":null}') => send(sink, recordOf(text, { offset }))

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
  ['close', { type: 'retry', symptom: 'unanswered' }],
] as const)('a large request that gets %s is split, and only a large record fails', async (answer, failure) => {
  const kafka = await new MockKafka().start()
  kafka.judge = ({ length }) => (length > 5000 ? answer : 0)
  const sink = await sinkOf({ to: kafka.to, each: 'payload' })
  const values = Array.from({ length: 60 }, (_, at) => String(at).padEnd(300))
  expect(await sendOne(sink, 1, JSON.stringify(values))).toMatchObject(confirmed)
  expect(kafka.records.map(({ value }) => value)).toEqual(values)
  expect(await sendOne(sink, 2, JSON.stringify([values.join()]))).toMatchObject(failure)
})

test('a large record is no suspect if its leader closes all connections', async () => {
  const kafka = await new MockKafka().start()
  kafka.down.add(1)
  const result = await sendOne(await sinkOf({ to: kafka.to }), 1, 'x'.repeat(9000))
  expect(result.type).toBe('retry')
  expect(result).not.toHaveProperty('symptom')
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
  expect(kafka.numbers[0]![0]).toBe(-1)
})

test('any known broker is asked for the leaders, and first the one that has answered', async () => {
  const kafka = await new MockKafka().start()
  const sink = await sinkOf({ to: kafka.to })
  kafka.down.add(0)
  expect(await reopen(sink)).toEqual({ type: 'open' })
  kafka.requests.length = 0
  await reopen(sink)
  expect(kafka.requests).toEqual([{ broker: 1, key: 3 }])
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
  expect(kafka.requests.filter(({ broker }) => broker === 1).map(({ key }) => key)).toEqual([17, 36, 0, 0, 17, 36, 0])
})

test.each([
  ['a crash', '7,32766,0 8,0,0 8,0,1'],
  ['a lost answer', '7,32766,0 8,0,0 8,0,1'],
  ['a stop', '8,0,0 8,0,1'],
  ['a crash without waiting messages', '8,0,0 8,0,1'],
  ['a crash and a change of the cluster', '8,0,0 8,0,1'],
])('the former producer is fenced only if its request can be under way: after %s', async (event, numbers) => {
  const kafka = await new MockKafka().start()
  const buffer = { state: new Map(), end: 0, progress: { offset: 2 }, mayRun: () => true }
  const store = { sync: () => 0, whenDurable: (_: number, done: () => void) => done() }
  const context = { buffer, broker: { parts: { store } } } as unknown as SinkContext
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
  expect(kafka.numbers.map(([id]) => id)).toEqual([7, 9])
})
