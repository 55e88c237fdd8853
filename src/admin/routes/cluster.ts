import {
  clusterContract,
  defaultClientsPerSecond,
  type ClusterStatus,
  type GivenUp,
  type LeftBehind,
} from '../api/cluster.ts'
import { drainFailure } from '../api/drain-failure.ts'
import type { AbsentCopy } from '../../cluster/failover/absent-copies.ts'
import type { PartitionMove } from '../../destinations/partitions/balance.ts'
import { type ClusterControl, isUnreachable } from '../cluster/control.ts'
import { copyAdvice } from '../cluster/copy-advice.ts'
import { AdminProblem, notPossible } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'

type CopyOf = (node: string) => AbsentCopy | undefined

/**
 * Nodes of the cluster, and what can be done with them.
 * @param hosted addresses of the queues and streams here
 * @param planned the moves of a rebalance
 * @param copyOf what the replica has of an unreachable node
 */
export function clusterRoutes(
  control: ClusterControl,
  hosted: () => string[] = () => [],
  planned: () => readonly PartitionMove[] = () => [],
  copyOf: CopyOf = () => undefined,
): readonly Route[] {
  const staying = (): { sources?: string[] } => (hosted().length > 0 ? { sources: hosted() } : {})
  const inventory = (node?: string): readonly GivenUp[] => control.inventory?.(node) ?? []
  return bind(clusterContract, {
    status: () => {
      const status = control.status()
      const room = control.room?.()
      return { ...status, ...(room && { room }), ...absentCopies(status, copyOf), ...unbalanced(planned()) }
    },
    routes: async ({ query }) => {
      const tables = control.routes()
      return query.verify === undefined ? { tables } : { tables, verified: await control.verify() }
    },
    inventory: ({ query }) => ({ items: inventory(query.of) }),
    leave: async ({ body }) => {
      if (control.needsDrain()) {
        const report = await control.drain(defaultClientsPerSecond)
        const failure = drainFailure(report)
        if (failure !== undefined) throw notPossible(failure)
        return { left: true, moved: report.moved, lost: { sessions: 0, messages: 0, waiting: [] } }
      }
      const lost = control.leftBehind()
      const items = inventory()
      const losses = [
        ...lossTexts(lost),
        ...items.filter((item) => !isInLossTexts(item, lost)).map(({ text }) => `${text} would be given up`),
      ]
      if (losses.length > 0 && !body.force) throw new AdminProblem(409, 'would-lose', losses.join('; '))
      await control.leave()
      return { left: true, lost, ...staying(), ...listed(items) }
    },
    drain: async ({ body }) => ({ ...(await control.drain(body.clientsPerSecond)), ...staying() }),
    moveClients: ({ body }) => control.moveClients(body),
    evict: ({ body: { node } }) => {
      const items = inventory(node)
      const keptBefore = control.status().keptAtEvictions ?? 0
      const lost = control.evict(node)
      const kept = (control.status().keptAtEvictions ?? 0) - keptBefore
      return { node, lost, ...(kept > 0 && { kept }), ...listed(items) }
    },
  })
}

function absentCopies({ nodes }: ClusterStatus, copyOf: CopyOf): Pick<ClusterStatus, 'copies'> {
  const copies = nodes.filter(isUnreachable).flatMap(({ node }) => {
    const copy = copyOf(node)
    return copy === undefined ? [] : [copyAdvice(node, copy)]
  })
  return copies.length > 0 ? { copies } : {}
}

function unbalanced(moves: readonly PartitionMove[]): Pick<ClusterStatus, 'unbalanced'> {
  if (moves.length === 0) return {}
  const receivers = [...new Set(moves.map(({ to }) => to))].sort()
  return { unbalanced: receivers.map((node) => ({ node, partitions: moves.filter(({ to }) => to === node).length })) }
}

function listed(givenUp: readonly GivenUp[]): { givenUp?: readonly GivenUp[] } {
  return givenUp.length > 0 ? { givenUp } : {}
}

function isInLossTexts({ kind, name }: GivenUp, { waiting }: LeftBehind): boolean {
  if (kind === 'waiting-messages') return waiting.some(({ node }) => node === name)
  return kind === 'sessions' || kind === 'session-messages'
}

function lossTexts({ sessions, messages, waiting }: LeftBehind): string[] {
  const served = `${sessions} sessions with ${messages} messages are on this node and would not be available`
  const queues = waiting.map(
    ({ node, messages }) => `${messages} messages for ${node} are stored here and might not be delivered`,
  )
  return [...(sessions > 0 ? [served] : []), ...queues]
}
