// A client with a bug runs against a real process with default settings. A bystander of the same user must notice nothing.
//
// The process only believes that it is in a container. To use a real one, set TEST_CONTAINER to a command that runs its arguments
// with the files and the network of this machine, and with the memory limit in the variable MEBIBYTES.
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { IConnectPacket } from 'mqtt-packet'
import { describe, expect, onTestFinished, test } from 'vitest'
import { MiB } from '../../../src/base/util/units.ts'
import { as } from '../../node/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import type { TestBroker } from '../../support/broker.ts'
import { freePort, main, Program, readListeners } from '../../support/program.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

const persistent = { clean: false, properties: { sessionExpiryInterval: 2 ** 32 - 1 } }
const times = <T>(count: number, each: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => each(at))
const random = (): string => randomBytes(16).toString('hex')

interface Container {
  readonly mebibytes: number
  /** Undefined: the client is refused. */
  connect(clientId: string, more?: Partial<IConnectPacket>): Promise<RawClient | undefined>
  admin(path: string): Promise<string>
  readonly program: Program
}

function launch(mebibytes: number, args: readonly string[]): Program {
  const { TEST_CONTAINER: command } = process.env
  if (command !== undefined) {
    const env = { MEBIBYTES: String(mebibytes) }
    return new Program('sh', ['-c', `exec ${command} "$@"`, 'sh', process.execPath, main, ...args], { env })
  }
  // Node.js derives these from the limit of its control group.
  const heap = [
    `--max-old-space-size=${Math.max(256, mebibytes / 2)}`,
    `--max-semi-space-size=${mebibytes > 512 ? 16 : 1}`,
  ]
  const limit = `--import=data:text/javascript,process.constrainedMemory=()=>${mebibytes * MiB}`
  return new Program(process.execPath, [...heap, limit, main, ...args])
}

async function start(mebibytes: number, hasLogIns: boolean): Promise<Container> {
  const files = new AuthFiles()
  await files.users({ fleet: { password: 'secret' } })
  const config = files.write(
    'godwit.yaml',
    `temporaryRefusals: code\n${hasLogIns ? 'auth: { users: users.yaml }' : ''}`,
  )
  const [data, admin] = [join(files.folder, 'data'), `127.0.0.1:${await freePort()}`]
  const args = ['start', '--config', config, '--data', data, '--listen', 'tcp://127.0.0.1:0', '--admin', admin]
  const program = launch(mebibytes, args)
  // A container engine passes this signal on, but not SIGKILL.
  onTestFinished(async () => void (await (program.signal('SIGTERM'), program.code)))
  const broker = { port: (await readListeners(program)).port } as TestBroker
  const headers = { authorization: `Bearer ${readFileSync(join(data, 'admin-token'), 'utf8').trim()}` }
  const container: Container = {
    mebibytes,
    program,
    admin: async (path) => (await fetch(`http://${admin}${path}`, { headers })).text(),
    async connect(clientId, more) {
      const client = await RawClient.open(broker)
      client.send(connectPacket(5, { clientId, keepalive: 0, ...(hasLogIns && as('fleet', 'secret')), ...more }))
      return (await client.expect('connack')).reasonCode === 0 ? client : undefined
    },
  }
  // The first request loads the admin API, which then takes its memory.
  await container.admin('/v1/status')
  return container
}

/** @returns how many of the filters are granted */
async function subscribe(client: RawClient, filters: readonly string[]): Promise<number> {
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) })
  return ((await client.expect('suback')).granted as number[]).filter((code) => code === 1).length
}

/** Publishes with QoS 1. @returns how many of the messages are accepted */
async function publish(client: RawClient, topics: readonly string[], payload: string, retain = false): Promise<number> {
  for (const [at, topic] of topics.entries()) client.publish(topic, payload, { qos: 1, messageId: at + 1, retain })
  let accepted = 0
  for (const _ of topics) if (Number((await client.expect('puback')).reasonCode ?? 0) < 0x80) accepted++
  return accepted
}

async function subscribeUntilRefused(client: RawClient): Promise<void> {
  const filters = (): string[] => times(1000, () => `reply/${random()}/result`)
  while ((await subscribe(client, filters())) > 0);
}

async function publishUntilDropped(container: Container, topic: string, payload: string): Promise<void> {
  const device = (await container.connect('device'))!
  const topics = times(1000, () => topic)
  while (!container.program.err.text.includes('session queue is full')) await publish(device, topics, payload)
}

/** Each runs until it reaches a limit. The second item is what an alarm must name. */
const loops: [name: string, culprit: string, run: (container: Container) => Promise<void>][] = [
  [
    'subscribes to ever new filters',
    'client "culprit"',
    async (container) => subscribeUntilRefused((await container.connect('culprit'))!),
  ],
  [
    'subscribes to ever new filters, and leaves its session behind',
    'client "culprit"',
    async (container) => {
      const client = (await container.connect('culprit', persistent))!
      await subscribeUntilRefused(client)
      await client.drop()
    },
  ],
  [
    'retains on ever new topics, and connects again when it is refused',
    'client "culprit"',
    async (container) => {
      const topics = (): string[] => times(1000, () => `log/${random()}`)
      for (let round = 0; round < 5; round++) {
        const client = (await container.connect('culprit'))!
        while ((await publish(client, topics(), 'x'.repeat(400), true)) > 0);
      }
    },
  ],
  [
    'leaves sessions with ever new ids behind',
    'clients "app-*"',
    async (container) => {
      const filters = times(container.mebibytes, (at) => `site/battery/${at}/state-of-charge`)
      for (let client; (client = await container.connect(`app-${random()}`, persistent));) {
        await subscribe(client, filters)
        await client.disconnect()
      }
    },
  ],
  [
    'acknowledges no message',
    'client "culprit"',
    async (container) => {
      await subscribe((await container.connect('culprit'))!, ['fleet/#'])
      await publishUntilDropped(container, 'fleet/1', 'x'.repeat(container.mebibytes / 2))
    },
  ],
]

describe.each([
  [128, false, []],
  [128, true, ['full']],
  [1024, false, ['full']],
  [1024, true, ['full']],
] as const)('in %i MiB, with log-ins: %s', (mebibytes, hasLogIns, tags) => {
  for (const [name, culprit, run] of loops)
    test(`a client ${name}`, { tags: [...tags], timeout: 600_000 }, async () => {
      const container = await start(mebibytes, hasLogIns)
      await run(container)

      const [bystander, device] = [await container.connect('bystander'), await container.connect('bystander-device')]
      const topics = times(100, (at) => `home/${at}/state`)
      expect(await subscribe(bystander!, topics)).toBe(100)
      expect(await publish(device!, topics, 'on', true)).toBe(100)
      // The bystander acknowledges nothing meanwhile, so most of these wait in its queue.
      for (let round = 0; round < 20; round++) expect(await publish(device!, topics, 'off')).toBe(100)
      for (let count = 0; count < 2100; count++) {
        const { messageId } = await bystander!.expect('publish')
        bystander!.send({ cmd: 'puback', messageId: messageId as number })
      }

      const alarms = async (): Promise<string> => (await container.admin('/v1/status')).replaceAll('\\"', '"')
      await expect.poll(alarms, { timeout: 10_000 }).toContain(culprit)
      expect(container.program.err.text).not.toMatch(/low (on )?memory/)
    })
})
