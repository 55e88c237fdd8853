import assert from 'node:assert/strict'
import type { Machine } from '../../cluster/support/machine.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { kafkaOf } from '../../protocols/kafka/support/client.ts'
import { SimulationRandom } from '../random.ts'
import { eventually, type WorkloadClass } from './workload.ts'

/** Three nodes with partitioned streams. They crash, lose their links, and are drained and replaced while clients use them. */
export class KafkaSimulation {
  readonly random: SimulationRandom
  readonly cluster: TestCluster
  readonly #print: ((line: string) => void) | undefined
  readonly #Workload: WorkloadClass
  readonly #names = ['d', 'e', 'f']
  readonly #errors: string[] = []
  #draining: Machine | undefined = undefined

  constructor(Workload: WorkloadClass, seed: number, print?: (line: string) => void) {
    const random = (this.random = new SimulationRandom(seed).fork(9))
    const options: TestClusterOptions = {
      destinations: Workload.destinations,
      joinsAll: true,
      skewMs: random.pick([0, 3000, 600_000]),
      withBroker: kafkaOf,
      keeps: { segmentBytes: 16_384, checkpointBytes: random.pick([4096, 65_536]), cacheBytes: 8192 },
      networkConditions: { latencyMs: [1, 5], syncMs: [1, random.pick([2, 20])], spikeProbability: 0.01 },
      logged: ({ level, message, fields }, { name }) => {
        if (level === 'error' && 'err' in fields) this.#errors.push(`${name}: ${message}: ${String(fields.err)}`)
        if (level !== 'debug') print?.(`  ${name}: ${message} ${JSON.stringify(fields)}`)
      },
    }
    this.#Workload = Workload
    this.#print = print
    this.cluster = new TestCluster(['a', 'b', 'c'], options, seed)
  }

  /** @returns the number of confirmed records @throws when a guarantee is broken */
  run(): number {
    const { cluster, random } = this
    cluster.run(random.pick([0, 5000]))
    const workload = new this.#Workload(cluster, random, (line) => this.log(line))
    for (let round = 0; round < 2; round++) {
      this.#disturb(8, 3000)
      this.#repair()
      this.#drain(random.pick(this.#machines))
      this.#disturb(random.pick([0, 6]), 300)
      this.#repair()
    }
    const confirmed = workload.finish()
    assert.deepEqual(this.#errors, [])
    return confirmed
  }

  log(line: string): void {
    this.#print?.(`${Math.floor(this.cluster.time.now())} ${line}`)
  }

  get #machines(): Machine[] {
    return [...this.cluster.machines.values()]
  }

  #disturb(count: number, maxPauseMs: number): void {
    const { cluster, random } = this
    for (; count > 0; count--) {
      // Batches of three or four records then bypass the tail.
      for (const machine of this.#machines)
        for (const { destination } of machine.broker.destinations.hosted.values())
          Object.assign(destination.tailLimit, { offsets: 8 })
      cluster.run(random.below(random.pick([100, maxPauseMs])))
      const { name, isUp, broker } = random.pick(this.#machines)
      const others = [...cluster.machines.keys()].filter((node) => node !== name)
      const actions = {
        kill: () => this.#crash(name, 'kill'),
        power: () => this.#crash(name, 'power'),
        partition: () => {
          cluster.partition([name], others.slice(random.below(2)))
          cluster.run(random.pick([0, 15_000]))
        },
        unlink: () => others.forEach((other) => cluster.breakLinks(name, other)),
        heal: () => cluster.heal(),
        rebalance: () => broker.destinations.partitions.rebalance(),
      }
      const [what, act] = random.pick(Object.entries(actions))
      this.log(`${isUp ? what : 'restart'} ${name}`)
      if (isUp) act()
      else cluster.restart(name)
    }
  }

  #crash(node: string, how: 'kill' | 'power'): void {
    if (this.#draining?.name === node) this.#draining = undefined
    this.cluster.crash(node, how)
  }

  #drain(machine: Machine): void {
    const { name, cluster: node } = machine
    const { machines, time } = this.cluster
    this.log(`drain ${name}`)
    const isBegun = node.drain(1000, (report) => {
      this.log(`drained ${name}: ${JSON.stringify(report)}`)
      if (report.done) node.leave()
      time.after(200, () => {
        if (this.#draining !== machine || machine.cluster !== node) return
        // A restart cancels a drain that has failed.
        this.#crash(name, 'power')
        if (!report.done || this.#machines.some((one) => one.isUp && one.cluster.isMember(name))) return
        machines.delete(name)
        this.log(`${this.cluster.add(this.#names.shift()!, [...machines.keys()]).name} replaces ${name}`)
      })
    })
    if (isBegun) this.#draining = machine
  }

  #repair(): void {
    const { cluster } = this
    this.log('repair')
    cluster.heal()
    const isRepaired = eventually(cluster, () => {
      for (const { name, isUp } of this.#machines) if (!isUp) cluster.restart(name)
      // Nodes that crash just after a leave may forget it.
      for (const { cluster: node } of this.#machines)
        for (const gone of [...node.nodes.all()])
          if (!cluster.machines.has(gone) && !node.membership.isAlive(gone)) node.evict(gone)
      const isWhole = ({ ready, cluster: node }: Machine): boolean =>
        ready && [...node.reachable()].length === 2 && [...node.nodes.all()].every((one) => cluster.machines.has(one))
      return !this.#draining && this.#machines.every(isWhole)
    })
    assert(isRepaired, 'the cluster does not recover')
    cluster.run(3000)
  }
}
