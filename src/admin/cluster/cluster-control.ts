import type { ClusterStatus, Difference, DrainReport, Evicted, LeftBehind, Verified } from '../api/cluster.ts'
import type { ClusterNode, NodeStatus } from '../../cluster/cluster.ts'
import type { TableComparison } from '../../cluster/gossip/verification.ts'
import type { Log } from '../../base/host.ts'
import type { Session } from '../../sessions/session.ts'
import { withoutZeros } from '../messages/accounting.ts'
import type { ClusterControl } from './control.ts'
import { givenUp } from './given-up.ts'
import { AdminProblem, notPossible } from '../http/problem.ts'

export interface ClusterControlParts {
  readonly cluster: ClusterNode
  readonly clusterId: string
  readonly log?: Log
  readonly sessions: { readonly online: number; readonly size: number; values(): Iterable<Session> }
  /** Delays the leave, which closes the links, until an answer to another node is sent. */
  readonly afterAnswer?: (leave: () => void) => void
  /** Called after the node has left the cluster. */
  readonly left: () => void
}

const noTargetText =
  'no other node can take over the sessions, so nothing was changed; godwit cluster status shows which nodes are down or draining'

/** The cluster API of a node in a cluster. */
export function clusterControl(parts: ClusterControlParts): ClusterControl {
  const { cluster, clusterId, sessions, afterAnswer = (leave) => leave(), left } = parts
  let hasLeft = false
  let drained: Promise<DrainReport> | undefined
  const leave = (): Promise<void> => {
    if (!hasLeft)
      afterAnswer(() => {
        cluster.leave()
        left()
      })
    hasLeft = true
    return Promise.resolve()
  }
  const drain = (clientsPerSecond: number): Promise<DrainReport> => {
    // A second request gets the result of the drain in progress.
    if (drained) return drained
    const { promise: result, resolve: resolveReport } = Promise.withResolvers<DrainReport>()
    const started = cluster.drain(clientsPerSecond, ({ done, ...report }) => {
      drained = undefined
      resolveReport(report)
      if (done) void leave()
      else parts.log?.warn(report, 'the drain failed: the node remains in the cluster, but does not accept clients')
    })
    if (!started) throw notPossible(noTargetText)
    return (drained = result)
  }
  const stateOf = (): ClusterStatus['state'] => {
    if (hasLeft) return 'left'
    if (cluster.membership.evicted) return 'evicted'
    return cluster.draining ? 'draining' : 'serving'
  }
  return {
    status: () => ({
      clusterId,
      state: stateOf(),
      clients: sessions.online,
      sessions: sessions.size,
      evicted: cluster.forwarding.evicted,
      keptAtEvictions: cluster.lostSubscribers.keptAtEvictions,
      unserved: cluster.forwarding.unserved,
      lost: withoutZeros(cluster.forwarding.ledger.lost),
      merged: { sessions: cluster.handover.counts.merged, messages: cluster.handover.counts.mergedMessages },
      nodes: cluster.status(),
      ...(cluster.draining && { unmoved: cluster.unmoved() }),
    }),
    room: () => cluster.capacity.estimate(),
    leftBehind: () => leftBehind(sessions.values(), cluster.status()),
    inventory: (node = cluster.node) => cluster.inventory.of(statusOf(cluster, node).node).map(givenUp),
    needsDrain: () => !cluster.isStandIn && cluster.nodes.all().length > 0,
    leave,
    drain,
    moveClients: (request) =>
      new Promise((resolve) => {
        if (!cluster.clientMoves.begin(request, resolve))
          throw notPossible(`node ${cluster.node} is still moving clients for another rebalance`)
      }),
    otherServers: () => cluster.nodes.drainTargets().map((node) => cluster.nodes.clientAddress(node)),
    evict: (node) => evict(cluster, node),
    routes: () =>
      // This node first. A node without subscriptions has no table yet.
      cluster.status().map(({ node, incarnation }) => {
        const table = node === cluster.node ? cluster.gossip.own : cluster.gossip.replica(node)
        const { version = 0, size = 0, hash = emptyTableHash } = table ?? {}
        // After a restart, messages for a node that is down are routed by the stored part of its table.
        const entries = table?.incarnation ? size : [...cluster.persistedTables.keysOf(node, '')].length
        return { node, incarnation: table?.incarnation || incarnation, version, entries, hash }
      }),
    verify: () =>
      new Promise((resolve) =>
        cluster.gossip.verify((verdicts) => resolve(verified(cluster.node, cluster.status(), verdicts))),
      ),
  }
}

/** Set hash of an empty table. */
const emptyTableHash = '0'.repeat(16)

/** Sessions that would become unavailable, and queues that could not be delivered. */
function leftBehind(sessions: Iterable<Session>, nodes: readonly NodeStatus[]): LeftBehind {
  let count = 0
  let messages = 0
  for (const session of sessions) {
    if (!session.persistent) continue
    count++
    messages += session.pending
  }
  const waiting = nodes.flatMap(({ node, handoff, queueMessages }) =>
    handoff ? [{ node, messages: queueMessages }] : [],
  )
  return { sessions: count, messages, waiting }
}

function statusOf(cluster: ClusterNode, node: string): NodeStatus {
  const found = cluster.status().find((other) => other.node === node)
  if (!found) throw new AdminProblem(404, 'no-such-node', `no node is named ${node}`)
  return found
}

function evict(cluster: ClusterNode, node: string): Evicted {
  const { state, standInOn } = statusOf(cluster, node)
  if (standInOn !== undefined)
    throw notPossible(
      `${node} does not need to be evicted: node ${standInOn} has taken it over, and will remove it once its data has moved`,
    )
  if (state === 'self') throw notPossible('a node cannot evict itself: use leave or drain')
  if (state === 'alive' || state === 'suspect')
    throw notPossible(`${node} is ${state}: only a node that is dead or has left can be evicted`)
  return cluster.evict(node)
}

function verified(self: string, nodes: readonly NodeStatus[], verdicts: readonly TableComparison[]): Verified {
  const asked = verdicts.filter(({ answered }) => answered).map(({ node }) => node)
  const silent = nodes
    .filter(({ node, state }) => node !== self && (state === 'alive' || state === 'suspect') && !asked.includes(node))
    .map(({ node }) => node)
  const differences = verdicts.flatMap(({ node: peer, older, newer, different }): Difference[] => [
    ...different.map((owner) => ({ owner, peer, behind: false })),
    ...[...older, ...newer].map((owner) => ({ owner, peer, behind: true })),
  ])
  return { asked, silent, differences }
}
