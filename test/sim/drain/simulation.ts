import assert from 'node:assert/strict'
import type { Machine } from '../../cluster/support/machine.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { SimulationRandom } from '../random.ts'
import { ClusterFaults } from './faults.ts'
import { createOutputs, destinations, Workload } from './workload.ts'

const hourMs = 3_600_000
/** A step while a node is down counts as downtime, so the steps are much shorter than these limits. */
const limits = { deduplicationSeconds: 7 * 86_400, transactionSeconds: 86_400 }
/** The last one sets the clock to 1970. */
const clockErrorsMs = [0, 5000, hourMs, -hourMs, -1_700_000_000_000]

/** Three nodes with all kinds of state. They crash, are drained or evicted, and are replaced. */
export class DrainSimulation {
  readonly #random: SimulationRandom
  readonly #cluster: TestCluster
  readonly #workload: Workload
  readonly #print: ((line: string) => void) | undefined
  readonly #faults: ClusterFaults

  constructor(seed: number, print?: (line: string) => void) {
    const random = (this.#random = new SimulationRandom(seed).fork(9))
    const outputs = createOutputs()
    const options: TestClusterOptions = {
      destinations,
      limits,
      joinsAll: true,
      skewMs: random.pick([0, 3000]),
      withBroker: outputs.attach,
      keeps: { segmentBytes: 16_384, checkpointBytes: random.pick([4096, 65_536]), cacheBytes: 8192 },
      networkConditions: { latencyMs: [1, 5], syncMs: [1, random.pick([2, 20])], spikeProbability: 0.01 },
      logged: ({ level, message, fields }, { name }) =>
        level !== 'debug' && print?.(`  ${name}: ${message} ${JSON.stringify(fields)}`),
    }
    this.#print = print
    this.#cluster = new TestCluster(['a', 'b', 'c'], options, seed)
    this.#workload = new Workload(this.#cluster, random, outputs)
    this.#faults = new ClusterFaults(this.#cluster, random, {
      clockErrorsMs,
      crashed: (node) => this.#workload.crashed(node),
      log: (line) => this.#log(line),
    })
  }

  /** @returns the number of acknowledged messages @throws when a guarantee is broken */
  run(): number {
    this.#cluster.run(5000)
    for (let round = 0; round < 3; round++) {
      this.#steps(15)
      this.#faults.drain(this.#random.pick(this.#machines))
      this.#steps(10)
      this.#quiet()
      if (this.#random.chance(0.4)) this.#evict(this.#random.pick(this.#machines))
    }
    // Each seed has at least one complete drain.
    this.#quiet()
    this.#faults.drain(this.#random.pick(this.#machines))
    this.#quiet()
    assert(this.#faults.drains > 0, 'no drain has succeeded')
    this.#check()
    return this.#workload.accepted.size
  }

  get #machines(): Machine[] {
    return this.#faults.machines
  }

  #steps(count: number): void {
    for (; count > 0; count--) {
      this.#work()
      this.#workload.disturbOutputs(false)
      this.#faults.disturb(this.#random.pick(this.#machines))
      this.#cluster.run(this.#random.below(this.#random.pick([10, 50, 200, 1000])))
      this.#workload.checkSoFar()
    }
  }

  #work(): void {
    const { serving } = this.#faults
    if (serving.length === 0) return
    this.#workload.consume(this.#random.pick(serving))
    this.#workload.produce(this.#random.pick(serving))
    this.#cluster.run(this.#random.below(60))
  }

  /** The node fails for good. The others go on accepting messages before and after its eviction. */
  #evict(machine: Machine): void {
    const { name } = machine
    const cluster = this.#cluster
    this.#log(`${name} fails for good`)
    // A delayed message may have been published a moment ago.
    cluster.until(() => [...machine.cluster.forwarding.nodes()].every(({ pending }) => pending === 0))
    const stored = Object.entries(this.#workload.destroy(machine)).filter(([, count]) => count > 0)
    const listed = machine.cluster.inventory.of(name).map(({ kind, name, count }) => [name ?? kind, count] as const)
    for (const [key, count] of stored) assert.equal(new Map(listed).get(key), count, `the inventory of ${key}`)
    this.#faults.crash(name, 'power')
    cluster.machines.delete(name)
    const operator = this.#random.pick(this.#machines).cluster
    // The third node learns of the eviction late.
    if (this.#random.chance(0.4)) cluster.partition([operator.node], [...cluster.machines.keys()])
    for (let count = 0; count < 3; count++) this.#work()
    cluster.until(() => operator.membership.state(name) === 'dead', 60_000)
    this.#log(`evict ${name}`)
    operator.evict(name)
    if (cluster.isCut) cluster.run(this.#random.below(12_000))
    for (let count = 0; count < 3; count++) this.#work()
    this.#faults.replace(name)
    this.#quiet()
  }

  /** Repairs everything, lets a drain end, and waits until nothing is in transit. */
  #quiet(): void {
    const cluster = this.#cluster
    this.#faults.repair()
    // Acknowledgements that a fault has interrupted are repeated first.
    this.#workload.consume(this.#machines[0]!)
    cluster.run(4000)
    this.#workload.quiet(this.#random.pick(this.#machines), () => cluster.run(2000))
    this.#workload.checkSoFar()
  }

  #check(): void {
    const cluster = this.#cluster
    this.#log('check')
    this.#workload.disturbOutputs(true)
    cluster.time.setMs = Math.max(...clockErrorsMs)
    this.#workload.finish(this.#machines[0]!)
    const isPending = (): boolean => this.#machines.some(({ broker }) => broker.parts.delayed.size > 0)
    for (let seconds = 0; seconds < 3 || (seconds < 90 && (isPending() || this.#workload.problem())); seconds++) {
      this.#workload.consume(this.#random.pick(this.#machines), true)
      cluster.run(1000)
    }
    cluster.run(1000)
    this.#workload.checkSoFar()
    const problem = this.#workload.problem()
    assert(problem === undefined, problem)
  }

  #log(line: string): void {
    this.#print?.(`${Math.floor(this.#cluster.time.now())} ${line}`)
  }
}
