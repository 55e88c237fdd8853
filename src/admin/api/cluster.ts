import { z } from 'zod'
import { holdingKinds } from '../../coordination/port/holdings.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { copyAdvice } from './replica.ts'
import { contractOf, type DeepReadonly, type Infer } from './route.ts'

const queue = z.object({ node: z.string(), messages: int }).describe('Messages queued for another node.')
const sources = z.array(z.string()).optional().describe('Queues and streams that stay on the node.')
export const successor = z
  .object({
    node: z.string(),
    ready: z.boolean().describe('The node has a warm copy, and enough memory for a takeover.'),
  })
  .optional()
  .describe('The node that would take this one over. Only with a replica, and never a node of an older release.')
const nodeStatus = z.object({
  node: z.string(),
  address: z.string(),
  state: z.enum(['self', 'alive', 'suspect', 'dead', 'left', 'evicted']),
  incarnation: z.number(),
  version: int.describe('Link protocol version; 0 if there is no link.'),
  linkFault: z
    .object({ reason: z.string(), text: z.string(), remedy: z.string() })
    .optional()
    .describe("Why there is no link, although the node's address responds."),
  queueMessages: int.describe('Messages queued on this node for that node.'),
  queueBytes: int,
  handoff: z.boolean().describe('Whether they are stored on disk.'),
  draining: z.boolean(),
  standInOn: z
    .string()
    .optional()
    .describe(
      'The node has stopped or failed, and the named node runs its stand-in. The other fields describe the stand-in.',
    ),
  lost: z
    .boolean()
    .optional()
    .describe('The node has failed, its stand-in has left the cluster, and it has neither returned nor been evicted.'),
  successor,
  droppedQos0: int,
  refused: int,
})
const volume = z.object({ sessions: int, messages: int })

const status = z.object({
  clusterId: z.string().optional(),
  state: z.enum(['serving', 'draining', 'left', 'evicted']),
  clients: int,
  sessions: int,
  evicted: int.describe('Messages that were dropped with removed nodes.'),
  keptAtEvictions: int.optional().describe('Messages that were kept for the subscribers of evicted nodes.'),
  unserved: int.describe('Dropped messages for shared subscriptions without a member.'),
  lost: z.record(z.string(), int),
  merged: volume,
  nodes: z.array(nodeStatus).describe('This node first, then the others by name.'),
  room: z
    .object({
      devices: int.describe(
        'Estimated number of additional devices with persistent sessions that would fit, if they resemble the current ones.',
      ),
      node: z.string().describe('The node that will fill up first.'),
    })
    .optional()
    .describe('Absent without a cluster, or if no node has a memory limit.'),
  unmoved: z.array(z.string()).optional().describe('During a drain: what remains to be moved, besides sessions.'),
  copies: z.array(copyAdvice).optional().describe('What the replica holds for unreachable nodes, and how to use it.'),
  unbalanced: z
    .array(z.object({ node: z.string(), partitions: int }))
    .optional()
    .describe('Nodes with less than their share of partitions, and how many a rebalance would move to each.'),
})
const table = z.object({
  node: z.string(),
  incarnation: int,
  version: int,
  entries: int,
  hash: z.string(),
})

const difference = z.object({
  owner: z.string().describe('The node that the table describes.'),
  peer: z.string().describe('The node with the different copy.'),
  behind: z.boolean().describe('The versions differ, so gossip will correct it. Otherwise the difference is an error.'),
})

const verified = z.object({
  asked: z.array(z.string()).describe('Nodes that responded.'),
  silent: z.array(z.string()).describe('Running nodes that did not respond.'),
  differences: z.array(difference),
})

const leftBehind = volume.extend({ waiting: z.array(queue) }).describe('What is stored only on the node.')
const evicted = z
  .object({ messages: int, bytes: int })
  .describe('Messages that were queued on the responding node, and that at least one recipient will not receive.')
const kept = int
  .optional()
  .describe('Messages that the responding node keeps for sessions and shared subscriptions, if any.')

const givenUp = z.object({
  kind: z.enum(holdingKinds),
  node: z.string().describe('Where it is stored.'),
  name: z
    .string()
    .optional()
    .describe('The queue, stream or output buffer, or the node that the messages are queued for.'),
  count: int.optional().describe('For a named item: its message count. Absent if the node has not reported it.'),
  text: z.string(),
})
const allGivenUp = z.array(givenUp).optional().describe("The node's inventory at that time, unless it was empty.")

const drained = z.object({
  moved: int.describe('Sessions that were moved.'),
  remaining: int.describe('Sessions that could not be moved: the node has not left the cluster.'),
  waiting: z.array(queue),
  sources: sources.describe('Queues and streams on the node: it has not left the cluster.'),
  unmoved: z
    .array(z.string())
    .optional()
    .describe('Other state that could not be moved: the node has not left the cluster.'),
})

const movedClients = z.object({
  moved: int.describe('Clients that reconnected to another node.'),
  returned: int.describe('Clients that reconnected to this node.'),
  missing: int.describe('Clients that have not reconnected within 30 seconds.'),
  cleanSubscribers: int.describe(
    'How many of all these clients have subscriptions and a clean session, and so can miss messages.',
  ),
})

export const defaultClientsPerSecond = 100
const clientsPerSecond = z.number().min(0.1).max(1_000_000).default(defaultClientsPerSecond)

export const clusterContract = contractOf(paths.cluster, () => ({
  status: {
    summary: "Lists the cluster's nodes, and the messages queued for each",
    scope: 'read',
    answer: status,
  },
  routes: {
    summary: "Returns this node's copy of each node's subscription table",
    scope: 'read',
    query: z.object({ verify: z.string().optional().describe("Compare them with the other nodes' copies.") }),
    answer: z.looseObject({ tables: z.array(table), verified: verified.optional() }),
  },
  inventory: {
    summary: 'Lists everything that would be lost if a node left or was evicted',
    scope: 'read',
    query: z.object({ of: z.string().min(1).max(255).optional().describe('The node. Default: the responding node.') }),
    answer: z.object({ items: z.array(givenUp) }),
  },
  leave: {
    summary: 'Drains the node, removes it from the cluster and stops it; fails if the drain cannot finish',
    scope: 'admin',
    slow: true,
    body: z.strictObject({
      force: z
        .boolean()
        .default(false)
        .describe(
          'For a stand-in or the last node, which leave without a drain: leave even if the inventory is not empty.',
        ),
    }),
    answer: z.looseObject({
      left: z.boolean(),
      moved: int.optional().describe('Sessions that were moved. Absent if the node left without a drain.'),
      lost: leftBehind,
      sources,
      givenUp: allGivenUp,
    }),
  },
  drain: {
    summary: 'Moves all clients, sessions and messages to other nodes; responds when finished',
    scope: 'admin',
    slow: true,
    body: z.strictObject({ clientsPerSecond }),
    answer: drained,
  },
  moveClients: {
    summary: 'Disconnects one batch of clients for a rebalance, and reports where they reconnected',
    scope: 'admin',
    slow: true,
    body: z.strictObject({
      run: z
        .string()
        .min(1)
        .max(64)
        .describe('An arbitrary ID. Batches with the same ID disconnect a client at most twice.'),
      count: int.min(1).max(1000).describe('Maximum number of clients to disconnect.'),
      clientsPerSecond,
    }),
    answer: movedClients,
  },
  evict: {
    summary:
      'Removes a lost node from the cluster, and keeps the messages queued for it until their recipients return or they become dead letters',
    scope: 'admin',
    body: z.strictObject({ node: z.string().min(1).max(255) }),
    answer: z.object({ node: z.string(), lost: evicted, kept, givenUp: allGivenUp }),
  },
}))

export type ClusterStatus = DeepReadonly<Infer<typeof status>>
export type LeftBehind = DeepReadonly<Infer<typeof leftBehind>>
export type DrainReport = DeepReadonly<Infer<typeof drained>>
export type MovedClients = Readonly<Infer<typeof movedClients>>
export type GivenUp = Infer<typeof givenUp>
export type Evicted = Infer<typeof evicted>
export type TableReport = Infer<typeof table>
export type Verified = DeepReadonly<Infer<typeof verified>>
export type Difference = Infer<typeof difference>
