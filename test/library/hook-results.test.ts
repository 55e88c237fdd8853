import { expect, onTestFinished, test, vi } from 'vitest'
import { type BrokerOptions, type ClientInfo, createBroker, type Hooks, Reason } from '../../src/index.ts'
import { connect, start, watch } from './support.ts'

/** What a hook that was written for Aedes may do with its arguments. */
type Loose = Record<string, unknown>
type LooseHook = (client: Loose, request: Loose) => unknown

/** The reason code for the first request that reaches the hook, and the alarms that follow. */
async function outcomeOf(name: keyof Hooks, hook: LooseHook) {
  const { broker } = await start({ [name]: hook })
  const code = await connect(broker, { username: 'ann' })
    .then(async (client) => {
      await client.publishAsync('a', 'x', { qos: 1, retain: true })
      await client.subscribeAsync('a', { qos: 1 })
      return 0
    })
    .catch((error: { code?: number; packet?: { granted: number[] } }) => error.packet?.granted[0] ?? error.code)
  const { nodes } = await broker.status()
  return { code, alarms: nodes[0]!.alarms.map(({ alarm, text }) => `${alarm}: ${text}`) }
}

const set = (object: Loose, name: string, value: unknown): boolean => Reflect.set(object, name, value)

test.each<[keyof Hooks, text: string, LooseHook]>([
  ['authenticate', 'the authenticate hook returned nothing', () => undefined],
  ['authorizePublish', 'the authorizePublish hook returned nothing', () => Promise.resolve()],
  ['authorizeSubscribe', 'the authorizeSubscribe hook returned nothing', () => undefined],
  ['authenticate', 'the authenticate hook threw an error', (client) => (client['user'] as Loose)['isActive']],
  ['authenticate', 'client.id cannot be changed', (client) => set(client, 'id', 'ann:lamp')],
  ['authenticate', 'return { username }', (client) => Promise.resolve().then(() => set(client, 'username', 'bob'))],
  ['authenticate', 'client.tenant cannot be changed', (client) => set(client, 'tenant', 'north')],
  ['authenticate', 'client.req does not exist; use client.headers', (client) => !client['req']],
  ['authenticate', 'client.conn does not exist', (client) => !client['conn']],
  ['authenticate', 'serverReference', () => Object.assign(new Error('moved'), { serverReference: 'b' })],
  ['authorizePublish', 'client.close does not exist', (client) => !client['close']],
  ['authorizePublish', 'request.topic cannot be changed', (_, packet) => set(packet, 'topic', 'ann/a')],
  ['authorizePublish', 'request.retain cannot be changed', (_, packet) => set(packet, 'retain', false)],
  ['authorizePublish', 'request.payload cannot be changed', (_, packet) => set(packet, 'payload', Buffer.from('y'))],
  ['authorizePublish', 'request.properties does not exist', (_, packet) => !packet['properties']],
  ['authorizeSubscribe', 'request.qos cannot be changed', (_, sub) => set(sub, 'qos', 0) && sub],
  ['authorizeSubscribe', 'request.topic cannot be changed', (_, sub) => set(sub, 'topic', 'ann/a') && sub],
  ['authorizeSubscribe', 'request.topic cannot be changed', (_, sub) => ({ ...sub, topic: 'ann/a' })],
])('%s denies with an alarm: %s', async (name, text, hook) => {
  const { code, alarms } = await outcomeOf(name, hook)
  expect(code).toBe(Reason.notAuthorized)
  expect(alarms).toEqual([expect.stringMatching(new RegExp(`^hook-faulty: .*${name}`))])
  expect(alarms[0]).toContain(text)
})

const failWith = (fields: object) => () => Promise.reject(Object.assign(new Error('no'), fields))

test.each<[keyof Hooks, what: string, LooseHook, code: number]>([
  ['authenticate', 'returnCode', failWith({ returnCode: 4 }), Reason.badUserNameOrPassword],
  ['authenticate', 'reasonCode', failWith({ reasonCode: Reason.banned }), Reason.banned],
  ['authenticate', 'an ordinary error', failWith({}), Reason.notAuthorized],
  ['authenticate', 'storing the same user name', (client) => set(client, 'username', 'ann'), 0],
  ['authenticate', 'a field with a name of Aedes', (client) => set(client, 'req', 1) && client['req'] === 1, 0],
  ['authorizePublish', 'payload.toString()', (_, packet) => String(packet['payload']) === 'x', 0],
  ['authorizeSubscribe', 'returning the subscription', (_, sub) => sub, 0],
  ['authorizeSubscribe', 'returning null', () => null, Reason.notAuthorized],
  ['authorizeSubscribe', 'reading topic', (_, sub) => sub['topic'] !== 'a', Reason.notAuthorized],
])('in %s, %s works', async (name, _, hook, code) => {
  expect(await outcomeOf(name, hook)).toEqual({ code, alarms: [] })
})

test('all hooks of a connection get one client object, also for its will and its delayed messages', async () => {
  const seen = new Map<ClientInfo, string[]>()
  const note = (client: ClientInfo, what: string): true => {
    seen.set(client, [...(seen.get(client) ?? []), `${client.username} ${what}`])
    return true
  }
  const { broker } = await start({
    authenticate: (client) => note(client, 'connects') && { username: 'ann' },
    authorizePublish: (client, { topic }) => note(client, topic),
    authorizeSubscribe: (client, { filter }) => note(client, filter),
  })
  const published = await watch(broker, '#')
  const client = await connect(broker, { clientId: 'c', will: { topic: 'will', payload: 'x' } })
  await client.subscribeAsync('filter')
  await client.publishAsync('$delayed/1/later', 'x', { qos: 1 })
  await published.until(1)
  client.stream.destroy()
  await published.until(2)
  await connect(broker, { clientId: 'c' })
  expect([...seen.values()]).toEqual([
    ['undefined connects', 'ann will', 'ann filter', 'ann later', 'ann later', 'ann will'],
    ['undefined connects'],
  ])
})

test('an exchange hook alone admits only the clients that it has checked, and they own their sessions', async () => {
  const { broker } = await start({ exchange: () => ({ done: true }) })
  await expect(connect(broker, { username: 'ann' })).rejects.toMatchObject({ code: Reason.notAuthorized })
  const options = { clientId: 'c', properties: { authenticationMethod: 'm' } }
  await connect(broker, { ...options, username: 'ann' })
  await expect(connect(broker, { ...options, username: 'bob' })).rejects.toMatchObject({
    code: Reason.clientIdNotValid,
  })
})

test.each(['authenticate', 'authorizePublish', 'authorizeSubscribe', 'authorizeForward', 'preConnect', 'published'])(
  'assigning the hook %s to a broker throws',
  async (name) => {
    const { broker } = await start()
    expect(() => Object.assign(broker, { [name]: () => false })).toThrow(`the hook ${name} cannot be assigned`)
  },
)

test('a hook or an event that only Aedes has is an error', async () => {
  class Options {
    readonly listen = []
    authorizeForward(): void {}
  }
  await expect(createBroker(new Options() as BrokerOptions)).rejects.toThrow('authorizeForward: unknown option; use an')
  const { broker } = await start()
  expect(() => broker.on('clientReady' as never, () => {})).toThrow('there is no event "clientReady"')
})

test('a program without a log is told once that a hook returns nothing', async () => {
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => printed.mockRestore())
  const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', authenticate: () => undefined })
  onTestFinished(() => broker.close())
  for (const username of ['ann', 'bob']) await expect(connect(broker, { username })).rejects.toThrow('Not authorized')
  expect(printed.mock.calls).toMatchObject([[expect.anything(), expect.anything(), { hook: 'authenticate' }]])
})
