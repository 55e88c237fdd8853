import { parsePropertyEntry } from '../property-entries.ts'
import type { SessionContext } from '../session-context.ts'
import type { Session } from '../session.ts'
import { clientIdOf } from '../client-key.ts'
import type { Log } from '../../base/host.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { parseFilter } from '../../base/message/topic.ts'

/**
 * Format 4 stores the conditions of a subscription as a second subscription. Moves the conditions in a restored `entry` into a row.
 * @returns false if `entry` is a real subscription
 */
export function convertPropertyEntry(session: Session, entry: string, { store, conditions }: SessionContext): boolean {
  const parsed = parsePropertyEntry(entry)
  if (parsed === undefined) return false
  const [filter] = parsed
  session.unsubscribe(entry)
  session.restoreConditions(...parsed)
  store.atomically(() => {
    conditions.save(session, filter)
    store.unsubscribed(session.number, entry)
  })
  return true
}

/** Converts or drops a restored subscription that only an older format can have. Returns false if `filter` is a real subscription. */
export function convertSubscription(session: Session, filter: string, context: SessionContext, log: Log): boolean {
  if (convertPropertyEntry(session, filter, context)) return true
  // Before there were tenants, any client could subscribe to their topics.
  if (session.tenant !== undefined || !isTenantTopic(parseFilter(filter).filter)) return false
  session.unsubscribe(filter)
  context.store.unsubscribed(session.number, filter)
  log.warn({ client: clientIdOf(session.clientId), filter }, 'dropped a subscription to tenant topics')
  return true
}
