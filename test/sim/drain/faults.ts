import assert from 'node:assert/strict'
import type { Machine } from '../../cluster/support/machine.ts'
import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import type { SimulationRandom } from '../random.ts'

interface FaultOptions {
  /** The values that a step of the wall clocks can give their error. Empty: the clocks are not stepped. */
  readonly clockErrorsMs: readonly number[]
  /** Called before a node crashes. */
  readonly crashed?: (node: string) => void
  readonly log: (line: string) => void
}

/** Crashes, partitions, drains and replacements in a cluster of three nodes. */
export class ClusterFaults {
  /** The number of complete drains. */
  drains = 0
  readonly #cluster: TestCluster
  readonly #random: SimulationRandom
  readonly #options: FaultOptions
  readonly #draining = new Set<string>()
  readonly #names = 'defghijklmnopqrstuvwxyz'.split('')

  constructor(cluster: TestCluster, random: SimulationRandom, options: FaultOptions) {
    this.#cluster = cluster
    this.#random = random
    this.#options = options
  }

  get machines(): Machine[] {
    return [...this.#cluster.machines.values()]
  }

  get serving(): Machine[] {
    return this.machines.filter(({ isUp, ready, cluster }) => isUp && ready && !cluster.draining)
  }

  disturb({ name, isUp }: Machine): void {
    const cluster = this.#cluster
    const { clockErrorsMs, log } = this.#options
    const others = [...cluster.machines.keys()].filter((node) => node !== name)
    const actions = {
      nothing: [8, () => {}],
      kill: [1, () => this.crash(name, 'kill')],
      power: [2, () => this.crash(name, 'power')],
      partition: [1, () => cluster.partition([name], others)],
      unlink: [2, () => others.forEach((other) => cluster.breakLinks(name, other))],
      heal: [3, () => cluster.heal()],
      'step the clock': [
        clockErrorsMs.length > 0 ? 2 : 0,
        () => (cluster.time.setMs = this.#random.pick(clockErrorsMs)),
      ],
    } as const
    const [what, act] = this.#random.weighted(
      Object.entries(actions).map(([key, [weight, run]]) => [weight, [key, run]] as const),
    )
    log(`${isUp ? what : 'restart'} ${name}`)
    if (isUp) act()
    else cluster.restart(name)
  }

  crash(node: string, how: 'kill' | 'power'): void {
    this.#draining.delete(node)
    this.#options.crashed?.(node)
    this.#cluster.crash(node, how)
  }

  drain(machine: Machine): void {
    const { name, cluster, isUp, ready } = machine
    const { log } = this.#options
    if (!isUp || !ready) return
    log(`drain ${name}`)
    const isBegun = cluster.drain(1000, (report) => {
      log(`drained ${name}: ${JSON.stringify(report)}`)
      if (report.done) cluster.leave()
      this.#cluster.time.after(200, () => {
        if (!this.#draining.has(name) || machine.cluster !== cluster) return
        // A restart cancels a drain that has failed.
        this.crash(name, 'power')
        if (!report.done) return
        this.drains++
        if (
          this.#random.chance(0.7) &&
          this.machines.every((one) => !one.isUp || !one.cluster.isMember(name) || one === machine)
        )
          this.replace(name)
      })
    })
    if (isBegun) this.#draining.add(name)
  }

  replace(node: string): void {
    const { machines } = this.#cluster
    machines.delete(node)
    const { name } = this.#cluster.add(this.#names.shift()!, [...machines.keys()])
    this.#options.log(`${name} replaces ${node}`)
  }

  /** Ends all faults, lets the drains end, and waits until all nodes reach each other. */
  repair(): void {
    const cluster = this.#cluster
    this.#options.log('repair')
    cluster.heal()
    const isWhole = ({ ready, cluster: node }: Machine): boolean =>
      ready && [...node.reachable()].length === 2 && [...node.nodes.all()].every((one) => cluster.machines.has(one))
    for (let ms = 0; this.#draining.size > 0 || !this.machines.every((one) => one.isUp && isWhole(one)); ms += 500) {
      assert(ms < 120_000, `the cluster does not recover: ${this.machines.map(viewOf).join('; ')}`)
      for (const { name, isUp } of this.machines) if (!isUp) cluster.restart(name)
      // Nodes that crash just after a leave may forget it.
      for (const { cluster: node } of this.machines)
        for (const gone of [...node.nodes.all()])
          if (!cluster.machines.has(gone) && !node.membership.isAlive(gone)) node.evict(gone)
      cluster.run(500)
    }
  }
}

function viewOf({ name, cluster }: Machine): string {
  return `${name} knows ${[...cluster.nodes.all()].join()} and reaches ${[...cluster.reachable()].join()}`
}
