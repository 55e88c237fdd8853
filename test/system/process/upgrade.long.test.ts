import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, connectAsync, type IClientOptions, type IClientPublishOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { releaseRefusal } from '../../../src/cluster/transport/wire.ts'
import { format } from '../../../src/base/platform/files/store-format.ts'
import { Cluster, type Node } from '../../support/cluster.ts'
import { Load } from '../../support/load.ts'
import { main, temporary } from '../../support/program.ts'
import { buildRelease, format12Release, hasRelease, previousRelease, release080 } from '../../support/releases.ts'

/** 0.6.0, which has wire version 5. */
const tooOld = '69f5694a'
const hasReleases = hasRelease(tooOld)

const env = { GODWIT_LIMITS_TRANSACTION_SECONDS: '3600', GODWIT_LIMITS_DEDUPLICATION_SECONDS: '3600' }
const patient = { timeout: 60_000 }

test.skipIf(!hasReleases)('a rolling upgrade from 0.9.0 under load loses nothing', { timeout: 600_000 }, async () => {
  const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(previousRelease) }
  const cluster = await Cluster.start(['a', 'b', 'c'], () => place, [], env)
  const { nodes } = cluster
  // The clients of each queue and stream are on another node.
  const states = nodes.map((node, at) => new NodeState(node, nodes[(at + 1) % nodes.length]!))
  await Promise.all(states.map((state) => state.create()))
  const load = await Load.start(nodes)
  onTestFinished(() => load.kill())
  const publishing = states.map((state) => state.publishUntilStopped())
  const progress = () => Promise.all([load.untilAcknowledged(100), ...states.map((state) => state.untilRounds(3))])

  await progress()
  let expectCommand: (() => Promise<void>) | undefined
  for (const node of nodes) {
    expect(formatOf(node)).toBe(13)
    await (node.name === 'b' ? node.kill() : node.stop())
    await load.untilAcknowledged(50)
    node.main = main
    await node.start()
    await cluster.untilConnected()
    expectCommand ??= await sendCommand(node, nodes.at(-1)!)
    await progress()
    expect(formatOf(node)).toBe(format)
  }

  for (const state of states) state.isStopped = true
  await Promise.all(publishing)
  expect(await load.findErrors()).toEqual([])
  await Promise.all(states.map((state) => state.expectWhole()))
  await expectCommand!()
})

/** Sends a command to a device on an upgraded node, and to one on a node of 0.9.0. @returns a check for the end of the upgrade */
async function sendCommand(upgraded: Node, old: Node): Promise<() => Promise<void>> {
  const received = new Set<string>()
  const subscribe = async ({ url }: Node, clientId: string): Promise<void> => {
    const client = connect(url, { clientId, resubscribe: false, reconnectPeriod: 200, reconnectOnConnackError: true })
    onTestFinished(() => void client.end(true))
    client.on('error', () => {}).on('message', (topic) => received.add(topic))
    client.on('connect', () => client.subscribe(`commands/${clientId}`, { qos: 1 }))
    await expect.poll(() => client.connected, patient).toBe(true)
  }
  await Promise.all([subscribe(upgraded, 'near'), subscribe(old, 'far')])
  await expect.poll(() => upgraded.ask('/v1/devices/far').catch(() => {}), patient).toBeDefined()
  const request = { to: { devices: ['near', 'far'] }, topic: 'commands/%c', payload: 'off' }
  const path = `/v1/commands/${(await upgraded.ask<{ id: string }>('/v1/commands', 'POST', request)).id}`
  await expect.poll(() => upgraded.ask(path), patient).toMatchObject({ states: { acknowledged: 2 } })
  await expect.poll(() => old.ask('/v1/devices/near').catch(() => {}), patient).toBeDefined()
  // The old node accepts `maxInProgress` only if all nodes announce that they know it.
  await old.ask('/v1/command-previews', 'POST', { ...request, answer: true, maxInProgress: 1 })
  const { id } = await old.ask<{ id: string }>('/v1/commands', 'POST', { ...request, stopAfterFailures: 1 })
  await expect.poll(() => old.ask(`/v1/commands/${id}`), patient).toMatchObject({ states: { acknowledged: 2 } })
  return async () => {
    for (const node of [upgraded, old])
      await expect.poll(() => node.ask(path), patient).toMatchObject({ states: { acknowledged: 2 } })
    expect(received).toEqual(new Set(['commands/near', 'commands/far']))
  }
}

test.skipIf(!hasReleases)(
  'outputs and dead letters know the publisher across 0.9.0 and this release',
  { timeout: 300_000 },
  async () => {
    const old = await buildRelease(previousRelease)
    await expectPublishers(old, 'new', 'old')
    await expectPublishers(old, 'old', 'new')
  },
)

/** Each node has an output and a publisher. Then a drain moves the buffer and the dead letter of one node to the other. */
async function expectPublishers(oldMain: string, leaving: string, staying: string): Promise<void> {
  const names = [leaving, staying]
  const config = join(temporary(), 'godwit.yaml')
  const outputs = names.map((node) => {
    const topic = `'out/${node}/' + client + '/' + user + (retain ? '/retained' : '')`
    return [node, { node, filter: 'in', to: 'topic', topic, payload: 'payload.value' }] as const
  })
  writeFileSync(config, JSON.stringify({ outputs: Object.fromEntries(outputs) }))
  const placeOf = (name: string) => ({ host: '127.0.0.1', commandPrefix: [], main: name === 'old' ? oldMain : main })
  const cluster = await Cluster.start(names, placeOf, ['--config', config])
  const [from, to] = [cluster.node(leaving), cluster.node(staying)]
  const publish = async ({ url }: Node, clientId: string, payload: string, retain = false): Promise<void> => {
    const client = await connectAsync(url, { protocolVersion: 5, clientId, username: 'ann' })
    await client.publishAsync('in', payload, { qos: 1, retain }).finally(() => client.end(true))
  }
  const letters = async ({ name }: Node): Promise<object[]> => {
    const { items } = await to.ask<{ items: { node: string }[] }>('/v1/dead-letters')
    return items.filter(({ node }) => node === name)
  }
  const seen = new Set<string>()
  const watcher = (await connectAsync(to.url)).on('message', (topic) => seen.add(topic))
  onTestFinished(() => void watcher.end(true))
  await watcher.subscribeAsync('out/#', { qos: 1 })
  for (const node of cluster.nodes)
    await expect.poll(() => node.ask(`/v1/outputs/${node.name}`), patient).toMatchObject({ node: node.name })
  await cluster.untilConsistent()

  await publish(from, 'lamp', '{"value":1}', true)
  await publish(to, 'door', '{"value":2}')
  await publish(from, 'broken', 'no JSON')
  const topics = names.flatMap((node) => [`out/${node}/lamp/ann/retained`, `out/${node}/door/ann`])
  await expect.poll(() => seen, patient).toEqual(new Set(topics))
  const letter = { publisher: { client: 'broken', user: 'ann' }, arrival: { offset: 2, retain: false } }
  for (const node of cluster.nodes) await expect.poll(() => letters(node), patient).toMatchObject([letter])

  await from.ask(`/v1/outputs/${leaving}/pause`, 'POST', {})
  await publish(from, 'moved', '{"value":3}')
  expect(await from.ask('/v1/cluster/drain', 'POST', {})).toMatchObject({ remaining: 0 })
  await to.ask(`/v1/outputs/${leaving}/resume`, 'POST', {})
  await expect.poll(() => seen, patient).toContain(`out/${leaving}/moved/ann`)
  expect(await letters(to)).toMatchObject([letter, letter])
  await watcher.endAsync()
  await to.stop()
}

test.skipIf(!hasReleases)('a cluster of 0.7.0 that is stopped for its upgrade keeps its data', async () => {
  const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(format12Release) }
  const cluster = await Cluster.start(['a', 'b'], () => place, [], env)
  const state = new NodeState(cluster.node('a'), cluster.node('b'))
  await state.create()
  const publishing = state.publishUntilStopped()
  await state.untilRounds(3)

  await Promise.all([cluster.node('a').kill(), cluster.node('b').stop()])
  expect(cluster.nodes.map(formatOf)).toEqual([12, 12])
  for (const node of cluster.nodes) node.main = main
  await Promise.all(cluster.nodes.map((node) => node.start()))
  await state.untilRounds(3)
  state.isStopped = true
  await publishing
  await state.expectWhole()
  expect(cluster.nodes.map(formatOf)).toEqual([format, format])
})

test.skipIf(!hasReleases).each([
  // This node refuses the link by itself, in its own words.
  ['0.6.0', tooOld, 'and b speaks versions 4 to 5'],
  ['0.7.0', format12Release, releaseRefusal('b')],
  ['0.8.0', release080, releaseRefusal('b')],
])('a node of %s is refused, and joins with its data after its upgrade', async (_, release, loggedByOldNode) => {
  const place = { host: '127.0.0.1', commandPrefix: [], main: await buildRelease(release) }
  const cluster = await Cluster.start(['a', 'b'], () => place, [], env)
  const [a, b] = [cluster.node('a'), cluster.node('b')]
  const upgrade = async (node: Node): Promise<void> => {
    await node.stop()
    node.main = main
    await node.start()
  }
  const state = new NodeState(b, a)
  await state.create()
  const publishing = state.publishUntilStopped()
  await state.untilRounds(3)
  state.isStopped = true
  await publishing

  await upgrade(a)
  const logOf = ({ program }: Node): string => program.out.text + program.err.text
  await expect.poll(() => logOf(a), patient).toContain(releaseRefusal('b'))
  await expect.poll(() => logOf(b), patient).toContain(loggedByOldNode)
  expect((await a.status()).nodes.filter(({ version }) => version > 0)).toMatchObject([{ node: 'a' }])

  await upgrade(b)
  await cluster.untilConnected()
  await state.expectWhole()
})

function formatOf({ data }: Node): number {
  return (JSON.parse(readFileSync(join(data, 'store.json'), 'utf8')) as { format: number }).format
}

/** Every kind of state on one node, and clients that change it all the time. */
class NodeState {
  isStopped = false
  #rounds = 0
  readonly #name: string
  readonly #producer: MqttClient
  /** The first words of the payloads that each consumer has received. */
  readonly #received = new Map<string, string[]>()

  constructor(
    readonly node: Node,
    readonly other: Node,
  ) {
    this.#name = node.name
    this.#producer = this.#connect(node, 'producer')
  }

  async create(): Promise<void> {
    const name = this.#name
    const settings = { node: name, retrySeconds: 1, maxDeliveries: 100 }
    await this.node.ask(`/v1/queues/${name}`, 'PUT', { ...settings, priorities: true })
    await this.node.ask(`/v1/queues/failing-${name}`, 'PUT', { node: name, maxDeliveries: 1 })
    await this.node.ask(`/v1/streams/${name}`, 'PUT', { ...settings, filter: `${name}/log`, compress: true })
    await expect.poll(() => this.other.ask(`/v1/streams/${name}`).catch(() => {}), patient).toBeDefined()
    await this.#consume(this.other, 'worker', `$queue/${name}`)
    await this.#consume(this.other, 'member', `$share/group/$stream/${name}`)
    await this.#consume(this.node, 'reader', `$stream/${name}`)
    for (const kind of ['delayed', 'committed', 'once', 'open'])
      await this.#consume(this.other, kind, `${name}/${kind}`)
    await this.#consume(this.node, 'red', `${name}/colour`, { 'match:colour': 'red' })

    const failing = this.#connect(this.node, 'failing', { customHandleAcks: (_, __, ___, done) => done(0x80) })
    await failing.subscribeAsync(`$queue/failing-${name}`, { qos: 1 })
    await this.#send(`$queue/failing-${name}`, 'failed')
    await expect.poll(() => this.#count('dead-letters', `$queue/failing-${name}`), patient).toBe(1)
    await this.#send(`$delayed/3600/${name}/later`, 'later')
    await this.#send(`$tx/open-${name}/${name}/open`, 'open')
  }

  async publishUntilStopped(): Promise<void> {
    const name = this.#name
    for (; !this.isStopped; this.#rounds++) {
      const round = `${this.#rounds}`
      await Promise.all([
        this.#send(`$queue/${name}`, round, { priority: `${this.#rounds % 3}` }),
        // Three of them fill a segment.
        this.#send(`${name}/log`, `${round} ${'x'.repeat(100_000)}`),
        this.#send(`$delayed/1/${name}/delayed`, round),
        this.#send(`${name}/once`, round, this.#id(`once ${round}`)),
        this.#send(`${name}/colour`, round, { colour: 'red' }),
        this.#send(`${name}/colour`, 'blue', { colour: 'blue' }),
        this.#send(`$tx/${name}-${round}/${name}/committed`, round, this.#id(`half ${round}`)),
      ])
      await this.#send(`$tx/${name}-${round}/$commit`, '1')
      // Leaves the cores to the node that starts.
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }

  async untilRounds(count: number): Promise<void> {
    const goal = this.#rounds + count
    await expect.poll(() => this.#rounds, patient).toBeGreaterThanOrEqual(goal)
  }

  async expectWhole(): Promise<void> {
    const name = this.#name
    await this.#send(`${name}/once`, 'repeated', this.#id('once 0'))
    await this.#send(`${name}/once`, 'last', this.#id('last'))
    await this.#send(`$tx/open-${name}/$commit`, '1')
    const rounds = Array.from({ length: this.#rounds }, (_, round) => `${round}`)
    const expected: Record<string, string[]> = { once: [...rounds, 'last'], open: ['open'] }
    for (const [id, texts] of this.#received)
      await expect
        .poll(() => new Set(texts), { ...patient, message: `${id}-${name}` })
        .toEqual(new Set(expected[id] ?? rounds))
    // With QoS 2, these come only once.
    for (const id of ['once', 'committed']) expect(this.#received.get(id)).toEqual(expected[id] ?? rounds)
    // A lost offset would repeat the whole stream.
    for (const id of ['member', 'reader'])
      expect(this.#received.get(id)!.filter((text) => text === '0')).toHaveLength(1)
    expect(await this.#count('dead-letters', `$queue/failing-${name}`)).toBe(1)
    expect(await this.#count('delayed', `${name}/later`)).toBe(1)
  }

  #id(id: string): Record<string, string> {
    return { 'producer-id': this.#name, 'message-id': id }
  }

  async #count(list: string, topic: string): Promise<number> {
    const { items } = await this.node.ask<{ items: { topic: string }[] }>(`/v1/${list}`)
    return items.filter((item) => item.topic === topic).length
  }

  /** Repeats the message until it is acknowledged: a commit is refused while a node does not answer. */
  async #send(topic: string, payload: string, userProperties?: Record<string, string>): Promise<void> {
    const options: IClientPublishOptions = { qos: 1, ...(userProperties && { properties: { userProperties } }) }
    if (userProperties?.['message-id']) options.qos = 2
    await expect.poll(() => this.#producer.publishAsync(topic, payload, options).then(() => true), patient).toBe(true)
  }

  async #consume(node: Node, id: string, filter: string, conditions: Record<string, string> = {}): Promise<void> {
    const texts: string[] = []
    this.#received.set(id, texts)
    const client = this.#connect(node, id).on('message', (_, payload) => texts.push(String(payload).split(' ')[0]!))
    const properties = { userProperties: { 'stream-offset': 'earliest', ...conditions } }
    await client.subscribeAsync(filter, { qos: filter.startsWith('$') ? 1 : 2, properties })
  }

  #connect({ url }: Node, id: string, options: IClientOptions = {}): MqttClient {
    const client = connect(url, {
      protocolVersion: 5,
      clientId: `${id}-${this.#name}`,
      clean: false,
      resubscribe: false,
      reconnectPeriod: 200,
      reconnectOnConnackError: true,
      properties: { sessionExpiryInterval: 3600 },
      ...options,
    })
    onTestFinished(() => {
      this.isStopped = true
      client.end(true)
    })
    // The client reconnects by itself.
    return client.on('error', () => {})
  }
}
