import type { IConnectPacket, IPublishPacket, Packet } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { type Message, Slab } from '../../src/base/message/message.ts'
import type { QoS } from '../../src/base/message/topic.ts'
import { SeededRandom } from '../support/random.ts'
import { encode, type TestConnection, TestContext } from './test-connection.ts'
import { cut, reference } from './reference.ts'
import { caseCount } from '../support/size.ts'

// Decodes the sent packets with mqtt-packet.

/** The packets sent since the last call. */
function received(line: TestConnection): { packet: Packet; bytes: Uint8Array }[] {
  line.settle()
  const bytes = line.stream.bytes
  line.stream.writes.length = 0
  return cut(bytes).map((frame) => ({
    packet: reference(frame.bytes, line.connection.version)!.packet,
    bytes: frame.bytes,
  }))
}

test('a forwarded message is equal to the received one, for all versions and encodings', { tags: ['full'] }, () => {
  for (let seed = 0; seed < caseCount(500, 1500); seed++) {
    try {
      deliver(new SeededRandom(seed))
    } catch (fault) {
      throw new Error(`seed ${seed}`, { cause: fault })
    }
  }
})

interface Original {
  readonly message: Message
  readonly packet: IPublishPacket
  readonly arrivedMs: number
}

function deliver(random: SeededRandom): void {
  const setup = new TestContext({ packetBytes: 200_000 })
  const originals = Array.from({ length: 4 }, () => publish(setup, random))
  const version = random.pick([3, 4, 5] as const)
  const maximum = random.once(3) ? random.pick([20, 40, 130, 300, 16_400]) : undefined
  const aliases = random.pick([0, 0, 1, 2, 100])
  const properties = { topicAliasMaximum: aliases, ...(maximum !== undefined && { maximumPacketSize: maximum }) }
  const line = setup.open(version, version === 5 ? { properties } : {})
  const topics = new Map<number, string>()
  for (let times = 0; times < 12; times++) {
    setup.nowMs += random.pick([0, 1, 999, 1000, 2500])
    const original = random.pick(originals)
    const qos = random.below(original.packet.qos + 1) as QoS
    const [retain, dup] = [random.once(3), qos > 0 && random.once(3)]
    const packetId = qos === 0 ? 0 : random.pick([1, 255, 256, 65_535])
    const ids = version === 5 && random.once(3) ? [1, 127, 128, 268_435_455].slice(0, 1 + random.below(4)) : undefined
    const contentWith = (some: number[] | undefined) => expectedOf(original, setup.nowMs, version, some)
    const header = { qos, retain, dup, ...(qos > 0 && { messageId: packetId }) }
    const fits =
      maximum === undefined || version !== 5 || encode({ ...contentWith(ids), ...header }, 5).length <= maximum
    // Each identifier gets a copy, and only the last one has the packet ID.
    const expected = [
      ...(ids ?? []).slice(0, -1).map((id) => ({ ...contentWith([id]), qos: 0, retain, dup: false })),
      { ...contentWith(ids?.slice(-1)), ...header },
    ]
    const sent = line.connection.sender.send(original.message, qos, retain, dup, packetId, ids)
    expect(sent).toBe(fits)
    const got = received(line)
    expect(got.length).toBe(fits ? expected.length : 0)
    for (const [at, { packet, bytes }] of got.entries()) {
      if (version === 5 && maximum !== undefined) expect(bytes.length).toBeLessThanOrEqual(maximum)
      const { payload, ...rest } = unaliased(packet as IPublishPacket, topics, Math.min(aliases, 32))
      expect((payload as Buffer).equals(original.packet.payload as Buffer)).toBe(true)
      const { payload: _, ...expectedRest } = expected[at]!
      expect(JSON.stringify(inOrder(rest))).toBe(JSON.stringify(inOrder(expectedRest)))
    }
  }
}

/** A message from a client, with or without `keep`. */
function publish(setup: TestContext, random: SeededRandom): Original {
  const version = random.pick([3, 4, 5] as const)
  const qos = random.below(3) as QoS
  const packet: IPublishPacket = {
    cmd: 'publish',
    topic: random.pick(['t', 'a/b/c', 'ü'.repeat(40)]),
    payload: Buffer.alloc(random.pick([0, 1, 90, 90, 4096, 20_000, 70_000]), Buffer.from(random.bytes(7))),
    qos,
    // The DUP flag is not forwarded [MQTT-3.3.1-3].
    dup: qos > 0 && random.once(3),
    retain: random.once(3),
    ...(version === 5 && !random.once(3) && { properties: propertiesOf(random) }),
  }
  if (qos > 0) packet.messageId = 1 + random.below(65_535)
  const line = setup.open(version)
  // After another packet, so that positions do not start at 0.
  line.feed(Buffer.concat([Buffer.from('c000', 'hex'), encode(packet, version)]))
  const [message] = line.messages
  if (random.once(2)) message!.keep(new Slab())
  return { message: message!, packet, arrivedMs: setup.nowMs }
}

function propertiesOf(random: SeededRandom): NonNullable<IPublishPacket['properties']> {
  return {
    ...(random.once(2) && { payloadFormatIndicator: false }),
    ...(random.once(2) && { messageExpiryInterval: random.pick([0, 1, 10, 0xffff_ffff]) }),
    ...(random.once(4) && { topicAlias: 3 }),
    ...(random.once(2) && { contentType: 'c'.repeat(random.pick([0, 100])) }),
    ...(random.once(3) && { responseTopic: 'r' }),
    ...(random.once(3) && { correlationData: Buffer.from([0, 255]) }),
    ...(random.once(2) && { userProperties: { a: ['1', '2'], b: '3' } }),
  }
}

function expectedOf({ packet, arrivedMs }: Original, nowMs: number, version: number, ids: number[] | undefined) {
  const { messageExpiryInterval: expiry, topicAlias: _, ...forwarded } = packet.properties ?? {}
  const left = expiry === undefined ? undefined : Math.max(0, Math.ceil(expiry - (nowMs - arrivedMs) / 1000))
  const properties = {
    ...forwarded,
    ...(left !== undefined && { messageExpiryInterval: left }),
    ...(ids && { subscriptionIdentifier: (ids.length === 1 ? ids[0] : ids) as number }),
  }
  const { cmd, topic, payload } = packet
  return { cmd, topic, payload, ...(version === 5 && Object.keys(properties).length > 0 && { properties }) }
}

/** Replaces the alias of a PUBLISH by its topic. */
function unaliased(packet: IPublishPacket, topics: Map<number, string>, maximum: number): IPublishPacket {
  const { topicAlias, ...properties } = packet.properties ?? {}
  let { topic } = packet
  if (topicAlias !== undefined) {
    expect(topicAlias).toBeGreaterThan(0)
    expect(topicAlias).toBeLessThanOrEqual(maximum)
    if (topic === '') topic = topics.get(topicAlias)!
    else topics.set(topicAlias, topic)
  }
  const { length: _, properties: __, ...rest } = packet
  return { ...rest, topic, ...(Object.keys(properties).length > 0 && { properties }) }
}

/** Sorts the fields of an object and of nested objects. */
function inOrder(of: object): object {
  const fields = Object.entries(of).sort(([a], [b]) => (a < b ? -1 : 1))
  return Object.fromEntries(
    fields.map(([name, value]) => [name, name === 'properties' ? inOrder(value as object) : (value as unknown)]),
  )
}

describe('aliases', () => {
  test('the first topics get an alias and are sent once; later messages have only the alias', () => {
    const setup = new TestContext()
    const from = setup.open(4)
    for (const topic of ['a', 'b', 'c'])
      from.feed(encode({ cmd: 'publish', topic, payload: '', qos: 0, dup: false, retain: false }, 4))
    const line = setup.open(5, { properties: { topicAliasMaximum: 2 } })
    for (const at of [0, 1, 2, 0, 1, 2]) line.connection.sender.send(from.messages[at]!, 0, false, false, 0, undefined)
    const got = received(line).map(({ packet }) => packet as IPublishPacket)
    expect(got.map(({ topic, properties }) => [topic, properties?.topicAlias])).toEqual([
      ['a', 1],
      ['b', 2],
      ['c', undefined],
      ['', 1],
      ['', 2],
      ['c', undefined],
    ])
  })
})

describe('acknowledgements', () => {
  const firsts = [
    [0x40, 'puback'],
    [0x50, 'pubrec'],
    [0x62, 'pubrel'],
    [0x70, 'pubcomp'],
  ] as const

  test.each(firsts)(
    '%i %s: sends the reason code and string to MQTT 5 clients that want them, if they fit',
    (first, cmd) => {
      const why = 'because'
      const cases: [
        version: 3 | 4 | 5,
        properties: IConnectPacket['properties'],
        reason: number,
        text: string | undefined,
      ][] = [
        [3, undefined, 0x92, undefined],
        [4, undefined, 0x92, undefined],
        [5, {}, 0, undefined],
        [5, {}, 0x92, why],
        [5, { requestProblemInformation: true }, 0x92, why],
        [5, { requestProblemInformation: false }, 0x92, undefined],
        [5, { requestProblemInformation: true, maximumPacketSize: 16 }, 0x92, why],
        [5, { requestProblemInformation: true, maximumPacketSize: 15 }, 0x92, undefined],
      ]
      for (const [version, properties, reason, text] of cases) {
        const line = new TestContext().open(version, properties ? { properties } : {})
        // mqtt-packet rejects code 0x92 in PUBACK.
        const code = reason === 0 ? 0 : first < 0x60 ? 0x87 : reason
        line.connection.sender.ack(first, 0x1234, code, why)
        const [{ packet, bytes }] = received(line) as [{ packet: Packet; bytes: Uint8Array }]
        // PUBCOMP names an unknown packet id only on request.
        if (first === 0x70 && properties?.requestProblemInformation !== true) {
          expect(bytes).toEqual(Buffer.from([first, 2, 0x12, 0x34]))
          continue
        }
        expect(packet).toMatchObject({ cmd, messageId: 0x1234, ...(version === 5 && { reasonCode: code }) })
        expect((packet as { properties?: object }).properties).toEqual(text && { reasonString: text })
        if (version !== 5 || reason === 0) expect(bytes).toEqual(Buffer.from([first, 2, 0x12, 0x34]))
      }
    },
  )
})

test('a reason string has no forbidden character and a limited length [MQTT-1.5.4-2]', () => {
  const line = new TestContext().open(5, {})
  line.connection.sender.ack(0x40, 1, 0x87, 'a\0b\uffff'.padEnd(70_000, 'c'))
  expect(received(line)).toMatchObject([{ packet: { properties: { reasonString: 'a b '.padEnd(1000, 'c') } } }])
})

test.for([
  [60_000, 0],
  [1, 60_000],
  [60_000, 60_000],
] as const)('a topic of %i and properties of %i bytes are sent without a copy', ([topicBytes, propertyBytes]) => {
  const setup = new TestContext({ packetBytes: 200_000 })
  const topic = 't'.repeat(topicBytes)
  const properties = { contentType: 'c'.repeat(propertyBytes) }
  for (const payload of [0, 1, 20_000].map((bytes) => 'p'.repeat(bytes))) {
    const publisher = setup.open(5)
    publisher.feed(
      encode({ cmd: 'publish', topic, payload, qos: 1, messageId: 1, dup: true, retain: false, properties }, 5),
    )
    for (const [version, qos, ids] of [
      [4, 0],
      [4, 1],
      [5, 0],
      [5, 1],
      [5, 1, [7]],
    ] as const) {
      const line = setup.open(version)
      line.connection.sender.send(publisher.messages[0]!, qos, false, false, qos * 300, ids)
      expect(setup.turn.pages.lentBytes).toBeLessThan(2000)
      const packets = received(line).map(({ packet }) => ({
        ...packet,
        payload: String((packet as IPublishPacket).payload),
      }))
      expect(packets).toMatchObject([
        { topic, payload, qos, dup: false, ...(qos && { messageId: 300 }), ...(version === 5 && { properties }) },
      ])
    }
  }
})

test.for([3, 4, 5] as const)('SUBACK of version %i has the bytes that mqtt-packet gives it', (version) => {
  for (const length of [1, 3, 124, 125, 126, 20_000]) {
    const line = new TestContext().open(version)
    const granted = Array.from({ length }, (_, at) => [0, 1, 2, 0x80][at % 4]!)
    line.connection.suback(0xfe01, granted)
    const expected = Buffer.from(encode({ cmd: 'suback', messageId: 0xfe01, granted }, version)).toString('hex')
    expect(received(line).map(({ bytes }) => Buffer.from(bytes).toString('hex'))).toEqual([expected])
  }
})
