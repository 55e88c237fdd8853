import assert from 'node:assert/strict'
import { amqpOf } from '../../protocols/amqp/support/client.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { ClusterFaults } from '../drain/faults.ts'
import { SimulationRandom } from '../random.ts'
import { Deployment } from '../replica/deployment.ts'
import { SimulatedAmqpClients } from './clients.ts'

// Each simulation returns the number of confirmed messages, and throws when a guarantee is broken.

type Print = ((line: string) => void) | undefined

class Run<Site extends TestCluster> {
  readonly random: SimulationRandom
  readonly site: Site
  readonly clients: SimulatedAmqpClients
  readonly #print: Print
  readonly #errors: string[] = []

  constructor(seed: number, print: Print, create: (options: TestClusterOptions) => Site) {
    const random = (this.random = new SimulationRandom(seed).fork(9))
    this.#print = print
    this.site = create({
      joinsAll: true,
      destinations: new Map(),
      skewMs: random.pick([0, 3000]),
      withBroker: amqpOf,
      keeps: { segmentBytes: 16_384, checkpointBytes: random.pick([4096, 65_536]), cacheBytes: 8192, reserveBytes: 0 },
      networkConditions: { latencyMs: [1, 5], syncMs: [1, random.pick([2, 20])], spikeProbability: 0.01 },
      logged: ({ level, message, fields }, { name }) => {
        if (level === 'error' && 'err' in fields && !message.startsWith('the replica is unreachable'))
          this.#errors.push(`${name}: ${message}: ${String(fields.err)}`)
        if (level !== 'debug') print?.(`  ${name}: ${message} ${JSON.stringify(fields)}`)
      },
    })
    this.clients = new SimulatedAmqpClients(this.site, this.log)
  }

  readonly log = (line: string): void => this.#print?.(`${Math.floor(this.site.time.now())} ${line}`)

  work(): void {
    const { random, site } = this
    // Small tails make segments within a short run.
    for (const { isUp, broker } of site.machines.values())
      if (isUp)
        for (const { destination } of broker.destinations.hosted.values())
          Object.assign(destination.tailLimit, { offsets: 8 })
    this.clients.work(2 + random.below(10), random.pick([10, 30, 60, 200]))
  }

  finish(repair?: () => void): number {
    const confirmed = this.clients.finish(repair)
    // Repeated messages may still be on their way.
    this.clients.work(40, 200)
    this.clients.load.end()
    this.site.run(10_000)
    const temporary = [...this.site.machines.values()].flatMap(({ broker }) =>
      [...broker.destinations.hosted.keys()].filter((address) => address.includes('amq.gen')),
    )
    assert.deepEqual({ errors: this.#errors, temporary }, { errors: [], temporary: [] })
    return confirmed
  }
}

/** One node is killed, and loses power. */
export function simulateCrashes(seed: number, print?: Print): number {
  const run = new Run(seed, print, (options) => new TestCluster(['a'], options, seed))
  const { site, random } = run
  run.clients.declare()
  for (let crashes = 0; crashes < 8; crashes++) {
    for (let count = 1 + random.below(8); count > 0; count--) run.work()
    const how = random.pick(['kill', 'power'] as const)
    run.log(how)
    site.crash('a', how)
    site.run(random.pick([0, 1000]))
    site.restart('a')
  }
  return run.finish()
}

/** Three nodes crash and lose their links, and are drained and replaced, which moves their queues. */
export function simulateCluster(seed: number, print?: Print): number {
  const run = new Run(seed, print, (options) => new TestCluster(['a', 'b', 'c'], options, seed))
  const { site, random, log } = run
  const faults = new ClusterFaults(site, random, { clockErrorsMs: [], crashed: () => {}, log })
  const disturb = (count: number): void => {
    for (; count > 0; count--) {
      run.work()
      faults.disturb(random.pick(faults.machines))
      if (random.chance(0.05)) run.clients.work(10, 3000)
    }
  }
  run.clients.declare()
  for (let round = 0; round < 2; round++) {
    disturb(10)
    if (random.chance(0.7)) faults.repair()
    run.work()
    faults.drain(random.pick(faults.machines))
    if (random.chance(0.5)) disturb(6)
    else run.clients.work(30, 100)
    faults.repair()
  }
  const confirmed = run.finish()
  site.audit()
  return confirmed
}

/** Three nodes with a replica lose their disks, and stay away until another node has taken over their queues. */
export function simulateFailovers(seed: number, print?: Print): number {
  const names = ['a', 'b', 'c']
  const run = new Run(seed, print, (options) => new Deployment(names, options, seed))
  const { site, random, log } = run
  const restart = (): void => names.forEach((name) => site.machine(name).isRunning || site.restart(name))
  restart()
  site.until(() => site.ready.length === names.length)
  site.run(4000)
  run.clients.declare()
  site.database.faultProbability = random.pick([0, 0, 0.02])
  for (let round = 0; round < 3; round++) {
    for (let count = 0; count < 4; count++) run.work()
    const name = random.pick(names)
    const how = random.pick(['destroy', 'destroy', 'kill', 'power', 'isolate'] as const)
    log(`${how} ${name}`)
    if (how === 'destroy') site.destroy(name)
    else if (how === 'isolate') {
      site.database.cut.add(name)
      site.partition(
        [name],
        names.filter((other) => other !== name),
      )
    } else site.crash(name, how, how === 'power')
    run.clients.work(20, random.pick([100, 2500, 2500]))
    log('restart')
    site.database.cut.clear()
    site.heal()
    restart()
    run.clients.work(10, 1000)
    restart()
  }
  site.database.faultProbability = 0
  return run.finish(restart)
}
