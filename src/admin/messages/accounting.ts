import type { Page, PageRequest } from '../api/pages.ts'
import type { ClientAccount, clientOrders, NodeAccount, TopicAccountRecord } from '../api/status.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { Ledger } from '../../sessions/ledger.ts'
import { type LossCounts, totalOf } from '../../sessions/losses.ts'
import type { Session } from '../../sessions/session.ts'
import type { Sessions } from '../../sessions/sessions.ts'
import type { PrefixAccount } from '../../sessions/topic-accounts.ts'
import { selectPage, shortKey } from '../pages.ts'
import { pick } from '../pick.ts'

export function accountOfNode(ledger: Ledger): NodeAccount {
  const { lost, abandonedSessions } = ledger
  return {
    ...pick(ledger, ['published', 'refused', 'unmatched', 'matched', 'copies', 'delivered']),
    queued: ledger.pending,
    ...letterField(totalOf(ledger.deadLetters)),
    dropped: withoutZeros(lost),
    ...(abandonedSessions > 0 && { abandonedSessions }),
  }
}

/** The topics with the most messages. */
export function accountsOfTopics(ledger: Ledger, limit: number): TopicAccountRecord[] {
  const busiest = [...ledger.topics].filter(({ published, copies }) => published + copies > 0)
  busiest.sort((a, b) => b.published + b.copies - a.published - a.copies)
  return busiest.slice(0, limit).map(recordOf)
}

function recordOf(account: PrefixAccount): TopicAccountRecord {
  const { copies, deadLetters, lost } = account
  return {
    ...pick(account, ['filter', 'published', 'refused', 'unmatched', 'copies']),
    passedOn: copies - deadLetters - totalOf(lost),
    ...letterField(deadLetters),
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
  const where = ({ clientId }: Session): boolean => client === undefined || clientIdOf(clientId) === client
  const id = ({ clientId }: Session): string => shortKey(clientId)
  return selectPage(sessions.values(), page, { value, id, where, descending: true }, accountOfClient)
}

function accountOfClient(session: Session): ClientAccount {
  const { clientId, published, refused, copies, pending: queued, deadLetters, losses: lost } = session
  return {
    ...clientFields(clientId),
    published,
    refused,
    copies,
    queued,
    delivered: copies - queued - deadLetters - (lost === undefined ? 0 : totalOf(lost)),
    ...letterField(deadLetters),
    dropped: lost === undefined ? {} : withoutZeros(lost),
  }
}

const letterField = (deadLetters: number): { deadLetters?: number } => (deadLetters > 0 ? { deadLetters } : {})

/** The client id and the tenant in the key of a session. */
export function clientFields(sessionKey: string): { client: string; tenant?: string } {
  const tenant = tenantOf(sessionKey)
  return { client: clientIdOf(sessionKey), ...(tenant !== undefined && { tenant }) }
}

/** Without the reasons that have not occurred. */
export function withoutZeros(counts: LossCounts): LossCounts {
  return Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)) as LossCounts
}
