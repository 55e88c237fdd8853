import mqtt from 'mqtt'
import { afterEach, expect, test } from 'vitest'
import { WebSocket } from 'ws'
import { type BrokerOptions, ConfigError, createBroker, Denied, type GodwitBroker, Reason } from '../../src/index.ts'

const started: GodwitBroker[] = []
afterEach(async () => {
  await Promise.all(started.splice(0).map((broker) => broker.close()))
})

async function start(options: BrokerOptions = {}): Promise<GodwitBroker> {
  const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', limits: { sysSeconds: 0 }, ...options })
  started.push(broker)
  return broker
}

const connect = (broker: GodwitBroker, options: mqtt.IClientOptions = {}) =>
  mqtt.connectAsync(broker.listeners[0]!.url.replace('tcp', 'mqtt'), {
    protocolVersion: 5,
    reconnectPeriod: 0,
    ...options,
  })

test('events report connected clients, published messages and disconnects', async () => {
  const broker = await start()
  const told: string[] = []
  const left = new Promise<void>((resolve) => broker.on('disconnected', ({ id }) => resolve(void told.push(`-${id}`))))
  broker.on('connected', ({ id }) => told.push(`+${id}`))
  broker.on('subscribed', ({ id, filter, qos }) => told.push(`${id} wants ${filter} at ${qos}`))
  const off = broker.on('published', ({ id, topic, payload }) => told.push(`${id}: ${topic} ${String(payload)}`))
  const client = await connect(broker, { clientId: 'c' })
  await client.subscribeAsync('a/#', { qos: 1 })
  await client.publishAsync('a/b', 'hi', { qos: 1 })
  off()
  await client.publishAsync('a/b', 'unheard', { qos: 1 })
  await client.endAsync()
  await left
  expect(told).toEqual(['+c', 'c wants a/# at 1', 'c: a/b hi', '-c'])
})

test('the broker can publish messages, also retained ones', async () => {
  const broker = await start()
  broker.publish({ topic: 'news', payload: 'first', retain: true, qos: 1 })
  const client = await connect(broker)
  const got = new Promise((resolve) => client.on('message', (topic, payload) => resolve(`${topic} ${String(payload)}`)))
  await client.subscribeAsync('#', { qos: 1 })
  expect(await got).toBe('news first')
  expect(() => broker.publish({ topic: 'a/+', payload: '' })).toThrow('wildcard')
  await client.endAsync()
})

const later = <T>(value: T) => new Promise<T>((resolve) => setImmediate(() => resolve(value)))

for (const [how, authenticate, code] of [
  ['false', () => false, Reason.notAuthorized],
  ['a promise of false', () => later(false), Reason.notAuthorized],
  [
    'a throw',
    () => {
      throw new Error('no')
    },
    Reason.notAuthorized,
  ],
  ['a rejection', () => Promise.reject(new Error('no')), Reason.notAuthorized],
  [
    'Denied',
    () => {
      throw new Denied(Reason.banned, 'go away')
    },
    Reason.banned,
  ],
] as const)
  test(`authenticate denies by ${how}`, async () => {
    const broker = await start({ authenticate })
    await expect(connect(broker)).rejects.toMatchObject({ code })
  })

test('authenticate allows by returning a promise of true, and gets the credentials', async () => {
  const asked: unknown[] = []
  const broker = await start({
    authenticate: ({ id, username, version }, password) =>
      later(asked.push([id, username, version, String(password)]) > 0),
  })
  const client = await connect(broker, { clientId: 'me', username: 'u', password: 'p' })
  await client.endAsync()
  expect(asked).toEqual([['me', 'u', 5, 'p']])
})

test('a hook timeout closes the connection without a reason code, so that the client tries again', async () => {
  const broker = await start({ authenticate: () => new Promise<boolean>(() => {}), limits: { hookSeconds: 0.05 } })
  const client = mqtt.connect(broker.listeners[0]!.url, { protocolVersion: 5, reconnectPeriod: 0 })
  const packets: string[] = []
  client.on('packetreceive', ({ cmd }) => packets.push(cmd))
  await new Promise<void>((resolve) => client.once('close', resolve))
  client.end(true)
  expect(packets).toEqual([])
})

test('authorizePublish and authorizeSubscribe handle requests in order, sync or async', async () => {
  const lost: string[] = []
  const broker = await start({
    authorizePublish: (_, { topic }) => later(topic !== 'forbidden'),
    authorizeSubscribe: (_, { filter }) => later(filter !== 'secret'),
  })
  broker.on('lost', ({ topic, reason }) => lost.push(`${topic} ${reason}`))
  const client = await connect(broker)
  const granted = await client.subscribeAsync(['open', 'secret'], { qos: 1 }).catch((fault: Error) => fault.message)
  expect(JSON.stringify(granted)).toContain('Not authorized')
  const got: string[] = []
  const last = new Promise<void>((resolve) =>
    client.on('message', (_, payload) => {
      got.push(String(payload))
      if (String(payload) === '9') resolve()
    }),
  )
  for (let i = 0; i < 10; i++) client.publish('open', String(i), { qos: 1 })
  await expect(client.publishAsync('forbidden', '', { qos: 1 })).rejects.toThrow('Not authorized')
  await last
  expect(got).toEqual(['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'])
  expect(lost).toEqual(['forbidden not-authorized'])
  await client.endAsync()
})

test('handles everything that a client sent before it disconnected, however late a hook answers', async () => {
  let open = () => {}
  const gate = new Promise<void>((resolve) => (open = resolve))
  const broker = await start({ authorizePublish: (_, { will }) => will || gate.then(() => true) })
  const topics: string[] = []
  broker.on('published', ({ topic }) => topics.push(topic))
  const left = new Promise<string>((resolve) => broker.on('disconnected', ({ reason }) => resolve(reason)))
  const client = await connect(broker, { will: { topic: 'will', payload: Buffer.from('') } })
  client.publish('one', '')
  client.publish('two', '')
  await client.endAsync()
  open()
  expect(await left).toBe('disconnected')
  expect(topics).toEqual(['one', 'two'])
})

test('reports invalid options by name', async () => {
  await expect(createBroker({ listen: 'http://x' })).rejects.toThrow(ConfigError)
  await expect(createBroker({ listen: 'tcp://0.0.0.0:0' })).rejects.toThrow('allow')
  // Clients without an authentication method are accepted without a call of the hook.
  const exchange = () => ({ done: true })
  await expect(createBroker({ listen: 'tcp://0.0.0.0:0', exchange })).rejects.toThrow('allow')
  await expect(createBroker({ config: 'no-such-file.yaml' })).rejects.toThrow('no-such-file.yaml')
})

test.each<[options: object, said: string]>([
  [{ authentcate: () => false }, 'option authentcate: unknown option, did you mean "authenticate"?'],
  [{ port: 1883 }, 'option port: unknown option, did you mean "listen"?'],
  [{ colour: 1 }, 'option colour: unknown option'],
  [{ limits: { queueMesages: 1 } }, 'option limits.queueMesages: unknown limit, did you mean "queueMessages"?'],
  [{ limits: { queueMessages: '1' } }, 'option limits.queueMessages: must be a non-negative number, not "1"'],
  [{ authenticate: true }, 'option authenticate: must be a function'],
  [{ authenticate: null }, 'option authenticate: must be a function'],
  [{ allowPublic: 'false' }, 'option allowPublic: must be true or false, not "false"'],
  [{ listen: 1883 }, 'option listen: must be a string or a list of strings, not 1883'],
  [{ listen: '127.0.0.1:1883' }, 'option listen: "127.0.0.1:1883": the address must start with tcp://'],
  [{ listen: 'tcp://0.0.0.0:0' }, 'To open it, pass authenticate, or allowPublic: true'],
  [{ data: '' }, 'option data: must be a directory name'],
  [{ config: 'no-such-file.yaml' }, 'option config: cannot read no-such-file.yaml: no such file'],
  [{ log: { info() {} } }, 'option log: must have the functions'],
  [
    new (class {
      authentcate() {}
    })(),
    'option authentcate: unknown option',
  ],
])('refuses %j, and names the option', async (options, said) => {
  const fault = await createBroker(options).catch((error: unknown) => error)
  expect(fault).toBeInstanceOf(ConfigError)
  expect((fault as Error).message).toContain(said)
  expect((fault as Error).message).not.toContain('--')
})

test('accepts a class instance as options; undefined values count as missing', async () => {
  class Host {
    readonly listen = 'tcp://127.0.0.1:0'
    readonly names = new Set(['ann'])
    readonly limits = { sysSeconds: 0, packetBytes: undefined }
    readonly authorizePublish = undefined
    authenticate({ username = '' }: { username: string | undefined }) {
      return this.names.has(username)
    }
  }
  const broker = await createBroker(new Host() as object)
  started.push(broker)
  await expect(connect(broker)).rejects.toMatchObject({ code: Reason.notAuthorized })
  await (await connect(broker, { username: 'ann' })).endAsync()
})

test('accepts WebSocket connections at any path, unless one is configured', async () => {
  const broker = await start({ listen: ['ws://127.0.0.1:0', 'ws://127.0.0.1:0/only'] })
  const [any, one] = broker.listeners.map(({ url }) => url)
  expect(any).toMatch(/\/mqtt$/)
  const reaches = (url: string): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = new WebSocket(url, 'mqtt').once('error', () => resolve(false))
      socket.once('open', () => resolve((socket.terminate(), true)))
    })
  for (const [url, path, wanted] of [
    [any, '/', true],
    [any, '/mqtt', true],
    [any, '/ws?token=1', true],
    [one, '/only', true],
    [one, '/', false],
  ] as const)
    expect([path, await reaches(new URL(path, url).href)]).toEqual([path, wanted])
})
