import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { ClientAlarms } from '../../../src/admin/alarms/clients.ts'
import { maxPerKind } from '../../../src/admin/alarms/alarm.ts'
import { Message } from '../../../src/base/message/message.ts'
import { sessionKey } from '../../../src/sessions/client-key.ts'
import { losses } from '../../../src/sessions/losses.ts'
import type { MessageStream } from '../../../src/destinations/stream/stream.ts'
import { godwit } from '../../cli/godwit.ts'
import { publish } from '../../cli/destinations.ts'
import { declared } from '../../destinations/queue/declared.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { freePort } from '../../support/program.ts'
import { RawClient } from '../../support/raw.ts'
import { ScriptedSink, scriptedOutput } from '../outputs/kit.ts'
import { alarmsAt, offline, patient, destinations, subscribed, useClock, useCluster } from './kit.ts'

const textsAt = async (broker: TestBroker): Promise<string[]> => (await alarmsAt(broker)).map(({ text }) => text)

function lose({ node }: TestBroker, loss: (typeof losses)[number], clientId: string): void {
  node.broker.ledger.copies++
  node.broker.ledger.lose(loss, { clientId }, undefined)
}

describe('dropped messages', () => {
  test('each loss raises an alarm, unless somebody has asked for it', async () => {
    const broker = await startBroker()
    for (const loss of losses) lose(broker, loss, sessionKey('north', 'ann', 'lamp'))
    const alarms = await alarmsAt(broker)
    const silent = losses.filter((loss) => !alarms.some(({ reason }) => reason === loss))
    expect(silent).toEqual(['offline', 'congested', 'expired', 'purged', 'not-allowed'])
    for (const { names } of alarms) expect(names).toEqual({ client: 'lamp', tenant: 'north' })
  })

  test('QoS 0 and the end of a clean session raise none; the expiry of a persistent session does', async () => {
    const pass = useClock()
    const broker = await startBroker()
    const clean = await subscribed(broker, 'clean', 'a', { clean: true, properties: { maximumPacketSize: 100 } })
    await offline(broker, 'kept', 'a')
    clean.publish('a', 'x'.repeat(200))
    await publish(broker, 'a', '1')
    await clean.expect('publish')
    await clean.disconnect()
    await expect.poll(() => broker.node.broker.ledger.lost).toMatchObject({ 'too-large': 1, 'session-ended': 1 })
    expect(await textsAt(broker)).toEqual([])
    pass(86_401)
    await expect
      .poll(() => textsAt(broker), patient)
      .toEqual(['1 acknowledged message dropped for client kept (session-ended)'])
  })

  test('a queue whose oldest messages become dead letters is named, and has dropped none', async () => {
    const broker = await startBroker({
      config: destinations({ '$queue/q': { maxMessages: 1, overflow: 'dead-letter' } }),
    })
    await publish(broker, '$queue/q', '1', '2', '3')
    await expect
      .poll(() => textsAt(broker), patient)
      .toEqual(['2 new dead letters for $queue/q (queue-full), 2 waiting'])
  })

  test('a queue without a limit of its own names the share that is used up', async () => {
    const broker = await startBroker({ config: destinations({ '$queue/q': {} }), limits: { queueBytesTotal: 100_000 } })
    const { publishing, parts } = broker.node.broker
    for (let count = 0; count < 3; count++)
      publishing.submit('will', new Message(parts.topics.named('$queue/q'), 1, false, Buffer.alloc(100_000)))
    const alarm = (await alarmsAt(broker)).find(({ alarm }) => alarm === 'dropped')
    expect(alarm?.text).toMatch(/for \$queue\/q \(queue-full\): .* has used up its fair-share quota of limits\.\w+.*$/)
    expect(alarm?.remedy).not.toContain('maxMessages')
  })

  test('a queue that is deleted by its x-expires', async () => {
    const pass = useClock()
    const broker = await startBroker()
    const definition = declared()
    const expiring = { ...definition, declared: { ...definition.declared!, unusedMs: 60_000 } }
    broker.node.broker.destinations.declare('$queue/q', expiring, 'client')
    await publish(broker, '$queue/q', '1')
    await vi.waitFor(
      async () => {
        pass(20)
        expect(await textsAt(broker)).toEqual(['1 acknowledged message dropped for $queue/q (expired)'])
      },
      { ...patient, interval: 250 },
    )
  })

  test('an alarm lasts until five minutes after the last loss, and the next one counts from the start', async () => {
    const pass = useClock()
    const broker = await startBroker()
    lose(broker, 'queue-full', 'lamp')
    const [{ since } = {}] = await alarmsAt(broker)
    pass(200)
    lose(broker, 'queue-full', 'lamp')
    await alarmsAt(broker)
    pass(200)
    expect(await alarmsAt(broker)).toMatchObject([{ since, text: expect.stringMatching(/^2 /) as string }])
    pass(100)
    expect(await alarmsAt(broker)).toEqual([])
    lose(broker, 'queue-full', 'lamp')
    expect(await textsAt(broker)).toEqual([expect.stringMatching(/^1 /)])
  })

  test('many clients with long ids: the alarms are bounded, and count every loss', async () => {
    const broker = await startBroker()
    for (let client = 0; client < 1000; client++) lose(broker, 'queue-full', `${client}${'x'.repeat(5000)}`)
    const texts = await textsAt(broker)
    expect(texts).toHaveLength(maxPerKind + 1)
    expect(texts.at(-1)).toBe('980 acknowledged messages dropped for other recipients')
    expect(Math.max(...texts.map(({ length }) => length))).toBeLessThan(300)
  })

  test('an alarm is logged when nobody asks for it', async () => {
    const broker = await startBroker()
    lose(broker, 'damaged', 'lamp')
    await expect.poll(() => broker.alarmLog.map(({ message }) => message), patient).toContain('alarm raised')
  })
})

describe('stalled consumers', () => {
  test('subscribers that acknowledge nothing, in a bounded list, but not a consumer within its ackSeconds', async () => {
    const pass = useClock()
    // A broker may start in a process that has run for a long time.
    pass(100)
    const broker = await startBroker({ config: destinations({ '$queue/slow': { filter: 'a', ackSeconds: 600 } }) })
    const worker = await subscribed(broker, 'worker', '$queue/slow')
    const clients = []
    for (let count = 0; count < 30; count++) clients.push(await subscribed(broker, `c${count}`, 'a'))
    await publish(broker, 'a', '1')
    await worker.expect('publish')
    expect(await alarmsAt(broker)).toEqual([])
    pass(31)
    await expect.poll(() => alarmsAt(broker), patient).toHaveLength(maxPerKind + 1)
    for (const client of clients.slice(0, -1))
      client.send({ cmd: 'puback', messageId: (await client.expect('publish')).messageId! })
    await expect.poll(() => alarmsAt(broker), patient).toMatchObject([{ alarm: 'stalled', names: { client: 'c29' } }])
  })

  test('connections are searched only when one of them can be stalled', async () => {
    const pass = useClock()
    const broker = await startBroker()
    const { sessions, watchdogs } = broker.node.broker.parts
    const alarms = new ClientAlarms(broker.node.broker.parts)
    const searches = vi.spyOn(watchdogs, 'keys')
    const after = (seconds: number): number[] => {
      pass(seconds)
      sessions.seconds += seconds
      return [[...alarms.problems()].length, searches.mock.calls.length]
    }
    await subscribed(broker, 'c', 'a')
    await publish(broker, 'a', '1')
    sessions.seconds = sessions.get('c')!.lastAckSeconds
    searches.mockClear()
    expect([20, 9, 1].map(after)).toEqual([
      [0, 1],
      [0, 1],
      [1, 2],
    ])
  })
})

describe('retention', () => {
  const payloads = ['1', '2', '3', '4', '5']

  test('counts what an offline reader has missed once, and nothing for one that has got all', async () => {
    const broker = await startBroker({ config: destinations({ '$stream/s': { maxMessages: 2 } }) })
    await offline(broker, 'away', '$stream/s')
    const present = await subscribed(broker, 'present', '$stream/s')
    for (const payload of payloads) {
      await publish(broker, '$stream/s', payload)
      present.send({ cmd: 'puback', messageId: (await present.expect('publish')).messageId! })
    }
    await expect
      .poll(() => textsAt(broker), patient)
      .toEqual(['retention has removed 3 messages from $stream/s that client away had not read'])
  })

  test('compaction raises no alarm', async () => {
    const broker = await startBroker({
      config: destinations({ '$stream/s': { compact: true, compactAfterSeconds: 0 } }),
    })
    await offline(broker, 'away', '$stream/s')
    await publish(broker, '$stream/s', ...payloads)
    await expect
      .poll(() => (broker.node.broker.destinations.hosted.get('$stream/s')!.destination as MessageStream).messages)
      .toBe(1)
    expect(await alarmsAt(broker)).toEqual([])
  })
})

describe('limits', () => {
  test('a queue that rejects messages', async () => {
    const broker = await startBroker({ config: destinations({ '$queue/q': { maxMessages: 1 } }) })
    await publish(broker, '$queue/q', '1')
    expect(await textsAt(broker)).toEqual(['$queue/q is full and is rejecting messages'])
    expect((await alarmsAt(broker))[0]!.remedy).not.toContain('queues rm')
    broker.node.broker.destinations.configure()
    expect((await alarmsAt(broker))[0]!.remedy).toMatch(/keeps collecting.*godwit queues rm/)
  })

  test('a refusal is an alarm with the key of the limit', async () => {
    const broker = await startBroker({ limits: { clientQueues: 1 } })
    const client = await RawClient.connect(broker, 5, { clientId: 'c' })
    for (const name of 'abc') await client.subscribe(`$queue/${name}/t/#`, 1)
    expect(await textsAt(broker)).toEqual([
      'anonymous clients reached limits.clientQueues or a fair-share quota of it 2 times, so requests were rejected; queue "a" accounts for 100% of the usage',
    ])
  })
})

test('in a cluster each node shows the alarms of all, and what waits for a node that is gone', async () => {
  const pass = useClock()
  const start = await useCluster()
  const config = destinations({ '$queue/jobs': { node: 'b' } })
  const [a, b] = [await start('a', config), await start('b', config)]
  const check = async () => (await godwit(['check', 'alarms', '--data', a.data])).out
  lose(b.broker, 'queue-full', 'lamp')
  await expect.poll(check, patient).toContain('dropped on b: 1 acknowledged message dropped for client lamp')

  await offline(b.broker, 'sleeper', 't')
  const { directory } = a.broker.node.broker.destinations
  await expect.poll(() => directory.nodesOf('$queue/jobs'), patient).toEqual(['b'])
  await b.broker.node.close()
  await vi.waitFor(async () => {
    pass(0.5)
    // Each alarm has its own delay, so either can come first.
    const alarms = await check()
    expect(alarms).toContain('no-node on a: $queue/jobs is on node b, which is unreachable')
    expect(alarms).toContain('node-down on a: node b is unreachable')
  }, patient)
  await publish(a.broker, 't', '1')
  expect(await check()).toContain('node-down on a: node b is unreachable, with 1 message waiting for it')
  // The alarm can come before the node counts as dead, which an eviction needs.
  await vi.waitFor(async () => {
    pass(0.5)
    expect(await godwit(['cluster', 'evict', 'b', '--yes', '--data', a.data])).toMatchObject({ code: 0 })
  }, patient)
  expect(await check()).not.toContain('dropped on a')
})

test('a first node that reaches no address of join has an alarm', { tags: ['slow'] }, async () => {
  const pass = useClock()
  const start = await useCluster([`127.0.0.1:${await freePort()}`])
  const { data } = await start('a')
  await vi.waitFor(async () => {
    pass(2)
    expect((await godwit(['check', 'alarms', '--data', data])).out).toContain('no address in cluster.join')
  }, patient)
})

describe('the remedies for an output', () => {
  const remediesAt = async (broker: TestBroker) => (await alarmsAt(broker)).map(({ alarm, remedy }) => [alarm, remedy])

  test.each([
    ['a buffer', {}, /dlq replay/],
    ['a stream', { stream: 's', filters: [] }, /^(?!.*replay).*outputs rewind/],
  ])('with dead letters from %s', async (_, source, advice) => {
    const outputs = [scriptedOutput(new ScriptedSink(), source)]
    const config = { durability: 'fsync', outputs, ...destinations({ '$stream/s': { filter: 'plant/#' } }) } as const
    const broker = await startBroker({ config })
    await expect.poll(() => broker.node.api.call('GET', '/v1/outputs/readings')).toMatchObject({ state: 'running' })
    await publish(broker, 'plant/1', 'bad', 'bad', 'bad')
    await expect
      .poll(() => remediesAt(broker), patient)
      .toEqual([
        ['output-degraded', expect.stringMatching(advice)],
        ['dead-letters', expect.stringMatching(advice)],
      ])
  })

  test('whose node reaches no majority', { tags: ['slow'] }, async () => {
    const broker = await startBroker({ config: { outputs: [scriptedOutput(new ScriptedSink())] } })
    await expect.poll(() => broker.node.api.call('GET', '/v1/outputs/readings')).toMatchObject({ state: 'running' })
    const risk = vi.spyOn(broker.node.broker.parts.cluster.leases, 'risk').mockReturnValue('no majority')
    onTestFinished(() => risk.mockRestore())
    await expect
      .poll(() => remediesAt(broker), patient)
      .toEqual([['output-blocked', expect.stringContaining('godwit cluster status')]])
  })
})
