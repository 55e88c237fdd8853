import { MqttError } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import type { SentFilter } from '../../base/message/topic-mapping.ts'
import { notAllowed } from '../../clients/access/authorization/authorization.ts'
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
      for (const one of before) if (!after.has(one.subscription)) endPart(parts, session, one, sent)
    }
  })
  return added.filter((subscription) => session.subscriptions.has(subscription))
}

/** What was queued for a part that its client may not subscribe to must not be sent when the part is gone. */
function endPart(parts: RenewalParts, session: Session, { subscription, source }: Subscribed, sent: string): void {
  const { connection, rights } = session
  const { filter, group } = parseFilter(subscription)
  const grant = session.subscriptions.get(subscription)
  if (
    source.isTentative &&
    connection &&
    grant !== undefined &&
    rights?.mayFilter(filter, group !== undefined) === false
  )
    parts.consuming.review.repeatDenied(connection, subscription, unpackGrant(grant).qos, notAllowed.subscribe)
  if (session.subscriptions.has(subscription)) removeSource(parts, session, subscription, sent)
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
  const { connection } = session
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
      const all = rewritten ?? [{ filter: sent, mappings: [], isRest: false }]
      for (const { subscription, source } of selectParts(session, sent, all, before))
        addNeeded(needed, subscription, source)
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

/**
 * The parts of a filter that the client may subscribe to, and those that it has been granted. `SubscriptionReview` decides about
 * the latter as about any subscription, because their allow rule may be missing by mistake.
 */
function selectParts(
  session: Session,
  sent: string,
  all: readonly RewrittenFilter[],
  before: readonly Subscribed[],
): readonly Subscribed[] {
  const { connection, tenant } = session
  const parts = all.map((part) => {
    const subscription = tenant?.topicPrefix.filter(part.filter) ?? part.filter
    const existing = before.find((one) => one.subscription === subscription)?.source
    const isAllowed = all.length === 1 || maySubscribe(session, part.filter)
    const isGranted = isAllowed || (existing !== undefined && !existing.isTentative)
    const source: SentFilter = isGranted
      ? sourceOf(sent, part)
      : { filter: sent, mappings: part.mappings, isTentative: true }
    // The backlog of a tentative part can be removed only when its client is back.
    const isKept = isGranted || (existing !== undefined && connection === undefined)
    return { subscription, source, isKept, suffices: !part.isRest && (connection ? isGranted : isAllowed) }
  })
  // A subscription that a mistyped rule has made useless must work again when the rule is corrected. The permissions of an
  // offline client may also be unknown.
  return parts.some(({ suffices }) => suffices) ? parts.filter(({ isKept }) => isKept) : parts
}

function maySubscribe({ rights, tenant }: Session, filter: string): boolean {
  const parsed = parseFilter(filter)
  return !emqxFilterRefusal(parsed.filter) && !subscribeDenial({ rights, hasTenant: tenant !== undefined }, parsed)
}

function addNeeded(needed: Needed, subscription: string, source: SentFilter): void {
  const earlier = needed.get(subscription)
  if (earlier === undefined) return void needed.set(subscription, source)
  const filter = earlier.filter ?? source.filter
  const added = source.mappings.filter(({ match }) => !earlier.mappings.some((other) => other.match === match))
  const mappings = [...earlier.mappings, ...added]
  const isTentative = earlier.isTentative && source.isTentative
  if (filter !== undefined) needed.set(subscription, { filter, mappings, ...(isTentative && { isTentative }) })
}
