// @run slow
import { expect, onTestFinished, test } from 'vitest'
import { recordOf } from '../support/http-outputs.ts'
import { MockKafka, pass } from './kafka-broker.ts'
import { type ModelRecord, World } from './reader-kit.ts'

const large = 1_100_000

/** A reader with simulated time sends records of one key and these sizes. Each begins with its offset. */
function sending(...sizes: number[]) {
  const kafka = new MockKafka()
  const world = new World(1).start()
  const { clock, source, reader } = world
  const sink = kafka.simulatedSink(clock)
  for (const [offset, bytes] of sizes.entries())
    source.records.push(recordOf(String(offset).padEnd(bytes), { offset }) as ModelRecord)
  reader.use({ sink, when: undefined, batch: 100 })
  onTestFinished(() => reader.stop())
  const startMs = clock.now()
  const elapsedMs = (): number => clock.now() - startMs
  /** Runs until all are done, or until that time. */
  const run = async (untilMs = 600_000) => {
    await pass(clock, untilMs - elapsedMs(), () => source.progress.offset >= source.end)
    return { stored: kafka.records.map(({ value }) => Number(value)), letters: source.letters }
  }
  return { kafka, source, elapsedMs, run }
}

const outages: Record<string, (bytes: number, partition: number) => boolean> = {
  'all writes': () => true,
  'writes that would be stored': (_, partition) => partition === 0,
  'large writes that would be stored': (bytes, partition) => partition === 0 && bytes > large,
  'large writes': (bytes) => bytes > large,
}

test.each([
  ['all writes', 120_000],
  ['writes that would be stored', 120_000],
  ['large writes that would be stored', 120_000],
  ['large writes', 9000],
])('if %s close the connection for %i ms, all records arrive in order', { tags: ['slow'] }, async (outage, ms) => {
  const { kafka, elapsedMs, run } = sending(large, 1, 1)
  kafka.judge = ({ length }, partition) => (elapsedMs() < ms && outages[outage]!(length, partition) ? 'close' : 0)
  expect(await run()).toEqual({ stored: [0, 1, 2], letters: [] })
})

test('a record of the usual size waits for a connection that holds', async () => {
  const { kafka, run } = sending(1_000_000, 1)
  kafka.maxRequestBytes = 5000
  expect(await run(120_000)).toEqual({ stored: [], letters: [] })
})

test.each([
  [[1, large, 1], [0, 2], [1]],
  [[large], [], [0]],
  [[large, large, 2 * large, 1_060_000, large], [3], [0, 1, 2, 4]],
])(
  'of the sizes %j, only those above the limit of a request become dead letters',
  { tags: ['slow'] },
  async (sizes, stored, letters) => {
    const { kafka, run } = sending(...sizes)
    kafka.maxRequestBytes = 1_080_000
    expect(await run(30_000)).toEqual({ stored, letters })
  },
)

test('no record passes a refused one that waits for room among the dead letters', async () => {
  const { kafka, source, elapsedMs, run } = sending(6000, 1, 1)
  source.maxLetters = 0
  kafka.judge = ({ length }) => (length > 5000 && elapsedMs() < 60_000 ? 10 : 0)
  expect(await run()).toEqual({ stored: [0, 1, 2], letters: [] })
})

test('a record just above the limit of Event Hubs becomes a dead letter', async () => {
  const { kafka, run } = sending(1_047_000, 1)
  kafka.maxRequestBytes = 1_046_528
  expect(await run(120_000)).toEqual({ stored: [1], letters: [0] })
})
