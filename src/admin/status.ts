import { z } from 'zod'
import type { Broker } from '../broker/broker.ts'
import { stepTexts } from '../broker/memory.ts'
import { accountOfNode, nodeAccount } from './accounting.ts'
import type { ReplicaControl } from './routes/replica.ts'

const rates = z.object({
  messagesIn: z.number(),
  messagesOut: z.number(),
  bytesIn: z.number(),
  bytesOut: z.number(),
})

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
  replica: replicaState.optional(),
  alarms: z.array(
    z.object({
      alarm: z.enum(['disk', 'replica', 'stand-in', 'memory', 'takeover-loop', 'slow-clients']),
      text: z.string(),
    }),
  ),
})
export type NodeOverview = z.infer<typeof nodeOverview>
type Alarm = NodeOverview['alarms'][number]

export function overviewOf(broker: Broker, version: string, replica: ReplicaControl | undefined): NodeOverview {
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
    ...(replica && { replica: replica.replicator.figures.state }),
    alarms: [...alarmsOf(broker), ...(replica ? replicaAlarms(replica) : [])],
  }
}

const recentMs = 60_000
/** One or two takeovers can be a client that reconnects before its old connection is known to be dead. */
const loopTakeovers = 3

function* alarmsOf({ parts }: Broker): Generator<Alarm> {
  const { store, memory, sessions } = parts
  if (store.full && !store.replica?.refuses)
    yield { alarm: 'disk', text: 'the disk is full: messages and sessions that must be stored are refused' }
  if (memory.step > 0) yield { alarm: 'memory', text: stepTexts[memory.step]! }
  yield* takeoverLoops(parts)
  const { full } = sessions.backpressure
  if (full > 0) yield { alarm: 'slow-clients', text: `${full} clients are too slow for their messages: see godwit top` }
}

function* replicaAlarms({ replicator, standIns }: ReplicaControl): Generator<Alarm> {
  const { state, lastFault = 'no answer' } = replicator.figures
  const effect = replicator.refuses
    ? 'messages and sessions that must be stored are refused'
    : 'messages are acknowledged from the local disk only'
  if (state === 'unreachable')
    yield { alarm: 'replica', text: `the replica is not reachable (${lastFault}): ${effect}` }
  if (state === 'copying') yield { alarm: 'replica', text: `the replica is not current yet: ${effect}` }
  if (state === 'fenced') yield { alarm: 'replica', text: 'another process has taken over the replica' }
  for (const node of standIns)
    yield { alarm: 'stand-in', text: `node ${node} has failed, and this one runs its stand-in` }
}

/** Client ids that several clients use at the same time. */
function* takeoverLoops({ events, clock }: Broker['parts']): Generator<Alarm> {
  const sinceMs = clock.wall() - recentMs
  const byClient = new Map<string, { count: number; addresses: string }>()
  for (const { client, tenant, remote, by, wallMs } of events.read({ type: 'taken-over', limit: 1000 }).events) {
    if (wallMs < sinceMs) continue
    const name = tenant === undefined ? client : `${client} of tenant ${tenant}`
    byClient.set(name, { count: (byClient.get(name)?.count ?? 0) + 1, addresses: `${remote} and ${by}` })
  }
  for (const [name, { count, addresses }] of byClient)
    if (count >= loopTakeovers)
      yield { alarm: 'takeover-loop', text: `${name} was taken over ${count} times in a minute, by ${addresses}` }
}
