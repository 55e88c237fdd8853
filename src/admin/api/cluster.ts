import { z } from 'zod'
import { holdingKinds } from '../../coordination/port/holdings.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { copyAdvice } from './replica.ts'
import { contractOf, type DeepReadonly, type Infer } from './route.ts'

const queue = z.object({ node: z.string(), messages: int }).describe('Messages queued for another node.')
const sources = z.array(z.string()).optional().describe('Queues and streams that stay on the node.')
export const successor = z
  .object({ node: z.string(), ready: z.boolean().describe('It has a warm copy, and the memory for a takeover.') })
  .optional()
  .describe('The node that would take this one over. Only with a replica.')
const nodeStatus = z.object({
  node: z.string(),
  address: z.string(),
  state: z.enum(['self', 'alive', 'suspect', 'dead', 'left', 'evicted']),
  incarnation: z.number(),
  version: int.describe('Version of the link; 0 without a link.'),
  queueMessages: int.describe('Messages that wait here for the node.'),
  queueBytes: int,
  handoff: z.boolean().describe('They are stored on disk.'),
  draining: z.boolean(),
  standInOn: z
    .string()
    .optional()
    .describe(
      'The node has stopped or failed, and the named one runs its stand-in. The other fields describe the stand-in.',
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
  nodes: z.array(nodeStatus).describe('This node first, the others by name.'),
  room: z
    .object({
      devices: int.describe(
        'About how many more devices with persistent sessions fit, if they are like the present ones.',
      ),
      node: z.string().describe('The node that is full first.'),
    })
    .optional()
    .describe('Absent without a cluster, and if no node has a memory limit.'),
  unmoved: z.array(z.string()).optional().describe('In a drain: what is still to be moved, besides sessions.'),
  copies: z.array(copyAdvice).optional().describe('What the replica has of unreachable nodes, and how to use it.'),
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
  owner: z.string().describe('The node of the table.'),
  peer: z.string().describe('The node with the different copy.'),
  behind: z.boolean().describe('The versions differ, so gossip will correct it. Otherwise the difference is an error.'),
})

const verified = z.object({
  asked: z.array(z.string()).describe('Nodes that answered.'),
  silent: z.array(z.string()).describe('Running nodes that did not answer.'),
  differences: z.array(difference),
})

const leftBehind = volume.extend({ waiting: z.array(queue) }).describe('What is stored only on the node.')
const evicted = z
  .object({ messages: int, bytes: int })
  .describe('Messages that waited on the answering node, and that at least one recipient does not get.')
const kept = int
  .optional()
  .describe('Messages that the answering node keeps for sessions and shared subscriptions, unless there are none.')

const givenUp = z.object({
  kind: z.enum(holdingKinds),
  node: z.string().describe('Where it is stored.'),
  name: z.string().optional().describe('The queue, stream or output buffer, or the node for which messages wait.'),
  count: int.optional().describe('For an item with a name: its messages. Absent if the node has not reported it.'),
  text: z.string(),
})
const allGivenUp = z
  .array(givenUp)
  .optional()
  .describe('The inventory of the node at that moment, unless it was empty.')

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
  moved: int.describe('Clients that have connected to another node.'),
  returned: int.describe('Clients that have connected to this node again.'),
  missing: int.describe('Clients that have not reconnected within 30 seconds.'),
  cleanSubscribers: int.describe(
    'How many of all these have subscriptions and a clean session, and can miss messages.',
  ),
})

export const defaultClientsPerSecond = 100
const clientsPerSecond = z.number().min(0.1).max(1_000_000).default(defaultClientsPerSecond)

export const clusterContract = contractOf(paths.cluster, () => ({
  status: {
    summary: 'The nodes of the cluster, and the messages queued for each',
    scope: 'read',
    answer: status,
  },
  routes: {
    summary: 'The subscription tables that this node has of each node',
    scope: 'read',
    query: z.object({ verify: z.string().optional().describe('Compares them with those of the other nodes.') }),
    answer: z.looseObject({ tables: z.array(table), verified: verified.optional() }),
  },
  inventory: {
    summary: 'Everything that is given up if a node leaves or is evicted',
    scope: 'read',
    query: z.object({ of: z.string().min(1).max(255).optional().describe('The node. Default: the one that answers.') }),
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
        .describe('For a stand-in or the last node, which leave without a drain: also if the inventory is not empty.'),
    }),
    answer: z.looseObject({
      left: z.boolean(),
      moved: int.optional().describe('Sessions that were moved. Absent if the node has left without a drain.'),
      lost: leftBehind,
      sources,
      givenUp: allGivenUp,
    }),
  },
  drain: {
    summary: 'Moves all clients, sessions and messages to other nodes; answers at the end',
    scope: 'admin',
    slow: true,
    body: z.strictObject({ clientsPerSecond }),
    answer: drained,
  },
  moveClients: {
    summary: 'Disconnects one batch of clients for a rebalance, and reports where they have reconnected',
    scope: 'admin',
    slow: true,
    body: z.strictObject({
      run: z.string().min(1).max(64).describe('Any id. Batches with the same id disconnect a client at most twice.'),
      count: int.min(1).max(1000).describe('Most clients to disconnect.'),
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
