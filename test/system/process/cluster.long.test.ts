import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type IClientOptions, type MqttClient } from 'mqtt'
import { afterEach, describe, expect, test } from 'vitest'
import type { TableReport } from '../../../src/admin/api/cluster.ts'
import type { NodeStatus } from '../../../src/cluster/cluster.ts'
import { Condition } from '../../support/condition.ts'
import { Cluster, type Node } from '../../support/cluster.ts'
import { freePort, godwit, startGodwit, temporary } from '../../support/program.ts'

// A cluster of three processes, set up as docs/guides/cluster.md describes.

const clients = new Set<MqttClient>()
afterEach(async () => {
  await Promise.all([...clients].map((client) => client.endAsync(true)))
  clients.clear()
})

async function startThree(): Promise<{ cluster: Cluster; a: Node; b: Node; c: Node }> {
  const cluster = await Cluster.start(['a', 'b', 'c'])
  return { cluster, a: cluster.node('a'), b: cluster.node('b'), c: cluster.node('c') }
}

const command = (verb: readonly string[], { data }: Node) => godwit(['cluster', ...verb, '--data', data]).ended()

async function json<T>(verb: readonly string[], node: Node): Promise<T> {
  const { code, out, err } = await command([...verb, '--json'], node)
  expect([code, err]).toEqual([0, ''])
  return JSON.parse(out) as T
}

/** Waits until `node` reports `other` in this state; undefined: until it no longer lists it. */
function sees(node: Node, other: string, state: NodeStatus['state'] | undefined): Promise<void> {
  return node.until(
    `${other} reported as ${state}`,
    ({ nodes }) => nodes.find(({ node: name }) => name === other)?.state === state,
  )
}

/** A client that records all received messages, including those that arrive together with CONNACK. */
class Client {
  readonly #mqtt: MqttClient
  readonly #received: string[] = []
  readonly #bell = new Condition()

  constructor({ url }: Node, options: IClientOptions) {
    this.#mqtt = connect(url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
    clients.add(this.#mqtt)
    this.#mqtt.on('error', () => {})
    this.#mqtt.on('message', (_topic, payload) => {
      this.#received.push(payload.toString())
      this.#bell.notifyAll()
    })
  }

  async connected(): Promise<this> {
    await new Promise<void>((resolve, reject) => {
      this.#mqtt.once('connect', () => resolve())
      this.#mqtt.once('close', () => reject(new Error('the connection was closed')))
    })
    return this
  }

  async subscribe(): Promise<void> {
    await this.#mqtt.subscribeAsync('demo/#', { qos: 1 })
  }

  /** Resolves when all messages are acknowledged. */
  async publish(...payloads: readonly string[]): Promise<void> {
    await Promise.all(payloads.map((payload) => this.#mqtt.publishAsync('demo/n', payload, { qos: 1 })))
  }

  /** Waits until `done(payloads)` is true for the received messages. */
  async until(done: (received: readonly string[]) => boolean): Promise<void> {
    await this.#bell.until(
      () => done(this.#received),
      () => `received messages: ${this.#received.join(' ')}`,
    )
  }

  /** Waits for `count` messages. @returns the payloads of all received messages */
  async received(count: number): Promise<readonly string[]> {
    await this.until(({ length }) => length >= count)
    return this.#received
  }

  async end(): Promise<void> {
    await this.#mqtt.endAsync()
  }
}

const client = (node: Node, options: IClientOptions = {}): Promise<Client> => new Client(node, options).connected()

const kept: IClientOptions = { clientId: 'keeper', clean: false, properties: { sessionExpiryInterval: 3600 } }

/** Creates an offline session with a subscription. */
async function createSession(node: Node): Promise<void> {
  const subscriber = await client(node, kept)
  await subscriber.subscribe()
  await subscriber.end()
}

describe('three nodes', () => {
  test('messages for a subscriber on a killed node are queued on another node until it is back', async () => {
    const { cluster, a, b, c } = await startThree()
    const subscriber = await client(c, kept)
    await subscriber.subscribe()
    const publisher = await client(a)
    const numbers = (from: number, count: number) => Array.from({ length: count }, (_, at) => String(from + at))
    await publisher.publish(...numbers(0, 100))
    expect(await subscriber.received(100)).toEqual(numbers(0, 100))

    await c.kill()
    await sees(a, 'c', 'dead')
    await sees(b, 'c', 'dead')
    // The messages are acknowledged because they are stored on node a.
    await publisher.publish(...numbers(100, 50))
    const waiting = (await a.status()).nodes.find(({ node }) => node === 'c')
    expect(waiting).toMatchObject({ state: 'dead', handoff: true, queueMessages: 50 })

    await c.start()
    const back = await client(c, kept)
    // Messages that the client acknowledged just before the kill may be delivered again.
    await back.until((received) => received.includes('149'))
    expect([...new Set(await back.received(50))].filter((number) => Number(number) >= 100)).toEqual(numbers(100, 50))
    await cluster.untilConnected()
    const { tables } = await json<{ tables: readonly TableReport[] }>(['routes'], a)
    expect(tables.map(({ node }) => node)).toEqual(['a', 'b', 'c'])
    expect(await command(['routes', 'verify'], a)).toMatchObject({ code: 0 })
  })

  test('a session moves to the node that its client connects to', { tags: ['full'] }, async () => {
    const { a, c } = await startThree()
    await createSession(c)
    const publisher = await client(a)
    await publisher.publish('while away')
    const after = await client(a, kept)
    await publisher.publish('here')
    expect(await after.received(2)).toEqual(['while away', 'here'])
    await c.until('without the session', ({ sessions }) => sessions === 0)
  })

  test('evict removes a dead node and keeps its queued messages', { tags: ['full'] }, async () => {
    const { a, b, c } = await startThree()
    await createSession(c)
    expect(await command(['evict', 'c', '--yes'], a)).toMatchObject({ code: 5 })
    await c.kill()
    await sees(a, 'c', 'dead')
    const publisher = await client(a)
    await publisher.publish('waiting')
    expect(await json(['evict', 'c', '--yes'], a)).toMatchObject({ node: 'c', lost: { messages: 0 }, kept: 1 })
    await sees(a, 'c', undefined)
    await sees(b, 'c', undefined)
  })

  test('drain moves the sessions to other nodes and stops the node', { tags: ['full'] }, async () => {
    const { a, c } = await startThree()
    await createSession(c)
    const publisher = await client(a)
    await publisher.publish('kept')
    expect(await json(['drain'], c)).toMatchObject({ moved: 1, remaining: 0 })
    expect(await c.program.code).toBe(0)
    const after = await client(a, kept)
    expect(await after.received(1)).toEqual(['kept'])
  })

  test('leave moves the sessions first, so it needs no --yes', { tags: ['slow'] }, async () => {
    const { a, c } = await startThree()
    await createSession(c)
    expect(await json(['leave'], c)).toMatchObject({ left: true, moved: 1, lost: { sessions: 0 } })
    expect(await c.program.code).toBe(0)
    await sees(a, 'c', 'left')
    await (await client(a)).publish('later')
    expect(await (await client(a, kept)).received(1)).toEqual(['later'])
  })
})

describe('cluster identity', () => {
  test('only its owner can read the folder, and init does not overwrite it', async () => {
    const identity = join(temporary(), 'cluster')
    expect(await godwit(['cluster', 'init', identity]).ended()).toMatchObject({ code: 0 })
    expect(statSync(identity).mode & 0o777).toBe(0o700)
    const names = readdirSync(identity, { recursive: true, encoding: 'utf8' })
    expect(names.filter((name) => (statSync(join(identity, name)).mode & 0o077) !== 0)).toEqual([])
    expect((await godwit(['cluster', 'init', identity]).ended()).code).not.toBe(0)
  })

  test(
    'a node without the identity folder joins with a one-time token, which it does not need to restart',
    { tags: ['full'] },
    async () => {
      const cluster = await Cluster.start(['a'])
      const a = cluster.node('a')
      const token = await godwit(['cluster', 'token', '--cluster', a.identity!]).ended()
      expect(token).toMatchObject({ code: 0 })
      const args = (name: string, data: string, links: number): string[] => [
        '--node',
        name,
        '--cluster-listen',
        `127.0.0.1:${links}`,
        '--join',
        a.linkAddress,
        '--listen',
        'tcp://127.0.0.1:0',
        '--data',
        data,
      ]
      const [folder, links] = [temporary(), await freePort()]
      const withToken = ['--join-token', token.out.trim()]
      const first = await startGodwit([...withToken, ...args('d', join(folder, 'd'), links)])
      await sees(a, 'd', 'alive')
      first.program.signal('SIGTERM')
      expect(await first.program.code).toBe(0)
      await startGodwit(args('d', join(folder, 'd'), links))
      await sees(a, 'd', 'alive')
      const again = await godwit(['start', ...withToken, ...args('e', join(folder, 'e'), await freePort())]).ended()
      expect(again.code).not.toBe(0)
      expect(again.err).toContain('the token has already been used')
    },
  )

  test('start exits with 3 when the identity folder is empty', async () => {
    const args = ['--node', 'a', '--cluster-listen', '127.0.0.1:0', '--listen', 'tcp://127.0.0.1:0']
    const { code, err } = await godwit(['start', '--cluster', temporary(), ...args]).ended()
    expect(code).toBe(3)
    expect(err).toMatch(/^error: .*godwit cluster init/m)
  })
})
