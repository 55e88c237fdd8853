import assert from 'node:assert/strict'
import type { NodeAssembly } from '../../../src/node/assembly.ts'
import type { Sequence } from '../../../src/node/sequence.ts'
import type { Recovered } from '../../../src/store/port.ts'
import { Machine } from '../../cluster/support/machine.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { ClusterFaults } from '../drain/faults.ts'
import { SimulationRandom } from '../random.ts'
import type { ConnectingDevice, Surroundings } from './connecting-device.ts'

/** After a repair, the nodes have exchanged what they have missed within this time. */
const catchUpMs = 5000

/** A broker without a cluster. */
class SingleMachine extends Machine {
  override start(): void {
    this.isUp = true
    this.ready = false
    this.startAlone()
  }

  protected override startNode(node: NodeAssembly, recovered: Recovered): Sequence {
    return super.startNode(node, recovered, () => (this.ready = true))
  }
}

/** One broker that crashes, or three nodes that are also partitioned and drained. */
export class Site implements Surroundings {
  readonly random: SimulationRandom
  readonly cluster: TestCluster
  /** Since this simulated time, there was no fault and no effect of one. */
  calmSinceMs = 0
  readonly #faults: ClusterFaults | undefined
  readonly #print: ((line: string) => void) | undefined

  constructor(
    seed: number,
    readonly nodes: 1 | 3,
    print?: (line: string) => void,
  ) {
    const random = (this.random = new SimulationRandom(seed).fork(9))
    const options: TestClusterOptions = {
      logIns: true,
      joinsAll: true,
      skewMs: nodes === 1 ? 0 : random.pick([0, 3000]),
      keeps: { segmentBytes: 16_384, checkpointBytes: random.pick([4096, 65_536]), cacheBytes: 8192 },
      networkConditions: { latencyMs: [1, 5], syncMs: [1, random.pick([2, 20])], spikeProbability: 0.01 },
      logged: ({ level, message, fields }, { name }) =>
        level !== 'debug' && print?.(`  ${name}: ${message} ${JSON.stringify(fields)}`),
    }
    this.#print = print
    const cluster = (this.cluster = new TestCluster(nodes === 1 ? [] : ['a', 'b', 'c'], options, seed))
    this.log(`the site has ${nodes} nodes, whose clocks differ by up to ${options.skewMs} ms`)
    if (nodes === 3) this.#faults = new ClusterFaults(cluster, random, { clockErrorsMs: [], log: this.log })
    else cluster.machines.set('a', new SingleMachine('a', cluster, []))
    this.#startAll()
  }

  get nowMs(): number {
    return this.cluster.time.now()
  }

  get hasFaults(): boolean {
    return this.calmSinceMs === Infinity
  }

  get running(): Machine[] {
    return [...this.cluster.machines.values()].filter(({ isUp, ready }) => isUp && ready)
  }

  get serving(): Machine[] {
    return this.#faults?.serving ?? this.running
  }

  readonly log = (line: string): void => this.#print?.(`${Math.floor(this.nowMs)} ${line}`)

  /** Connects the devices, and waits until all nodes list them. */
  introduce(devices: readonly ConnectingDevice[]): void {
    this.connect(devices)
    const isListed = ({ broker }: Machine): boolean => listOf(broker).length >= devices.length
    for (let ms = 0; !devices.every((one) => one.isSubscribed) || !this.running.every(isListed); ms += 1000) {
      assert(ms < 30_000, 'the nodes do not list all devices')
      this.cluster.run(1000)
    }
  }

  /** Connects those devices that have no connection. */
  connect(devices: readonly ConnectingDevice[], probability = 1): void {
    const { serving, random } = this
    for (const device of devices)
      if (serving.length > 0 && !device.isOpen && random.chance(probability)) device.connect(random.pick(serving))
  }

  beginFaults(): void {
    this.calmSinceMs = Infinity
  }

  /** Cuts one of three nodes off, and gives all the time to notice it. */
  split(): void {
    const { cluster } = this
    const names = [...cluster.machines.keys()]
    const cutOff = names.splice(this.random.below(names.length), 1)
    this.log(`partition ${cutOff.join()}`)
    cluster.partition(cutOff, names)
    cluster.run(15_000)
  }

  /** May cause a fault, or end one. */
  disturb(): void {
    const { random, cluster } = this
    if (!this.hasFaults) return
    const machine = random.pick([...cluster.machines.values()])
    if (this.#faults === undefined) {
      if (!machine.isUp) this.#startAll()
      else if (random.chance(0.15)) this.#crash(machine, random.pick(['kill', 'power'] as const))
    } else if (random.chance(0.02)) this.#faults.drain(machine)
    else this.#faults.disturb(machine)
  }

  /** May cut the power of a node before it has stored what it has just done. */
  threaten(machine: Machine): void {
    if (this.hasFaults && this.random.chance(0.1)) machine.process.endOfTurn(() => this.#crash(machine, 'power'))
  }

  repair(): void {
    if (!this.hasFaults) return
    this.calmSinceMs = Number.MAX_VALUE
    this.cluster.run(1)
    if (this.#faults) this.#faults.repair()
    else this.#startAll()
    this.calmSinceMs = this.nowMs + catchUpMs
  }

  #crash({ name }: Machine, how: 'kill' | 'power'): void {
    this.log(`${how} ${name}`)
    ;(this.#faults ?? this.cluster).crash(name, how)
  }

  #startAll(): void {
    const { cluster } = this
    for (const { name, isUp } of cluster.machines.values()) if (!isUp) cluster.restart(name)
    cluster.until(() => this.running.length === this.nodes)
  }
}
