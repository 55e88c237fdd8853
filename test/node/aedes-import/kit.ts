import { once } from 'node:events'
import { existsSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { Aedes } from 'aedes-1'
import { expect, test } from 'vitest'
import { serveWithAedes } from '../../support/aedes.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { commandsOf } from '../../support/examples.ts'
import { pages } from '../../support/markdown.ts'
import { listen } from '../../support/own-servers.ts'
import { godwit, type Program, temporary } from '../../support/program.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

const guide = pages().find(({ name }) => name === 'docs/guides/aedes.md')!

/** The guide's persistence.mjs for a package. */
export function guideModule(name: string): string {
  return guide.examples.find(({ text }) => text.includes(name))!.text
}

/** A project of an Aedes user, with the module that the import reads. */
export class Project {
  readonly folder = temporary()
  readonly data = join(this.folder, 'godwit-data')

  constructor(nodeModules: string) {
    symlinkSync(nodeModules, join(this.folder, 'node_modules'))
  }

  get hasStore(): boolean {
    return existsSync(join(this.data, 'log'))
  }

  /** Runs the guide's command. */
  import(module: string, ...flags: string[]): Program {
    writeFileSync(join(this.folder, 'persistence.mjs'), module)
    return godwit([...commandsOf(guide)[0]!, ...flags], { cwd: this.folder })
  }
}

export interface Persistence {
  outgoingEnqueue(subscription: { clientId: string }, packet: object): Promise<void>
  destroy(): Promise<void>
}

export interface Backend {
  readonly project: Project
  readonly module: string
  open(): Persistence
  /** All keys and values. */
  dump(): Promise<unknown>
}

export async function connect(port: number, clientId: string, more = {}): Promise<[RawClient, boolean]> {
  const client = await RawClient.open({ port } as TestBroker, 4)
  const connack = await client.send(connectPacket(4, { clientId, clean: false, ...more })).expect('connack')
  return [client, connack['sessionPresent'] === true]
}

async function subscribe(client: RawClient, topic: string, qos: 0 | 1 | 2): Promise<void> {
  await client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }).expect('suback')
}

export async function take(client: RawClient, count: number): Promise<string[]> {
  const lines: string[] = []
  while (lines.length < count) {
    const { topic, payload, messageId } = await client.expect('publish')
    lines.push(`${topic as string} ${(payload as Buffer).toString('latin1')}`)
    if (messageId) client.send({ cmd: 'puback', messageId })
  }
  await client.expectQuiet()
  return lines
}

type Publish = (topic: string, payload: string | Buffer, qos?: 0 | 1 | 2, retain?: boolean) => Promise<void>

/** Runs a real Aedes on the backend, and stops it. */
export async function withAedes<T>(backend: Backend, use: (port: number, publish: Publish) => Promise<T>): Promise<T> {
  const persistence = backend.open()
  const aedes = await Aedes.createBroker({ persistence })
  const port = await listen(createServer((socket) => serveWithAedes(aedes, socket)))
  const result = await use(
    port,
    (topic, payload, qos = 1, retain = false) =>
      new Promise((resolve) =>
        aedes.publish({ cmd: 'publish', topic, payload, qos, retain, dup: false }, () => resolve()),
      ),
  )
  const closed = once(aedes as never, 'closed')
  aedes.close()
  await closed
  await persistence.destroy()
  return result
}

/** Leaves a session with these filters. */
export async function sleeper(port: number, clientId: string, ...filters: [string, 0 | 1 | 2][]): Promise<void> {
  const [client] = await connect(port, clientId)
  for (const [filter, qos] of filters) await subscribe(client, filter, qos)
  await client.drop()
}

/** The tests that each persistence must pass. */
export function testBackend(create: () => Backend | Promise<Backend>): void {
  test('devices resume what Aedes has stored, and the source is unchanged', async () => {
    const backend = await create()
    // More than Redis delivers at a connection.
    const numbers = Array.from({ length: 1100 }, (_, at) => `${at}`)
    await withAedes(backend, async (port, publish) => {
      await sleeper(port, 'valve:ü/1', ['set/+/a', 1], ['news', 0])
      await sleeper(port, 'valve', ['all', 0])
      for (const text of numbers) await publish('set/valve/a', text)
      await publish('state/ü', Buffer.from([0, 255]), 1, true)
      await publish('$own/state', 'on', 0, true)
    })
    const before = await backend.dump()
    const { code, out, err } = await backend.project.import(backend.module).ended()
    expect([code, out]).toEqual([
      0,
      expect.stringContaining('2 sessions, 3 subscriptions, 1,100 queued messages and 2 retained'),
    ])
    expect(err).toContain('sessions without subscriptions')
    expect(await backend.dump()).toEqual(before)

    const { port } = await startBroker({ data: backend.project.data })
    const [reader] = await connect(port, 'reader', { clean: true })
    await reader.publish('set/other/a', 'new', { qos: 1, messageId: 1 }).expect('puback')
    const [valve, isPresent] = await connect(port, 'valve:ü/1')
    expect(isPresent).toBe(true)
    expect(await take(valve, 1101)).toEqual([...numbers.map((text) => `set/valve/a ${text}`), 'set/other/a new'])
    expect((await connect(port, 'valve'))[1]).toBe(true)
    await subscribe(reader, 'state/#', 1)
    expect(await take(reader, 1)).toEqual(['state/ü \0\xff'])
    await subscribe(reader, '$own/#', 1)
    expect(await take(reader, 1)).toEqual(['$own/state on'])
  })

  test('all retained messages and a queue without subscriptions are imported', async () => {
    const backend = await create()
    await withAedes(backend, async (_, publish) => {
      for (let at = 0; at < 50; at++) await publish(`config/a:b,${at}`, 'x', 1, true)
    })
    const persistence = backend.open()
    await persistence.outgoingEnqueue(
      { clientId: 'a:ü' },
      { topic: 't', payload: 'x', qos: 1, brokerId: 'b', brokerCounter: 1 },
    )
    // Redis does not close before its setup.
    await withAedes({ ...backend, open: () => persistence }, async () => {})
    const { out } = await backend.project.import(backend.module).ended()
    expect(out).toContain('1 session, 0 subscriptions, 1 queued message and 50 retained')
    expect(await take((await connect((await startBroker({ data: backend.project.data })).port, 'a:ü'))[0], 1)).toEqual([
      't x',
    ])
  })

  test('QoS 2 messages in flight keep their packet IDs', async () => {
    const backend = await create()
    const [released, sent] = await withAedes(backend, async (port, publish) => {
      const [meter] = await connect(port, 'meter')
      await subscribe(meter, 'm', 2)
      const ids: number[] = []
      // Redis moves a PUBREL to the end of the queue, so the order of the entries is not that of their IDs.
      for (const text of ['done', 'released', 'sent']) {
        await publish('m', text, 2)
        const messageId = (await meter.expect('publish')).messageId!
        if (text !== 'done') ids.push(messageId)
        else {
          await meter.send({ cmd: 'pubrec', messageId }).expect('pubrel')
          meter.send({ cmd: 'pubcomp', messageId })
        }
      }
      await meter.send({ cmd: 'pubrec', messageId: ids[0]! }).expect('pubrel')
      await meter.drop()
      return ids
    })
    // In Redis, the completed message has left an entry that a plain read would delete.
    const before = await backend.dump()
    expect(await backend.project.import(backend.module).ended()).toMatchObject({ code: 0 })
    expect(await backend.dump()).toEqual(before)
    const [meter] = await connect((await startBroker({ data: backend.project.data })).port, 'meter')
    expect([await meter.next(), await meter.next()]).toMatchObject([
      { cmd: 'pubrel', messageId: released },
      { cmd: 'publish', messageId: sent, qos: 2, dup: true, payload: Buffer.from('sent') },
    ])
    await meter.expectQuiet()
  })
}
