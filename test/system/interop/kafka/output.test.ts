import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { parse } from 'yaml'
import { arrivalMs, closedSinkOf, recordOf, send, sinkOf } from '../../../support/http-outputs.ts'
import { outputRounds } from '../../../support/output-rounds.ts'
import { freePort, Program, root, startGodwit, temporary } from '../../../support/program.ts'
import { SeededRandom } from '../../../support/random.ts'
import { caseCount, givenSeed } from '../../../support/size.ts'
import { certificateFiles, succeeds } from '../kit.ts'
import { addUser, readTopic } from './kit.ts'

const seed = givenSeed ?? 0
const rounds = caseCount(2, 30)
const timeout = 300_000 + rounds * 20_000
const library = join(root, '.peers/librdkafka/lib/librdkafka.so.1')
const numbered = Array.from({ length: 20 }, (_, offset) =>
  recordOf(String(offset), { offset, topic: `plant/${offset}` }),
)

async function mockCluster(...errors: number[]): Promise<{ program: Program; brokers: string; to: string }> {
  const program = new Program('/usr/bin/python3', [
    'test/system/interop/kafka/mock_cluster.py',
    library,
    ...errors.map(String),
  ])
  const brokers = (await program.out.until('\n')).trim()
  return { program, brokers, to: `kafka://${brokers}/events` }
}

/** What a consumer has that drops known ids. */
async function received(brokers: string): Promise<number[]> {
  const byId = new Map((await readTopic(brokers, 'events')).map(({ headers, payload }) => [headers!.at(-1), payload!]))
  return Array.from(byId.values(), (payload) => (JSON.parse(payload) as { n: number }).n)
}

// scripts/install-peers.sh needs micromamba for the library.
describe.runIf(existsSync(library))("librdkafka's mock cluster", () => {
  test('gets every message while both sides fail', { tags: ['full'], timeout }, async () => {
    const { program, brokers, to } = await mockCluster()
    await outputRounds({
      config: `outputs: { events: { filter: 'rounds/#', to: '${to}', compression: gzip } }`,
      rounds,
      seed,
      isExactlyOnce: true,
      destination: {
        kill: () => program.signal('SIGUSR1'),
        start: () => program.signal('SIGUSR2'),
        pause: () => program.signal('SIGSTOP'),
        resume: () => program.signal('SIGCONT'),
        received: () => received(brokers),
      },
    })
  })

  test('has each key in the partition that murmur2 selects, with each compression', async () => {
    const { brokers, to } = await mockCluster()
    const lines = numbered.map(({ offset }) => `plant/${offset}:${offset}\n`).join('')
    await succeeds('kcat', ['-b', brokers, '-P', '-t', 'events', '-K:', '-X', 'partitioner=murmur2'], lines)
    for (const compression of ['none', 'gzip', 'snappy', 'lz4'])
      await send(await sinkOf({ to, compression }), ...numbered)
    const records = await readTopic(brokers, 'events')
    expect(records).toHaveLength(100)
    expect(new Set(records.map(({ key, payload, partition }) => `${key} ${payload} ${partition}`)).size).toBe(20)
  })

  test.each(['gzip', 'snappy', 'lz4'])(
    'gets several blocks with and without repetitions in %s',
    async (compression) => {
      const { brokers, to } = await mockCluster()
      const noise = Buffer.from(new SeededRandom(1).bytes(100_000)).toString('base64')
      const values = ['a'.repeat(70_000), noise, noise.slice(0, 300).repeat(300)]
      await send(await sinkOf({ to, compression }), ...values.map((value, offset) => recordOf(value, { offset })))
      expect((await readTopic(brokers, 'events')).map(({ payload }) => payload)).toEqual(values)
    },
  )

  test('gets the records of the example in the guide', async () => {
    const { brokers, to } = await mockCluster()
    const guide = readFileSync(join(root, 'docs/guides/data-integration.md'), 'utf8')
    const section = guide.split('\n## Send messages to Kafka\n')[1]!
    const { outputs } = parse(/```yaml\n([^`]+)/.exec(section)![1]!) as { outputs: { telemetry: object } }
    await send(await sinkOf({ ...outputs.telemetry, to }), recordOf('21.5', { topic: 'devices/meter-1/telemetry' }))
    expect(await readTopic(brokers, 'events')).toMatchObject([{ key: 'meter-1', payload: '21.5' }])
  })

  test('gets nulls, headers and the time', async () => {
    const { brokers, to } = await mockCluster()
    await send(await sinkOf({ to, key: 'payload.a', value: 'payload.a' }), recordOf('{"a":null}'))
    expect(await readTopic(brokers, 'events')).toMatchObject([
      { key: null, payload: null, ts: arrivalMs, headers: ['mqtt-topic', 'plant/7', 'godwit-id', 'm_1'] },
    ])
  })

  test.each([
    ['NOT_ENOUGH_REPLICAS', 19, 'retry'],
    ['TOPIC_AUTHORIZATION_FAILED', 29, 'blocked'],
    ['INVALID_RECORD', 87, 'rejected'],
  ])('after %s of one partition, the others get nothing twice', async (name, code, type) => {
    const { brokers, to } = await mockCluster(code)
    const sink = await sinkOf({ to })
    expect(await send(sink, ...numbered)).toEqual(
      expect.objectContaining({ type, why: expect.stringContaining(name) as string }),
    )
    expect(await send(sink, ...numbered)).toMatchObject({ type: 'confirmed' })
    expect(await readTopic(brokers, 'events')).toHaveLength(numbered.length)
  })
})

test(
  'a second godwit gets every message through TLS and SCRAM while both sides are killed',
  { tags: ['full'], timeout },
  async () => {
    const folder = temporary()
    const { cert, key } = await certificateFiles(folder)
    const [plain, secure] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
    const config = {
      listeners: [
        { url: 'tcp://127.0.0.1:0' },
        { url: `kafka://${plain}`, allowAnonymous: true },
        { url: `kafkas://${secure}`, tls: { cert, key } },
      ],
      auth: { users: await addUser(folder), scram: true },
      streams: { events: { filter: 'events/#', partitions: 3 } },
    }
    writeFileSync(join(folder, 'godwit.yaml'), JSON.stringify(config))
    const start = () => startGodwit(['--config', join(folder, 'godwit.yaml'), '--data', join(folder, 'data')])
    let receiver = await start()
    const passwordFile = join(folder, 'password')
    const output = { filter: 'rounds/#', to: `kafkas://${secure}/events`, username: 'ann' }
    await outputRounds({
      config: `outputs: { events: ${JSON.stringify({ ...output, ca: cert, passwordFile, sasl: 'SCRAM-SHA-256' })} }`,
      rounds,
      seed,
      isExactlyOnce: true,
      destination: {
        kill: () => receiver.program.kill(),
        start: async () => (receiver = await start()),
        received: () => received(plain),
      },
    })

    const files = { ca: readFileSync(cert, 'utf8'), password: readFileSync(passwordFile, 'utf8'), wrong: 'wrong' }
    for (const [mistake, type, why] of [
      [{ ca: undefined }, 'blocked', 'certificate'],
      [{ to: `${output.to}2` }, 'retry', 'UNKNOWN_TOPIC'],
      [{ passwordFile: 'wrong' }, 'blocked', 'SASL_AUTHENTICATION_FAILED'],
      [{ sasl: 'SCRAM-SHA-512' }, 'blocked', 'the server offers PLAIN, SCRAM-SHA-256'],
      [{ to: `kafka://${secure}/events`, ca: undefined }, 'retry', 'kafkas://'],
    ] as const) {
      const sink = await closedSinkOf({ ...output, ca: 'ca', passwordFile: 'password', ...mistake }, files)
      const result = await new Promise((done) => sink.open(done, () => {}, 's'))
      expect(result).toMatchObject({ type, why: expect.stringContaining(why) as string })
    }

    vi.stubEnv('SSL_CERT_FILE', cert)
    onTestFinished(() => void vi.unstubAllEnvs())
    const trusting = await sinkOf({ ...output, passwordFile: 'password' }, files)
    expect(await send(trusting, recordOf('1'))).toMatchObject({ type: 'confirmed' })
  },
)
