import assert from 'node:assert/strict'
import { leaseMs } from '../../../src/store/replica/replicator.ts'
import { queueDefaults } from '../../../src/destinations/definition.ts'
import type { ReplicaSettings } from '../../../src/store/replica/replicator.ts'
import { WatchedDisk } from '../../../src/store/replica/watched-disk.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import type { DrawnConfiguration } from './configurations.ts'
import { SimulatedDatabase } from './database.ts'
import { Device } from './device.ts'
import { ReplicatedMachine } from './machine.ts'

export const queue = ['$queue/q', { ...queueDefaults, filter: 't/#', ackSeconds: 2, maxDeliveries: 1000 }] as const

const defaults: TestClusterOptions = {
  keeps: { segmentBytes: 16_384, checkpointBytes: 8192, cacheBytes: 8192, reserveBytes: 0 },
  destinations: new Map([queue]),
}

/** One broker or a cluster, its database, and devices that each publish and receive all messages. */
export class Deployment extends TestCluster {
  declare readonly machines: Map<string, ReplicatedMachine>
  readonly database = new SimulatedDatabase(this.time, this.random.fork(5))
  readonly devices = [new Device('x', 't/#', 2), new Device('y', 't/+', 2), new Device('z', '$queue/q', 1)]
  settings: ReplicaSettings = { whenUnreachable: 'reject', timeoutSeconds: 2 }
  /** How long a process is blocked while its stand-in reads the store. */
  standInReadMs = 0
  /** False: the outputs of a stand-in never finish when they are recalled. */
  settlesOutputs = true
  logInOf: DrawnConfiguration['logInOf'] = () => undefined
  print: ((line: string) => void) | undefined = undefined

  constructor(names: readonly string[], options: TestClusterOptions = {}, seed = 1) {
    super([], { ...defaults, ...options }, seed)
    for (const name of names) {
      const others = names.filter((other) => other !== name)
      this.machines.set(name, new ReplicatedMachine(name, this, others))
    }
  }

  override machine(name: string): ReplicatedMachine {
    return this.machines.get(name)!
  }

  /** Starts the machines, and subscribes the devices. */
  begin(): this {
    const machines = [...this.machines.values()]
    for (const machine of machines) if (!machine.isRunning) machine.start()
    this.until(() => machines.every(({ ready }) => ready))
    this.run(4000)
    this.reconnect()
    this.until(() => this.devices.every(({ isSubscribed }) => isSubscribed))
    return this
  }

  /** Starts a machine, and waits until it serves clients or has exited. */
  boot(name: string): ReplicatedMachine {
    const machine = this.machine(name)
    this.restart(name)
    this.until(() => machine.ready || !machine.isRunning, leaseMs.starting + 30_000)
    return machine
  }

  /** The machine fails without closing its connections, and its disk is lost. */
  destroy(name: string): void {
    this.crash(name, 'kill', true)
    this.machine(name).replaceDisk()
  }

  /** The machines that serve clients. */
  get ready(): ReplicatedMachine[] {
    return [...this.machines.values()].filter((machine) => machine.ready)
  }

  reconnect(probability = 1): void {
    const { ready } = this
    for (const device of this.devices) {
      if (!device.isOpen && ready.length > 0 && this.random.chance(probability)) device.connect(this.random.pick(ready))
    }
  }

  /** Publishes, and leaves messages in flight. */
  load(rounds: number): void {
    const { random } = this
    for (let round = 0; round < rounds; round++) {
      for (const device of this.devices) device.publish(random.pick([1, 2, 2] as const), random.pick([10, 200, 2000]))
      this.run(random.below(12))
    }
  }

  get accepted(): string[] {
    return this.devices.flatMap(({ accepted }) => accepted)
  }

  /** Waits until all devices are connected and have all acknowledged messages. @throws if that takes longer */
  deliver(mostMs = 10_000, repair = () => {}): void {
    for (let ms = 0; ms === 0 || (ms < mostMs && this.#problem() !== undefined); ms += 250) {
      repair()
      this.reconnect()
      this.run(250)
    }
    const problem = this.#problem()
    assert(problem === undefined, problem)
  }

  /** The database has little more than the files of the node. */
  checkSize(name: string): void {
    const { files, chunks, published } = this.database.rows.get(name)!
    const localBytes = [...new WatchedDisk(this.machine(name).disk).files.values()].reduce(
      (sum, { size }) => sum + size,
      0,
    )
    const hasOrphans = chunks.some(({ file, commit }) => commit <= published && !files.some(({ id }) => id === file))
    assert(!hasOrphans && this.database.bytesOf(name) < 2 * localBytes + 65_536, 'the database keeps deleted files')
  }

  #problem(): string | undefined {
    for (const { id, isConnected, inFlight, received, commands } of this.devices) {
      if (!isConnected || inFlight.size > 0) return `${id} gets no answer`
      const missing = [...this.accepted, ...commands].find((text) => !received.has(text))
      if (missing !== undefined) return `${missing} is lost for ${id}`
    }
    return undefined
  }
}
