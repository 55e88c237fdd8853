import type { MovedClients } from '../../../admin/api/cluster.ts'

/** Connected clients, by node. */
export type Distribution = ReadonlyMap<string, number>

export interface BalancedCluster {
  measure(): Promise<Distribution>
  /** Disconnects up to `count` clients of a node, and resolves when it is known where they have reconnected. */
  move(node: string, count: number): Promise<MovedClients>
}

/** Why a rebalance has given up: the clients came back, none could be disconnected, too many vanished, or it did not converge. */
export type Obstacle = 'returning' | 'no-candidates' | 'missing' | 'unsteady'

export interface BalanceReport extends MovedClients {
  readonly before: Distribution
  readonly after: Distribution
  readonly isBalanced: boolean
  readonly obstacles: ReadonlyMap<string, Obstacle>
}

/** The first batch of a node, and the number of clients in a row that must come back before that node is given up. */
const probeClients = 10
/** A batch grows with the success of the previous one, so that few clients are disconnected in vain. */
const growth = 4

/** Whether each node is within 10% of the average, or within one client. */
export function isBalanced(clients: Distribution): boolean {
  const mean = totalOf(clients) / clients.size
  return [...clients.values()].every((count) => Math.abs(count - mean) <= Math.max(1, mean / 10))
}

/**
 * Disconnects the excess clients of the fullest node, measures, and repeats. The broker cannot choose where a client goes: with
 * a server list, all may go to the same next node, which then passes its own excess on.
 */
export async function balanceClients(cluster: BalancedCluster, maxBatch: number): Promise<BalanceReport> {
  const before = await cluster.measure()
  const totals = { moved: 0, returned: 0, missing: 0, cleanSubscribers: 0 }
  const obstacles = new Map<string, Obstacle>()
  const history = new Map<string, { readonly batch: number; readonly returnedInARow: number }>()
  // New clients could otherwise keep a rebalance going for ever.
  let budget = totalOf(before) * before.size
  let after = before
  while (!isBalanced(after)) {
    const mean = totalOf(after) / after.size
    const [fullest] = [...after]
      .filter(([node, count]) => count > mean && !obstacles.has(node))
      .sort(([, a], [, b]) => b - a)
    if (fullest === undefined) break
    const [node, clients] = fullest
    const last = history.get(node) ?? { batch: probeClients, returnedInARow: 0 }
    const count = Math.min(Math.max(1, Math.floor(clients - mean)), last.batch, maxBatch)
    const { moved, returned, missing, cleanSubscribers } = await cluster.move(node, count)
    totals.moved += moved
    totals.returned += returned
    totals.missing += missing
    totals.cleanSubscribers += cleanSubscribers
    budget -= count
    after = await cluster.measure()
    const returnedInARow = moved > 0 ? 0 : last.returnedInARow + returned
    history.set(node, { batch: Math.max(probeClients, moved * growth), returnedInARow })
    // The clients of the other nodes are likely to behave in the same way.
    const obstacleForAll = missing > moved + returned ? 'missing' : budget <= 0 ? 'unsteady' : undefined
    if (obstacleForAll) {
      obstacles.set(node, obstacleForAll)
      break
    }
    if (returnedInARow >= probeClients) obstacles.set(node, 'returning')
    else if (moved + returned === 0) obstacles.set(node, returnedInARow > 0 ? 'returning' : 'no-candidates')
  }
  return { ...totals, before, after, isBalanced: isBalanced(after), obstacles }
}

function totalOf(clients: Distribution): number {
  return [...clients.values()].reduce((sum, count) => sum + count, 0)
}
