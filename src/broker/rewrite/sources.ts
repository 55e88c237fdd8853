import { parseFilter } from '../../base/message/topic.ts'
import type { SentFilter } from '../../base/message/topic-mapping.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { ConsumerRegistry } from '../../destinations/consumers/consumer-registry.ts'
import type { RewrittenFilter } from '../../mqtt/rewriting.ts'
import { clientFilter } from '../../mqtt/tenant-topic-prefix.ts'
import type { Conditions } from '../../sessions/property-filters.ts'
import { sentAsIs } from '../../sessions/sent-filters.ts'
import type { Session } from '../../sessions/session.ts'
import type { Lsn } from '../../store/port.ts'

// Several filters of a client can be rewritten to one subscription. They are its sources, and it ends with the last of them.

/** Empty: the session has no such subscription. */
export function sourcesOf({ subscriptions, propertyFilters }: Session, subscription: string): readonly SentFilter[] {
  return propertyFilters?.conditions.get(subscription)?.sources ?? (subscriptions.has(subscription) ? sentAsIs : [])
}

/** The source that a part of the filter `sent` is for its subscription. */
export function sourceOf(sent: string, { filter, mappings }: RewrittenFilter): SentFilter {
  return filter === sent && mappings.length === 0 ? { mappings } : { filter: sent, mappings }
}

/** The filter of a source as its client has written it. */
export function sentText(source: SentFilter, subscription: string): string {
  if (source.filter !== undefined) return source.filter
  const { filter, group } = parseFilter(subscription)
  return group === undefined ? clientFilter(filter) : `$share/${group}/${clientFilter(filter)}`
}

/** The sources of a subscription besides the one that `source` would replace. */
export function otherSources(session: Session, subscription: string, source: SentFilter): readonly SentFilter[] {
  const sent = sentText(source, subscription)
  return sourcesOf(session, subscription).filter((other) => sentText(other, subscription) !== sent)
}

/** A subscription that no rule has rewritten stores no sources. */
export function withSources(
  conditions: Conditions | undefined,
  sources: readonly SentFilter[],
): Conditions | undefined {
  const { properties = [], partition } = conditions ?? {}
  const plain = { properties, ...(partition !== undefined && { partition }) }
  if (sources.some(({ filter }) => filter !== undefined)) return { ...plain, sources }
  return properties.length === 0 && partition === undefined ? undefined : plain
}

/** The subscriptions that a filter of the client is a source of. @param prefixed that filter with the prefix of its tenant */
export function subscriptionsFor(session: Session, sent: string, prefixed: string): string[] {
  const isAsSent = sourcesOf(session, prefixed).some(({ filter }) => filter === undefined)
  return [...(isAsSent ? [prefixed] : []), ...(session.propertyFilters?.sentFilters?.subscriptionsFor(sent) ?? [])]
}

/** Removes the filter `sent` from the sources of a subscription. @returns the position of the record */
export function removeSource(
  { sessions, tree, consuming }: Pick<BrokerServices, 'sessions' | 'tree'> & { readonly consuming: ConsumerRegistry },
  session: Session,
  subscription: string,
  sent: string,
): Lsn {
  const remaining = otherSources(session, subscription, { filter: sent, mappings: [] })
  if (remaining.length > 0) {
    const conditions = withSources(session.propertyFilters?.conditions.get(subscription), remaining)
    session.subscribe(subscription, session.subscriptions.get(subscription)!, conditions)
  } else if (session.connection) return consuming.unsubscribe(session.connection, subscription)
  else {
    session.unsubscribe(subscription)
    tree.unsubscribe(session, parseFilter(subscription))
  }
  return sessions.recordSubscription(session, subscription)
}
