import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'

// Outputs in a whole broker, with a webhook as destination.

/** Messages have the payload {"n":N}. */
async function startHook() {
  const hook = {
    url: '',
    /** `PATH N` of the accepted requests. */
    got: [] as string[],
    lastBody: '',
    status: (_n: number): number | Promise<number> => 200,
  }
  const server = createServer((request, response) => {
    void text(request).then(async (body) => {
      hook.lastBody = body
      const n = Number(/"n":(\d+)/.exec(body)?.[1])
      const status = await hook.status(n)
      if (status === 200) hook.got.push(`${request.url} ${n}`)
      response.writeHead(status).end()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  hook.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return hook
}

function partsOf(file: object) {
  const sources = { flags: { config: 'godwit.yaml' }, env: {}, readFile: () => JSON.stringify(file) }
  const { outputs, destinations, deadLetters } = loadConfig(sources)
  return { outputs, destinations, deadLetters }
}

async function start(file: object, data = temporaryFolder()) {
  const broker = await startBroker({ data, config: partsOf(file) })
  const admin = adminMethods(() => broker.node.api)
  const publishText = (payload: string): boolean =>
    broker.node.broker.inject({ topic: 'a/b', payload: Buffer.from(payload), qos: 1, retain: false })
  return {
    ...broker,
    ...admin,
    data,
    publishText,
    publish: (...numbers: number[]) => numbers.forEach((n) => publishText(`{"n":${n}}`)),
    reload: (next: object) => broker.reload(undefined, partsOf(next)),
    shows: (fields: object, name = 'o') => expect.poll(() => admin.outputs.get(name)).toMatchObject(fields),
  }
}

test('a condition that fails for a message does not stop later ones', async () => {
  const hook = await startHook()
  const broker = await start({ outputs: { o: { filter: 'a/#', to: hook.url, when: 'payload.n > 1' } } })
  for (const payload of ['{"n":1}', 'no JSON', '{}', '{"n":"text"}', '{"n":2}']) broker.publishText(payload)
  await broker.shows({ sent: 1, skipped: 3, deadLetters: 1, lagMessages: 0, state: 'running' })
  expect(hook.got).toEqual(['/ 2'])
})

test('a reload adds, changes and removes an output, and no message is lost', async () => {
  const hook = await startHook()
  const to = (path: string) => ({ outputs: { o: { filter: 'a/#', to: hook.url + path } } })
  const broker = await start({})
  hook.status = () => 401
  await broker.reload(to('/first'))
  broker.publish(1)
  await broker.shows({ state: 'blocked', lagMessages: 1 })
  broker.publish(2)
  await broker.reload({})
  await broker.shows({ state: 'removed', lagMessages: 2 })
  await broker.reload(to('/second'))
  await broker.shows({ state: 'blocked', lagMessages: 2 })
  hook.status = () => 200
  await broker.reload(to('/third'))
  broker.publish(3)
  await broker.shows({ state: 'running', lagMessages: 0 })
  expect(hook.got).toEqual(['/third 1', '/third 2', '/third 3'])
  await broker.reload({})
  await expect.poll(() => broker.outputs.get('o')).toBeUndefined()
})

test('a pause survives a restart, and a rewind sends messages again', async () => {
  const hook = await startHook()
  const file = { outputs: { o: { filter: 'a/#', to: hook.url } } }
  const first = await start(file)
  await first.outputs.pause('o')
  first.publish(1, 2)
  await first.node.drain()
  const second = await start(file, first.data)
  await second.shows({ state: 'paused', lagMessages: 2 })
  await second.outputs.resume('o')
  await second.shows({ sent: 2 })
  await second.outputs.rewind('o', 1)
  await second.shows({ sent: 3 })
  expect(hook.got).toEqual(['/ 1', '/ 2', '/ 2'])
})

test('an orderly stop waits for the answer, so the next start repeats nothing', async () => {
  const hook = await startHook()
  const file = { outputs: { o: { filter: 'a/#', to: hook.url } } }
  const first = await start(file)
  const stopped = new Promise((resolve) => (hook.status = () => (resolve(first.node.drain()), 200)))
  first.publish(1, 2)
  await stopped
  hook.status = () => 200
  await (await start(file, first.data)).shows({ lagMessages: 0 })
  expect(hook.got).toEqual(['/ 1', '/ 2'])
})

test('reads a named stream from its oldest message', async () => {
  const hook = await startHook()
  const streams = { s: { filter: 'a/#' } }
  const broker = await start({ streams })
  broker.publish(1)
  await broker.reload({ streams, outputs: { o: { stream: 's', to: hook.url } } })
  broker.publish(2)
  await expect.poll(() => hook.got).toEqual(['/ 1', '/ 2'])
})

test('a dead letter is replayed into its output alone, with its publisher', async () => {
  const hook = await startHook()
  const other = await startHook()
  const o = { filter: 'a/#', to: hook.url, body: '{"n": payload.n, "from": dyn(client + " " + user)}' }
  const file = { outputs: { o, other: { filter: 'a/#', to: other.url } } }
  const first = await start(file)
  hook.status = (n) => (n === 1 ? 400 : 200)
  const client = await mqtt.connectAsync({ host: '127.0.0.1', port: first.port, clientId: 'lamp', username: 'ann' })
  for (const n of [1, 2]) await client.publishAsync('a/b', `{"n":${n}}`, { qos: 1 })
  await client.endAsync()
  await first.shows({ sent: 1, deadLetters: 1 })
  await first.node.drain()

  const second = await start(file, first.data)
  hook.status = () => 200
  expect((await second.deadLetters.list()).items).toMatchObject([{ client: '$output/o', topic: 'a/b' }])
  expect(await second.deadLetters.replay({ all: true })).toEqual({ messages: 1, remaining: 0 })
  await second.shows({ sent: 1 })
  await second.shows({ lagMessages: 0 }, 'other')
  expect([hook.got, other.got]).toEqual([
    ['/ 2', '/ 1'],
    ['/ 1', '/ 2'],
  ])
  expect(JSON.parse(hook.lastBody)).toEqual({ n: 1, from: 'lamp ann' })
})

test('an output whose messages are all rejected is blocked when the dead letters are full', async () => {
  const hook = await startHook()
  const deadLetters = { filters: ['none'], messages: 10 }
  const broker = await start({ deadLetters, outputs: { o: { filter: 'a/#', to: hook.url } } })
  hook.status = () => 400
  broker.publish(...Array.from({ length: 30 }, (_, n) => n))
  await broker.shows({
    state: 'blocked',
    lastError: expect.stringContaining('no room for more dead letters') as string,
  })
  hook.status = () => 200
  await broker.outputs.resume('o')
  await broker.deadLetters.replay({ all: true })
  await broker.shows({ sent: 30 })
  expect(new Set(hook.got).size).toBe(30)
})
