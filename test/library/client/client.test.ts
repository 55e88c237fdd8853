import { readFileSync } from 'node:fs'
import { connectAsync, type MqttClient } from 'mqtt'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Denied, type Hooks } from '../../../src/clients/connections/hooks.ts'
import {
  consume,
  type ConsumeOptions,
  type QueueJob,
  readStream,
  type StreamIterator,
  transaction,
  type TransactionMessage,
} from '../../../src/library/client/index.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { Client, type JoinOptions, told } from '../../system/clients/kit.ts'
import { startBroker } from '../../support/broker.ts'
import { Condition } from '../../support/condition.ts'
import { run } from '../../support/program.ts'

const destinations = new Map<string, Definition>([
  ['$queue/jobs', { ...queueDefaults, filter: 'job/#', retrySeconds: 0 }],
  ['$queue/single', { ...queueDefaults, prefetch: 1, maxMessages: 2 }],
  ['$stream/history', { ...streamDefaults, filter: 'job/#' }],
])

async function start(options: JoinOptions = {}, hooks: Hooks = {}) {
  const broker = await startBroker({ config: { destinations }, hooks, limits: { packetBytes: 2_000_000 } })
  const other = await Client.join(broker)
  const own = await Client.join(broker, 5, { reconnectPeriod: 5, ...options })
  const publish = (...payloads: string[]) =>
    Promise.all(payloads.map((payload) => other.mqtt.publishAsync('job/a', payload, { qos: 1 })))
  /** The queue, after the broker has handled all that the client has sent. */
  const queue = async (name = 'jobs') => {
    for (let trip = 0; trip < 2; trip++) await own.mqtt.publishAsync('nobody', '', { qos: 1 })
    return broker.node.broker.destinations.hosted.get(`$queue/${name}`)!.destination
  }
  const count = (type: string) => own.received.filter(({ cmd }) => cmd === type).length
  return { broker, own, other, client: own.mqtt, publish, queue, count }
}

/** A worker whose jobs end when the test says so. */
async function manualWorker(
  client: MqttClient,
  options?: ConsumeOptions,
  source: Parameters<typeof consume>[1] = 'jobs',
) {
  const jobs: (QueueJob & { finish(): void; fail(error: Error): void })[] = []
  const errors: unknown[] = []
  const started = new Condition()
  const handle = (job: QueueJob) =>
    new Promise<void>((finish, fail) => {
      jobs.push({ ...job, finish, fail })
      started.notifyAll()
    })
  const worker = await consume(client, source, handle, { onError: (error) => errors.push(error), ...options })
  const job = async (at: number) => {
    await started.until(
      () => at < jobs.length,
      () => `job ${at}`,
    )
    return jobs[at]!
  }
  return { worker, jobs, job, errors }
}

async function take(stream: StreamIterator, count: number): Promise<string[]> {
  const results = await Promise.all(Array.from({ length: count }, () => stream.next()))
  return results.map((result) => (result.done ? 'end' : `${result.value.offset}=${result.value.payload.toString()}`))
}

test('the example of the guide runs with the built package, and ends by itself', async () => {
  const { port } = await startBroker()
  const example = /```js\n(.*?)```/s.exec(readFileSync('docs/guides/workers.md', 'utf8'))![1]!
  const result = await run(process.execPath, ['--input-type=module'], { input: example.replace('1883', String(port)) })
  expect(result).toEqual({ code: 0, out: 'resized cat.png\n', err: '' })
})

describe('the client', () => {
  const one = [{ topic: 'job/a', payload: 'a' }]

  test.each(['online', 'offline'])('everything continues after reconnect() while it is %s', async (state) => {
    const { own, client } = await start({ reconnectPeriod: 1e6 })
    const { job } = await manualWorker(client)
    const stream = await readStream(client, 'history')
    if (state === 'offline') await own.cut()
    const committed = transaction(client, one)
    client.reconnect()
    await Promise.all([committed, job(0)])
    expect(await take(stream, 1)).toEqual(['0=a'])
  })

  test.each([true, false])('a refused reconnect with reconnectOnConnackError %s', async (reconnectOnConnackError) => {
    let connects = 0
    const authenticate = () => {
      if (++connects === 3) throw new Denied(Reason.serverUnavailable)
      return true
    }
    const { own, client } = await start({ reconnectOnConnackError }, { authenticate })
    const { worker, job } = await manualWorker(client)
    const stream = await readStream(client, 'history')
    await own.cut()
    const results = [reconnectOnConnackError ? job(0) : worker.done, stream.next(), transaction(client, one)]
    const failure = { reason: { message: expect.stringMatching(/0x88.*reconnectOnConnackError/) as string } }
    const expected = reconnectOnConnackError ? { status: 'fulfilled' } : failure
    expect(await Promise.allSettled(results)).toMatchObject([expected, expected, expected])
  })

  /** The broker answers each reconnect with the next of these codes, and then accepts. Each answer takes `ms`. */
  async function refusedReconnects(codes: readonly Reason[], ms: number, reconnectOnConnackError = true) {
    const now = performance.now.bind(performance)
    const waiting: Reason[] = []
    const authenticate = () => {
      const code = waiting.shift()
      if (code !== undefined) throw new Denied(code)
      return true
    }
    const { own, client, publish, count } = await start({ reconnectOnConnackError }, { authenticate })
    const { worker, job } = await manualWorker(client)
    const stream = await readStream(client, 'history')
    // Only the client sees this time, because it reads the clock while it emits `close`.
    let clock: { mockRestore(): void } | undefined
    const startMs = now()
    client.prependListener('close', () => {
      clock = vi.spyOn(performance, 'now').mockReturnValue(startMs + count('connack') * ms)
    })
    client.on('close', () => clock?.mockRestore())
    waiting.push(...codes)
    await own.cut()
    return { worker, job, stream, publish }
  }

  test.each([
    ['a ban', [Reason.banned], true, /0x8a.*banned/],
    ['a ban without reconnectOnConnackError', [Reason.banned], false, /0x8a.*banned$/],
    ['denied log-ins', [Reason.badUserNameOrPassword, Reason.serverBusy, Reason.notAuthorized], true, /0x87.*deleted/],
    ['a denied log-in without reconnectOnConnackError', [Reason.badUserNameOrPassword], false, /0x86.*deleted/],
  ])('workers and readers end after %s', async (_, codes, keepsTrying, text) => {
    const { worker, stream } = await refusedReconnects(codes, 3000, keepsTrying)
    const failure = { reason: { name: 'RefusedError', message: expect.stringMatching(text) as string } }
    expect(await Promise.allSettled([worker.done, stream.next()])).toMatchObject([failure, failure])
  })

  test.each([
    ['a log-in that is denied briefly', [Reason.badUserNameOrPassword, Reason.notAuthorized], 3000],
    [
      'a long outage',
      [Reason.serverUnavailable, Reason.serverBusy, Reason.useAnotherServer, Reason.quotaExceeded],
      1e6,
    ],
  ])('workers and readers continue after %s', async (_, codes, ms) => {
    const { job, stream, publish } = await refusedReconnects(codes, ms)
    await Promise.all([publish('a'), job(0)])
    expect(await take(stream, 1)).toEqual(['0=a'])
  })

  test('can share its options with others', async () => {
    const { broker, publish } = await start()
    const options = { host: '127.0.0.1', port: broker.port, protocolVersion: 5, clientId: '' } as const
    const join = async (queue: string) => {
      const client = await connectAsync(options)
      onTestFinished(() => client.endAsync(true))
      return manualWorker(client, {}, queue)
    }
    const [first, second] = [await join('jobs'), await join('single')]
    await Promise.all([publish('a'), first.job(0)])
    expect(second.jobs).toEqual([])
  })

  test.each([undefined, '5.9.1'])('is refused in version %s', async (VERSION) => {
    await expect(readStream({ constructor: { VERSION } } as never, 'history')).rejects.toThrow('5.10.1 or later')
  })
})

describe('consume', () => {
  test('warns of a filter that has no effect', async () => {
    const warn = vi.spyOn(console, 'warn').mockReturnValue()
    onTestFinished(() => warn.mockRestore())
    await manualWorker((await start()).client, { filter: 'other' })
    expect(warn.mock.calls.join()).toContain('has the filter job/#')
  })

  test('keeps the ids for deduplication out of the properties', async () => {
    const { client } = await start()
    client.publish('job/a', '', { properties: { userProperties: { 'producer-id': 'p', 'message-id': '1' } } })
    const { properties, deduplication } = await (await manualWorker(client)).job(0)
    expect([properties, deduplication]).toEqual([{}, { producerId: 'p', messageId: '1' }])
  })

  test.each(['tcp', 'ws'] as const)('%s: a throw retries, and a return acknowledges', async (transport) => {
    const { client, publish, queue } = await start({ transport, properties: { topicAliasMaximum: 5 } })
    const { job, errors } = await manualWorker(client)
    await publish('a')
    ;(await job(0)).fail(new Error('no'))
    expect(await job(1)).toMatchObject({ topic: 'job/a', payload: Buffer.from('a'), attempt: 2 })
    expect((await queue()).messages).toBe(1)
    ;(await job(1)).finish()
    expect([(await queue()).messages, errors]).toEqual([0, [new Error('no')]])
  })

  test.each([
    ['a queue', 'jobs'],
    ['a group', { stream: 'history', group: 'g' }],
  ])('the dead letter of %s has the client id and the error, whatever characters that has', async (_, source) => {
    const { broker, other, client, publish, count } = await start({ clientId: 'worker-1' })
    const address = typeof source === 'string' ? '$queue/jobs' : '$stream/history'
    const definition = { ...destinations.get(address), maxDeliveries: 1 } as Definition
    broker.node.broker.destinations.configure(new Map([[address, definition]]))
    await other.mqtt.subscribeAsync('$dlq/#')
    const { job } = await manualWorker(client, {}, source)
    await publish('a')
    ;(await job(0)).fail(new Error(`bad\0\ud800${'é'.repeat(70_000)}`))
    const { userProperties } = (await other.next()).properties ?? {}
    expect(userProperties).toMatchObject({ 'dlq-worker': 'worker-1', 'dlq-detail': `bad  ${'é'.repeat(497)}` })
    expect(count('connack')).toBe(1)
  })

  test('runs as many jobs as asked for, and a stop completes them and leaves the others', async () => {
    const { client, publish, queue, count } = await start()
    await publish('a', 'b', 'c', 'd', 'e')
    const { worker, job, jobs } = await manualWorker(client, { concurrency: 3 })
    await job(2)
    expect(await Promise.race([worker.stop(), queue().then(() => 'waits')])).toBe('waits')
    for (const one of jobs.toReversed()) one.finish()
    await worker.stop()
    expect([(await queue()).messages, count('publish')]).toEqual([2, 3])
    expect(await (await manualWorker(client)).job(0)).toMatchObject({ payload: Buffer.from('d'), attempt: 1 })
  })

  test('the prefetch of the queue limits the concurrency', async () => {
    const { client, queue, count } = await start()
    for (const payload of 'ab') await client.publishAsync('$queue/single', payload, { qos: 1 })
    await (await manualWorker(client, { concurrency: 2 }, 'single')).job(0)
    expect([(await queue('single')).messages, count('publish')]).toEqual([2, 1])
  })

  test.each(['finish', 'fail'] as const)(
    'a job of a lost connection does not %s the next one with its packet id',
    async (end) => {
      const { own, client, publish, queue, count } = await start()
      const { job, jobs } = await manualWorker(client)
      await publish('a')
      const first = await job(0)
      await own.cut()
      await own.until(() => count('publish') === 2, 'the repetition')
      await queue()
      expect(new Set(own.received.flatMap((one) => (one.cmd === 'publish' ? one.messageId : []))).size).toBe(1)
      expect([first.signal.aborted, jobs.length, count('suback')]).toEqual([true, 1, 2])
      first[end](new Error('late'))
      const second = await job(1)
      expect(own.sent.filter(({ cmd }) => cmd === 'puback')).toEqual([])
      second.finish()
      expect((await queue()).messages).toBe(0)
    },
  )

  test('a slow handleMessage of a lost connection does not acknowledge a job', async () => {
    const { own, client, publish, queue } = await start()
    const { job } = await manualWorker(client)
    const handled = new Promise<() => void>((resolve) => (client.handleMessage = (_, next) => resolve(next)))
    await client.subscribeAsync('news', { qos: 1 })
    const news = client.publishAsync('news', '', { qos: 1 })
    const next = await handled
    client.unsubscribe('news', () => {})
    await own.cut()
    await Promise.all([news, publish('a'), job(0)])
    next()
    expect((await queue()).messages).toBe(1)
  })

  test('a queue, a group, a reader and an ordinary subscription share a client', async () => {
    const { own, client, publish, queue } = await start()
    const worker = await manualWorker(client)
    const group = await manualWorker(client, {}, { stream: 'history', group: 'g' })
    const stream = await readStream(client, 'history')
    await client.subscribeAsync('job/#', { qos: 1, properties: { subscriptionIdentifier: 1 } })
    await expect(manualWorker(client)).rejects.toThrow('already reads $queue/jobs')
    await publish('a')
    await worker.job(0)
    ;(await group.job(0)).finish()
    expect(await take(stream, 1)).toEqual(['0=a'])
    expect([(await queue()).messages, own.inbox.map(told)]).toEqual([1, ['job/a=a q1']])
    expect(own.sent.filter(({ cmd }) => cmd === 'puback')).toHaveLength(3)
  })

  test('extends the deadline of a long job', async () => {
    const { own, client, publish, queue, count } = await start()
    await manualWorker(client)
    await publish('a')
    await own.until(() => count('puback') === 1, 'an extension')
    const [open] = (await queue()).dispatchers[0]!.select(() => true)
    expect(open!.dueMs - open!.member!.sinceMs).toBeGreaterThanOrEqual(30_000)
  })

  test('an unanswered extension does not keep an offline client from ending', async () => {
    const { own, client, publish } = await start({ reconnectPeriod: 1e6 })
    await manualWorker(client)
    client.on('packetsend', ({ cmd }) => cmd === 'publish' && client.stream.destroy())
    await Promise.all([publish('a'), own.gone()])
    expect(client.outgoing).toEqual({})
  })

  test.each([3, 7, 20])(
    'all jobs and offsets arrive while the connection breaks at every %ith message',
    async (period) => {
      const { client, publish, queue } = await start()
      const payloads = Array.from({ length: 40 }, (_, at) => `${at}`)
      const completed = new Set<string>()
      const work = async ({ payload, signal }: QueueJob) => {
        await client.publishAsync('result', payload, { qos: 1 })
        if (!signal.aborted) completed.add(payload.toString())
      }
      await consume(client, 'jobs', work, { concurrency: 4, onError() {} })
      const stream = await readStream(client, 'history', { prefetch: 5 })
      let seen = 0
      client.on(
        'packetreceive',
        ({ cmd }) => cmd === 'publish' && ++seen % period === 0 && seen <= 4 * period && client.stream.destroy(),
      )
      await publish(...payloads)
      expect(await take(stream, 40)).toEqual(payloads.map((text) => `${text}=${text}`))
      await expect.poll(async () => (await queue()).messages).toBe(0)
      expect(completed).toEqual(new Set(payloads))
    },
  )

  test('a job fails at its timeout, and a throw of onError stops the worker', async () => {
    const { client, publish } = await start()
    const onError = (error: unknown) => {
      throw error
    }
    const { worker, jobs } = await manualWorker(client, { timeoutSeconds: 0.001, onError })
    await Promise.all([expect(worker.done).rejects.toThrow('longer than 0.001 seconds'), publish('a')])
    expect(jobs[0]!.signal.aborted).toBe(true)
  })

  test('after a reconnect, it subscribes again after a temporary refusal, and fails after another one', async () => {
    const answers = [undefined, Reason.unspecifiedError, Reason.notAuthorized]
    const authorizeSubscribe = () => {
      const reason = answers.shift()
      if (reason !== undefined) throw new Denied(reason)
      return true
    }
    const { own, client } = await start({}, { authorizeSubscribe })
    const { worker } = await manualWorker(client)
    await own.cut()
    await expect(worker.done).rejects.toMatchObject({ name: 'RefusedError', code: Reason.notAuthorized })
  })

  test('a worker that was stopped offline does not subscribe again, and one that began offline does', async () => {
    const { own, client, queue, count } = await start()
    const { worker } = await manualWorker(client)
    await own.cut()
    await worker.stop()
    await manualWorker(client, {}, 'single')
    await queue()
    expect(count('suback')).toBe(2)
  })

  test.each([
    ['leave', 'fulfilled'],
    ['cut', 'rejected'],
  ] as const)('without reconnects, workers and readers end after %s', async (end, status) => {
    const { own, client } = await start({ reconnectPeriod: 0 })
    const { worker } = await manualWorker(client)
    const results = Promise.allSettled([worker.done, (await readStream(client, 'history')).next()])
    await own[end]()
    expect(await results).toMatchObject([{ status }, { status }])
    await expect(manualWorker(client)).rejects.toThrow('the client has been closed')
  })

  test.each<[string, JoinOptions, string, ConsumeOptions]>([
    ['needs MQTT 5', { protocolVersion: 4 }, 'jobs', {}],
    ['clean: false', { clean: false, clientId: 'a' }, 'jobs', {}],
    ['0x8f: $queue/none does not exist', {}, 'none', {}],
    ['a queue name', {}, '$queue/jobs', {}],
    ['not a valid topic filter', {}, 'new', { filter: 'a/#/b' }],
    ['cannot include "from"', {}, 'jobs', { from: 'earliest' } as ConsumeOptions],
    ['concurrency', {}, 'jobs', { concurrency: 0 }],
    ['timeoutSeconds', {}, 'jobs', { timeoutSeconds: Infinity }],
  ])('refuses each time: %s', async (text, connect, name, options) => {
    const { client } = await start(connect)
    for (let time = 0; time < 2; time++) await expect(manualWorker(client, options, name)).rejects.toThrow(text)
  })
})

describe('readStream', () => {
  test.each([undefined, 3])('continues in each partition after a reconnect and growth from %s', async (partitions) => {
    const { broker, own, other, client } = await start({ reconnectPeriod: 1e6 })
    const define = (partitions: number | undefined) =>
      broker.node.broker.destinations.declare('$stream/p', { ...streamDefaults, filter: 'p/#', partitions }, 'api')
    const publish = async (round: string) => {
      const texts = Array.from({ length: 12 }, (_, key) => round + key)
      await Promise.all(texts.map((text, key) => other.mqtt.publishAsync(`p/${key}`, text, { qos: 1 })))
      return texts
    }
    define(partitions)
    await publish('old')
    const stream = await readStream(client, 'p')
    const sent = await publish('a')
    const got = await take(stream, 1)
    await own.cut()
    define(5)
    sent.push(...(await publish('b')))
    client.reconnect()
    got.push(...(await take(stream, 23)))
    expect(got.map((text) => text.split('=')[1]!).sort()).toEqual(sent.sort())
    await stream.stop()
    await expect(readStream(client, 'p', { from: 0 })).rejects.toThrow('stream-partition')
    const one = await readStream(client, 'p', { from: 0, partition: 2 })
    expect((await one.next()).value).toMatchObject({ partition: 2, offset: 0 })
  })

  test.each([1, 2, 5])('misses nothing when a stream reuses its first %i offsets', async (count) => {
    const { own, client, publish } = await start()
    const stream = await readStream(client, 'history')
    await publish(...Array<string>(count).fill('old'))
    await take(stream, count)
    const restored = await start()
    await restored.publish('a', 'b')
    client.options.port = restored.broker.port
    await own.cut()
    await own.until(() => own.received.filter(({ cmd }) => cmd === 'suback').length > 1, 'the subscription')
    await restored.publish('c')
    expect((await stream.next()).value).toMatchObject({ offset: 0, isAfterRestart: true })
    expect(await take(stream, 2)).toEqual(['1=b', '2=c'])
  })

  test.each([1, 2])('tells of a stream that was created again after %i messages', async (count) => {
    const { broker, own, other, client } = await start({ reconnectPeriod: 1e6 })
    const stream = await readStream(client, 'own', { filter: 'a' })
    for (let at = 0; at < 3; at++) await other.mqtt.publishAsync('a', 'old', { qos: 1 })
    await take(stream, count)
    await own.cut()
    broker.node.broker.destinations.delete('$stream/own')
    await readStream(other.mqtt, 'own', { filter: 'a' })
    other.mqtt.publish('a', 'new')
    client.reconnect()
    expect((await stream.next()).value).toMatchObject({ offset: 3, isAfterRestart: true })
  })

  test('a publisher cannot mark a restart', async () => {
    const { client } = await start()
    const stream = await readStream(client, 'history')
    client.publish('job/a', '', { properties: { userProperties: { 'stream-restarted': '1' } } })
    expect((await stream.next()).value).toMatchObject({ isAfterRestart: false })
  })

  test('holds only its prefetch, continues after a reconnect, and frees the window at its end', async () => {
    const { own, client, publish, queue, count } = await start({ properties: { receiveMaximum: 3 } })
    await publish(...'abcdefghijk'.split(''))
    const stream = await readStream(client, 'history', { from: 1, prefetch: 2 })
    expect(await take(stream, 1)).toEqual(['1=b'])
    await queue()
    expect(count('publish')).toBe(3)
    await own.cut()
    expect(await take(stream, 4)).toEqual(['2=c', '3=d', '4=e', '5=f'])
    await queue()
    await stream.stop()
    expect(await take(stream, 1)).toEqual(['end'])
    await (await manualWorker(client, { concurrency: 3 })).job(2)
  })

  test('misses nothing if the connection is lost before the first message', async () => {
    const { own, client, publish } = await start({ reconnectPeriod: 1e6 })
    await publish('old')
    const stream = await readStream(client, 'history')
    await own.cut()
    await publish('new')
    client.reconnect()
    expect(await take(stream, 1)).toEqual(['1=new'])
  })

  test('subscribes once if it begins while mqtt.js repeats its messages after a reconnect', async () => {
    const { own, client, queue, count } = await start()
    await own.cut()
    await new Promise((resolve) =>
      client.publish('nobody', '', { qos: 1 }, () => resolve(readStream(client, 'history'))),
    )
    await queue()
    expect(count('suback')).toBe(1)
  })

  test('refuses a second reader of a stream, which could take the position of the first', async () => {
    const { client } = await start({ properties: { sessionExpiryInterval: 60 } })
    await readStream(client, 'history')
    await expect(readStream(client, 'history', { filter: 'job/#' })).rejects.toThrow('already reads $stream/history')
  })

  test('fails instead if the broker has not named the position', async () => {
    const { own, client } = await start()
    client.on('packetreceive', (packet) => packet.cmd === 'suback' && delete packet.properties)
    const stream = await readStream(client, 'history')
    await own.cut()
    await expect(stream.next()).rejects.toThrow('before the position in history was known')
  })
})

describe('transaction', () => {
  const messages = (count: number) => Array.from({ length: count }, (_, at) => ({ topic: 'job/a', payload: `${at}` }))

  test('publishes in order, or nothing if a message is refused', async () => {
    const { client, queue } = await start()
    const stream = await readStream(client, 'history')
    const refused = transaction(client, [...messages(2), { topic: '$SYS/x', payload: '' }])
    await expect(refused).rejects.toMatchObject({ outcome: 'aborted', cause: { name: 'RefusedError' } })
    await expect(transaction(client, [...messages(1), { topic: '$commit', payload: '' }])).rejects.toThrow(TypeError)
    await transaction(client, [])
    await transaction(client, messages(40))
    expect(await take(stream, 40)).toEqual(messages(40).map(({ payload }) => `${payload}=${payload}`))
    expect((await queue()).messages).toBe(40)
  })

  test.each([
    ['a message', 1, 5, 'aborted', 0],
    ['the commit', 2, 5, 'committed', 1],
    ['the commit, without a reconnect', 2, 0, 'unknown', 1],
  ])('the connection is lost with the answer to %s', async (_, lostAck, reconnectPeriod, outcome, published) => {
    const { client, queue } = await start({ reconnectPeriod })
    const jobs = await queue()
    let acks = 0
    client.on('packetreceive', (packet) => {
      if (packet.cmd !== 'puback' || ++acks !== lostAck) return
      packet.messageId = 0
      client.stream.destroy()
    })
    const result: unknown = await transaction(client, messages(1)).catch((error: unknown) => error)
    expect<unknown>(result ?? { outcome: 'committed' }).toHaveProperty('outcome', outcome)
    expect(jobs.messages).toBe(published)
  })

  test.each<[string | RegExp, object]>([
    ['0x95', { payload: Buffer.alloc(3e6) }],
    // From 5.18 on, mqtt.js itself refuses a packet that is too large.
    [/0x95|Maximum Packet Size/, { payload: 'ä'.repeat(1.1e6) }],
    ['levels', { topic: 'a/'.repeat(99) + 'a' }],
    ['levels', { topic: 'a/'.repeat(99) + 'a', qos: 2 }],
    ['responseTopic', { properties: { responseTopic: 'a/#' } }],
    ['topicAlias', { properties: { topicAlias: 999 } }],
    ['userProperties', { properties: { userProperties: { a: undefined } } }],
    ['payload', { payload: undefined }],
    ['qos', { qos: 0 }],
  ])('fails with "%s", and the client stays usable', async (text, wrong) => {
    const { client, queue } = await start({ clean: false, clientId: 'a', properties: { sessionExpiryInterval: 60 } })
    const good: TransactionMessage = { topic: 'job/a', payload: '', qos: 2, properties: { userProperties: {} } }
    await expect(transaction(client, [...messages(1), { ...messages(1)[0]!, ...wrong }])).rejects.toThrow(text)
    await transaction(client, new Set([good]))
    expect((await queue()).messages).toBe(1)
  })

  test('repeats a commit that a full queue has refused', async () => {
    const { own, client } = await start()
    for (const payload of 'ab') await client.publishAsync('$queue/single', payload, { qos: 1 })
    const committed = transaction(client, [{ topic: '$queue/single', payload: 'c' }])
    await own.until(() => own.received.some((one) => one.cmd === 'puback' && one.reasonCode === 0x97), 'a refusal')
    const { job } = await manualWorker(client, {}, 'single')
    for (const at of [0, 1]) (await job(at)).finish()
    await committed
    expect((await job(2)).payload.toString()).toBe('c')
  })
})

test('a worker with a filter creates its deleted queue again', async () => {
  const { broker, own, other, client, count } = await start()
  const { job } = await manualWorker(client, { filter: 'a' }, 'own')
  broker.node.broker.destinations.delete('$queue/own')
  await own.until(() => count('suback') > 1, 'the subscription')
  other.mqtt.publish('a', 'new')
  expect(String((await job(0)).payload)).toBe('new')
})
