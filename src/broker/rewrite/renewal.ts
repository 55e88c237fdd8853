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

/** The rules for one session. */
export interface SessionRules {
  /** One for each version of the rules that publishers may be using, the active one first. Undefined: none of its rules applies. */
  readonly rewriters: readonly (Rewriter | undefined)[]
  /** Whether a filter of an offline session may need a rule that `rewriters` leave out. @param isRewritten by one of them */
  readonly isUndecided?: (sent: string, isRewritten: boolean) => boolean
}

/** Subscriptions, each with the source that one filter is for it. */
type Needed = Map<string, SentFilter>

interface Subscribed {
  readonly subscription: string
  readonly source: SentFilter
}

/**
 * Rewrites the filters that a session has already with its client's present rules. No retained messages are sent.
 * @returns the subscriptions that are new, which `SubscriptionReview` must check
 */
export function renewSubscriptions(parts: RenewalParts, session: Session, rules: SessionRules): string[] {
  const subscribed = [...session.subscriptions.keys()].flatMap((subscription) =>
    sourcesOf(session, subscription).map((source) => ({ subscription, source })),
  )
  const bySent = Map.groupBy(subscribed, ({ subscription, source }) => sentText(source, subscription))
  // The new subscriptions take their options from the old ones, so these are read before any of them changes.
  const changes = [...bySent].flatMap(([sent, before]) => {
    const after = neededFor(parts, session, sent, before, rules)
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
 * The subscriptions that a filter needs in any version of the rules. Empty: all versions reject the filter.
 * @returns undefined if that is decided when the client returns
 */
function neededFor(
  parts: RenewalParts,
  session: Session,
  sent: string,
  before: readonly Subscribed[],
  { rewriters, isUndecided }: SessionRules,
): Needed | undefined {
  const { connection, tenant } = session
  // A queue or stream keeps its messages itself, so its reader needs only the active version.
  const isDestination = destinationOf(sent) !== undefined
  if (isDestination && connection === undefined) return undefined
  const needed: Needed = new Map()
  let rejection: MqttError | undefined
  let isRewritten = false
  for (const rewriter of isDestination ? rewriters.slice(0, 1) : rewriters)
    try {
      const rewritten = rewriter?.filters(sent)
      isRewritten ||= rewritten !== undefined
      for (const one of permitted(session, rewritten ?? [{ filter: sent, mappings: [], isRest: false }]))
        addNeeded(needed, tenant?.topicPrefix.filter(one.filter) ?? one.filter, sourceOf(sent, one))
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      rejection ??= error
    }
  if (rejection && needed.size === 0) {
    if (connection === undefined) return undefined
    const detail = `the session's existing subscription has ended: ${rejection.message}`
    countRefusedFilter(parts, connection, sent, rejection.with({ detail }))
  } else if (isUndecided?.(sent, isRewritten)) {
    // If the known rules explain none of its subscriptions, the session may have a mount point, and must get nothing outside it.
    if (!before.some(({ subscription, source }) => source.filter === undefined || needed.has(subscription)))
      return undefined
    for (const { subscription, source } of before) addNeeded(needed, subscription, source)
  }
  return needed
}

function permitted({ rights, tenant }: Session, all: readonly RewrittenFilter[]): readonly RewrittenFilter[] {
  if (all.length === 1) return all
  const allowed = all.filter(({ filter }) => {
    const parsed = parseFilter(filter)
    return !emqxFilterRefusal(parsed.filter) && !subscribeDenial({ rights, hasTenant: tenant !== undefined }, parsed)
  })
  // A subscription that a mistyped rule has made useless must work again when the rule is corrected.
  return allowed.some(({ isRest }) => !isRest) ? allowed : all
}

function addNeeded(needed: Needed, subscription: string, source: SentFilter): void {
  const earlier = needed.get(subscription)
  if (earlier === undefined) return void needed.set(subscription, source)
  const filter = earlier.filter ?? source.filter
  const added = source.mappings.filter(({ match }) => !earlier.mappings.some((other) => other.match === match))
  if (filter !== undefined) needed.set(subscription, { filter, mappings: [...earlier.mappings, ...added] })
}
