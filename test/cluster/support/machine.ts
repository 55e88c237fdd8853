import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { ClusterNode, defaultClusterSettings } from '../../../src/cluster/cluster.ts'
import type { NodeId } from '../../../src/cluster/transport/peers.ts'
import type { Log, ByteStream, StreamEvents } from '../../../src/base/host.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { openDiskStore } from '../../../src/store/disk-store.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import type { Recovered, Store } from '../../../src/store/port.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { type Listeners, NodeAssembly, type NodeHost, storedPartsOf } from '../../../src/node/assembly.ts'
import type { Config } from '../../../src/node/config/config.ts'
import type { Sequence } from '../../../src/node/sequence.ts'
import { SimDisk } from '../../sim/disk.ts'
import { Process } from '../../sim/process.ts'
import { assemblies, configOf, SimulatedListeners, simulateSequence, skipPasswords } from './node.ts'
import { PeerStream } from './peer.ts'
import type { TestCluster, LogLine } from './test-cluster.ts'

const handshakeMs = 5000

const hasher = { ...blockingHasher, close: () => Promise.resolve() }

type MachineParts = Pick<NodeHost<Listeners>, 'store' | 'replication' | 'standIn'> & {
  topics: TopicTable
  cluster?: ClusterNode | undefined
}

/** A node of the cluster, with its disk and clock. */
export class Machine {
  process: Process
  broker!: FleetBroker
  cluster!: ClusterNode
  store!: Store
  isUp = false
  ready = false
  readonly log: LogLine[] = []
  readonly address: string
  #disk: SimDisk
  #skewMs: number

  constructor(
    readonly name: NodeId,
    readonly testCluster: TestCluster,
    readonly join: readonly NodeId[],
  ) {
    this.address = `${name}:7001`
    this.#skewMs =
      testCluster.options.skewMs === undefined
        ? 0
        : testCluster.random.fork(name.charCodeAt(0)).between(0, testCluster.options.skewMs)
    this.process = new Process(testCluster.time, 0, this.#skewMs)
    this.#disk = new SimDisk(testCluster.random.fork(name.charCodeAt(0)), this.later())
  }

  get disk(): SimDisk {
    return this.#disk
  }

  protected configFor(store: Store): Config {
    const { options } = this.testCluster
    return options.configOf?.(this.name) ?? configOf(options, store.highestDurability)
  }

  start(): void {
    const { options } = this.testCluster
    const topics = new TopicTable()
    const { store, ...opened } = options.stores === 'memory' ? memory() : this.#open(topics)
    const recovered = { ...opened.recovered, sessions: [...opened.recovered.sessions] }
    this.store = store
    const random = this.testCluster.random.fork(1000 + this.testCluster.starts++)
    const host = { clock: this.process, random, log: this.logger() }
    this.cluster = new ClusterNode({
      node: this.name,
      clusterId: 'city',
      address: this.address,
      join: this.join.map((name) => `${name}:7001`),
      certifiedNodes: options.certifiedNodes,
      host,
      store,
      recovered,
      topics,
      net: { dial: (address, opened, failed) => this.dial(address, opened, failed) },
      settings: { ...defaultClusterSettings, ...options.settings },
      clientAddress: `${this.name}.example:1883`,
      ...(options.creditBytes !== undefined && { limits: { creditBytes: options.creditBytes } }),
    })
    const node = this.assemble(this.configFor(store), { cluster: this.cluster, store, topics })
    this.broker = node.broker
    this.isUp = true
    this.ready = false
    simulateSequence(this.startNode(node, recovered, () => (this.ready = true)))
  }

  /** Starts the broker without a cluster. */
  startAlone(): void {
    const topics = new TopicTable()
    const { store, recovered } = this.#open(topics)
    const node = this.assemble(this.configFor(store), { store, topics })
    this.broker = node.broker
    simulateSequence(this.startNode(node, recovered))
  }

  /** @param clock a stand-in has its own */
  protected assemble(config: Config, { cluster, ...parts }: MachineParts, clock = this.process): NodeAssembly {
    const { options, random, starts } = this.testCluster
    const host = { clock, random: random.fork(2000 + starts), log: this.logger() }
    const node = new NodeAssembly<Listeners>(config, {
      ...parts,
      ...storedPartsOf(config, host, parts.store, options.loadOutputs?.(config, this) ?? []),
      hostOf: () => host,
      cluster: cluster && { node: cluster, close: () => cluster.stop() },
      listenersOf: (broker) => new SimulatedListeners(broker),
      hasher,
      hooks: options.hooks ?? {},
      observer: {},
      heapBytes: () => 0,
      memoryGauge: options.gaugeOf?.(this.name),
    })
    assemblies.set(node.broker, node)
    skipPasswords(node, options.logIns === true)
    if (parts.standIn) options.withStandIn?.(node.broker, this)
    else options.withBroker?.(node.broker, this)
    return node
  }

  protected *startNode(node: NodeAssembly, recovered: Recovered, ready?: () => void): Sequence {
    node.broker.restore(recovered)
    yield* node.start()
    ready?.()
    yield* node.finishStart()
  }

  crash(how: 'kill' | 'power'): void {
    const { time, random } = this.testCluster
    this.isUp = false
    this.process.kill()
    // The monotonic clock restarts at 0.
    this.process = new Process(time, time.now() - 5, this.#skewMs)
    const later = this.later()
    this.#disk = how === 'power' ? this.#disk.crash(random, later) : this.#disk.kill(random, later)
  }

  /** Sets the wall clock of this machine, also for later processes. */
  stepClock(byMs: number): void {
    this.#skewMs += byMs
    this.process.stepWall(byMs)
  }

  /** Reads the disk of a stopped node. */
  inspect(look: (found: Recovered, store: Store) => void): void {
    const { recovered, store } = this.#open(new TopicTable())
    look(recovered, store)
    this.crash('kill')
  }

  /** Copies the disk during a restart. @returns stops the node, and gives it the copy */
  backUp(
    restart = (): void => (this.testCluster.crash(this.name), void this.testCluster.restart(this.name)),
  ): (mark?: string) => void {
    const before = this.#disk
    restart()
    return (mark = '') => {
      this.testCluster.crash(this.name)
      this.#disk = before.kill(this.testCluster.random, this.later())
      this.#disk.put('restored', Buffer.from(mark))
    }
  }

  /** Replaces the disk by a copy of one whose process has ended. */
  copyDisk(from: SimDisk): void {
    this.#disk = from.kill(this.testCluster.random, this.later())
  }

  /** Replaces the disk by an empty one. */
  replaceDisk(): void {
    this.#disk = new SimDisk(this.testCluster.random.fork(this.name.charCodeAt(0)), this.later())
  }

  protected dial(
    address: string,
    opened: (stream: ByteStream, node: string) => StreamEvents,
    failed: (fault: Error & { code?: string }) => void,
  ): void {
    const { testCluster, process } = this
    const to = [...testCluster.machines.values()].find((machine) => machine.address === address)
    const fail = (code: string) =>
      process.enter(() => failed(Object.assign(new Error('nobody is there, or answers'), { code })))
    testCluster.time.after(testCluster.latencyMs() * 2, () => {
      if (to === undefined || testCluster.apart(this.name, to.name))
        return testCluster.time.after(1000, () => fail('ETIMEDOUT'))
      if (!to.isUp || testCluster.rejected.has(to.name) || testCluster.rejected.has(this.name))
        return fail('ECONNREFUSED')
      let isOver = false
      const giveUp = testCluster.time.after(handshakeMs, () => {
        isOver = true
        fail('ETIMEDOUT')
      })
      // A handshake needs both processes, so it does not complete while one of them is stopped.
      to.process.enter(() => {
        giveUp()
        if (isOver || this.process !== process) return
        const [near, far] = [
          new PeerStream(to.name, this, process, testCluster),
          new PeerStream(this.name, to, to.process, testCluster),
        ]
        near.other = far
        far.other = near
        testCluster.ends.push(near, far)
        far.events = to.cluster.links.accept(far, this.name)
        near.process.enter(() => (near.events = opened(near, to.name)))
      })
    })
  }

  protected logger(): Log {
    const at = (level: string) => (fields: object, message: string) => {
      const line = { level, message, fields }
      this.log.push(line)
      this.testCluster.options.logged?.(line, this)
    }
    return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') }
  }

  protected later(process = this.process): (run: () => void) => void {
    const { testCluster } = this
    return (run) => void testCluster.time.after(testCluster.syncMs(this.name), () => process.enter(run))
  }

  #open(topics: TopicTable): { store: Store; recovered: Recovered } {
    return openDiskStore({
      disk: this.#disk,
      clock: this.process,
      log: this.logger(),
      storeId: this.testCluster.options.storeId ?? this.name.charCodeAt(0),
      topics,
      reserveBytes: 0,
      segmentBytes: 256 * 1024,
      checkpointBytes: 64 * 1024,
      ...this.testCluster.options.keeps,
    })
  }
}

function memory(): { store: Store; recovered: Recovered } {
  return { store: new MemoryStore(), recovered: { sessions: [], retained: [] } }
}
