import type { Sessions } from '../../sessions/sessions.ts'
import type { ClusterControl } from './control.ts'
import { AdminProblem } from '../http/problem.ts'

/** The cluster API of a node without a cluster: only the status works. */
export function singleNodeControl(incarnation: number, sessions: Pick<Sessions, 'online' | 'size'>): ClusterControl {
  const refuse = (): never => {
    throw new AdminProblem(
      409,
      'no-cluster',
      'this node is not in a cluster; to add it to one, start it with --cluster',
    )
  }
  return {
    status: () => ({
      clusterId: undefined,
      state: 'serving',
      clients: sessions.online,
      sessions: sessions.size,
      evicted: 0,
      unserved: 0,
      lost: {},
      merged: { sessions: 0, messages: 0 },
      nodes: [
        {
          node: 'alone',
          address: '-',
          state: 'self',
          incarnation,
          version: 0,
          queueMessages: 0,
          queueBytes: 0,
          handoff: false,
          draining: false,
          droppedQos0: 0,
          refused: 0,
        },
      ],
    }),
    leftBehind: refuse,
    needsDrain: refuse,
    leave: refuse,
    drain: refuse,
    moveClients: refuse,
    otherServers: refuse,
    evict: refuse,
    routes: refuse,
    verify: refuse,
  }
}
