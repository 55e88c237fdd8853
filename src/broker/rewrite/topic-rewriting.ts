import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { parseFilter } from '../../base/message/topic.ts'
import type { SentFilter } from '../../base/message/topic-mapping.ts'
import { parseAddress } from '../../clients/access/rules/conditions.ts'
import type { Subject } from '../../clients/access/rules/placeholders.ts'
import { clientTest } from '../../clients/access/rules/rules.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { hostOf } from '../../clients/connections/address.ts'
import { checkClient, type Client } from '../../clients/connections/client.ts'
import { isMqttClient, type MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { ConsumerRegistry } from '../../destinations/consumers/consumer-registry.ts'
import { countRefusedFilter, subscribeDenial } from '../../destinations/consumers/subscribe-checks.ts'
import type { SubscribeEntry } from '../../mqtt/packets.ts'
import type { Rewriter, RewrittenFilter } from '../../mqtt/rewriting.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { packGrant, unpackGrant } from '../../routing/delivery.ts'
import type { Session } from '../../sessions/session.ts'
import { emqxFilterRefusal } from './emqx-filters.ts'
import { RewriteRules } from './rewriter.ts'
import { type AutoSubscription, type RewriteRule, unusableNameText, withNames } from './rules.ts'
import { otherSources, removeSource, sentText, sourceOf, sourcesOf, withSources } from './sources.ts'

export interface RewriteSettings {
  readonly rewrite?: readonly RewriteRule[] | undefined
  readonly autoSubscribe?: readonly AutoSubscription[] | undefined
}

/** Clients and subscriptions that one turn of the event loop renews after a reload. */
const renewalsPerTurn = 500

/**
 * Gives each MQTT client its `rewrite` rules and its automatic subscriptions. A device that resumes its session does not subscribe
 * again, so after a change of the rules its filters are rewritten anew: at once if it is connected, and else when it returns.
 */
export class TopicRewriting {
  readonly #parts: BrokerServices & { readonly consuming: ConsumerRegistry }
  #rules: RewriteRules | undefined = undefined
  /** Tells whether a reload has changed the rules. */
  #rulesText = '[]'
  #automatic: readonly (AutoSubscription & { readonly appliesTo: ((subject: Subject) => boolean) | undefined })[] = []
  /** The clients that still have the rules from before a reload. */
  #outdated: Client[] = []

  constructor(parts: BrokerServices, consuming: ConsumerRegistry) {
    this.#parts = { ...parts, consuming }
  }

  configure({ rewrite = [], autoSubscribe = [] }: RewriteSettings): void {
    const { topics, watchdogs, clock } = this.#parts
    this.#automatic = autoSubscribe.map((entry) => ({ ...entry, appliesTo: entry.who && clientTest(entry.who) }))
    const text = JSON.stringify(rewrite)
    if (text === this.#rulesText) return
    this.#rulesText = text
    this.#rules = rewrite.length === 0 ? undefined : new RewriteRules(rewrite, topics)
    this.#outdated = [...watchdogs.keys()]
    // By then, the reload has also replaced the users and their permissions.
    if (this.#outdated.length > 0) clock.endOfTurn(() => this.#renewOutdated())
  }

  stop(): void {
    this.#outdated = []
  }

  /** Call it when the client is authenticated. */
  assignRules(client: MqttClient): void {
    client.rewriter = client.listener.isProgram ? undefined : this.#rules?.for(this.#subjectOf(client))
  }

  /** For explanations. An offline client has the rules of its user and its client ID. */
  rewriterOf({ connection, username: user, clientId }: Session): Rewriter | undefined {
    if (connection) return connection.rewriter
    const groups = user === undefined ? undefined : this.#parts.permissions.policySet.named(user)?.groups
    return this.#rules?.for({ user, groups: groups ?? [], clientId: clientIdOf(clientId) })
  }

  /** What `autoSubscribe` has for a client. An entry that cannot have its name is reported as a rejected filter. */
  automaticEntries(client: MqttClient): SubscribeEntry[] {
    if (this.#automatic.length === 0 || client.listener.isProgram) return []
    const subject = this.#subjectOf(client)
    return this.#automatic.flatMap(({ filter: written, qos, appliesTo }): SubscribeEntry[] => {
      if (appliesTo?.(subject) === false) return []
      const filter = withNames(written, subject)
      if (filter !== undefined) return [{ filter, qos, noLocal: false, retainAsPublished: false, retainHandling: 0 }]
      const why = unusableNameText('autoSubscribe', written)
      const refusal = new MqttError(Reason.topicFilterInvalid, 'godwit', why, { remedy: remedies.rewrite })
      countRefusedFilter(this.#parts, client, written, refusal)
      return []
    })
  }

  /** A node of 0.9.0 would take the sources of a subscription for conditions, and drop its messages, if the session moved there. */
  waitsForUpgrade({ persistent }: Session): boolean {
    return persistent && this.#parts.releases.olderNodes().length > 0
  }

  /**
   * Rewrites the filters that a session has already with its client's present rules. No retained messages are sent.
   * @returns the subscriptions that are new, which `SubscriptionReview` must check
   */
  renewSubscriptions(client: MqttClient): string[] {
    const session = client.session!
    if (client.rewriter === undefined && session.propertyFilters?.sentFilters === undefined) return []
    if (this.waitsForUpgrade(session)) return []
    const subscribed = [...session.subscriptions.keys()].flatMap((subscription) =>
      sourcesOf(session, subscription).map((source) => ({ subscription, source })),
    )
    const bySent = Map.groupBy(subscribed, ({ subscription, source }) => sentText(source, subscription))
    // The new subscriptions take their options from the old ones, which may change meanwhile.
    const changes = [...bySent].flatMap(([sent, before]) => {
      const after = this.#subscriptionsOf(client, sent)
      const isKept = ({ subscription, source }: Sourced): boolean =>
        JSON.stringify(after.get(subscription)) === JSON.stringify(source)
      if (after.size === before.length && before.every(isKept)) return []
      const { subscription } = before[0]!
      const [grant, conditions] = [
        unpackGrant(session.subscriptions.get(subscription)!),
        session.propertyFilters?.conditions.get(subscription),
      ]
      return [{ sent, before, after, grant, conditions }]
    })
    if (changes.length === 0) return []
    const { store, tree, sessions } = this.#parts
    const added: string[] = []
    store.atomically(() => {
      for (const { sent, before, after, grant, conditions } of changes) {
        for (const [subscription, source] of after) {
          const existing = session.subscriptions.get(subscription)
          const kept = existing !== undefined && unpackGrant(existing).qos > grant.qos ? unpackGrant(existing) : grant
          const sources = [...otherSources(session, subscription, source), source]
          session.subscribe(subscription, packGrant(kept), withSources(conditions, sources))
          tree.subscribe(session, parseFilter(subscription), kept)
          sessions.recordSubscription(session, subscription)
          if (existing === undefined) added.push(subscription)
        }
        for (const { subscription } of before)
          if (!after.has(subscription)) removeSource(this.#parts, client, subscription, sent)
      }
    })
    return added.filter((subscription) => session.subscriptions.has(subscription))
  }

  /** The subscriptions that a filter needs, each with the source that it is for them. Empty: the rules reject the filter. */
  #subscriptionsOf(client: MqttClient, sent: string): Map<string, SentFilter> {
    const { rewriter, topicPrefix, session } = client
    const permitted = { rights: session!.rights, hasTenant: topicPrefix !== undefined }
    const isAllowed = ({ filter }: RewrittenFilter): boolean => {
      const parsed = parseFilter(filter)
      return (emqxFilterRefusal(parsed.filter) ?? subscribeDenial(permitted, parsed)) === undefined
    }
    try {
      const parts = rewriter?.filters(sent) ?? [{ filter: sent, mappings: [], isRest: false }]
      const allowed = parts.filter(isAllowed)
      // A subscription that a mistyped rule has made useless must work again when the rule is corrected.
      const kept = allowed.some(({ isRest }) => !isRest) ? allowed : parts
      return new Map(kept.map((part) => [topicPrefix?.filter(part.filter) ?? part.filter, sourceOf(sent, part)]))
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      const detail = `the session's existing subscription has ended: ${error.message}`
      countRefusedFilter(this.#parts, client, sent, error.with({ detail }))
      return new Map()
    }
  }

  #renewOutdated(): void {
    const { clock, consuming } = this.#parts
    for (let left = renewalsPerTurn; left > 0; left--) {
      const client = this.#outdated.pop()
      if (client === undefined) return
      if (!isMqttClient(client) || !client.isIdentified || client.state === 'closed') continue
      left -= client.session?.subscriptions.size ?? 0
      checkClient(client, () => {
        this.assignRules(client)
        if (client.session?.connection === client) consuming.resume(client, this.renewSubscriptions(client))
      })
    }
    clock.endOfTurn(() => this.#renewOutdated())
  }

  #subjectOf(client: MqttClient): Subject {
    const { identities, sessions } = this.#parts
    const holder = identities.holderOf(client)
    // A broker without authentication knows only the names that clients give themselves.
    const user = holder?.user ?? (sessions.quotas.verifiesUsers() ? undefined : client.username)
    return {
      user,
      groups: holder?.groups ?? [],
      clientId: client.clientId,
      address: parseAddress(hostOf(client.remote)),
    }
  }
}

interface Sourced {
  readonly subscription: string
  readonly source: SentFilter
}
