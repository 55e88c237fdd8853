import { expect, onTestFinished, test } from 'vitest'
import type { SinkContext } from '../../src/outputs/definition.ts'
import { closedSinkOf, recordOf, send, sinkOf } from '../support/http-outputs.ts'
import { MockKafka, pass } from './kafka-broker.ts'
import { type ModelRecord, World } from './reader-kit.ts'

/** A reader with simulated time has sent record 0 as the producer 7. */
async function producing() {
  const kafka = new MockKafka()
  kafka.producerIdStep = 1n
  const { clock, source, reader } = new World(1).start()
  const buffer = Object.assign(source, { state: new Map() })
  const store = { sync: () => 0, whenDurable: (_: number, done: () => void) => done() }
  const context = { buffer, broker: { parts: { store } } } as unknown as SinkContext
  const start = (): void => reader.use({ sink: kafka.simulatedSink(clock, {}, context), when: undefined, batch: 100 })
  const publish = (): void => {
    source.records.push(recordOf(String(source.end), { offset: source.end }) as ModelRecord)
    reader.wake()
  }
  const run = async (ms = 600_000): Promise<string> => {
    await pass(clock, ms, () => source.progress.offset >= source.end)
    return kafka.records.map(({ value }) => String(value)).join('')
  }
  onTestFinished(() => reader.stop())
  start()
  publish()
  await run()
  return { kafka, start, publish, run }
}

const outages: Record<string, (kafka: MockKafka) => unknown> = {
  'too few replicas': (kafka) => (kafka.judge = () => 19),
  'a missing permission': (kafka) => (kafka.judge = () => 29),
  'a leader that is down': (kafka) => kafka.down.add(1),
  'a cluster that is down': (kafka) => kafka.down.add(0).add(1),
}

test.each(Object.entries(outages))('new producer ids repeat no record during %s', async (_, begin) => {
  const { kafka, start, publish, run } = await producing()
  // The first request on an open connection would have a lost answer.
  start()
  await run()
  begin(kafka)
  publish()
  publish()
  expect(await run(200_000)).toBe('0')
  kafka.judge = () => 0
  kafka.down.clear()
  expect(await run()).toBe('012')
  expect(kafka.producerId).toBeGreaterThan(8n)
})

test('of many producers, only the one with a lost answer is fenced', async () => {
  const { kafka, publish, run } = await producing()
  kafka.judge = () => (kafka.numbers.length === 2 ? 'close' : 19)
  publish()
  await run(50_000)
  kafka.judge = () => 0
  const before = kafka.numbers.length
  await run()
  expect(kafka.numbers.slice(before).join(' ')).toMatch(/^7,32766,0 (9|\d\d),0,0$/)
})

test.each([
  [49, false, 1000],
  [49, true, 1000],
  [999, false, 150_000],
  [999, true, 150_000],
])('a producer gets the error %i for ever after a lost answer; restart: %s', async (code, restarts, withinMs) => {
  const { kafka, start, publish, run } = await producing()
  kafka.judge = () => (kafka.numbers.length === 2 ? 'close' : kafka.numbers.at(-1)![0] === 7n ? code : 0)
  publish()
  await run(20)
  expect(kafka.numbers).toHaveLength(2)
  if (restarts) start()
  expect(await run(withinMs)).toBe('01')
})

test('the other brokers stay known while the configured one is down', async () => {
  const { kafka, publish, run } = await producing()
  kafka.down.add(0)
  kafka.judge = () => (kafka.numbers.length < 9 ? 19 : 0)
  publish()
  expect(await run()).toBe('01')
})

test.each([
  ['InitProducerId', 42, 0],
  ['Produce', 0, 43],
  ['Produce, as unknown', 0, 59],
])('a server that refuses a producer id at %s needs idempotent: false', async (_, initError, produceError) => {
  const kafka = await new MockKafka().start()
  kafka.producerIdError = initError
  kafka.judge = () => (kafka.numbers.at(-1)![0] < 0 ? 0 : produceError)
  const sink = await closedSinkOf({ to: kafka.to })
  const opened = await new Promise((done) => sink.open(done, () => {}, 's'))
  expect(initError ? opened : await send(sink, recordOf('a'))).toMatchObject({
    why: expect.stringContaining('set idempotent: false') as string,
  })
  kafka.requests.length = 0
  expect(await send(await sinkOf({ to: kafka.to, idempotent: false }), recordOf('a'))).toMatchObject({
    type: 'confirmed',
  })
  expect(kafka.requests.map(({ key }) => key)).not.toContain(22)
})
