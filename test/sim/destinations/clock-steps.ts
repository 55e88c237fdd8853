import type { TestCluster } from '../../cluster/support/test-cluster.ts'
import type { SimulationRandom } from '../random.ts'

const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs

/** Longer than a simulation, so a stream with this `maxAgeSeconds` must keep all messages. */
export const unreachedAgeSeconds = 3600

/**
 * Sometimes sets the wall clock of one node, running or not. No sum of the steps is ahead by less than a year, because a
 * stopped node could not tell that from downtime.
 * @returns what it did; undefined: nothing
 */
export function stepClock(cluster: TestCluster, random: SimulationRandom): string | undefined {
  if (!random.chance(0.1)) return undefined
  const machine = random.pick([...cluster.machines.values()])
  const byMs = random.pick([-2 * hourMs, 2 * yearMs, -2 * yearMs, 54 * yearMs, -54 * yearMs])
  machine.stepClock(byMs)
  return `the clock of ${machine.name} is set by ${byMs / hourMs} h`
}
