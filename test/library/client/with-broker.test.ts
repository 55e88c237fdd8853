import { describe, expect, onTestFinished, test } from 'vitest'
import { type BrokerMethods, type CallOptions, connect } from '../../../src/library/client/index.ts'
import { createTestBroker } from '../../../src/library/testing/index.ts'
import { Collected, connect as connectDevice, start } from '../support.ts'
import { hangUp, problem, type Reply, scriptedServer } from './rest-kit.ts'

async function testBroker() {
  const broker = await createTestBroker()
  onTestFinished(() => broker.close())
  return { broker, url: broker.url, api: connect({ url: broker.apiUrl, token: broker.token }) }
}

async function embedded(): Promise<{ url: string; api: BrokerMethods }> {
  const { broker } = await start()
  return { url: broker.listeners[0]!.url, api: broker }
}

/** The device `pump`. It responds to the command's response topic, or else to `result/pump`. */
async function pump(url: string, response?: string | Buffer) {
  const client = await connectDevice(url, { clientId: 'pump' })
  const commands = new Collected<string>()
  client.on('message', (_, payload, { properties: { responseTopic = 'result/pump', correlationData } = {} }) => {
    commands.add(String(payload))
    const properties = correlationData && { properties: { correlationData } }
    if (response !== undefined) client.publish(responseTopic, response, { qos: 1, ...properties })
  })
  await client.subscribeAsync('get/pump', { qos: 1 })
  return { client, commands }
}

const ask = { topic: 'get/%d', payload: 'go' }
const commandsOf = async (api: BrokerMethods) => (await api.commands.list()).items
const cancelled = [{ cancelled: expect.any(String) as string }]

describe.each([
  ['over HTTP', testBroker],
  ['in an embedded broker', embedded],
])('%s', (_, open) => {
  test('commands.call returns the parsed response', async () => {
    const { url, api } = await open()
    const { commands } = await pump(url, '{"job":7,"bar":2.5}')
    const options = { ...ask, answerTopic: 'result/%d', answerIf: 'payload.job == 7' }
    expect(await api.commands.call('pump', options)).toEqual({ job: 7, bar: 2.5 })
    expect(commands.items).toEqual(['go'])
    expect(await commandsOf(api)).toMatchObject([{ finished: true, cancelled: null }])
  })

  test('commands.call cancels the command when the time runs out, so a device that wakes does not get it', async () => {
    const { url, api } = await open()
    await (await pump(url)).client.endAsync()
    await api.devices.show('pump')
    const call = api.commands.call('pump', { ...ask, within: '1s' })
    await expect(call).rejects.toMatchObject({ code: 'timed-out', fields: { recipient: { state: 'cancelled' } } })
    await expect(call).rejects.toThrow('the device is not connected')
    expect(await commandsOf(api)).toMatchObject(cancelled)
    const { commands } = await pump(url, '1')
    await api.commands.call('pump', { ...ask, payload: 'later' })
    expect(commands.items).toEqual(['later'])
  })

  test('an aborted signal cancels the command', async () => {
    const { url, api } = await open()
    const { commands } = await pump(url)
    const controller = new AbortController()
    const call = api.commands.call('pump', { ...ask, signal: controller.signal })
    await commands.until(1)
    controller.abort(new Error('enough'))
    await expect(call).rejects.toThrow('enough')
    expect(await commandsOf(api)).toMatchObject(cancelled)
  })

  test('each list has all(), and a missing item is undefined', async () => {
    const { api } = await open()
    await api.retained.set('a', 'x')
    const lists = Object.entries(api).filter(([, member]) => 'all' in Object(member))
    expect(lists).toHaveLength(15)
    for (const [name, member] of lists as [string, BrokerMethods['bans']][])
      expect(await Array.fromAsync(member.all()), name).toEqual((await member.list()).items)
    expect(await Array.fromAsync(api.retained.all())).toMatchObject([{ topic: 'a' }])
    expect(await api.devices.show('nobody')).toBeUndefined()
  })
})

test('the client has each administration method of an embedded broker', async () => {
  const namesOf = (api: object): string[] =>
    Object.entries(api).flatMap(([name, member]) => [
      name,
      ...Object.keys(member as object).map((key) => `${name}.${key}`),
    ])
  const remote = namesOf(connect({ url: 'http://localhost', token: 'unused' }))
  const onlyEmbedded = namesOf((await embedded()).api).filter((name) => !remote.includes(name))
  expect(onlyEmbedded).toEqual(['listeners', 'listeners.0', 'clients', 'publish', 'subscribe', 'handle', 'on', 'close'])
})

describe('commands.call', () => {
  test.each([
    ['null', null],
    ['\ufeff[1]', [1]],
    ['OK', 'OK'],
    ['', ''],
    [Buffer.from([0xff, 0]), Buffer.from([0xff, 0])],
  ])('returns the response %j, which correlation data identifies', async (response, expected) => {
    const { url, api } = await testBroker()
    await pump(url, response)
    expect(await api.commands.call('pump', ask)).toEqual(expected)
  })

  test.each<[string, string, Partial<CallOptions>, object]>([
    [
      'a failure',
      '{"ok":false}',
      { succeedsIf: 'payload.ok' },
      { code: 'command-failed', fields: { recipient: { answer: { payload: '{"ok":false}' } } } },
    ],
    ['a response that was cut', 'x'.repeat(20_000), {}, { code: 'answer-too-large' }],
    ['a time without a unit', '1', { within: '20' }, { code: 'malformed' }],
    ['a time as a number', '1', { within: 20 as never }, { code: 'malformed' }],
    ['an option of rollouts', '1', { expires: '1d' } as object, { code: 'malformed' }],
    ['an invalid topic', '1', { topic: 'get/#' }, { code: 'malformed' }],
  ])('rejects %s', async (_, response, options, expected) => {
    const { url, api } = await testBroker()
    await pump(url, response)
    await expect(api.commands.call('pump', { ...ask, ...options })).rejects.toMatchObject(expected)
  })

  test('returns the response to a call after one that the device has ignored, and keeps parallel calls apart', async () => {
    const { url, api } = await testBroker()
    const { client, commands } = await pump(url)
    const call = (job: number, within?: string) =>
      api.commands.call('pump', {
        ...ask,
        payload: `${job}`,
        answerTopic: 'result/%d',
        answerIf: `payload == ${job}`,
        within,
      })
    await expect(call(1, '200ms')).rejects.toMatchObject({ code: 'timed-out' })
    const calls = [call(2), call(3)]
    await expect.poll(() => commands.items).toEqual(expect.arrayContaining(['2', '3']))
    for (const job of ['1', '3', '2']) client.publish('result/pump', job, { qos: 1 })
    expect(await Promise.all(calls)).toEqual([2, 3])
  })

  test('returns a response while calls to a sleeping device take all the room to wait', async () => {
    const { url, api } = await testBroker()
    await (await connectDevice(url, { clientId: 'sleeper' })).endAsync()
    await pump(url, '1')
    const controller = new AbortController()
    const { commands } = api.withSignal(controller.signal)
    const request = { ...ask, to: { devices: ['sleeper'] }, idempotencyKey: 'same', wait: '5m' }
    const waits = Promise.allSettled(Array.from({ length: 200 }, () => commands.send(request)))
    expect(await api.commands.call('pump', { ...ask, within: '1h' })).toBe(1)
    controller.abort()
    await waits
  })

  test('times out when the clock of the test broker advances', async () => {
    const { broker, url, api } = await testBroker()
    await (await pump(url)).client.endAsync()
    const failure = api.commands.call('pump', { ...ask, within: '10m' }).catch((error: unknown) => error)
    await expect.poll(() => commandsOf(api)).toHaveLength(1)
    await broker.clock.advance('11m')
    expect(await failure).toMatchObject({ code: 'timed-out', fields: { recipient: { state: 'expired' } } })
  })

  test('works with a limited token, and reaches no other device', async () => {
    const { broker, url, api } = await testBroker()
    await pump(url, '1')
    await connectDevice(url, { clientId: 'other' })
    await api.devices.set('pump', { customer: 'acme' })
    const response = await fetch(`${broker.apiUrl}/v1/tokens`, {
      method: 'POST',
      headers: { authorization: `Bearer ${broker.token}`, 'content-type': 'application/json' },
      body: JSON.stringify({ name: 'portal', scope: 'command', where: 'customer=acme' }),
    })
    const portal = connect({ url: broker.apiUrl, token: ((await response.json()) as { token: string }).token })
    expect(await Array.fromAsync(portal.devices.all(), ({ id }) => id)).toEqual(['pump'])
    expect(await portal.commands.call('pump', ask)).toBe(1)
    await expect(portal.commands.call('other', ask)).rejects.toMatchObject({ code: 'no-such-device' })
    const unanswered = portal.commands.call('pump', { ...ask, topic: 'unheard/%d', within: '200ms' })
    await expect(unanswered).rejects.toMatchObject({ code: 'timed-out', fields: { recipient: { state: 'cancelled' } } })
  })

  test('reports a cancellation by somebody else', async () => {
    const { url, api } = await testBroker()
    await (await pump(url)).client.endAsync()
    const failure = api.commands.call('pump', { ...ask, name: 'mine' }).catch((error: unknown) => error)
    await expect.poll(() => api.commands.show('mine')).toBeDefined()
    await api.commands.cancel('mine')
    expect(await failure).toMatchObject({ code: 'command-failed' })
  })

  test('outlasts a restart of the broker', async () => {
    const { broker, url, api } = await testBroker()
    await (await pump(url)).client.endAsync()
    const call = api.commands.call('pump', ask)
    await expect.poll(() => commandsOf(api)).toHaveLength(1)
    await broker.restart()
    const { commands } = await pump(url, '1')
    expect([await call, commands.items]).toEqual([1, ['go']])
  })

  /** A client behind a proxy, which passes each request on. `instead` may replace its response. */
  async function behindProxy(instead: (path: string) => Reply | undefined) {
    const { broker, url, api } = await testBroker()
    const proxy = await scriptedServer(async (response, request, body) => {
      const headers = { authorization: `Bearer ${broker.token}`, 'content-type': 'application/json' }
      const init = { method: request.method!, headers, ...(body && { body }) }
      const answer = await fetch(broker.apiUrl + request.url!, init).catch(() => Response.json({}))
      const text = await answer.text()
      const reply = instead(request.url!) ?? (() => response.writeHead(answer.status).end(text))
      reply(response, request, body)
    })
    await (await pump(url)).client.endAsync()
    return { api, proxied: connect({ url: proxy.url, token: 'replaced', retries: 1 }) }
  }

  test('cancels a command whose acceptance was never confirmed', async () => {
    const { api, proxied } = await behindProxy((path) => (path === '/v1/commands' ? hangUp : undefined))
    await expect(proxied.commands.call('pump', ask)).rejects.toMatchObject({ code: 'outcome-unknown' })
    expect(await commandsOf(api)).toMatchObject(cancelled)
  })

  test('does not claim a cancellation that the broker has not confirmed', async () => {
    const { proxied } = await behindProxy((path) => (path.endsWith('/cancel') ? problem(409, 'full') : undefined))
    await expect(proxied.commands.call('pump', { ...ask, within: '100ms' })).rejects.toThrow(
      'the broker did not confirm a cancellation; the command expires 6 s after',
    )
  })
})

test('publishAsync sends bytes and properties', async () => {
  const { url, api } = await testBroker()
  const device = await connectDevice(url)
  await device.subscribeAsync('a', { qos: 1 })
  const packets = new Collected<object>()
  device.on('message', (_, __, packet) => packets.add(packet))
  const payload = Buffer.from([0xff, 0])
  const properties = { correlationData: payload, userProperties: { tag: ['x', 'y'] }, contentType: 'raw' }
  await api.publishAsync({ topic: 'a', payload, properties })
  expect(await packets.until(1)).toMatchObject([{ payload, qos: 1, properties }])
  await expect(api.publishAsync({ topic: 'a/#', payload })).rejects.toMatchObject({ code: 'malformed' })
})

test('events are streamed, also after a restart of the broker, until the signal is aborted', async () => {
  const { broker, url, api } = await testBroker()
  await connectDevice(url, { clientId: 'first' })
  const controller = new AbortController()
  const events = api.events({ type: 'connected', last: 10, signal: controller.signal })
  expect((await events.next()).value).toMatchObject({ type: 'connected', client: 'first', node: 'alone' })
  await broker.restart()
  await connectDevice(url, { clientId: 'second' })
  expect((await events.next()).value).toMatchObject({ client: 'second' })
  controller.abort()
  await expect(events.next()).rejects.toMatchObject({ name: 'AbortError' })
})

test('the test broker reports its status, and rejects another token', async () => {
  const { broker, api } = await testBroker()
  expect((await api.status()).nodes).toMatchObject([{ node: 'alone', alarms: [] }])
  await expect(connect({ url: broker.apiUrl, token: 'other' }).status()).rejects.toMatchObject({ code: 'unauthorized' })
})
