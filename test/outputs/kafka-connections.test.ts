import { createHash, createHmac, pbkdf2Sync } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import type { KafkaTarget } from '../../src/outputs/kafka/client.ts'
import type { OpenResult } from '../../src/outputs/sink.ts'
import { scramProofs } from '../../src/base/platform/passwords/scram-proofs.ts'
import { SimulatedClock } from '../sim/clock.ts'
import { SimulationRandom } from '../sim/random.ts'
import { recordOf, send } from '../support/http-outputs.ts'
import { kafka24, MockKafka, pass, type Versions } from './kafka-broker.ts'

const plain = { mechanism: 'PLAIN', username: 'ann', password: 'x' } as const
const hourMs = 3_600_000

function simulated(behaviour: Partial<MockKafka>, settings?: Partial<KafkaTarget>) {
  const kafka = Object.assign(new MockKafka(), behaviour)
  const clock = new SimulatedClock(new SimulationRandom(1))
  const sink = kafka.simulatedSink(clock, settings)
  const open = (): Promise<OpenResult> => {
    sink.close()
    return new Promise((done) => sink.open(done))
  }
  let offset = 0
  /** The first result that is not a success, or the confirmation. */
  const openAndSend = async () => {
    const result = await open()
    return result.type === 'open' ? sendOne() : result
  }
  const sendOne = () => send(sink, recordOf('1', { offset: offset++ }))
  return { kafka, clock, sink, open, sendOne, openAndSend }
}

describe('versions', () => {
  test.each<[string, Versions, string]>([
    ['Kafka 2.4', {}, '18v3 17v1 36v1 3v9 22v2 0v8'],
    ['newer versions', { 0: [3, 13], 3: [4, 13], 18: [0, 4], 22: [0, 5], 36: [0, 2] }, '18v3 17v1 36v2 3v12 22v4 0v9'],
    ['Metadata 8', { 0: [0, 7], 3: [0, 8] }, '18v3 17v1 36v1 3v8 22v2 0v7'],
    ['Metadata 5', { 0: [3, 7], 3: [0, 5], 18: [0, 2], 22: [0, 1] }, '18v3 18v0 17v1 36v1 3v5 22v1 0v7'],
    ['SASL without headers', { 0: [3, 5], 17: [0, 0], 22: undefined, 36: undefined }, '18v3 17v0 3v9 0v5'],
    ['ApiVersions 1 and 2', { 18: [1, 2] }, '18v3 18v0 18v2 17v1 36v1 3v9 22v2 0v8'],
  ])('a server with %s gets the highest common versions', async (_, versions, expected) => {
    const { kafka, openAndSend } = simulated({ versions: { ...kafka24, ...versions } }, { sasl: plain })
    expect(await openAndSend()).toMatchObject({ type: 'confirmed' })
    expect([...new Set(kafka.requests.map(({ key, version }) => `${key}v${version}`))].join(' ')).toBe(expected)
    expect(kafka.records).toMatchObject([{ key: 'plant/7', value: '1' }])
  })

  test.each<[Versions, string]>([
    [
      { 3: [13, 14] },
      '127.0.0.1:1 supports versions 13 to 14 of Metadata, but the output needs a version from 0 to 12',
    ],
    [{ 0: [0, 2] }, '127.0.0.1:2 supports versions 0 to 2 of Produce, but the output needs a version from 3 to 9'],
    [{ 18: [4, 5] }, '127.0.0.1:1 supports versions 4 to 5 of ApiVersions, but the output needs a version from 0 to 3'],
    [{ 17: undefined }, '127.0.0.1:1 supports no version of SaslHandshake, but the output needs a version from 0 to 1'],
  ])('a server with %j blocks the output', async (versions, why) => {
    const { openAndSend } = simulated({ versions: { ...kafka24, ...versions } }, { sasl: plain })
    expect(await openAndSend()).toEqual({ type: 'blocked', why })
  })

  test('a producer id keeps all its bits', async () => {
    const { kafka, openAndSend } = simulated({ producerId: 2n ** 63n - 3n })
    await openAndSend()
    expect(kafka.numbers).toEqual([[2n ** 63n - 3n, 0, 0]])
  })

  test('an old broker has waited for the throttle time itself', async () => {
    const { sendOne, openAndSend } = simulated({ versions: { ...kafka24, 0: [3, 5] }, throttleMs: 5000 })
    await openAndSend()
    expect(await sendOne()).toMatchObject({ type: 'confirmed' })
  })
})

describe('answers', () => {
  test('a topic can have more array items than a request to the listener', async () => {
    const { open } = simulated({ leaders: Array.from({ length: 8000 }, () => 1) })
    expect(await open()).toEqual({ type: 'open' })
  })

  test('a broker with an address that cannot be dialed is named', async () => {
    const dial = (): never => {
      throw new TypeError('Invalid URL')
    }
    const { open } = simulated({}, { brokers: [{ host: 'a b', port: -1 }], dial })
    expect(await open()).toMatchObject({ type: 'retry', why: 'cannot connect to a b:-1: Invalid URL' })
  })

  test('an answer above the limit ends the connection', async () => {
    const { open } = simulated({ sasl: () => 'x'.repeat(5_000_000) }, { sasl: plain })
    expect(await open()).toMatchObject({ type: 'retry', why: expect.stringContaining('exceeds 4 MiB') as string })
  })

  test("the server's text is not in the summary, because it can quote a record", async () => {
    const why = 'INVALID_RECORD: a text of the server'
    expect(await simulated({ judge: () => 87 }).openAndSend()).toEqual({
      type: 'rejected',
      why,
      summary: 'INVALID_RECORD',
    })
  })
})

describe('after a quiet time, the first record is confirmed at once', () => {
  test.each<[string, Partial<MockKafka>, number]>([
    ['on the same connections', { maxIdleMs: 240_000 }, 2],
    ['on new connections if the log-in has expired', { maxIdleMs: 240_000, lifetimeMs: hourMs / 2 }, 4],
    ['on new connections if they were dropped anyway', { maxIdleMs: 10_000 }, 4],
  ])('%s', async (_, behaviour, connections) => {
    const { kafka, clock, sink, sendOne, openAndSend } = simulated(behaviour, { sasl: plain })
    await openAndSend()
    await pass(clock, hourMs)
    expect(await sendOne()).toMatchObject({ type: 'confirmed' })
    expect(kafka.connections).toBe(connections)
    sink.close()
    expect(clock.nextMs).toBe(Infinity)
  })
})

describe('brokers with stale metadata', () => {
  test.each([
    ['a former leader', [1]],
    ['a leader that is gone', [3]],
    ['no leader', [-1]],
    ['no partitions', []],
  ])('that name %s are passed over, and the next broker stays in use', async (_, stale) => {
    const { kafka, openAndSend } = simulated({ ports: [1, 2, 3, 4], leaders: [2] })
    kafka.unreachable.add('127.0.0.1:4')
    kafka.staleLeaders.set(0, stale).set(1, stale)
    kafka.judge = () => (kafka.produced.at(-1) === 2 ? 0 : 6)
    const types: string[] = []
    while (types.length < 4) types.push((await openAndSend()).type)
    expect(types).toEqual(['retry', 'retry', 'confirmed', 'confirmed'])
    expect(kafka.requests.filter(({ key }) => key === 3).map(({ broker }) => broker)).toEqual([0, 1, 2, 2])
  })

  test('do not keep the output from a broker that has failed earlier', async () => {
    const { kafka, openAndSend } = simulated({})
    kafka.down.add(1)
    await openAndSend()
    kafka.down.clear()
    kafka.staleLeaders.set(0, [-1])
    expect([(await openAndSend()).type, (await openAndSend()).type]).toEqual(['retry', 'confirmed'])
  })
})

describe('an error names', () => {
  const containing = (text: string) => expect.stringContaining(text) as string

  test.each<[string, Partial<MockKafka>, string]>([
    ['check the clocks', { judge: () => 32 }, 'rejected'],
    ['check its advertised.listeners', { unreachable: new Set(['127.0.0.1:2']) }, 'retry'],
    ['check its advertised.listeners', { down: new Set([1]) }, 'retry'],
    ['remove username', { handshakeError: 34 }, 'blocked'],
    ['remove username', { handshakeError: 33 }, 'blocked'],
  ])('"%s" in case %#', async (text, behaviour, type) => {
    expect(await simulated(behaviour, { sasl: plain }).openAndSend()).toMatchObject({ type, why: containing(text) })
  })

  test('no wrong address for a leader that was reached before', async () => {
    const { kafka, openAndSend } = simulated({})
    await openAndSend()
    kafka.unreachable.add('127.0.0.1:2')
    expect(await openAndSend()).toMatchObject({ type: 'retry', why: 'connect ECONNREFUSED 127.0.0.1:2' })
  })
})

describe('a missing topic', () => {
  test.each<[string, Partial<MockKafka>, string]>([
    ['LEADER_NOT_AVAILABLE', { topicError: 5 }, 'retry'],
    ['UNKNOWN_TOPIC_OR_PARTITION', { topicError: 3 }, 'blocked'],
    ['UNKNOWN_TOPIC_OR_PARTITION', { judge: () => 3 }, 'blocked'],
  ])('%s with %j is tried again, and is %s after 30 s', async (name, behaviour, type) => {
    const { clock, openAndSend } = simulated(behaviour)
    const why = expect.stringContaining(name) as string
    expect(await openAndSend()).toMatchObject({ type: 'retry', why })
    await pass(clock, 29_000)
    expect(await openAndSend()).toMatchObject({ type: 'retry', why })
    await pass(clock, 2000)
    expect(await openAndSend()).toMatchObject({ type, why })
  })

  test('gets the whole time again when it is created late, and when it is created once more', async () => {
    const { kafka, clock, openAndSend } = simulated({})
    const types: string[] = []
    for (const step of ['metadata', 'metadata', 'leader', 'none', 'leader', 'metadata']) {
      kafka.topicError = step === 'metadata' ? 3 : 0
      kafka.judge = () => (step === 'leader' ? 3 : 0)
      types.push((await openAndSend()).type)
      await pass(clock, 40_000)
    }
    expect(types.join(' ')).toBe('retry blocked retry confirmed retry retry')
  })
})

describe('SASL', () => {
  test('PLAIN sends the user and the password', async () => {
    const messages: string[] = []
    await simulated({ sasl: (message) => (messages.push(message), '') }, { sasl: plain }).open()
    expect(messages).toEqual(['\0ann\0x'])
  })

  test('the proofs of SCRAM are those of the example in RFC 7677', async () => {
    const [nonce, salt] = ['rOprNGfwEbeRWgbNEkqO', 'W22ZaJ0SNY7soEsUEjb6gQ==']
    const both = `${nonce}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0`
    const key = { digest: 'sha256', password: 'pencil', salt: Buffer.from(salt, 'base64'), iterations: 4096 } as const
    expect(await scramProofs(key, `n=user,r=${nonce},r=${both},s=${salt},i=4096,c=biws,r=${both}`)).toEqual({
      client: 'dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=',
      server: '6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=',
    })
  })

  /** Checks the proof of the user `a,b=,` with the password `ü`. @param change alters its messages */
  function scramServer(bits: number, change: (message: string) => string): MockKafka['sasl'] {
    const digest = `sha${bits}`
    const hmac = (key: Buffer, text: string) => createHmac(digest, key).update(text).digest()
    const hash = (bytes: Uint8Array) => createHash(digest).update(bytes).digest()
    const salted = pbkdf2Sync('ü', 'salt', 4096, bits / 8, digest)
    const storedKey = hash(hmac(salted, 'Client Key'))
    let earlier = ''
    return (message) => {
      if (message.startsWith('n,,n=a=2Cb=3D=2C,r=')) {
        const challenge = `r=${message.split(',r=')[1]}more,s=${btoa('salt')},i=4096`
        earlier = `${message.slice(3)},${challenge}`
        return change(challenge)
      }
      const [final, proof = ''] = message.split(',p=')
      const mask = hmac(storedKey, `${earlier},${final}`)
      if (!hash(Buffer.from(proof, 'base64').map((byte, at) => byte ^ mask[at]!)).equals(storedKey))
        return 'e=invalid-proof'
      return change(`v=${hmac(hmac(salted, 'Server Key'), `${earlier},${final}`).toString('base64')}`)
    }
  }

  test.each<[256 | 512, string, string, string | undefined]>([
    [256, '', '', undefined],
    [512, '', '', undefined],
    [512, 'r=', 'r=x', 'challenge for SCRAM-SHA-512 is invalid'],
    [512, 'i=4096', 'i=1', '1 SCRAM iterations'],
    [512, 'i=4096', 'i=4096000', '4096000 SCRAM iterations'],
    [512, 'i=4096', 'i=4097', 'authentication failed: invalid-proof'],
    [512, 'v=', 'v=x', 'has not proved'],
  ])('SCRAM-SHA-%i, if the server replaces "%s" by "%s"', async (bits, from, to, why) => {
    const sasl = scramServer(bits, (message) => message.replace(from, to))
    const { open } = simulated({ sasl }, { sasl: { mechanism: `SCRAM-SHA-${bits}`, username: 'a,b=,', password: 'ü' } })
    expect(await open()).toEqual(
      why ? { type: 'blocked', why: expect.stringContaining(why) as string } : { type: 'open' },
    )
  })
})
