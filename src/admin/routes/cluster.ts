import { z } from 'zod'
import { type ClusterControl, ControlError, type LeftBehind } from '../control.ts'
import { route, type Route } from '../route.ts'

const queue = z.object({ node: z.string(), messages: z.int() }).describe('Messages queued for another node.')
const sources = z.array(z.string()).optional().describe('Queues and streams that stay on the node.')
const nodeStatus = z.object({
  node: z.string(),
  address: z.string(),
  state: z.enum(['self', 'alive', 'suspect', 'dead', 'left', 'evicted']),
  incarnation: z.number(),
  version: z.int().describe('Version of the link; 0 without a link.'),
  queueMessages: z.int().describe('Messages that wait here for the node.'),
  queueBytes: z.int(),
  handoff: z.boolean().describe('They are stored on disk.'),
  draining: z.boolean(),
  droppedQos0: z.int(),
  refused: z.int(),
})
const status = z.object({
  clusterId: z.string().optional(),
  state: z.enum(['serving', 'draining', 'left', 'evicted']),
  clients: z.int(),
  sessions: z.int(),
  evicted: z.int().describe('Messages that were dropped with removed nodes.'),
  unserved: z.int().describe('Dropped messages for shared subscriptions without a member.'),
  lost: z.record(z.string(), z.int()),
  merged: z.object({ sessions: z.int(), messages: z.int() }),
  nodes: z.array(nodeStatus).describe('This node first, the others by name.'),
})
const table = z.object({
  node: z.string(),
  incarnation: z.int(),
  version: z.int(),
  entries: z.int(),
  hash: z.string(),
})

/** Nodes of the cluster, and what can be done with them. @param hosted addresses of the queues and streams here */
export function clusterRoutes(control: ClusterControl, hosted: () => string[] = () => []): readonly Route[] {
  const staying = (): { sources?: string[] } => (hosted().length > 0 ? { sources: hosted() } : {})
  return [
    route({
      method: 'GET',
      path: '/v1/cluster',
      summary: 'The nodes of the cluster, and the messages queued for each',
      scope: 'read',
      answer: status,
      handle: () => {
        const current = control.status()
        return { ...current, nodes: [...current.nodes] }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/cluster/routes',
      summary: 'The subscription tables that this node has of each node',
      scope: 'read',
      query: z.object({ verify: z.string().optional().describe('Compares them with those of the other nodes.') }),
      answer: z.looseObject({ tables: z.array(table) }),
      handle: async ({ query }) => {
        const tables = [...control.routes()]
        return query.verify === undefined ? { tables } : { tables, verified: await control.verify() }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/cluster/leave',
      summary: 'Removes the node from the cluster, and stops it',
      scope: 'admin',
      body: z.strictObject({
        force: z
          .boolean()
          .default(false)
          .describe('Also when sessions, messages, queues or streams remain on the node.'),
      }),
      answer: z.looseObject({ left: z.boolean(), sources }),
      handle: async ({ body }) => {
        const lost = control.leftBehind()
        const why = [lossText(lost), sourcesText(hosted())].filter(Boolean).join('. ')
        if (why !== '' && !body.force) throw new ControlError('would-lose', why)
        await control.leave()
        return { left: true, lost, ...staying() }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/cluster/drain',
      summary: 'Moves all clients and sessions to other nodes; answers at the end',
      scope: 'admin',
      slow: true,
      body: z.strictObject({ clientsPerSecond: z.number().min(0.1).max(1_000_000).default(100) }),
      answer: z.object({
        moved: z.int().describe('Sessions that were moved.'),
        remaining: z.int().describe('Sessions that could not be moved: the node has not left the cluster.'),
        waiting: z.array(queue),
        sources: sources.describe('Queues and streams on the node: it has not left the cluster.'),
      }),
      handle: async ({ body }) => {
        const { moved, remaining, waiting } = await control.drain(body.clientsPerSecond)
        return { moved, remaining, waiting: [...waiting], ...staying() }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/cluster/evict',
      summary: 'Removes a lost node from the cluster, and drops the messages queued for it',
      scope: 'admin',
      body: z.strictObject({ node: z.string().min(1).max(255) }),
      answer: z.object({ node: z.string(), lost: z.object({ messages: z.int(), bytes: z.int() }) }),
      handle: ({ body }) => ({ node: body.node, lost: control.evict(body.node) }),
    }),
  ]
}

/** Describes what a leave would lose; empty for nothing. */
function lossText({ sessions, messages, waiting }: LeftBehind): string {
  const served = `${sessions} sessions with ${messages} messages are on this node and would not be available`
  const queues = waiting.map(
    ({ node, messages }) => `${messages} messages for ${node} are stored here and might not be delivered`,
  )
  const losses = [...(sessions > 0 ? [served] : []), ...queues]
  return losses.length === 0 ? '' : `${losses.join('; ')}; to move them first, use drain`
}

function sourcesText(addresses: readonly string[]): string {
  if (addresses.length === 0) return ''
  const names = addresses.slice(0, 10).join(', ') + (addresses.length > 10 ? ', …' : '')
  return `${names}: stored on this node, and would not be available; first give each another node (godwit queues add NAME --node OTHER, or streams add), or delete it`
}
