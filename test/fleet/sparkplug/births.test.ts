import { cpSync, existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { TopicTree } from '../../../src/admin/topics/tree.ts'
import { recentValues } from '../../../src/admin/topics/values.ts'
import type { Broker } from '../../../src/broker/broker.ts'
import { SegmentContent, SegmentEncoder } from '../../../src/destinations/log/segment-content.ts'
import { sparkplugFormat } from '../../../src/payloads/formats/formats.ts'
import { EdgeNodes } from '../../../src/payloads/formats/sparkplug/edge-nodes.ts'
import { certificateTopic } from '../../../src/payloads/formats/sparkplug/topic.ts'
import { Message } from '../../../src/base/message/message.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { noOrigin } from '../../../src/base/message/origin.ts'
import { BirthStore } from '../../../src/fleet/sparkplug/birth-store.ts'
import { DiskStore } from '../../../src/store/disk-store.ts'
import { ownerOf } from '../../../src/base/quotas/quotas.ts'
import { finish, type Steps } from '../../../src/base/util/steps.ts'
import { Godwit } from '../../cli/godwit.ts'
import { birth, data, encoded } from '../../payloads/formats/sparkplug-payloads.ts'
import { startBroker, temporaryFolder, type TestBrokerOptions } from '../../support/broker.ts'
import { RawClient } from '../../support/raw.ts'
import { received, rule, send, Site, topicsOf } from '../../broker/publish/admission/site.ts'
import { goldenPart } from '../../store/golden/parts.ts'
import type { RecentValues } from '../../../src/admin/api/topics.ts'

const formats = [{ filter: 'spBv1.0/#', format: sparkplugFormat }]
const topicOf = (kind: string): string =>
  kind.replace(/[ND][A-Z]+$/, (type) => `spBv1.0/g/${type}/n${type[0] === 'D' ? '/d' : ''}`)
const named = (name: string): string => `{"name":"${name}","type":"Int32","value":-1`
const large = encoded({ body: Buffer.alloc(2000) })
const bdSeq = (longValue: number) => ({ name: 'bdSeq', alias: 9, datatype: 8, longValue })

/** @returns what reads the last message of a topic in the explorer */
function explore(broker: Broker, topic: string): () => string | undefined {
  new TopicTree(broker).watch()
  const read = (): string | undefined => {
    const last = finish(recentValues(broker, topic, true) as Steps<RecentValues>).values.at(-1)
    return last?.decoded ?? last?.decodeError
  }
  read()
  return read
}

type Step = readonly [kind: string, payload: Buffer, options?: Record<string, unknown>]

/** The session in a golden store must not expire. */
const never = 0xffff_ffff

async function start(options: TestBrokerOptions = {}) {
  const broker = await startBroker({
    config: { formats },
    limits: { payloadBytes: 1000, packetBytes: 4096, sessionExpirySeconds: never },
    ...options,
  })
  const connect = () =>
    RawClient.connect(broker, 5, { clientId: 'edge', clean: false, properties: { sessionExpiryInterval: never } })
  /** @returns the last message in the explorer */
  const run = async (...steps: Step[]): Promise<string | undefined> => {
    const read = explore(broker.node.broker, topicOf(steps.at(-1)![0]))
    const client = await connect()
    for (const [kind, payload, flags] of steps) client.publish(topicOf(kind), payload, flags)
    await received(client)
    return read()
  }
  return { ...broker, connect, run }
}

const born: Step = ['NBIRTH', birth(0, 'a', 'b')]
const device: Step = ['DBIRTH', birth(1, 'x')]
const session: Step = ['NBIRTH', encoded({ metrics: [bdSeq(2), { name: 'a', alias: 1, datatype: 3 }] })]
const first: Step = ['NDATA', data(1)]

test.each<[string, Step[], string]>([
  ['a rebirth', [born, first, ['NBIRTH', birth(0, 'b', 'a')], first], named('b')],
  ['a device', [born, device, ['DDATA', data(2)]], named('x')],
  [
    'seq after 255',
    [born, ...Array.from({ length: 300 }, (_, at): Step => ['NDATA', data((at + 1) % 256)])],
    named('a'),
  ],
  ['a command', [born, device, ['DCMD', data(77)]], named('x')],
  ['data after a command', [born, ['NCMD', data(77)], first], named('a')],
  ['a record that is no Protobuf', [born, ['NRECORD', Buffer.of(0xff)], ['NDATA', data(2)]], named('a')],
  ['a refused record', [born, ['DRECORD', large], ['NDATA', data(2)]], named('a')],
  ['a device name with a slash', [born, ['spBv1.0/g/DDATA/n/d/e', data(1)], ['NDATA', data(2)]], named('a')],
  ['no birth', [first], 'its birth is unknown'],
  ['a gap', [born, ['NDATA', data(2)], ['NDATA', data(3)]], 'seq was 2 instead of 1'],
  ['a lost rebirth', [born, first, first], 'seq was 1 instead of 2'],
  ['a DBIRTH after a gap', [born, ['DBIRTH', birth(5, 'y')], ['DDATA', data(6)]], named('y')],
  ['a device of an earlier NBIRTH', [born, device, born, ['DDATA', data(1)]], 'has ended'],
  ['a DDEATH', [born, device, ['DDEATH', encoded({ seq: 2 })], ['DDATA', data(3)]], 'has ended'],
  ['an NDEATH', [session, ['NDEATH', encoded({ metrics: [bdSeq(2)] })], first], 'has ended'],
  ['the NDEATH of an earlier session', [session, ['NDEATH', encoded({ metrics: [bdSeq(1)] })], first], named('a')],
  [
    'the same with an alias',
    [session, ['NDEATH', encoded({ metrics: [{ alias: 9, longValue: 1 }] })], first],
    named('a'),
  ],
  [
    'an NDEATH with an alias',
    [session, ['NDEATH', encoded({ metrics: [{ alias: 9, longValue: 2 }] })], first],
    'has ended',
  ],
  ['an invalid birth', [born, ['NBIRTH', Buffer.of(0xff)], first], 'a newer birth cannot be decoded'],
  ['a refused birth', [born, ['NBIRTH', large], first], 'a newer birth was rejected'],
  ['a refused DBIRTH', [born, device, ['DBIRTH', large], ['DDATA', data(3)]], 'a newer birth was rejected'],
  ['refused data', [born, ['NDATA', large], ['NDATA', data(2)]], named('a')],
  ['a delayed birth', [born, ['$delayed/60/NBIRTH', birth(0, 'b')], first], 'rejected or delayed'],
  ['retained data', [born, ['NDATA', data(1), { retain: true }]], 'the message was retained'],
  [
    'an alias of two metrics',
    [['NBIRTH', encoded({ metrics: ['a', 'b'].map((name) => ({ name, alias: 1 })) })], first],
    'exactly once',
  ],
])('%s', async (_, steps, expected) => expect(await (await start()).run(...steps)).toContain(expected))

test.each([
  ['spBv1.0/#', 'devices/eve/', false],
  ['spBv1.0/other/#', '', false],
  ['$tenant/north/spBv1.0/#', '$tenant/south/', false],
  ['$tenant/north/spBv1.0/#', '$tenant/north/', true],
  ['+/spBv1.0/#', 'site/', true],
  ['spBv1.0/+/DDATA/+/pump', '', true],
])('the filter %s certifies a birth under "%s": %s', async (filter, prefix, isCertified) => {
  const { broker } = (await start({ config: { formats: [{ filter, format: sparkplugFormat }] } })).node
  const topic = prefix + topicOf('NBIRTH')
  broker.inject({ topic, payload: born[1], qos: 0, retain: false })
  expect(broker.parts.retained.get(certificateTopic(topic)) !== undefined).toBe(isCertified)
})

test('the DBIRTH of another user ends only the birth of that device', () => {
  const edges = new EdgeNodes({ resize: () => true })
  edges.follow({ edge: 'e', device: '', kind: 'BIRTH' }, born[1], 'ann')
  edges.follow({ edge: 'e', device: 'd', kind: 'BIRTH' }, birth(1, 'x'), 'ann')
  edges.follow({ edge: 'e', device: 'd', kind: 'BIRTH' }, birth(2, 'y'), 'eve')
  expect(edges.follow({ edge: 'e', device: '', kind: 'DATA' }, data(3), '')).toContain('["a",3]')
  expect(edges.follow({ edge: 'e', device: 'd', kind: 'DATA' }, data(4), '')).toContain('a different user')
})

test.each([
  ['an older connection', 'old', named('a')],
  ['its own connection', 'edge', 'has ended'],
])('a will with the same bdSeq from %s', async (_, clientId, expected) => {
  const broker = await start()
  const will = { topic: topicOf('NDEATH'), payload: encoded({ metrics: [bdSeq(2)] }), qos: 0, retain: false } as const
  const options = { clientId, will, clean: false, properties: { sessionExpiryInterval: 60 } }
  const [dying, host] = [await RawClient.connect(broker, 5, options), await RawClient.connect(broker, 5)]
  await host.subscribe(will.topic)
  const edge = clientId === 'edge' ? dying : await broker.connect()
  await received(edge.publish(topicOf('NBIRTH'), session[1], { qos: 1, messageId: 1 }))
  await dying.disconnect(0x04)
  await host.expect('publish')
  expect(await broker.run(first)).toContain(expected)
})

test.each([
  ['refused', 'NBIRTH', large],
  ['delayed', '$delayed/60/NBIRTH', birth(0, 'b')],
  ['invalid', 'NDEATH', Buffer.from('offline')],
])('a %s message of another client ends no birth', async (_, kind, payload) => {
  const broker = await start()
  await broker.run([born[0], born[1], { qos: 1, messageId: 1 }])
  await received((await RawClient.connect(broker, 5)).publish(topicOf(kind), payload))
  expect(await broker.run(first)).toContain(named('a'))
})

test('a certificate expires with its birth', async () => {
  const { run, node } = await start()
  await run([born[0], born[1], { properties: { messageExpiryInterval: 60 } }])
  const { retained, now } = node.broker.parts
  expect(retained.get(certificateTopic(topicOf('NBIRTH')))!.expiresAtMs - now()).toBeLessThanOrEqual(60_000)
})

test('a packet that is too large ends the births of its client', async () => {
  const { run, connect } = await start()
  await run(born)
  await (await connect()).publish(topicOf('NBIRTH'), Buffer.alloc(5000)).expect('disconnect')
  expect(await run(first)).toContain('too large')
})

test('births outlast a reload, but not a time without the format', async () => {
  const broker = await start()
  await broker.run([born[0], born[1], { qos: 1, messageId: 1 }])
  await broker.reload()
  expect(await broker.run(first)).toContain(named('a'))
  await broker.reload(undefined, { formats: undefined })
  expect(broker.node.broker.parts.publisherOrigins.isActive).toBe(false)
  expect(await broker.run(born)).toBeUndefined()
  await broker.reload()
  expect(await broker.run(['NDATA', data(2)])).toContain('has no name')
})

test('the tree has decoded payloads only if payloads are asked for', async () => {
  const { run, node } = await start()
  await run(born, first)
  const search = async (payload: boolean) =>
    (await new TopicTree(node.broker).search({ text: 'spBv1.0/g/N', limit: 20, payload })).items
  const items = await search(true)
  expect(items.find(({ topic }) => topic === topicOf('NDATA'))!.latest!.decoded).toContain(named('a'))
  expect(items.find(({ retained }) => retained)!.retained!.decoded).toContain('"name":"b"')
  expect(JSON.stringify(await search(false))).not.toMatch(/decode|birthNote/)
})

describe('after a restart', () => {
  const golden = fileURLToPath(new URL('../../store/golden/', import.meta.url))
  const stored: Step = [born[0], born[1], { qos: 1, messageId: 1 }]
  const next = async (folder: string) => (await start({ data: folder })).run(['NDATA', data(2)])

  async function storeWith(...steps: Step[]): Promise<string> {
    const folder = temporaryFolder()
    const { run, node } = await start({ data: folder })
    await run(...steps)
    await node.close()
    return folder
  }

  test('only a birth with QoS 1 is valid', async () => {
    expect(await next(await storeWith(stored, first))).toContain(named('a'))
    expect(await next(await storeWith(stored))).toContain('seq was 2')
    expect(await next(await storeWith(stored, born, first))).toContain('its birth is unknown')
  })

  test('a copy of the store has no births, because newer ones may have followed it', async () => {
    const copy = temporaryFolder()
    cpSync(await storeWith(stored, first), copy, { recursive: true, preserveTimestamps: true })
    expect(await next(copy)).toContain('its birth is unknown')
  })

  test('a snapshot with the mark of a restore has no births', async () => {
    const folder = await storeWith(stored, first)
    writeFileSync(join(folder, 'restored'), '')
    expect(await next(folder)).toContain('its birth is unknown')
  })

  goldenPart('state', async (to) => {
    const folder = await storeWith(stored, first)
    for (const part of ['store.json', 'log', 'index'])
      cpSync(join(folder, part), join(to, 'sparkplug', part), { recursive: true })
  })

  test.each(readdirSync(golden).filter((name) => existsSync(join(golden, name, 'sparkplug'))))('%s', async (name) => {
    const folder = temporaryFolder()
    cpSync(join(golden, name, 'sparkplug'), folder, { recursive: true })
    // It stands for the original, not for a backup.
    const continues = vi.spyOn(DiskStore.prototype, 'continues').mockReturnValue(true)
    onTestFinished(() => continues.mockRestore())
    expect(await next(folder)).toContain(named('a'))
  })
})

describe.each(['rules', 'tenants'] as const)('with %s', (scheme) => {
  const certificate = `$sparkplug/certificates/${topicOf('NBIRTH')}`

  async function startSite() {
    const permissions = [rule('allow', 'eve', ['#', '$sparkplug/#']), rule('allow', 'spy', ['$sparkplug/#'])]
    const site = await new Site(scheme).start({
      settings: { permissions, formats: [{ filter: 'spBv1.0/#', format: 'sparkplug' }] },
    })
    const [eve, spy] = [await site.connect('eve'), await site.connect('spy')]
    await received(eve.publish(topicOf('NBIRTH'), born[1]))
    return { site, eve, spy, read: explore(site.broker.node.broker, site.prefix + topicOf('NDATA')) }
  }

  test('a certificate needs the permission for its birth, and no client writes it', async () => {
    const { eve, spy } = await startSite()
    expect(await send(eve, certificate)).toBe(0x87)
    expect(await send(eve, `$delayed/1/${certificate}`)).toBe(0x87)
    for (const client of [eve, spy]) await client.subscribe('$sparkplug/#')
    expect(await eve.expect('publish')).toMatchObject({ topic: certificate, retain: true })
    await eve.publish(topicOf('NBIRTH'), born[1]).expect('publish')
    expect(await topicsOf(spy)).toEqual([])
  })

  test('a client without the permission and another tenant change no birth', async () => {
    const { site, eve, spy, read } = await startSite()
    expect(await send(spy, topicOf('NBIRTH'))).toBe(0x87)
    site.broker.node.broker.inject({
      topic: `$tenant/south/${topicOf('NBIRTH')}`,
      payload: birth(0, 'b'),
      qos: 0,
      retain: false,
    })
    await received(eve.publish(topicOf('NDATA'), data(1)))
    expect(read()).toContain(named('a'))
  })

  test('delayed data does not get the names of a later birth', async () => {
    const { site, eve, read } = await startSite()
    await received(eve.publish(topicOf('$delayed/5/NDATA'), data(1)).publish(topicOf('NBIRTH'), birth(0, 'b')))
    await site.clock.advance('6s')
    await expect.poll(read).toContain('may belong to an earlier birth')
  })
})

test.each([true, false])('a user cannot take the room of others; connected: %s', async (isConnected) => {
  const { parts } = (await start()).node.broker
  const tables = { table: () => new Map() }
  const { edges } = new BirthStore(
    { ...parts, store: tables as never, memory: { tableBytes: 100_000 } as never },
    () => isConnected,
  )
  const fits = (edge: string, user: string, payload = born[1]): boolean => {
    edges.follow({ edge, device: '', kind: 'BIRTH' }, payload, ownerOf(undefined, user))
    return edges.all.get(edge)?.births.size === 1
  }
  for (let number = 0; number < 500; number++) fits(`e${number}`, 'eve')
  expect(edges.all.size).toBeLessThan(60)
  expect([fits('last', 'eve'), fits('other', 'ann')]).toEqual([!isConnected, true])
  expect(fits('other', 'ann', birth(0, ...Array<string>(1000).fill('a')))).toBe(false)
})

test('a segment has origins outside its packets, and a birth counts in the size of a message', () => {
  const topics = new TopicTable(0)
  const message = new Message(topics.named('a'), 0, false, Buffer.from('x'))
  const encoder = new SegmentEncoder(0)
  for (const [index, birth] of ['[0]', undefined, '[0,0]'].entries()) {
    encoder.add(index, message, 0, 0)
    encoder.addOrigin(index, birth === undefined ? noOrigin : { ...noOrigin, sparkplug: { birth } })
  }
  const content = new SegmentContent(encoder.finish(true), 3)
  expect([0, 1, 2].map((index) => content.message(index, topics, 0).bytes - message.bytes)).toEqual([3, 0, 5])
  expect(Buffer.from(content.packets(0, 2)).toString('hex')).toBe('30050001610078'.repeat(3))
})

test('sub --decode follows births that it does not show, and gives reasons', async () => {
  const { port, run, node } = await start({ config: {} })
  node.broker.inject({ topic: 'spBv1.0/STATE/host', payload: Buffer.from('{"online":true}'), qos: 0, retain: true })
  const sub = new Godwit([
    'sub',
    '-h',
    '127.0.0.1',
    '-p',
    `${port}`,
    '-t',
    '#',
    '-T',
    topicOf('NBIRTH'),
    '-C',
    '3',
    '--decode',
    'sparkplug',
  ])
  await sub.out.until('online')
  await run(born, first, first)
  expect(await sub.code).toBe(0)
  expect(sub.out.text).toContain(named('a'))
  expect(sub.err.text).toMatch(/^.*seq was 1 instead of 2.*\n$/)
})
