import { MqttError } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import type { SentFilter } from '../../base/message/topic-mapping.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { destinationOf } from '../../destinations/address.ts'
import type { ConsumerRegistry } from '../../destinations/consumers/consumer-registry.ts'
import { countRefusedFilter, subscribeDenial } from '../../destinations/consumers/subscribe-checks.ts'
import type { Rewriter, RewrittenFilter } from '../../mqtt/rewriting.ts'
import { packGrant, unpackGrant } from '../../routing/delivery.ts'
import type { Session } from '../../sessions/session.ts'
import { emqxFilterRefusal } from './emqx-filters.ts'
import { otherSources, removeSource, sentText, sourceOf, sourcesOf, withSources } from './sources.ts'

export type RenewalParts = BrokerServices & { readonly consuming: ConsumerRegistry }

/**
 * Rewrites the filters that a session has already with its client's present rules. No retained messages are sent.
 * @returns the subscriptions that are new, which `SubscriptionReview` must check
 */
export function renewSubscriptions(parts: RenewalParts, session: Session, rewriter: Rewriter | undefined): string[] {
  const subscribed = [...session.subscriptions.keys()].flatMap((subscription) =>
    sourcesOf(session, subscription).map((source) => ({ subscription, source })),
  )
  const bySent = Map.groupBy(subscribed, ({ subscription, source }) => sentText(source, subscription))
  // The new subscriptions take their options from the old ones, so these are read before any of them changes.
  const changes = [...bySent].flatMap(([sent, before]) => {
    const after = neededFor(parts, session, sent, rewriter)
    if (after === undefined) return []
    const kept = before.filter((one) => JSON.stringify(after.get(one.subscription)) === JSON.stringify(one.source))
    if (kept.length === before.length && kept.length === after.size) return []
    const { subscription } = before[0]!
    const grant = unpackGrant(session.subscriptions.get(subscription)!)
    return [{ sent, before, after, grant, conditions: session.propertyFilters?.conditions.get(subscription) }]
  })
  if (changes.length === 0) return []
  const { store, tree, sessions } = parts
  const added: string[] = []
  store.atomically(() => {
    for (const { sent, before, after, grant, conditions } of changes) {
      for (const [subscription, source] of after) {
        const existing = session.subscriptions.get(subscription)
        const higher = existing !== undefined && unpackGrant(existing).qos > grant.qos ? unpackGrant(existing) : grant
        const sources = [...otherSources(session, subscription, source), source]
        session.subscribe(subscription, packGrant(higher), withSources(conditions, sources))
        tree.subscribe(session, parseFilter(subscription), higher)
        sessions.recordSubscription(session, subscription)
        if (existing === undefined) added.push(subscription)
      }
      for (const { subscription } of before)
        if (!after.has(subscription)) removeSource(parts, session, subscription, sent)
    }
  })
  return added.filter((subscription) => session.subscriptions.has(subscription))
}

/**
 * The subscriptions that a filter needs, each with the source that it is for them. Empty: the rules reject the filter.
 * @returns undefined if that is decided when the client returns. This node may lack a rule of the node that it returns to, so an
 * offline session never loses its mount point
 */
function neededFor(
  parts: RenewalParts,
  session: Session,
  sent: string,
  rewriter: Rewriter | undefined,
): Map<string, SentFilter> | undefined {
  const { connection, rights, tenant } = session
  const isAllowed = ({ filter }: RewrittenFilter): boolean => {
    const parsed = parseFilter(filter)
    return !emqxFilterRefusal(parsed.filter) && !subscribeDenial({ rights, hasTenant: tenant !== undefined }, parsed)
  }
  try {
    const rewritten = rewriter?.filters(sent)
    if (connection === undefined && (rewritten === undefined || destinationOf(sent))) return undefined
    const all = rewritten ?? [{ filter: sent, mappings: [], isRest: false }]
    const allowed = all.length === 1 ? all : all.filter(isAllowed)
    // A subscription that a mistyped rule has made useless must work again when the rule is corrected.
    const kept = allowed.some(({ isRest }) => !isRest) ? allowed : all
    return new Map(kept.map((one) => [tenant?.topicPrefix.filter(one.filter) ?? one.filter, sourceOf(sent, one)]))
  } catch (error) {
    if (!(error instanceof MqttError)) throw error
    if (connection === undefined) return undefined
    const detail = `the session's existing subscription has ended: ${error.message}`
    countRefusedFilter(parts, connection, sent, error.with({ detail }))
    return new Map()
  }
}
