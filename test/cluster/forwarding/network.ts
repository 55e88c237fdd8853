import { expect } from 'vitest'
import { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { type Cluster, RemoteAckCounter } from '../../../src/coordination/port/cluster-port.ts'
import type { Limits } from '../../../src/clients/limits/limits.ts'
import { simulatedLimits } from '../../support/limits.ts'
import type { Log } from '../../../src/base/host.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { Forwarding } from '../../../src/cluster/forwarding/forwarding.ts'
import { clusterTables } from '../../../src/cluster/tables.ts'
import { LocalSubscriptions, RemoteSubscriptions } from '../../../src/cluster/forwarding/subscriptions.ts'
import type { NodeQueue } from '../../../src/cluster/forwarding/node-queue.ts'
import type { NodeId, Peers } from '../../../src/cluster/transport/peers.ts'
import { type FrameType, wireVersions } from '../../../src/cluster/transport/wire.ts'
import { openDiskStore } from '../../../src/store/disk-store.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import type { Recovered, Store } from '../../../src/store/port.ts'
import { RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { SimDisk } from '../../sim/disk.ts'
import { OrderedChannel } from '../../sim/ordered-channel.ts'
import { Process } from '../../sim/process.ts'
import { SimulatedClock } from '../../sim/clock.ts'
import { type SessionOptions, TestClient } from '../support/client.ts'
import { alone } from '../../../src/cluster/alone.ts'

// Simulates brokers that forward messages to each other. Changes of subscriptions reach the other nodes after a short delay, and the test
// decides which nodes are alive; gossip and membership have their own tests.

export interface ForwardingOptions {
  readonly stores?: 'disk' | 'memory'
  readonly handoffMessages?: number
  readonly limits?: Partial<Limits>
  readonly syncMs?: number
}

const silent: Log = { debug() {}, info() {}, warn() {}, error() {} }
const linkMs = 1

/** Nodes and the network between them. */
export class ForwardingNetwork {
  readonly random = new SimulationRandom(7)
  readonly time = new SimulatedClock(this.random.fork(1))
  readonly nodes = new Map<NodeId, Node>()
  readonly habits: Required<ForwardingOptions>

  constructor(names: readonly NodeId[], habits: ForwardingOptions = {}) {
    this.habits = { stores: 'disk', handoffMessages: 1000, limits: {}, syncMs: 1, ...habits }
    for (const name of names) this.nodes.set(name, new Node(name, this))
    for (const name of names) this.nodes.get(name)!.start()
    for (const a of names) for (const b of names) if (a < b) this.link(a, b)
    this.run(50)
  }

  node(name: NodeId): Node {
    return this.nodes.get(name)!
  }

  client(node: NodeId, id: string, wanted?: SessionOptions): TestClient {
    const { broker, process } = this.node(node)
    const lane = new OrderedChannel(this.time)
    const later = (run: () => void) => lane.send(0, () => process.enter(run))
    const client = new TestClient(id, broker, { later }, wanted)
    this.until(() => client.state === 'connected')
    return client
  }

  /** Connects a client with a persistent session and a subscription. */
  persistentSubscriber(node: NodeId, id: string, filter: string, qos: 0 | 1 | 2 = 2): TestClient {
    const client = this.client(node, id, { clean: false, expirySeconds: 1000 })
    this.subscribe(client, filter, qos)
    return client
  }

  subscribe(client: TestClient, filter: string, qos: 0 | 1 | 2 = 2): void {
    const id = client.subscribe(filter, qos)
    this.until(() => client.subacks.includes(id))
    this.run(10)
  }

  /** Publishes messages one by one, each after the acknowledgement of the previous one. */
  publish(client: TestClient, topic: string, texts: readonly string[], qos: 1 | 2 = 1): void {
    for (const text of texts) {
      const id = client.publish(topic, text, qos)
      this.until(() => client.hasAck(id))
    }
  }

  link(a: NodeId, b: NodeId): void {
    const link = new Link(this.time, this.node(a), this.node(b))
    for (const [node, other] of [
      [link.a, link.b],
      [link.b, link.a],
    ] as const) {
      node.links.set(other.name, link)
      node.process.enter(() => node.greet(other.name))
    }
  }

  /** Breaks the link. Data in transit is lost, and both nodes notice it a moment later. */
  cut(a: NodeId, b: NodeId): void {
    const link = this.node(a).links.get(b)
    if (!link) return
    link.up = false
    for (const [node, other] of [
      [link.a, link.b],
      [link.b, link.a],
    ] as const) {
      node.links.delete(other.name)
      node.process.enter(() => node.forwarding.unlinked(other.name))
    }
  }

  /** Crashes a node. The others notice it immediately. */
  crash(name: NodeId, how: 'kill' | 'power' = 'kill'): void {
    const node = this.node(name)
    for (const other of [...node.links.keys()]) {
      this.cut(name, other)
      this.node(other).forwarding.setAlive(name, false)
    }
    node.crash(how)
  }

  restart(name: NodeId): void {
    this.node(name).start()
    for (const other of this.nodes.values()) if (other.name !== name && other.isUp) this.link(name, other.name)
    this.run(50)
  }

  run(ms: number): void {
    const untilMs = this.time.now() + ms
    while (this.time.nextMs <= untilMs) this.time.step()
    this.time.stall(Math.max(0, untilMs - this.time.now()))
  }

  until(done: () => boolean, mostMs = 20_000): void {
    const untilMs = this.time.now() + mostMs
    while (!done() && this.time.nextMs <= untilMs) this.time.step()
    expect(done(), `it should have happened: ${done.toString()}`).toBe(true)
  }

  /** Checks that the ledgers of all nodes balance, and that nothing waits forever. */
  audit(): void {
    this.run(5000)
    for (const { broker, forwarding, isUp, name } of this.nodes.values()) {
      if (!isUp) continue
      const { published, unmatched, matched, refused, copies, delivered, undelivered } = broker.ledger
      const sent = forwarding.ledger
      let waiting = 0
      for (const outgoing of forwarding.nodes()) waiting += outgoing.pending
      expect({ name, published, copies, sent: sent.copies }).toEqual({
        name,
        published: unmatched + matched + refused,
        copies: delivered + broker.pending + undelivered,
        sent: sent.delivered + waiting + sent.lostTotal,
      })
    }
  }
}

class Link {
  up = true
  congested = false
  #lastMs = 0

  constructor(
    readonly time: SimulatedClock,
    readonly a: Node,
    readonly b: Node,
  ) {}

  send(from: Node, type: number, bytes: Buffer): void {
    const to = from === this.a ? this.b : this.a
    this.#lastMs = Math.max(this.#lastMs + 1e-6, this.time.now() + linkMs)
    this.time.at(this.#lastMs, () => {
      to.process.enter(() => {
        if (this.up) to.forwarding.frame(from.name, type, new RecordReader().over(bytes, 0, bytes.length))
      })
    })
  }
}

export class Node implements Peers {
  readonly self: NodeId
  process!: Process
  broker!: FleetBroker
  forwarding!: Forwarding
  interest!: RemoteSubscriptions<NodeQueue>
  isUp = false
  readonly links = new Map<NodeId, Link>()
  /** The routing tables of this node and of the others. */
  readonly table = new Map<string, number>()
  readonly #writer = new RecordWriter()
  #to: Link | undefined
  #type = 0
  #disk: SimDisk
  #starts = 0

  constructor(
    readonly name: NodeId,
    readonly network: ForwardingNetwork,
  ) {
    this.self = name
    const { time, random } = network
    this.process = new Process(time, 0)
    this.#disk = new SimDisk(random.fork(name.charCodeAt(0)), this.#later())
  }

  start(): void {
    const { habits } = this.network
    this.isUp = true
    const topics = new TopicTable()
    const { store, recovered } = habits.stores === 'disk' ? this.#open(topics) : memory()
    const clock = this.process
    const { rows } = clusterTables(store).peerValues
    this.interest = new RemoteSubscriptions<NodeQueue>([1, 2], ({ node }) => rows.keysOf(node))
    this.table.clear()
    const own = new LocalSubscriptions({
      get: (key) => this.table.get(key) ?? 0,
      set: (key, value) => this.#tell(key, value),
    })
    this.forwarding = new Forwarding({
      deliverToMoved: () => 0,
      deliverToReturned: () => undefined,
      keepForLost: () => false,
      keepOrphan: () => 0,
      keepsRemoved: () => false,
      peers: this,
      clock,
      store,
      storedTables: clusterTables(store),
      topics,
      subscriptions: this.interest,
      isLinkedToAll: () => true,
      barrierLsn: () => 0,
      exportedAt: () => 0,
      incarnation: Date.UTC(2025, 0) + ++this.#starts,
      settings: { handoffMessages: habits.handoffMessages, handoffBytes: 1e9, handoffAfterMs: 2000 },
    })
    const { forwarding } = this
    const cluster: Cluster = {
      ...alone,
      alone: false,
      forwarding,
      setBroker: (broker) => void (forwarding.broker = broker),
      *restore(sessions) {
        yield forwarding.restore(sessions)
      },
      subscriptionChanged: (session, filter, present) => own.changed(filter, session.persistent, present),
      persistenceChanged: (session) => own.persistence(session),
      sessionBarrier: () => undefined,
      subscribeBarrier: () => this.#barrier(),
      forward: (message, durability, local, handling) => forwarding.forward(message, durability, local, handling),
    }
    this.broker = new FleetBroker({
      host: { clock, random: this.network.random.fork(3), log: silent },
      limits: { ...simulatedLimits, ...habits.limits },
      store,
      topics,
      cluster,
      hooks: {},
      observer: {},
      version: 'test',
      heapBytes: () => 0,
    })
    this.broker.restore(recovered)
  }

  crash(how: 'kill' | 'power'): void {
    const { time, random } = this.network
    this.isUp = false
    this.process.kill()
    this.process = new Process(time, time.now() - 5)
    const later = this.#later()
    this.#disk = how === 'power' ? this.#disk.crash(random, later) : this.#disk.kill(random, later)
  }

  greet(other: NodeId): void {
    const { table } = this.network.node(other)
    this.forwarding.linked(other)
    for (const [key, value] of table) this.learn(other, key, value)
  }

  /** Applies a change of another node's table. */
  learn(node: NodeId, key: string, value: number): void {
    this.interest.changed(this.forwarding.queueTo(node), key, value)
  }

  // The interface `Peers`.

  linked(): Iterable<NodeId> {
    return this.links.keys()
  }

  version(): number {
    return wireVersions.newest
  }

  begin(to: NodeId, type: FrameType): RecordWriter | undefined {
    expect(this.#to, 'one frame at a time').toBe(undefined)
    const link = this.links.get(to)
    if (!link) return undefined
    this.#to = link
    this.#type = type
    this.#writer.clear()
    return this.#writer
  }

  end(): void {
    const link = this.#to!
    this.#to = undefined
    link.send(this, this.#type, Buffer.from(this.#writer.view()))
  }

  congested(to: NodeId): boolean {
    return this.links.get(to)?.congested ?? false
  }

  #tell(key: string, value: number): void {
    if (value === 0) this.table.delete(key)
    else this.table.set(key, value)
    for (const [other, link] of this.links)
      this.network.time.after(linkMs, () => {
        const node = this.network.node(other)
        node.process.enter(() => {
          if (link.up) node.learn(this.name, key, this.table.get(key) ?? 0)
        })
      })
  }

  #barrier(): RemoteAckCounter {
    const wait = new RemoteAckCounter()
    wait.hold()
    this.network.time.after(linkMs * 2, () => this.process.enter(() => wait.release()))
    return wait
  }

  #later(): (run: () => void) => void {
    const { time, habits } = this.network
    const { process } = this
    return (run) => void time.after(habits?.syncMs ?? 1, () => process.enter(run))
  }

  #open(topics: TopicTable): { store: Store; recovered: Recovered } {
    return openDiskStore({
      disk: this.#disk,
      clock: this.process,
      log: silent,
      storeId: this.name.charCodeAt(0),
      topics,
      reserveBytes: 0,
      segmentBytes: 256 * 1024,
      checkpointBytes: 64 * 1024,
    })
  }
}

function memory(): { store: Store; recovered: Recovered } {
  return { store: new MemoryStore(), recovered: { sessions: [], retained: [] } }
}
