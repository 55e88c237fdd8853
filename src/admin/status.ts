import { z } from 'zod'
import type { Broker } from '../broker/broker.ts'
import { accountOfNode, nodeAccount } from './accounting.ts'
import { alarm } from './alarms/alarm.ts'
import type { Alarms } from './alarms/alarms.ts'
import type { ReplicaControl } from './routes/replica.ts'

const rates = z.object({
  messagesIn: z.number(),
  messagesOut: z.number(),
  bytesIn: z.number(),
  bytesOut: z.number(),
})

const listener = z.object({ url: z.string(), engine: z.enum(['epoll', 'node']).describe('What serves its sockets.') })

export const replicaState = z.enum(['replicating', 'copying', 'unreachable', 'fenced'])

export const nodeOverview = z.object({
  version: z.string(),
  uptimeSeconds: z.number(),
  clients: z.int().describe('Connected clients.'),
  sessions: z.int(),
  subscriptions: z.int(),
  retainedMessages: z.int(),
  rates: rates.describe('Per second, over the last minute.'),
  messages: nodeAccount,
  listeners: z.array(listener).optional().describe('Absent for nodes of earlier releases.'),
  threads: z.int().optional().describe('I/O threads that run. Absent for nodes of earlier releases.'),
  replica: replicaState.optional(),
  alarms: z.array(alarm),
})
export type NodeOverview = z.infer<typeof nodeOverview>

export interface OverviewParts {
  readonly broker: Broker
  readonly version: string
  readonly sockets?: { readonly engines: z.infer<typeof listener>[]; readonly threads: number }
  readonly replica?: ReplicaControl | undefined
  readonly alarms: Pick<Alarms, 'read'>
}

export function overviewOf({ broker, version, sockets, replica, alarms }: OverviewParts): NodeOverview {
  const { sessions, tree, retained, ledger } = broker
  return {
    version,
    uptimeSeconds: broker.uptimeSeconds,
    clients: sessions.online,
    sessions: sessions.size,
    subscriptions: tree.size,
    retainedMessages: retained.size,
    rates: broker.rates.read(),
    messages: accountOfNode(ledger),
    ...(sockets && { listeners: sockets.engines, threads: sockets.threads }),
    ...(replica && { replica: replica.replicator.figures.state }),
    alarms: alarms.read(),
  }
}
