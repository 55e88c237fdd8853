import { expect } from 'vitest'
import type { TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { kafkaOf } from '../../protocols/kafka/support/client.ts'
import { searchSeeds } from '../../support/search.ts'
import { TransactionWorkload } from '../kafka/transactions/workload.ts'
import { eventually, Workload, type WorkloadClass } from '../kafka/workload.ts'
import { Deployment } from './deployment.ts'

const nodes = ['a', 'b', 'c']

searchSeeds('Kafka clients keep their records, order and offsets across takeovers and returns', [1, 2], (seed, print) =>
  run(Workload, seed, print),
)

searchSeeds('Kafka transactions are atomic across takeovers and returns', [1, 4], (seed, print) =>
  run(TransactionWorkload, seed, print),
)

function run(Clients: WorkloadClass, seed: number, print?: (line: string) => void): void {
  const errors: unknown[] = []
  const options: TestClusterOptions = {
    destinations: Clients.destinations,
    withBroker: kafkaOf,
    logged: ({ level, message, fields }, { name }) => {
      const isOutage = message.startsWith('the replica is unreachable')
      if (level === 'error' && 'err' in fields && !isOutage) errors.push(fields.err)
      if (level !== 'debug') site.print?.(`${name}: ${message} ${JSON.stringify(fields)}`)
    },
  }
  const site: Deployment = new Deployment(nodes, options, seed)
  site.print = print && ((line) => print(`${Math.floor(site.time.now())} ${line}`))
  site.devices.length = 0
  // Simulated brokers that start together have the same random numbers, and would give out the same producer ids.
  for (const machine of site.machines.values()) {
    machine.start()
    site.until(() => machine.isUp)
  }
  const { random } = site.begin()
  const workload = new Clients(site, random.fork(9), site.print)
  const restart = (name: string): void => {
    const isEmpty = site.machine(name).disk.list('').length === 0
    if (isEmpty && site.database.rows.get(name)!.standIn === undefined) workload.restoring?.()
    site.restart(name)
  }
  for (let round = 0; round < 2; round++) {
    site.run(random.between(1000, 5000))
    const name = random.pick(nodes)
    fail(site, name)
    site.run(random.below(random.pick([3000, 8000, 16_000])))
    const runner = site.database.rows.get(name)!.standIn
    if (runner !== undefined && random.chance(0.5)) {
      fail(site, runner)
      // An isolated stand-in does not learn that its node has returned.
      if (!site.machine(name).isRunning) restart(name)
      site.run(random.below(8000))
    }
    repair(site, restart)
  }
  expect(workload.finish()).toBeGreaterThan(0)
  expect(errors).toEqual([])
}

function fail(site: Deployment, name: string): void {
  if (!site.machine(name).ready) return
  const others = nodes.filter((node) => node !== name)
  const failures = {
    kill: () => site.crash(name),
    stop: () => site.machine(name).stop(),
    destroy: () => site.destroy(name),
    isolate: () => {
      site.database.cut.add(name)
      site.partition([name], others)
    },
  }
  const [what, act] = site.random.pick(Object.entries(failures))
  site.print?.(`* ${what} ${name}`)
  act()
}

function repair(site: Deployment, restart: (name: string) => void): void {
  site.print?.('* repair')
  site.database.cut.clear()
  site.heal()
  const isRepaired = eventually(site, () => {
    for (const name of nodes) if (!site.machine(name).isRunning) restart(name)
    return nodes.every((name) => site.machine(name).ready && site.database.rows.get(name)!.standIn === undefined)
  })
  expect(isRepaired).toBe(true)
}
