import amqp from 'amqplib'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createBroker, Reason, type ReceivedMessage } from '../../src/index.ts'
import { advanceClock } from '../conformance/kit.ts'
import { Collected, connect, latch, start, textOf, watch } from './support.ts'

describe('a subscription gets what a client would get', () => {
  test('retained messages, new ones with each QoS and their properties, and wills', async () => {
    const { broker } = await start()
    const device = await connect(broker, { will: { topic: 'd/1', payload: Buffer.from('gone') } })
    await device.publishAsync('d/1', 'kept', { qos: 1, retain: true })
    const got = new Collected<ReceivedMessage>()
    await broker.subscribe('d/+', got.add)
    const properties = { contentType: 'text/plain', userProperties: { a: ['1', '2'] } }
    for (const qos of [2, 1, 0] as const) await device.publishAsync('d/1', `q${qos}`, { qos, properties })
    await got.until(4)
    device.stream.destroy()
    expect((await got.until(5)).map((one) => [textOf(one), one.qos, one.retain, one.properties])).toEqual([
      ['d/1=kept', 1, true, {}],
      ['d/1=q2', 2, false, properties],
      ['d/1=q1', 1, false, properties],
      ['d/1=q0', 0, false, properties],
      ['d/1=gone', 0, false, {}],
    ])
  })

  test.each([0, 1, 2] as const)('many messages of all sizes with QoS %i, in order and unchanged', async (qos) => {
    const { broker } = await start()
    const got = new Collected<Buffer>()
    await broker.subscribe('t', ({ payload }) => got.add(payload))
    const sent = Array.from({ length: 3000 }, (_, at) => Buffer.alloc(at % 500 === 0 ? 300_000 : at % 70, at))
    for (const payload of sent) broker.publish({ topic: 't', payload, qos })
    expect((await got.until(sent.length)).filter((payload, at) => !payload.equals(sent[at]!))).toEqual([])
  })

  test('the messages of an AMQP client', async () => {
    const { broker } = await start({ listen: 'amqp://127.0.0.1:0' }, {})
    const got = await watch(broker, 'a/#')
    const connection = await amqp.connect(broker.listeners[0]!.url)
    ;(await connection.createChannel()).publish('amq.topic', 'a.b', Buffer.from('x'))
    expect(await got.until(1)).toEqual(['a/b=x'])
    await connection.close()
  })

  test('its part of a shared subscription', async () => {
    const { broker } = await start()
    const got = new Collected<string>()
    for (const name of ['a', 'b']) await broker.subscribe('$share/g/t', () => got.add(name))
    for (let count = 0; count < 10; count++) broker.publish({ topic: 't', payload: '', qos: 1 })
    await broker.close()
    expect([got.items.length, new Set(got.items).size]).toEqual([10, 2])
  })

  test('the messages of a tenant, with the topics that `publish` has', async () => {
    const { broker } = await start({}, { auth: { stored: true }, tenants: { north: {} } })
    const [all, north] = [await watch(broker, '#'), await watch(broker, '$tenant/north/#')]
    for (const topic of ['$tenant/north/t', 't']) broker.publish({ topic, payload: 'x' })
    expect([await all.until(1), await north.until(1)]).toEqual([['t=x'], ['$tenant/north/t=x']])
    await expect(watch(broker, '$tenant/south/#')).rejects.toThrow('south')
  })
})

test('log-ins, hooks, rules and limits of connections do not apply, and the subscription is no client or device', async () => {
  const asked = vi.fn(() => false)
  const settings = {
    auth: { stored: true },
    permissions: [{ effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['other'] }],
    maxConnections: 1,
    presence: true,
  }
  const { broker } = await start({ authenticate: asked, authorizeSubscribe: asked }, settings)
  for (const event of ['connected', 'subscribed', 'unsubscribed', 'disconnected'] as const) broker.on(event, asked)
  const events = await watch(broker, '$events/#')
  const got = await watch(broker, 't')
  await broker.rules.add({ effect: 'deny', who: { everybody: true }, actions: ['subscribe', 'receive'], topics: ['#'] })
  broker.publish({ topic: 't', payload: 'x' })
  expect(await got.until(1)).toEqual(['t=x'])
  expect([broker.clients, (await broker.devices.list()).items]).toEqual([0, []])
  await broker.close()
  expect([events.items, asked.mock.calls]).toEqual([[], []])
})

test('a listener can end its subscription at the first retained message, and is not called again', async () => {
  const { broker } = await start()
  for (const topic of ['t/1', 't/2']) broker.publish({ topic, payload: 'x', retain: true })
  const got = new Collected<string>()
  const stop: () => void = await broker.subscribe('t/+', (message) => {
    stop()
    got.add(textOf(message))
  })
  await got.until(1)
  await expect.poll(async () => (await broker.sessions.list()).items).toEqual([])
  expect(got.items).toHaveLength(1)
})

test('a subscription that the broker has disconnected is renewed', async () => {
  const { broker, logged } = await start()
  broker.publish({ topic: 't', payload: 'x', retain: true })
  const got = await watch(broker, 't')
  await got.until(1)
  await broker.kick((await broker.sessions.list()).items[0]!.client)
  expect(await got.until(2)).toEqual(['t=x', 't=x'])
  expect(logged.items).toContainEqual({ filter: 't', message: expect.stringContaining('renewed') as string })
})

test.each([
  ['a/#/b', {}, 'a/#/b'],
  ['', {}, 'filter'],
  [7, {}, 'filter: must be a string'],
  ['$queue/missing', {}, 'missing'],
  ['$tenant/+/t', {}, 'are reserved for the broker'],
  ['t', { concurrency: 0 }, 'concurrency'],
  ['t', { qos: 1 }, '"qos"'],
])('subscribe(%j, listener, %j) is refused, and leaves no session', async (filter, options, text) => {
  const { broker } = await start()
  await expect(broker.subscribe(filter as string, () => {}, options as never)).rejects.toThrow(text)
  expect((await broker.sessions.list()).items).toEqual([])
})

describe('a slow or failing listener', () => {
  test('has a limited queue, and delays no other listener or client', async () => {
    const { broker } = await start({ limits: { queueMessages: 100, inflightMessages: 10 } })
    const { opened, open } = latch()
    let [calls, lost] = [0, 0]
    broker.on('lost', () => lost++)
    await broker.subscribe('t', () => (calls++, opened))
    const other = await watch(broker, 't')
    const client = await connect(broker)
    for (let count = 0; count < 300; count++) await client.publishAsync('t', '', { qos: 1 })
    await other.until(300)
    expect(calls).toBe(1)
    open()
    await broker.close()
    expect(lost).toBeGreaterThan(150)
    expect(calls + lost).toBe(300)
  })

  test('loses QoS 0 messages when too many bytes wait', async () => {
    const { broker } = await start({ limits: { unsentBytes: 100_000 } })
    const { opened, open } = latch()
    const lost = new Collected<string>()
    broker.on('lost', ({ reason }) => lost.add(reason))
    await broker.subscribe('t', () => opened)
    for (let count = 0; count < 1000; count++) broker.publish({ topic: 't', payload: Buffer.alloc(1000) })
    expect(new Set(await lost.until(800))).toEqual(new Set(['congested']))
    open()
  })

  test('lets the event loop run between calls that take long', async () => {
    const { broker } = await start()
    const got = new Collected<string>()
    await broker.subscribe('t', () => {
      advanceClock(0.01)
      got.add('call')
      setImmediate(() => got.add('turn'))
    })
    for (let count = 0; count < 3; count++) broker.publish({ topic: 't', payload: '' })
    expect(await got.until(6)).toEqual(['call', 'turn', 'call', 'turn', 'call', 'turn'])
  })

  test.each([0, 1, 2] as const)('is logged once, and gets the later messages with QoS %i', async (qos) => {
    const { broker, logged } = await start({ limits: { inflightMessages: 2 } })
    const got = new Collected<string>()
    await broker.subscribe('t/+', ({ topic }) => {
      got.add(topic)
      if (topic === 't/throws') throw new Error('wrong')
      return Promise.reject(new Error('wrong'))
    })
    for (let count = 0; count < 5; count++)
      for (const topic of ['t/throws', 't/rejects']) broker.publish({ topic, payload: '', qos })
    await got.until(10)
    expect(logged.items.filter(({ err }) => err)).toMatchObject([
      { filter: 't/+', topic: 't/throws', err: { message: 'wrong' } },
    ])
  })

  test('is printed if the program has no log', async () => {
    const printed = new Collected<unknown[]>()
    const spy = vi.spyOn(console, 'error').mockImplementation((...values) => printed.add(values))
    onTestFinished(() => spy.mockRestore())
    const broker = await createBroker({ listen: [] })
    onTestFinished(() => broker.close())
    await broker.subscribe('t', () => Promise.reject(new Error('wrong')))
    broker.publish({ topic: 't', payload: '' })
    expect((await printed.until(1))[0]).toContainEqual(expect.objectContaining({ err: new Error('wrong') }))
  })
})

describe('the listener of a queue', () => {
  const queues = { jobs: { filter: 'jobs/#', retrySeconds: 0, maxDeliveries: 2, ackSeconds: 1 } }

  test('acknowledges a job with its promise, and returns it with a rejection', async () => {
    const { broker } = await start({}, { queues })
    for (const topic of ['jobs/bad', 'jobs/good']) await broker.publishAsync({ topic, payload: '' })
    const got = new Collected<string>()
    await broker.subscribe('$queue/jobs', ({ topic }) => {
      got.add(topic)
      return topic === 'jobs/bad' ? Promise.reject(new Error('no such order')) : Promise.resolve()
    })
    await expect.poll(async () => JSON.stringify(await broker.deadLetters.list())).toContain('no such order')
    await expect.poll(async () => (await broker.queues.peek('jobs')).items).toEqual([])
    expect(got.items.toSorted()).toEqual(['jobs/bad', 'jobs/bad', 'jobs/good'])
  })

  test('holds only as many jobs as it runs, and keeps them beyond `ackSeconds`', async () => {
    const { broker } = await start({}, { queues })
    const { opened, open } = latch()
    const slow = new Collected<string>()
    await broker.subscribe('$queue/jobs', (job) => (slow.add(textOf(job)), opened), { concurrency: 2 })
    for (const payload of ['1', '2', '3']) await broker.publishAsync({ topic: 'jobs/a', payload })
    await slow.until(2)
    const fast = await watch(broker, '$queue/jobs')
    await broker.publishAsync({ topic: '$delayed/3/jobs/a', payload: 'late' })
    expect([await fast.until(2), slow.items]).toEqual([
      ['jobs/a=3', 'jobs/a=late'],
      ['jobs/a=1', 'jobs/a=2'],
    ])
    open()
  })

  test('finishes its job when the broker closes, and leaves the others in the queue', async () => {
    const { broker, folder } = await start({}, { queues })
    for (const payload of ['1', '2']) await broker.publishAsync({ topic: 'jobs/a', payload })
    const closed = new Collected<Promise<void>>()
    await broker.subscribe('$queue/jobs', async () => {
      closed.add(broker.close())
      await broker.publishAsync({ topic: 'jobs/a', payload: '3' })
    })
    await Promise.all(await closed.until(1))
    const again = await start({ data: `${folder}/data` }, { queues })
    expect(await (await watch(again.broker, '$queue/jobs')).until(2)).toEqual(['jobs/a=2', 'jobs/a=3'])
    expect(closed.items).toHaveLength(1)
  })
})

test('`close` gives a listener the acknowledged messages that wait for it, and refuses new subscriptions', async () => {
  const { broker } = await start({ limits: { inflightMessages: 2 } })
  const { opened, open } = latch()
  let calls = 0
  await broker.subscribe('t', () => (calls++, opened))
  const client = await connect(broker)
  for (let count = 0; count < 20; count++) await client.publishAsync('t', '', { qos: 1 })
  const opening = watch(broker, 't')
  const closed = broker.close()
  for (const refused of [opening, watch(broker, 't')])
    await expect(refused).rejects.toMatchObject({ reason: Reason.serverShuttingDown })
  open()
  await closed
  expect(calls).toBe(20)
})

test('`close` does not wait for ever for a listener', { tags: ['slow'] }, async () => {
  const { broker } = await start()
  const { opened, open } = latch()
  await broker.subscribe('t', () => (open(), new Promise(() => {})))
  broker.publish({ topic: 't', payload: '' })
  await opened
  await expect(broker.close()).resolves.toBeUndefined()
})
