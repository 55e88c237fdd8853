import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { type AdministeredBroker, startAdministered } from './administered.ts'

const persistent = { clean: false, properties: { sessionExpiryInterval: 1000 } }

/** Client ids can be any text that MQTT allows. */
const odd = 'a/b %2F ../🦢\u202e?#'

/** An offline client with a QoS 1 and a QoS 2 message in flight and four more in its queue. */
async function startWithQueue(clientId = odd): Promise<AdministeredBroker> {
  const broker = await startAdministered()
  const reader = await RawClient.connect(broker, 5, {
    ...persistent,
    clientId,
    properties: { sessionExpiryInterval: 1000, receiveMaximum: 2 },
  })
  await reader.subscribe('jobs/#', 2, { id: 7 })
  const writer = await RawClient.connect(broker, 5, { clientId: 'writer' })
  const publish = async (topic: string, payload: string | Buffer, qos: 1 | 2, properties = {}) => {
    writer.publish(topic, payload, { qos, messageId: 5, properties })
    if (qos === 1) return void (await writer.expect('puback'))
    await writer.expect('pubrec')
    writer.send({ cmd: 'pubrel', messageId: 5 })
    await writer.expect('pubcomp')
  }
  await publish('jobs/1', '1', 1)
  await publish('jobs/2', '2', 2)
  await reader.expect('publish')
  await reader.expect('publish')
  await reader.drop()
  await publish('jobs/3', '3', 1, { contentType: 'a/b', messageExpiryInterval: 3600 })
  await publish('jobs/4/x', '4', 2)
  await publish('jobs/5/x', Buffer.from([0, 255]), 1)
  await publish('jobs/6', '6', 1)
  return broker
}

/** What a client gets when it connects, until its queue is empty. */
async function received(broker: AdministeredBroker, clientId: string, count: number) {
  const client = await RawClient.connect(broker, 5, { ...persistent, clientId })
  const messages: [topic: string, payload: string, qos: number, id: unknown][] = []
  while (messages.length < count) {
    const { cmd, topic, payload, qos, messageId, properties } = await client.next()
    if (cmd === 'pubrel') client.send({ cmd: 'pubcomp', messageId: messageId as number })
    if (cmd !== 'publish') continue
    const { subscriptionIdentifier } = (properties ?? {}) as { subscriptionIdentifier?: number }
    messages.push([String(topic), (payload as Buffer).toString('latin1'), Number(qos), subscriptionIdentifier])
    client.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId: messageId as number })
  }
  return messages
}

const rest = [
  ['jobs/3', '3', 1, 7],
  ['jobs/4/x', '4', 2, 7],
  ['jobs/5/x', '\0\xff', 1, 7],
  ['jobs/6', '6', 1, 7],
]
const everything = [['jobs/1', '1', 1, 7], ['jobs/2', '2', 2, 7], ...rest]

/** Without the fields that depend on the time of the export. */
const timeless = (text: string): string => text.replaceAll(/"(expiresAt|ageSeconds)":[^,}]*,?/g, '')

describe('peek', () => {
  test('prints lines to a pipe, a table to a terminal, and JSON', async () => {
    const { run } = await startWithQueue()
    const { code, out, err } = await run(['queue', 'peek', odd])
    expect([code, err]).toEqual([0, ''])
    const lines = out.trimEnd().split('\n')
    expect(lines.map((line) => line.split('\t').slice(1, 5))).toEqual([
      ['STATE', 'TOPIC', 'QOS', 'BYTES'],
      ['sent', 'jobs/1', '1', '1'],
      ['sent', 'jobs/2', '2', '1'],
      ['queued', 'jobs/3', '1', '1'],
      ['queued', 'jobs/4/x', '2', '1'],
      ['queued', 'jobs/5/x', '1', '2'],
      ['queued', 'jobs/6', '1', '1'],
    ])
    const screen = await run(['queue', 'peek', odd, '--limit', '1', '--payload'], { terminal: true })
    expect(screen.out).toMatch(/^POSITION +STATE .* PAYLOAD\n +\d+ +sent +jobs\/1 .* 1\n$/)
    expect(screen.err).toBe('there are more messages; increase --limit to see them\n')
    const json = await run(['queue', 'peek', odd, '-t', 'jobs/+/x', '--json', '--payload'])
    expect(JSON.parse(`[${json.out.trimEnd().replaceAll('\n', ',')}]`)).toMatchObject([
      { topic: 'jobs/4/x', payload: '4', ageSeconds: expect.any(Number) as number, subscriptionIds: [7] },
      { topic: 'jobs/5/x', payload: 'AP8=', encoding: 'base64' },
    ])
    expect((await run(['queue', 'peek', odd, '--older-than', '1h', '--no-headers'])).out).toBe('')
  })

  test('an unknown client, and a client without a queue', async () => {
    const { run, ...broker } = await startAdministered()
    expect(await run(['queue', 'peek', 'nobody'])).toMatchObject({ code: 4, out: '' })
    await RawClient.connect(broker, 5, { clientId: 'idle' })
    expect(await run(['queue', 'peek', 'idle', '--no-headers'])).toEqual({ code: 0, out: '', err: '' })
  })
})

describe('purge', () => {
  for (const [name, args, purged, left] of [
    ['by topic', ['-t', 'jobs/+/x'], '2 messages were deleted\n', [0, 1, 2, 5]],
    ['all', ['--all'], '4 messages were deleted\n2 messages in flight stayed\n', [0, 1]],
    ['all with QoS 1 in flight', ['--all', '--inflight'], '5 messages were deleted\n1 message in flight stayed\n', [1]],
    ['by age', ['--older-than', '1h'], '0 messages were deleted\n', [0, 1, 2, 3, 4, 5]],
  ] as const)
    test(`${name}: the client gets exactly the others`, async () => {
      const broker = await startWithQueue()
      const answer = await broker.run(['queue', 'purge', odd, ...args, '--yes'])
      expect(answer).toEqual({ code: 0, out: '', err: purged })
      expect(await received(broker, odd, left.length)).toEqual(left.map((at) => everything[at]))
      expect(broker.node.broker.ledger.lost.purged).toBe(6 - left.length)
    })

  test('asks first, and --dry-run deletes nothing', async () => {
    const { run, node } = await startWithQueue()
    const purge = (args: readonly string[], given?: object) => run(['queue', 'purge', odd, ...args], given)
    expect(await purge([])).toMatchObject({ code: 2 })
    expect(await purge(['--all', '-t', 'a'])).toMatchObject({ code: 2 })
    expect(await purge(['--all'])).toMatchObject({ code: 2 })
    expect((await purge(['--all', '--dry-run'])).err).toMatch(/^4 messages would be deleted\n2 .* would stay\n$/)
    expect(await purge(['--all'], { terminal: true, input: 'n\n' })).toMatchObject({ code: 5 })
    expect(node.broker.pending).toBe(6)
  })
})

describe('export, import and replay', () => {
  test('moves a queue to a client of another broker', async () => {
    const from = await startWithQueue()
    const to = await startAdministered()
    await (await RawClient.connect(to, 5, { ...persistent, clientId: 'new' })).disconnect()
    const file = join(temporaryFolder(), 'queue')
    expect((await from.run(['queue', 'export', odd, '-o', file])).err).toBe('6 messages exported\n')
    expect(timeless(readFileSync(file, 'utf8'))).toBe(timeless((await from.run(['queue', 'export', odd])).out))
    expect(await to.run(['queue', 'import', 'new', file])).toMatchObject({ code: 0, err: '6 messages were imported\n' })
    expect(await received(to, 'new', 6)).toEqual(everything)
    expect(await received(from, odd, 6)).toEqual(everything)
  })

  test('replays a queue to a topic, to another client, and to the client itself', async () => {
    const broker = await startWithQueue()
    const { run, node } = broker
    const reader = await RawClient.connect(broker, 5, { clientId: 'reader' })
    await reader.subscribe('again', 0)
    expect(await run(['queue', 'replay', odd, '-t', 'jobs/3', '--to-topic', 'again'])).toMatchObject({ code: 0 })
    expect(await reader.expect('publish')).toMatchObject({ topic: 'again', properties: { contentType: 'a/b' } })
    expect((await run(['queue', 'replay', odd, '--to-topic', 'typo'])).err).toContain('6 messages had no recipient')
    await (await RawClient.connect(broker, 5, { ...persistent, clientId: 'other' })).disconnect()
    expect(await run(['queue', 'replay', odd, '--to-client', 'other'])).toMatchObject({ code: 0 })
    expect(await received(broker, 'other', 6)).toEqual(everything)
    expect(await run(['queue', 'replay', odd, '--to-client', odd])).toMatchObject({ code: 0 })
    expect(node.broker.sessions.get(odd)!.pending).toBe(12)
    const input = '{"topic":"x","qos":1,"payload":"y"}'
    expect(await run(['queue', 'replay', 'other', '--from', '-'], { input })).toMatchObject({ code: 0 })
    expect(await run(['queue', 'replay', odd])).toMatchObject({ code: 2 })
  })

  test('a wrong line, and a full queue', async () => {
    const broker = await startAdministered({ limits: { queueMessages: 2 } })
    await (await RawClient.connect(broker, 5, { ...persistent, clientId: 'new' })).disconnect()
    const lines = [1, 2, 3].map((payload) => `{"topic":"a","qos":1,"payload":"${payload}"}`)
    const wrong = [lines[0], '{"topic":"a","qos":0,"payload":""}'].join('\r\n')
    const refused = await broker.run(['queue', 'import', 'new', '-'], { input: wrong })
    expect([refused.code, refused.err]).toEqual([1, expect.stringContaining('stdin:2: qos: ')])
    expect(broker.node.broker.pending).toBe(0)
    expect(await broker.run(['queue', 'import', 'new', '-'], { input: lines.join('\n') })).toEqual({
      code: 5,
      out: '',
      err: '2 messages were imported\nerror: stopped before stdin:3: the queue is full (limits.queueMessages)\n',
    })
    expect((await received(broker, 'new', 2)).map(([, payload]) => payload)).toEqual(['1', '2'])
  })
})
