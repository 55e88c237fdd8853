import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { AdminProblem, type BrokerOptions, createBroker, type GodwitBroker, Reason } from '../../src/index.ts'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { freePort, temporary } from '../support/program.ts'

async function start(options: BrokerOptions = {}): Promise<GodwitBroker> {
  const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', limits: { sysSeconds: 0 }, ...options })
  onTestFinished(() => broker.close())
  return broker
}

async function connect(broker: GodwitBroker, options: IClientOptions): Promise<MqttClient> {
  const url = broker.listeners[0]!.url.replace('tcp', 'mqtt')
  const client = await mqtt.connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
  onTestFinished(() => void client.end(true))
  return client
}

const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }

test('lists sessions page by page', async () => {
  const broker = await start()
  for (const clientId of ['c', 'a', 'b']) await connect(broker, { clientId })
  const first = await broker.sessions.list({ limit: 2 })
  expect([first.items.map(({ client }) => client), first.total]).toEqual([['a', 'b'], 3])
  const second = await broker.sessions.list({ limit: 2, cursor: first.next })
  expect([second.items.map(({ client }) => client), second.next]).toEqual([['c'], undefined])
  const reverse = await broker.sessions.list({ client: '*', state: 'online', descending: true })
  expect(reverse.items.map(({ client }) => client)).toEqual(['c', 'b', 'a'])
})

test('sends a command, and ends the wait for it when the broker closes', async () => {
  const broker = await start()
  await connect(broker, { clientId: 'pump' })
  const sent = broker.commands.send({ to: { devices: ['pump'] }, topic: 'set', payload: 'off', wait: '5m' })
  await expect.poll(() => broker.commands.list()).toMatchObject({ total: 1 })
  await broker.close()
  expect(await sent).toMatchObject({ finished: false, devices: [{ id: 'pump', state: 'waiting' }] })
})

test('lists, counts, shows, changes and forgets devices', async () => {
  const broker = await start()
  const { devices } = broker
  const client = await connect(broker, { ...persistent, clientId: 'a/1' })
  await connect(broker, { clientId: 'b' })
  expect(await devices.set('a/1', { site: 'north' })).toMatchObject({ connected: true, attributes: { site: 'north' } })
  expect(await devices.list({ where: 'site=north' })).toMatchObject({ total: 1, items: [{ id: 'a/1' }] })
  expect(await devices.summary()).toMatchObject({ total: 2, states: { active: 2 } })
  await client.endAsync()
  await expect.poll(() => devices.show('a/1')).toMatchObject({ connected: false })
  await devices.delete('a/1')
  expect(await devices.show('a/1')).toBeUndefined()
})

test('shows, disconnects and deletes a session', async () => {
  const broker = await start()
  const client = await connect(broker, { ...persistent, clientId: 'a/1' })
  await client.subscribeAsync('t', { qos: 1 })
  expect(await broker.sessions.get('a/1')).toMatchObject({ state: 'online', filters: [{ filter: 't', qos: 1 }] })
  const told = new Promise((resolve) => client.once('disconnect', ({ reasonCode }) => resolve(reasonCode)))
  expect(await broker.kick('a/1', { reasonCode: Reason.serverMoved })).toMatchObject({ client: 'a/1', state: 'online' })
  expect(await told).toBe(Reason.serverMoved)
  await expect(broker.kick('a/1')).rejects.toMatchObject({ code: 'offline' })
  expect(await broker.sessions.delete('a/1')).toMatchObject({ state: 'offline' })
  expect(await broker.sessions.get('a/1')).toBeUndefined()
  await expect(broker.kick('a/1')).rejects.toMatchObject({ code: 'no-such-session' })
})

test('lists subscriptions, and finds those that match a topic', async () => {
  const broker = await start()
  for (const clientId of ['a', 'b'])
    await (await connect(broker, { clientId })).subscribeAsync(`${clientId}/#`, { qos: 1 })
  const { items, total } = await broker.subscriptions.list({ client: 'b' })
  expect([items, total]).toEqual([[expect.objectContaining({ client: 'b', filter: 'b/#' })], 1])
  const match = await broker.subscriptions.match('a/1')
  expect(match.items).toMatchObject([{ client: 'a', filters: ['a/#'], qos: 1, allowed: true }])
  await expect(broker.subscriptions.match('a/#')).rejects.toThrow('topic: ')
})

test('sets, lists and deletes retained messages', async () => {
  const broker = await start()
  const properties = { contentType: 'text/plain', correlationData: 'Nw==' }
  await broker.retained.set('a/text', 'grün', { qos: 1, properties })
  await broker.retained.set('a/bytes', Uint8Array.of(0, 255))
  expect(await broker.retained.get('a/text')).toMatchObject({ payload: Buffer.from('grün'), qos: 1, properties })
  expect((await broker.retained.get('a/bytes'))?.payload).toEqual(Buffer.of(0, 255))
  const first = await broker.retained.list({ filter: 'a/+', limit: 1 })
  expect([first.items.map(({ topic }) => topic), first.total]).toEqual([['a/bytes'], 2])
  const second = await broker.retained.list({ filter: 'a/+', cursor: first.next })
  expect(second.items.map(({ topic }) => topic)).toEqual(['a/text'])
  expect(await broker.retained.delete('a/text')).toMatchObject({ topic: 'a/text' })
  expect(await broker.retained.get('a/text')).toBeUndefined()
  await expect(broker.retained.delete('a/text')).rejects.toBeInstanceOf(AdminProblem)
  await expect(broker.retained.set('a', '')).rejects.toThrow('payload: ')
})

test('shows the queue of a session, and deletes messages from it', async () => {
  const broker = await start()
  const client = await connect(broker, { ...persistent, clientId: 'a' })
  await client.subscribeAsync('#', { qos: 1 })
  await client.endAsync()
  await expect.poll(() => broker.clients).toBe(0)
  for (const topic of ['x', 'y', 'x']) broker.publish({ topic, payload: `to ${topic}`, qos: 1 })
  const { items, next } = await broker.queue('a').peek({ limit: 2 })
  expect(items).toMatchObject([
    { topic: 'x', state: 'queued', payload: Buffer.from('to x') },
    { topic: 'y', state: 'queued', payload: Buffer.from('to y') },
  ])
  expect((await broker.queue('a').peek({ from: next! })).items).toHaveLength(1)
  expect(await broker.queue('a').purge({ filter: 'x' })).toMatchObject({ purged: 2 })
  expect((await broker.queue('a').peek()).items).toHaveLength(1)
  await expect(broker.queue('b').peek()).rejects.toMatchObject({ code: 'no-such-session' })
})

test('explains whether a client gets a message', async () => {
  const broker = await start({ authorizePublish: () => true })
  const client = await connect(broker, { ...persistent, clientId: 'lamp' })
  await connect(broker, { clientId: 'switch' })
  expect(await broker.why('lamp', 'light')).toMatchObject({ answer: 'no', node: 'alone' })
  await client.subscribeAsync('light', { qos: 1 })
  const explained = await broker.why('lamp', 'light', { from: 'switch', qos: 1, retain: true, size: 10 })
  expect(explained).toMatchObject({ answer: 'yes', text: 'yes: at once', recent: [] })
  expect(explained.checks.map(({ check }) => check)).toEqual(expect.arrayContaining(['publisher', 'subscriptions']))
  await client.endAsync()
  await expect.poll(() => broker.why('lamp', 'light')).toMatchObject({ answer: 'queued' })
  await expect(broker.why('nobody', 'light')).rejects.toMatchObject({ code: 'no-such-session' })
  await expect(broker.why('lamp', 'light/#')).rejects.toThrow('topic')
})

test('gives an overview', async () => {
  const broker = await start()
  await connect(broker, { clientId: 'a' })
  const { nodes, unreachable } = await broker.status()
  expect([nodes, unreachable]).toMatchObject([[{ node: 'alone', clients: 1, sessions: 1, alarms: [] }], undefined])
})

test('refuses misspelt and invalid options, and names them', async () => {
  const broker = await start()
  const list = (options: object): Promise<unknown> => broker.sessions.list(options)
  await expect(list({ stat: 'offline' })).rejects.toThrow('no parameter "stat"')
  await expect(list({ limit: 0 })).rejects.toThrow('limit')
  await expect(list({ cursor: 'x' })).rejects.toThrow('cursor')
  const fault = await broker.kick('a', { reasonCode: Reason.success }).catch((error: unknown) => error)
  expect(fault).toBeInstanceOf(AdminProblem)
  expect((fault as Error).message).toContain('reasonCode')
})

test('covers all nodes of a cluster, also those without an admin listener', async () => {
  const folder = temporary()
  const directory = join(folder, 'identity')
  await initCluster(directory)
  const ports = [await freePort(), await freePort()]
  const [a, b] = await Promise.all(
    ['a', 'b'].map((node, at) => {
      const config = join(folder, `${node}.yaml`)
      const cluster = { directory, node, listen: `127.0.0.1:${ports[at]}`, join: [`127.0.0.1:${ports[1 - at]}`] }
      writeFileSync(config, JSON.stringify({ data: join(folder, node), cluster }))
      return start({ config })
    }),
  )
  await connect(a!, { clientId: 'on-a' })
  await connect(b!, { clientId: 'on-b' })
  const listed = async (): Promise<unknown> =>
    (await a!.sessions.list()).items.map(({ client, node }) => [client, node])
  const both = [
    ['on-a', 'a'],
    ['on-b', 'b'],
  ]
  await expect.poll(listed).toEqual(both)
  expect(await a!.kick('on-b')).toMatchObject({ client: 'on-b', node: 'b' })
})

test('pages of the newest messages are those of the oldest in reverse, also with gaps and priorities', async () => {
  const broker = await start()
  await broker.queues.set('gaps', { filter: 't/#', lastValue: true })
  await broker.queues.set('ranks', { filter: 't/#', priorities: true })
  const client = await connect(broker, {})
  for (let at = 0; at < 40; at++) {
    const properties = { userProperties: { priority: String(at % 3) } }
    await client.publishAsync(`t/${at % 7 === 3 ? at : at % 2}`, String(at), { qos: 1, properties })
  }
  for (const [name, count] of [
    ['gaps', 8],
    ['ranks', 40],
  ] as const) {
    const found = []
    let cursor: string | undefined
    do {
      const page = await broker.queues.peek(name, { newest: true, limit: 3, cursor })
      found.push(...page.items)
      cursor = page.next
    } while (cursor)
    const { items } = await broker.queues.peek(name)
    expect(items).toHaveLength(count)
    expect(found).toEqual(items.toReversed().sort((a, b) => b.priority! - a.priority!))
  }
})
