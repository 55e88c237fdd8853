// Messages for a sleeping device whose queue is full, beside the same messages for one whose queue has room.
import { call } from '../kit/http.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { readingsOf, until } from '../kit/work.mjs'

const topic = 'devices/meter-0/commands'

const deadLetters = {
  title: 'Messages for a full session queue become dead letters',
  unit: 'message',
  sizes: () => [
    { name: '200 B', bytes: 200 },
    { name: '5 kB', bytes: 5000 },
  ],
  async *measure(stage, sizes) {
    // No dead letter may replace another. 0.9.0 keeps none without `filters`.
    const broker = await stage.godwit({
      deadLetters: { filters: ['#'], messages: 1e9 },
      limits: { queueMessages: 1, deadLetterBytes: 2 ** 36 },
    })
    const countLetters = async () => (await call(broker.api, '/v1/dead-letter-counts')).waiting
    yield* measureStoring(stage, broker, sizes, async () => (await countQueued(broker)) + (await countLetters()))
  },
  baseline: {
    name: 'the queue has room',
    async *measure(stage, sizes) {
      const broker = await stage.godwit()
      yield* measureStoring(stage, broker, sizes, () => countQueued(broker))
    },
  },
}

async function countQueued({ api }) {
  return (await call(api, '/v1/sessions/meter-0')).queued
}

async function* measureStoring(stage, broker, sizes, countStored) {
  const meter = await stage.device(broker.port, 'meter-0', { clean: false })
  await meter.subscribe(topic, 1)
  await meter.disconnect()
  const backend = await stage.device(broker.port, 'backend')
  const cpuNs = cpuOf(broker)
  let sent = 0
  for (const { bytes } of sizes) {
    const readingOf = readingsOf(bytes)
    yield stage.meter.sustained(cpuNs, 100, async (count) => {
      await backend.publish(count, () => [topic, readingOf(sent++)])
      await until(`${sent} stored messages`, async () => (await countStored()) === sent)
    })
  }
}

export const deadLetterRows = { 'dead-letters': deadLetters }
