import type { ClusterSettings } from '../../../src/cluster/options.ts'
import type { DurabilityRule } from '../../../src/sessions/durability.ts'
import { parseFilter } from '../../../src/base/message/topic.ts'
import { SimulationRandom } from '../random.ts'
import { Checker } from './checker.ts'
import { ClientFleet, type LoadProfile } from './fleet.ts'
import { ClusterSimulation } from './simulation.ts'

/** Clients publish continuously while sessions move, and nodes crash or lose their links. */
const bursts: readonly Partial<LoadProfile>[] = [
  { clients: 5, move: 10, burst: 12, publish: 15, crash: 4 },
  { clients: 5, move: 10, burst: 12, publish: 15, partition: 2 },
  { clients: 5, move: 10, burst: 12, publish: 15, crash: 4, partition: 2 },
  { move: 10, burst: 12, publish: 15, leave: 3, race: 2, crash: 3, partition: 1, breaks: 2, pause: 1 },
]

/** Load profiles: each with one kind of fault, and one with all kinds. */
const shapes: readonly Partial<LoadProfile>[] = [
  { crash: 4, partition: 3, breaks: 3 },
  { move: 25 },
  { move: 25, leave: 6, race: 4, wills: 40 },
  { move: 15, crash: 4 },
  { move: 10, leave: 4, partition: 4, oneWay: 2, pause: 2 },
  { move: 10, leave: 4, race: 3, wills: 30, crash: 4, partition: 3, oneWay: 2, breaks: 3, pause: 2 },
  { move: 12, crash: 5, breaks: 2, expires: 25, classes: true },
  { move: 12, leave: 4, drain: 3, expires: 10 },
  { move: 8, crash: 2, partition: 2, evict: 2 },
  { clients: 3, steps: 20, move: 10, split: 10, crash: 3, breaks: 2 },
  ...bursts,
]

const none: LoadProfile = {
  clients: 4,
  steps: 40,
  publish: 50,
  subscribe: 10,
  move: 0,
  leave: 0,
  race: 0,
  burst: 0,
  split: 0,
  wills: 0,
  sharedSubscriptions: false,
  retains: 0,
  crash: 0,
  partition: 0,
  oneWay: 0,
  breaks: 0,
  pause: 0,
  drain: 0,
  evict: 0,
  expires: 0,
  classes: false,
}

const classes: readonly DurabilityRule[] = [
  { filter: parseFilter('u').filter, durability: 'os' },
  { filter: parseFilter('t/b/x').filter, durability: 'memory' },
]

/**
 * Runs a short cluster simulation: clients act at random, publish to all topics without faults, and disconnect; then
 * the checker runs. Returns a hash of all network traffic.
 * @param only replaces the load profile of the seed
 * @param changes override parts of the profile
 */
export function runSeed(
  seed: number,
  print?: (line: string) => void,
  only?: Partial<LoadProfile>,
  changes?: Partial<LoadProfile>,
): number {
  const random = new SimulationRandom(seed).fork(9)
  const shape = only ?? new SimulationRandom(seed).fork(31).pick(shapes)
  const nodes = random.pick([2, 3, 3, 3, 4, 5])
  const simulation = new ClusterSimulation({
    seed,
    nodes,
    settings: {
      handoffAfterMs: random.pick([300, 2000]),
      absentOwner: random.pick(['wait', 'wait', 'fresh']),
      freshAfterSeconds: new SimulationRandom(seed).fork(32).pick([0, 1, 5]),
    },
    limits: { inflightMessages: random.pick([2, 1024]), sessionExpirySeconds: 1_000_000 },
    creditBytes: random.pick([500, 4096, 4_194_304]),
    networkConditions: {
      latencyMs: random.pick([
        [1, 1],
        [0.2, 3],
        [5, 40],
      ] as const),
      syncMs: random.pick([
        [0.2, 1],
        [1, 15],
      ] as const),
      spikeProbability: random.pick([0, 0, 0.01]),
    },
    keeps: {
      segmentBytes: random.pick([16_384, 262_144]),
      checkpointBytes: random.pick([4096, 65_536]),
      cacheBytes: random.pick([8192, 262_144]),
      collectBytesPerSecond: 1_000_000,
    },
    ...(random.chance(0.2) && { skewMs: 3000 }),
    ...(shape.classes === true && { classes }),
    // A node that has left or was evicted returns as an unknown node.
    joinsAll: (shape.drain ?? 0) + (shape.evict ?? 0) > 0,
    print,
  })
  const clients = new ClientFleet(simulation, {
    ...none,
    clients: 2 + random.below(4),
    steps: random.pick([20, 40, 60]),
    sharedSubscriptions: random.chance(0.3),
    retains: random.pick([0, 15]),
    ...shape,
    ...changes,
  })
  return runAndCheck(simulation, clients, new Checker(simulation))
}

/** Nodes crash while their clients try the other nodes. No merge may reorder or repeat a message. */
export function runOutageSeed(
  seed: number,
  print?: (line: string) => void,
  settings: Partial<ClusterSettings> = {},
): void {
  const nodes = new SimulationRandom(seed).fork(9).pick([2, 3, 4])
  const limits = { sessionExpirySeconds: 1_000_000 }
  const simulation = new ClusterSimulation({ seed, nodes, settings, limits, print })
  const clients = new ClientFleet(simulation, { ...none, steps: 100, subscribe: 20, move: 25, burst: 6, crash: 6 })
  runAndCheck(simulation, clients, new Checker(simulation, false))
}

function runAndCheck(simulation: ClusterSimulation, clients: ClientFleet, checker: Checker): number {
  clients.run()
  clients.publishToAllTopics()
  checker.check()
  clients.disconnectAll()
  simulation.empty()
  return simulation.hash
}
