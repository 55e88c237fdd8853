import type { IPublishPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import type { SessionOptions, TestClient, UserProperties } from '../cluster/support/client.ts'
import { startSite } from '../outputs/bridges/kit.ts'
import { openAt } from '../node/kit.ts'
import { connectPacket } from '../support/raw.ts'
import { type LogLine, TestCluster } from '../cluster/support/test-cluster.ts'

interface Way {
  readonly filter: string
  readonly qos: 0 | 1 | 2
  readonly session?: SessionOptions
  readonly id?: string
  readonly subscribeWith?: UserProperties
  /** Follows the first disconnect. */
  readonly between?: 'restart' | 'move'
  readonly disconnects: number
}

const persistent = { clean: false, expirySeconds: 10_000 }
const earliest = { 'stream-offset': 'earliest' }
const disallowed = /[\p{Cc}\p{Noncharacter_Code_Point}]/u
const all = ['a', 'odd', 'y', 'z']

const ways: Record<string, Way> = {
  'a session with QoS 1': { filter: 't/#', qos: 1, session: persistent, disconnects: 1 },
  'a session with QoS 2': { filter: 't/#', qos: 2, session: persistent, disconnects: 1 },
  'a session across a restart': { filter: 't/#', qos: 1, session: persistent, between: 'restart', disconnects: 2 },
  'a session that moves': { filter: 't/#', qos: 1, session: persistent, between: 'move', disconnects: 2 },
  'a shared subscription': { filter: '$share/g/t/#', qos: 1, session: persistent, disconnects: 2 },
  'retained messages with QoS 0': { filter: 't/#', qos: 0, disconnects: 2 },
  'retained messages with assigned client ids': { filter: 't/#', qos: 1, id: '', disconnects: 2 },
  'a queue': { filter: '$queue/q/t/#', qos: 1, disconnects: 2 },
  'a stream with QoS 1': { filter: '$stream/s/t/#', qos: 1, subscribeWith: earliest, disconnects: 2 },
  'a stream with QoS 0': { filter: '$stream/s/t/#', qos: 0, subscribeWith: earliest, disconnects: 3 },
}

const odd: Record<string, { readonly topic: string; readonly userProperties?: UserProperties }> = {
  'a user property': { topic: 't/odd', userProperties: { firmware: '1.4\n' } },
  'a topic': { topic: 't/odd\u{1fffe}' },
}

function stringsOf({ topic, properties }: IPublishPacket): string {
  return [topic, ...Object.entries(properties?.userProperties ?? {}).flat(2)].join()
}

/** Four messages wait for the subscriber, and the second is odd. */
function prepared(way: Way, { topic, userProperties }: (typeof odd)[string]) {
  const lines: LogLine[] = []
  const cluster = new TestCluster(way.between === 'move' ? ['a', 'b'] : ['a'], { logged: (line) => lines.push(line) })
  const texts = new Set<string>()
  /** Connects, and reads until nothing more comes. A strict client drops the connection at a disallowed character. */
  const visit = (isStrict: boolean, node = 'a', id = way.id ?? 'reader'): { client: TestClient; isIntact: boolean } => {
    const client = cluster.dial(node, id, { ...way.session, remote: '10.0.0.1:1' })
    let isIntact = false
    client.onPacket = (packet) => {
      if (packet.cmd !== 'publish' || client.state === 'closed') return
      isIntact ||= disallowed.test(stringsOf(packet))
      if (isIntact && isStrict) client.drop()
      else texts.add(String(packet.payload))
    }
    cluster.until(() => client.state !== 'new')
    if (!client.present) client.subscribe(way.filter, way.qos, way.subscribeWith)
    cluster.run(3000)
    return { client, isIntact }
  }
  visit(false).client.disconnect()
  cluster.run(2000)
  const publisher = cluster.client('a', 'device')
  for (const text of all) {
    const more = { retain: true, ...(text === 'odd' && userProperties && { userProperties }) }
    const id = publisher.publish(text === 'odd' ? topic : `t/${text}`, text, 2, more)
    cluster.until(() => publisher.hasAck(id))
  }
  return { cluster, visit, texts, lines }
}

describe.each(Object.entries(odd))('a disallowed character in %s', (_, message) => {
  test.each(Object.entries(ways))('does not block %s', (_name, way) => {
    const { cluster, visit, texts } = prepared(way, message)
    let disconnects = 0
    while (
      disconnects < 9 &&
      visit(true, way.between === 'move' && disconnects > 0 ? 'b' : 'a').client.state === 'closed'
    ) {
      if (++disconnects > 1 || way.between !== 'restart') continue
      cluster.crash('a')
      cluster.restart('a')
      cluster.run(3000)
    }
    expect([...texts].sort()).toEqual(all)
    expect(disconnects).toBeGreaterThan(0)
    expect(disconnects).toBeLessThanOrEqual(way.disconnects)
  })

  test.each(Object.entries(ways))('reaches a tolerant client intact through %s', (_name, way) => {
    const { cluster, visit } = prepared(way, message)
    if (way.between === 'restart') {
      cluster.crash('a')
      cluster.restart('a')
      cluster.run(3000)
    }
    expect(visit(false, way.between === 'move' ? 'b' : 'a').isIntact).toBe(true)
  })

  test('is replaced only for the strict client, and the log names both clients', () => {
    const { visit, lines } = prepared(ways['retained messages with QoS 0']!, message)
    expect([1, 2, 3].map(() => visit(true).isIntact)).toEqual([true, true, false])
    expect(visit(false, 'a', 'other').isIntact).toBe(true)
    const warned = lines.filter((line) => line.message.includes('control character')).map(({ fields }) => fields)
    expect(warned).toMatchObject([{ client: 'device' }, { client: 'reader' }])
  })

  test('stays intact for a client that acknowledges it and then loses its connection', () => {
    const { visit } = prepared({ filter: 't/#', qos: 1, disconnects: 0 }, message)
    for (let round = 0; round < 4; round++) {
      const { client, isIntact } = visit(false)
      expect(isIntact).toBe(true)
      client.drop()
    }
  })
})

test.each([
  ['a Mosquitto bridge', { clean: false }, true, '1.4 '],
  ['a client with other subscription options', { clean: false }, false, '1.4\n'],
  ['a clean session', { clean: true }, true, '1.4\n'],
  ['a persistent session', { clean: false, properties: { sessionExpiryInterval: 60 } }, true, '1.4\n'],
])('the first delivery to %s', async (_, connect, nl, expected) => {
  const site = await startSite()
  const client = await openAt(site.port)
  await client.send(connectPacket(5, { clientId: 'c', ...connect })).expect('connack')
  await client
    .send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1, nl, rap: true }] })
    .expect('suback')
  const properties = { userProperties: [['firmware', '1.4\n']] } as const
  site.node.broker.inject({ topic: 't', payload: Buffer.from('x'), qos: 1, retain: false, properties })
  expect(await client.expect('publish')).toMatchObject({ properties: { userProperties: { firmware: expected } } })
})
