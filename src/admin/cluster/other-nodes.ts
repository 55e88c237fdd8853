import { ChannelKind } from '../../cluster-port/channel.ts'
import { NodeCalls, type NodeCallsContext, servingJson } from '../../cluster-port/node-calls.ts'
import type { ClusterNode } from '../../cluster/cluster.ts'
import type { OtherNodes } from './across-nodes.ts'

const answerMs = 4000

/**
 * The other nodes, for requests that concern them. Lost nodes count, because their part of an answer is missing.
 * Call it before the cluster is restored.
 */
export function otherNodes(cluster: Pick<ClusterNode, 'node' | 'status'>, context: NodeCallsContext): OtherNodes {
  let answerOf: ((request: object) => Promise<object>) | undefined
  const calls = new NodeCalls(ChannelKind.adminRequests, context, {
    called: servingJson((request, answer) => void answerOf?.(request).then(answer)),
  })
  return {
    self: cluster.node,
    names: () =>
      cluster
        .status()
        .filter(({ state }) => state !== 'self' && state !== 'left' && state !== 'evicted')
        .map(({ node }) => node),
    ask: (node, request, slow) =>
      new Promise((resolve) => calls.callJson(node, slow ? Infinity : answerMs, request, resolve)),
    serve: (answer) => void (answerOf = answer),
  }
}
