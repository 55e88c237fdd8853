import { type ClusterControl, ControlError } from './control.ts'

/** State of a node without a cluster. */
export interface SingleNodeControl {
  readonly incarnation: number
  clients(): number
  sessions(): number
}

/** The cluster API of a node without a cluster: only the status works. */
export function singleNodeControl(node: SingleNodeControl): ClusterControl {
  const refuse = (): never => {
    throw new ControlError('no-cluster', 'this node is not in a cluster; to add it to one, start it with --cluster')
  }
  return {
    status: () => ({
      clusterId: undefined,
      state: 'serving',
      clients: node.clients(),
      sessions: node.sessions(),
      evicted: 0,
      unserved: 0,
      lost: {},
      merged: { sessions: 0, messages: 0 },
      nodes: [
        {
          node: 'alone',
          address: '-',
          state: 'self',
          incarnation: node.incarnation,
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
    leave: refuse,
    drain: refuse,
    otherServers: refuse,
    evict: refuse,
    routes: refuse,
    verify: refuse,
  }
}
