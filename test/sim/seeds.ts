import { Checker } from './checker.ts'
import { ClientGroup } from './clients.ts'
import { SimulationRandom } from './random.ts'
import { decidingHooks } from './hooks.ts'
import type { StoreSizes } from './machine.ts'
import { BrokerSimulation } from './simulation.ts'

/**
 * Runs a short simulation: clients act at random, publish to all topics without faults, and disconnect; the checker
 * runs before they disconnect. Returns a hash of all network traffic.
 */
export function runSeed(seed: number, print?: (line: string) => void, habits: StoreSizes = {}): number {
  const random = new SimulationRandom(seed).fork(9)
  const hookMs = random.pick([-1, -1, -1, 0, 5, 50])
  const simulation = new BrokerSimulation({
    seed,
    limits: {
      queueMessages: random.pick([5, 40, 1000]),
      inflightMessages: random.pick([1, 3, 1024]),
      unsentBytes: random.pick([4096, 65_536, 1024 * 1024]),
      receiveMaximum: random.pick([2, 20, 100]),
      retainedMessages: random.pick([1000, 1000, 1000, 2]),
      topicAliases: random.pick([0, 2, 32]),
      sessionExpirySeconds: 60,
      sysSeconds: random.pick([0, 0, 0, 1]),
    },
    syncMs: random.pick([0, 1, 10, 60]),
    keeps: {
      segmentBytes: random.pick([16_384, 65_536]),
      checkpointBytes: random.pick([2048, 8192, 65_536]),
      cacheBytes: random.pick([8192, 65_536]),
      batchBytes: random.pick([4096, 1_000_000]),
      collectBytesPerSecond: 1_000_000,
      ...habits,
    },
    networkConditions: {
      latencyMs: random.pick([1, 5, 30]),
      spikeProbability: random.pick([0, 0.02]),
      burstBytes: random.pick([100, 3000, 200_000]),
    },
    ...(hookMs >= 0 && { hooks: ({ time }) => decidingHooks(time, random.fork(1), hookMs) }),
    ...(print && { print }),
  })
  const clients = new ClientGroup(simulation, {
    clients: 2 + random.below(4),
    actions: random.pick([10, 20, 30]),
    faultWeight: random.pick([0, 2, 2, 5]),
    sharedSubscriptions: random.chance(0.5),
    deniedPublishes: hookMs >= 0,
    crashes: random.pick([0, 0, 1, 1, 2, 4]),
  })
  clients.run()
  const quietFrom = simulation.history.publications.length
  clients.publishToAllTopics()
  new Checker(simulation, quietFrom).check()
  clients.disconnectAll()
  simulation.expectNothingLeft()
  return simulation.hash
}
