import type { IPublishPacket, Packet } from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { ProtocolVersion } from '../../src/mqtt/packets.ts'
import { SeededRandom } from '../support/random.ts'
import { caseCount, givenSeed } from '../support/size.ts'
import { compare } from './compare.ts'
import { encode, TestContext } from './test-connection.ts'

// PUBLISH and its acknowledgements bypass mqtt-packet, so random valid streams of them must decode the same in both.
// `mutations.long.test.ts` does this for invalid packets. To replay a failure, set TEST_SEED and TEST_CASES=1.

const streams = caseCount(500, 50_000)
const firstSeed = givenSeed ?? 1

test.for([3, 4, 5] as const)('version %i: PUBLISH and acknowledgements decode as in mqtt-packet', (version) => {
  const setup = new TestContext()
  for (let seed = firstSeed; seed < firstSeed + streams; seed++) {
    const random = new SeededRandom(seed)
    const bytes = Buffer.concat(randomPackets(random, version).map((packet) => encode(packet, version)))
    const cuts = Array.from({ length: random.below(4) }, () => random.below(bytes.length + 1)).sort((a, b) => a - b)
    const name = `TEST_SEED=${seed}`
    expect(() => expect(compare(setup, { name, version, bytes }, cuts)).toEqual({ end: 'taken' }), name).not.toThrow()
  }
})

function randomPackets(random: SeededRandom, version: ProtocolVersion): Packet[] {
  // Few topics, so that the connection often finds the topic of the previous message.
  const topics = Array.from({ length: 3 }, () => `${randomText(random)}/${randomText(random)}`)
  const aliases = new Set<number>()
  return Array.from({ length: 1 + random.below(8) }, () => {
    if (random.once(3)) return randomAck(random, version)
    const packet = randomPublish(random, random.pick(topics))
    if (version !== 5 || random.once(4)) return packet
    const properties = randomProperties(random)
    if (properties.payloadFormatIndicator) packet.payload = randomText(random)
    if (properties.topicAlias !== undefined) {
      if (aliases.has(properties.topicAlias) && random.once(2)) packet.topic = ''
      aliases.add(properties.topicAlias)
    }
    return { ...packet, properties }
  })
}

function randomPublish(random: SeededRandom, topic: string): IPublishPacket {
  const qos = random.pick([0, 1, 2] as const)
  const payload = Buffer.from(random.bytes(random.below(random.pick([1, 16, 200, 2000]))))
  const messageId = 1 + random.below(65_535)
  return { cmd: 'publish', topic, payload, qos, messageId, dup: qos > 0 && random.once(4), retain: random.once(4) }
}

function randomProperties(random: SeededRandom): NonNullable<IPublishPacket['properties']> {
  return someOf(random, {
    payloadFormatIndicator: random.once(2),
    messageExpiryInterval: random.pick([0, random.below(2 ** 32)]),
    topicAlias: 1 + random.below(2),
    contentType: randomText(random),
    responseTopic: `r${randomText(random)}`,
    correlationData: Buffer.from(random.bytes(random.below(150))),
    userProperties: randomUserProperties(random),
  })
}

function randomAck(random: SeededRandom, version: ProtocolVersion): Packet {
  const cmd = random.pick(['puback', 'pubrec', 'pubrel', 'pubcomp'] as const)
  const messageId = 1 + random.below(65_535)
  if (version !== 5) return { cmd, messageId }
  const reasons = cmd === 'puback' || cmd === 'pubrec' ? [0, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99] : [0, 0x92]
  const properties = someOf(random, { reasonString: randomText(random), userProperties: randomUserProperties(random) })
  return { cmd, messageId, reasonCode: random.pick(reasons), properties }
}

function randomUserProperties(random: SeededRandom): Record<string, string[]> {
  const values = (): string[] => Array.from({ length: 1 + random.below(2) }, () => randomText(random))
  return Object.fromEntries(Array.from({ length: 1 + random.below(3) }, () => [randomText(random), values()]))
}

function randomText(random: SeededRandom): string {
  const parts = ['a', '7', ' ', '/', '$', 'é', '日', '🐦', '\ufeff', '\ufffd', '__proto__']
  return Array.from({ length: random.below(5) }, () => random.pick(parts)).join('')
}

/** A random subset of the fields, in a random order. */
function someOf<T extends object>(random: SeededRandom, fields: T): Partial<T> {
  const kept: [string, unknown][] = []
  for (const field of Object.entries(fields)) if (random.once(2)) kept.splice(random.below(kept.length + 1), 0, field)
  return Object.fromEntries(kept) as Partial<T>
}
