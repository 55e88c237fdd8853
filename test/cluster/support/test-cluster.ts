import { expect } from 'vitest'
import type { MemoryGauge } from '../../../src/base/host.ts'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { Config } from '../../../src/node/config/config.ts'
import type { LoadedOutput } from '../../../src/outputs/definition.ts'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import type { Limits } from '../../../src/clients/limits/limits.ts'
import type { ClusterNode, ClusterSettings } from '../../../src/cluster/cluster.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { OrderedChannel } from '../../sim/ordered-channel.ts'
import type { StoreSizes } from '../../sim/machine.ts'
import { SimulatedClock } from '../../sim/clock.ts'
import { type SessionOptions, TestClient } from './client.ts'
import type { PeerStream } from './peer.ts'
import { Machine } from './machine.ts'

// Clusters in one thread. Only clock, network and disks are simulated.

export interface TestClusterOptions {
  /** The configuration of a node at each start. It replaces the options that describe one, such as `limits`. */
  readonly configOf?: (node: NodeId) => Config
  /** Gives the outputs of that configuration their simulated targets. */
  readonly loadOutputs?: (config: Config, machine: Machine) => LoadedOutput[]
  /** Measures the memory of a node whose configuration has a memory limit. */
  readonly gaugeOf?: (node: NodeId) => MemoryGauge
  readonly hooks?: Hooks
  readonly stores?: 'disk' | 'memory'
  /** For a store that a real broker has written. */
  readonly storeId?: number
  readonly settings?: Partial<ClusterSettings>
  /** Default: `auto`, because tests read the reason codes of MQTT 5. */
  readonly temporaryRefusals?: Config['temporaryRefusals']
  readonly limits?: Partial<Limits>
  readonly keeping?: Partial<Pick<Config, 'durability' | 'durabilityByTopic' | 'overflow' | 'queueQos0Messages'>>
  /** Whether clients must log in. All log-ins succeed. */
  readonly logIns?: boolean
  /** As `auth.sameClientId: takeover`. */
  readonly takesOver?: boolean
  readonly networkConditions?: NetworkConditions
  /** Bytes that a node can write to a link before the other side reads them. */
  readonly socketBytes?: number
  /** The speed of each link in each direction. Undefined: no limit. */
  readonly bytesPerMs?: number
  /** Maximum bytes of publish frames in transit to a node. */
  readonly creditBytes?: number
  readonly keeps?: StoreSizes & { readonly reserveBytes?: number }
  /** The queues and streams in the configuration of each node. */
  readonly destinations?: Config['destinations']
  readonly presence?: boolean
  readonly formats?: Config['formats']
  /** Maximum difference of the wall clocks. */
  readonly skewMs?: number
  /** Whether each node gets the addresses of all others, not only of the first one. */
  readonly joinsAll?: boolean
  /** The nodes that the cluster directory of each node lists. Undefined: they have no such directory. */
  readonly certifiedNodes?: readonly NodeId[] | undefined
  /** Called for each new broker, before its state is restored. */
  readonly withBroker?: (broker: FleetBroker, machine: Machine) => void
  /** As `withBroker`, for the broker of a stand-in. */
  readonly withStandIn?: (broker: FleetBroker, runner: Machine) => void
  /** Called for all data between nodes. */
  readonly crosses?: (from: NodeId, to: NodeId, bytes: Uint8Array) => void
  /** Called for each log message of the nodes. */
  readonly logged?: (line: LogLine, machine: Machine) => void
}

export interface LogLine {
  readonly level: string
  readonly message: string
  readonly fields: object
}

/** Minimum and maximum durations in ms. Some operations take 20 times as long. */
export interface NetworkConditions {
  readonly latencyMs: readonly [least: number, most: number]
  readonly syncMs: readonly [least: number, most: number]
  readonly spikeProbability: number
}

const defaultConditions: NetworkConditions = { latencyMs: [1, 1], syncMs: [1, 1], spikeProbability: 0 }

/** Machines and the network between them. */
export class TestCluster {
  readonly random: SimulationRandom
  readonly time: SimulatedClock
  readonly machines = new Map<NodeId, Machine>()
  /** Ends of open connections. */
  ends: PeerStream[] = []
  readonly crosses: (from: NodeId, to: NodeId, bytes: Uint8Array) => void
  /** See `reject`. */
  readonly rejected = new Set<NodeId>()
  readonly #cuts = new Set<string>()
  readonly #flaps = new Map<string, number>()
  readonly #networkConditions: NetworkConditions
  readonly #networkRandom: SimulationRandom
  starts = 0

  constructor(
    names: readonly NodeId[],
    readonly options: TestClusterOptions = {},
    seed = 7,
  ) {
    this.random = new SimulationRandom(seed)
    this.time = new SimulatedClock(this.random.fork(1))
    this.#networkConditions = options.networkConditions ?? defaultConditions
    this.#networkRandom = this.random.fork(4)
    this.crosses = options.crosses ?? (() => {})
    for (const name of names) this.add(name, options.joinsAll ? names.filter((other) => other !== name) : undefined)
    this.until(() => names.every((name) => [...this.node(name).reachable()].length === names.length - 1), 10_000)
    this.run(100)
    this.until(() => names.every((name) => !this.node(name).firstJoin.isWaiting))
  }

  /** Adds a node that joins through an existing one. */
  add(name: NodeId, join: readonly NodeId[] = [...this.machines.keys()].slice(0, 1)): Machine {
    const machine = new Machine(name, this, join)
    this.machines.set(name, machine)
    machine.start()
    return machine
  }

  machine(name: NodeId): Machine {
    return this.machines.get(name)!
  }

  node(name: NodeId): ClusterNode {
    return this.machine(name).cluster
  }

  client(node: NodeId, id: string, wanted?: SessionOptions): TestClient {
    const client = this.dial(node, id, wanted)
    this.until(() => client.state === 'connected')
    return client
  }

  /** Like `client`, but does not wait for CONNACK. */
  dial(node: NodeId, id: string, wanted?: SessionOptions): TestClient {
    const { broker, process } = this.machine(node)
    const lane = new OrderedChannel(this.time)
    return new TestClient(id, broker, { later: (run) => lane.send(0, () => process.enter(run)) }, wanted)
  }

  persistentSubscriber(node: NodeId, id: string, filter: string, qos: 0 | 1 | 2 = 2): TestClient {
    const client = this.client(node, id, { clean: false, expirySeconds: 10_000 })
    this.subscribe(client, filter, qos)
    return client
  }

  /** Subscribes, and waits for SUBACK. */
  subscribe(client: TestClient, filter: string, qos: 0 | 1 | 2 = 2): void {
    const id = client.subscribe(filter, qos)
    this.until(() => client.subacks.includes(id))
  }

  /** Publishes messages one by one, each after the acknowledgement of the previous one. */
  publish(client: TestClient, topic: string, texts: readonly string[], qos: 1 | 2 = 1): void {
    for (const text of texts) {
      const id = client.publish(topic, text, qos)
      this.until(() => client.hasAck(id))
    }
  }

  latencyMs(): number {
    return this.#lasts(this.#networkConditions.latencyMs)
  }

  /** @param _node lets a test replace this method to slow down one disk */
  syncMs(_node?: NodeId): number {
    return this.#lasts(this.#networkConditions.syncMs)
  }

  #lasts([least, most]: readonly [number, number]): number {
    const random = this.#networkRandom
    return random.between(least, most) * (random.chance(this.#networkConditions.spikeProbability) ? 20 : 1)
  }

  /** Whether there is a partition. */
  get isCut(): boolean {
    return this.#cuts.size > 0
  }

  /** Whether data from `from` reaches `to`. */
  passes(from: NodeId, to: NodeId): boolean {
    return !this.#cuts.has(`${from} ${to}`)
  }

  apart(a: NodeId, b: NodeId): boolean {
    return !this.passes(a, b) || !this.passes(b, a)
  }

  /** Blocks all data from `from` to `to`. */
  cut(from: NodeId, to: NodeId): void {
    this.#cuts.add(`${from} ${to}`)
    this.flapped(from, to)
  }

  /** Partitions the two sides. */
  partition(left: readonly NodeId[], right: readonly NodeId[]): void {
    for (const a of left)
      for (const b of right) {
        this.cut(a, b)
        this.cut(b, a)
      }
  }

  /** A firewall resets the links of a node, and refuses new ones in both directions. */
  reject(name: NodeId): void {
    this.rejected.add(name)
    for (const other of this.machines.keys()) this.breakLinks(name, other)
  }

  heal(): void {
    this.rejected.clear()
    this.#cuts.clear()
    for (const end of this.ends) end.flow()
  }

  /** Breaks the connections between two nodes. Data in transit is lost. */
  breakLinks(a: NodeId, b: NodeId): void {
    for (const end of this.ends) if (end.owner.name === a && end.other.owner.name === b && !end.over) end.snap()
  }

  /** How often a connection between the two nodes has ended or stalled. */
  flaps(a: NodeId, b: NodeId): number {
    return this.#flaps.get([a, b].sort().join(' ')) ?? 0
  }

  flapped(a: NodeId, b: NodeId): void {
    this.#flaps.set([a, b].sort().join(' '), this.flaps(a, b) + 1)
    this.ends = this.ends.filter((end) => !end.over || !end.other.over)
  }

  /** @param quietly whether the other nodes get no connection errors until the machine is back */
  crash(name: NodeId, how: 'kill' | 'power' = 'kill', quietly = false): void {
    this.machine(name).crash(how)
    for (const end of this.ends) if (end.owner.name === name && !end.over && !quietly) end.break()
  }

  restart(name: NodeId): void {
    const machine = this.machine(name)
    for (const end of this.ends)
      if (end.owner.name === name && !end.over && end.process !== machine.process) end.break()
    machine.start()
  }

  run(ms: number): void {
    const untilMs = this.time.now() + ms
    while (this.time.nextMs <= untilMs) this.time.step()
    this.time.stall(Math.max(0, untilMs - this.time.now()))
  }

  until(done: () => boolean, mostMs = 30_000): void {
    const untilMs = this.time.now() + mostMs
    while (!done() && this.time.nextMs <= untilMs) this.time.step()
    // A call of `expect` costs more than most waits.
    if (!done()) expect.fail(`it should have happened: ${done.toString()}`)
  }

  /** Checks that the ledgers of all nodes balance, and that their routing tables are equal. */
  audit(): void {
    this.run(5000)
    for (const { broker, cluster, isUp, name } of this.machines.values()) {
      if (!isUp) continue
      const { published, unmatched, matched, refused, copies, delivered, undelivered } = broker.ledger
      const sent = cluster.forwarding.ledger
      let waiting = 0
      for (const outgoing of cluster.forwarding.nodes()) waiting += outgoing.pending
      expect({ name, published, copies, sent: sent.copies }).toEqual({
        name,
        published: unmatched + matched + refused,
        copies: delivered + broker.pending + undelivered,
        sent: sent.delivered + waiting + sent.lostTotal,
      })
      for (const other of cluster.reachable()) {
        const { gossip } = this.node(other)
        expect([other, cluster.gossip.replica(other)?.hash]).toEqual([other, gossip.own.hash])
      }
    }
  }
}
