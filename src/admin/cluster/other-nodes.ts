import { ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls, type NodeCallsContext, servingJson } from '../../coordination/port/node-calls.ts'
import { object, optional, string } from '../../coordination/port/wire/shapes.ts'
import type { ClusterNode } from '../../cluster/cluster.ts'
import { limitShape } from '../callers/limit.ts'
import {
  type OtherNodes,
  type PeerAnswer,
  peerAnswerShape,
  type PeerRequest,
  type RequestSender,
} from './across-nodes.ts'

const sender = object<Omit<RequestSender, 'bounds'>>({
  scope: optional(string),
  user: optional(string),
  token: optional(string),
  limit: optional(limitShape),
})
const adminCall = {
  request: object<PeerRequest>({
    method: string,
    target: string,
    remote: string,
    sender: optional(sender),
    body: string,
  }),
  response: peerAnswerShape,
}

const answerMs = 4000

/**
 * The other nodes, for requests that concern them. Lost nodes count, because their part of an answer is missing.
 * Call it before the cluster is restored.
 */
export function otherNodes(cluster: Pick<ClusterNode, 'node' | 'status'>, context: NodeCallsContext): OtherNodes {
  let answerOf: ((request: PeerRequest) => Promise<PeerAnswer>) | undefined
  const calls = new NodeCalls(ChannelKind.adminRequests, context, {
    called: servingJson(adminCall, (request, answer) => void answerOf?.(request).then(answer)),
  })
  return {
    self: cluster.node,
    names: () =>
      cluster
        .status()
        .filter(({ state }) => state !== 'self' && state !== 'left' && state !== 'evicted')
        .map(({ node }) => node),
    ask: (node, request, slow) =>
      new Promise((resolve) => calls.callJson(node, slow ? Infinity : answerMs, adminCall, request, resolve)),
    serve: (answer) => void (answerOf = answer),
  }
}
