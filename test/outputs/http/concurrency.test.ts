import type { ServerResponse } from 'node:http'
import { expect, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { send } from '../../broker/publish/admission/site.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { receiver } from '../../support/http-outputs.ts'
import { SeededRandom } from '../../support/random.ts'
import { RawClient } from '../../support/raw.ts'
import { caseCount, givenSeed } from '../../support/size.ts'

// Webhooks with several requests, in a whole broker.

async function start(settings: object, data = temporaryFolder(), streams = {}) {
  const file = JSON.stringify({ streams, outputs: { o: { filter: 't/#', body: 'payload', ...settings } } })
  const { outputs, destinations, deadLetters } = loadConfig({
    flags: { config: 'godwit.yaml' },
    env: {},
    readFile: () => file,
  })
  const broker = await startBroker({ data, config: { outputs, destinations, deadLetters } })
  const admin = adminMethods(() => broker.node.api)
  const publisher = await RawClient.connect(broker, 5)
  return {
    broker,
    data,
    admin,
    publish: (topic: string, payload: unknown) => send(publisher, `t/${topic}`, {}, JSON.stringify(payload)),
    shows: (fields: object) => expect.poll(() => admin.outputs.get('o')).toMatchObject(fields),
  }
}

/** Answers a request only when the test does. */
async function holdingReceiver() {
  const held = new Map<string, ServerResponse>()
  const { url, requests } = await receiver((response, { body }) => held.set(String(body), response))
  return {
    url,
    bodies: () => requests.map(({ body }) => String(body)),
    holds: (...bodies: string[]) => expect.poll(() => [...held.keys()].sort(), { interval: 5 }).toEqual(bodies),
    answer(body: string, status = 200) {
      held.get(body)!.writeHead(status).end()
      held.delete(body)
    },
  }
}

test('a slow topic holds no other one, and a retry repeats only the failed request', async () => {
  const hook = await holdingReceiver()
  const { publish, shows } = await start({ to: hook.url, concurrency: 2 })
  await publish('a', 'a1')
  await hook.holds('a1')
  for (const body of ['a2', 'b1', 'b2', 'c1']) await publish(body[0]!, body)
  for (const [body, status] of [
    ['b1', 200],
    ['b2', 400],
    ['c1', 200],
  ] as const) {
    await hook.holds('a1', body)
    hook.answer(body, status)
  }
  for (const [body, status] of [
    ['a1', 503],
    ['a1', 200],
    ['a2', 200],
  ] as const) {
    await hook.holds(body)
    hook.answer(body, status)
  }
  await shows({ sent: 4, deadLetters: 1, lagMessages: 0 })
  expect(hook.bodies()).toEqual(['a1', 'b1', 'b2', 'c1', 'a1', 'a2'])
})

test('requests that were confirmed out of order are not repeated after a restart', { tags: ['slow'] }, async () => {
  const hook = await holdingReceiver()
  const settings = { to: hook.url, concurrency: 2, each: 'payload', body: 'item' }
  const first = await start(settings)
  await first.publish('a', ['a1', 'a2'])
  await first.publish('b', ['b1'])
  await hook.holds('a1', 'b1')
  await first.admin.outputs.pause('o')
  for (const body of ['a1', 'b1']) hook.answer(body)
  await first.broker.node.drain(0)
  const { admin, shows } = await start(settings, first.data)
  await admin.outputs.resume('o')
  await hook.holds('a2')
  hook.answer('a2')
  await shows({ lagMessages: 0 })
  expect(hook.bodies().sort()).toEqual(['a1', 'a2', 'b1'])
})

const seed = givenSeed ?? 1

test.for([{}, { concurrency: 4 }, { concurrency: 4, batch: 3 }])(
  `with %j, each topic arrives once and in order through failures (seed ${seed})`,
  { tags: ['full'] },
  async (settings: { concurrency?: number; batch?: number }) => {
    const random = new SeededRandom(seed)
    const arrived: string[][] = Array.from({ length: 6 }, () => [])
    const open = new Set<string[]>()
    let [mostOpen, overlaps] = [0, 0]
    const { url } = await receiver((response, { body }) => {
      const items = String(body).match(/\d:[\w.]+/g)!
      const isOpen = (item: string): boolean => [...open].flat().some((other) => other[0] === item[0])
      if (items.some(isOpen)) overlaps++
      mostOpen = Math.max(mostOpen, open.add(items).size)
      const status =
        random.below(15) === 0 ? [429, 500, 503][random.below(3)]! : items.join().includes('bad') ? 422 : 200
      setTimeout(() => {
        open.delete(items)
        if (status === 200) for (const item of items) arrived[Number(item[0])]!.push(item)
        response.writeHead(status).end()
      }, random.below(8))
    })
    const { admin, publish, shows } = await start({ to: url, each: 'payload', body: 'item', ...settings })
    await admin.outputs.pause('o')
    const wanted = arrived.map((): string[] => [])
    const count = caseCount(60, 600)
    for (let at = 0; at < count; at++) {
      const topic = random.below(wanted.length)
      const items = Array.from({ length: 1 + random.below(2) }, (_, index) => `${topic}:${at}.${index}`)
      await publish(String(topic), at % 20 === 7 ? [`${topic}:bad`] : items)
      if (at % 20 !== 7) wanted[topic]!.push(...items)
    }
    await admin.outputs.resume('o')
    await shows({ lagMessages: 0, deadLetters: count / 20 })
    expect({ arrived, overlaps }).toEqual({ arrived: wanted, overlaps: 0 })
    expect(mostOpen).toBeLessThanOrEqual(settings.concurrency ?? 1)
  },
)

test('Retry-After holds all partitions, until the output is resumed', async () => {
  let status = 429
  const { url, requests } = await receiver((response) => response.writeHead(status, { 'retry-after': '500' }).end())
  const streams = { s: { filter: 't/#', partitions: 3 } }
  const { admin, publish, shows } = await start({ to: url, filter: undefined, stream: 's' }, undefined, streams)
  await publish('first', 0)
  await shows({ state: 'retrying' })
  for (let key = 0; key < 20; key++) await publish(String(key), key)
  await shows({ partitions: [0, 1, 2].map((partition) => ({ partition, state: 'retrying' })) })
  expect(requests).toHaveLength(1)
  status = 200
  await admin.outputs.resume('o')
  await shows({ sent: 21 })
})
