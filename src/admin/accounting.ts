import { z } from 'zod'
import { clientIdOf, tenantOf } from '../sessions/client-key.ts'
import type { Ledger } from '../sessions/ledger.ts'
import { losses, type LossCounts, totalOf } from '../sessions/losses.ts'
import type { Session } from '../sessions/session.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { PrefixAccount } from '../sessions/topic-accounts.ts'
import { type Page, type PageRequest, selectPage, shortKey } from './pages.ts'

// Where all messages have gone. These sums hold:
//
//   published = unmatched + matched + refused
//   copies    = delivered + queued + Σ dropped         a message has a copy for each subscriber

const dropped = z
  .partialRecord(z.enum(losses), z.int())
  .describe('Copies that did not reach their subscriber, by reason.')

export const nodeAccount = z.object({
  published: z.int().describe('Messages from clients, wills and the broker itself.'),
  refused: z.int(),
  unmatched: z.int().describe('Messages without a subscriber.'),
  matched: z.int(),
  copies: z.int().describe('One for each subscriber of each message, and retained messages for new subscriptions.'),
  delivered: z.int().describe('Sent with QoS 0, or acknowledged.'),
  queued: z.int().describe('Queued, or sent and not acknowledged yet.'),
  dropped,
})
export type NodeAccount = z.infer<typeof nodeAccount>

export const topicAccount = z.object({
  filter: z.string().describe('`#`: all topics that are counted in no other entry.'),
  published: z.int(),
  refused: z.int(),
  unmatched: z.int(),
  copies: z.int(),
  passedOn: z.int().describe('Copies that were delivered or are queued.'),
  dropped,
})
export type TopicAccountRecord = z.infer<typeof topicAccount>

export const clientAccount = z.object({
  client: z.string(),
  tenant: z.string().optional(),
  published: z.int().describe('Messages from the client, with refused ones.'),
  refused: z.int(),
  copies: z.int().describe('Messages for the client, since its session is on this node.'),
  delivered: z.int(),
  queued: z.int(),
  dropped,
})
export type ClientAccount = z.infer<typeof clientAccount>

export const clientOrders = ['published', 'copies', 'dropped'] as const

export function accountOfNode(ledger: Ledger): NodeAccount {
  const { published, refused, unmatched, matched, copies, delivered, lost, lostTotal } = ledger
  const queued = copies - delivered - lostTotal
  return { published, refused, unmatched, matched, copies, delivered, queued, dropped: withoutZeros(lost) }
}

/** The topics with the most messages. */
export function accountsOfTopics(ledger: Ledger, limit: number): TopicAccountRecord[] {
  const busiest = [...ledger.topics].filter(({ published, copies }) => published + copies > 0)
  busiest.sort((a, b) => b.published + b.copies - a.published - a.copies)
  return busiest.slice(0, limit).map(recordOf)
}

function recordOf({ filter, published, refused, unmatched, copies, lost }: PrefixAccount): TopicAccountRecord {
  return {
    filter,
    published,
    refused,
    unmatched,
    copies,
    passedOn: copies - totalOf(lost),
    dropped: withoutZeros(lost),
  }
}

/** Sessions on this node, those with the most messages first. */
export function accountsOfClients(
  sessions: Sessions,
  { sort, client, ...page }: PageRequest & { sort: (typeof clientOrders)[number]; client?: string | undefined },
): Page<ClientAccount> {
  const value = (session: Session): number =>
    sort === 'dropped' ? (session.losses === undefined ? 0 : totalOf(session.losses)) : session[sort]
  const source = client === undefined ? sessions.values() : withClientId(sessions, client)
  return selectPage(
    source,
    page,
    { value, id: ({ clientId }) => shortKey(clientId), descending: true },
    accountOfClient,
  )
}

function* withClientId(sessions: Sessions, clientId: string): Generator<Session> {
  for (const session of sessions.values()) if (clientIdOf(session.clientId) === clientId) yield session
}

function accountOfClient(session: Session): ClientAccount {
  const { clientId, published, refused, copies, pending: queued, losses: lost } = session
  return {
    ...clientFields(clientId),
    ...{ published, refused, copies, queued },
    delivered: copies - queued - (lost === undefined ? 0 : totalOf(lost)),
    dropped: lost === undefined ? {} : withoutZeros(lost),
  }
}

/** The client id and the tenant in the key of a session. */
export function clientFields(sessionKey: string): { client: string; tenant?: string } {
  const tenant = tenantOf(sessionKey)
  return { client: clientIdOf(sessionKey), ...(tenant !== undefined && { tenant }) }
}

/** Without the reasons that have not occurred. */
export function withoutZeros(counts: LossCounts): LossCounts {
  return Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)) as LossCounts
}
