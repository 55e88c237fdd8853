import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import type { Steps } from '../../base/util/steps.ts'
import { parseAddress } from '../../clients/access/rules/conditions.ts'
import type { Subject } from '../../clients/access/rules/placeholders.ts'
import { clientTest } from '../../clients/access/rules/rules.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { hostOf } from '../../clients/connections/address.ts'
import { checkClient, type Client } from '../../clients/connections/client.ts'
import { isMqttClient, type MqttClient } from '../../clients/connections/mqtt-client.ts'
import type { ConsumerRegistry } from '../../destinations/consumers/consumer-registry.ts'
import { countRefusedFilter } from '../../destinations/consumers/subscribe-checks.ts'
import type { SubscribeEntry } from '../../mqtt/packets.ts'
import type { Rewriter } from '../../mqtt/rewriting.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import { isInternalSession } from '../../sessions/stored/stored-sessions.ts'
import { type RenewalParts, renewSubscriptions } from './renewal.ts'
import { RewriteRules } from './rewriter.ts'
import { type AutoSubscription, type RewriteRule, unusableNameText, withNames } from './rules.ts'

export interface RewriteSettings {
  readonly rewrite?: readonly RewriteRule[] | undefined
  readonly autoSubscribe?: readonly AutoSubscription[] | undefined
}

interface CompiledSubscription extends AutoSubscription {
  readonly appliesTo: ((subject: Subject) => boolean) | undefined
}

/** Sessions and subscriptions that one turn of the event loop renews. */
const renewalsPerTurn = 500

/**
 * Gives each MQTT client its `rewrite` rules and its automatic subscriptions. A device that resumes its session does not subscribe
 * again, so its filters are rewritten anew after a start, after a change of the rules, and when it connects.
 */
export class TopicRewriting {
  readonly #parts: RenewalParts
  #rules: RewriteRules | undefined = undefined
  /** Tells whether a reload has changed the rules. */
  #rulesText = '[]'
  #automatic: readonly CompiledSubscription[] = []
  /** Renews the clients and sessions that may have earlier rules. Each step yields the number of its subscriptions. */
  #renewal: Iterator<number, void> | undefined = undefined
  /** Users have changed during the renewal, which may have passed their clients. */
  #isRenewalOutdated = false

  constructor(parts: BrokerServices, consuming: ConsumerRegistry) {
    this.#parts = { ...parts, consuming }
  }

  configure({ rewrite = [], autoSubscribe = [] }: RewriteSettings): void {
    const { topics, sessions, watchdogs } = this.#parts
    this.#automatic = autoSubscribe.map((entry) => ({ ...entry, appliesTo: entry.who && clientTest(entry.who) }))
    const text = JSON.stringify(rewrite)
    if (text === this.#rulesText) return
    this.#rulesText = text
    this.#rules = rewrite.length === 0 ? undefined : new RewriteRules(rewrite, topics)
    if (sessions.size + watchdogs.size > 0) this.#startRenewal()
  }

  *restore(): Steps<void> {
    if (this.#rules !== undefined) this.#startRenewal()
    yield
  }

  /** The groups of users may have changed. A running renewal is not restarted, because frequent changes would keep it from ending. */
  usersChanged(): void {
    const { sessions, watchdogs } = this.#parts
    if (sessions.size + watchdogs.size === 0 || !this.#rules?.all.some(({ who }) => who?.groups)) return
    if (this.#renewal) this.#isRenewalOutdated = true
    else this.#startRenewal()
  }

  stop(): void {
    this.#renewal = undefined
  }

  /** Call it when the client is authenticated. */
  assignRules(client: MqttClient): void {
    client.rewriter = client.listener.isProgram ? undefined : this.#rules?.for(this.#subjectOf(client))
  }

  /** Other protocols have no rewriting, so they cannot serve a client that a mount point confines. Call it when the client is authenticated. */
  mountPointRefusal(client: Client): MqttError | undefined {
    if (this.#rules === undefined || client.listener.isProgram) return undefined
    const subject = this.#subjectOf(client)
    if (!this.#rules.all.some(({ isMountPoint, appliesTo }) => isMountPoint && appliesTo?.(subject) !== false))
      return undefined
    const why = 'a mount point applies to the client, and mount points work only with MQTT'
    return new MqttError(Reason.notAuthorized, 'godwit', why, { remedy: remedies.mountPoint })
  }

  /** Undefined also for an offline client if a rule depends on its address, or on groups that it gets when it authenticates. */
  rewriterOf({ connection, username: user, clientId, authName }: Session): Rewriter | undefined {
    const rules = this.#rules
    if (connection || rules === undefined) return connection?.rewriter
    const { policySet } = this.#parts.permissions
    const users = authName === undefined ? policySet : policySet.byListener?.get(authName)
    const holder = user === undefined ? { groups: [] } : users?.named(user)
    if (rules.all.some(({ who }) => who?.address ?? (who?.groups && holder === undefined))) return undefined
    return rules.for({ user, groups: holder?.groups ?? [], clientId: clientIdOf(clientId) })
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

  /** As `renewSubscriptions`. */
  renew(session: Session): string[] {
    const rewriter = this.rewriterOf(session)
    const mayChange = rewriter !== undefined || session.propertyFilters?.sentFilters !== undefined
    return mayChange && !this.waitsForUpgrade(session) ? renewSubscriptions(this.#parts, session, rewriter) : []
  }

  /** It begins at the end of the turn, when a reload has also replaced the users and their permissions. */
  #startRenewal(): void {
    const { clock } = this.#parts
    const renewal = (this.#renewal = this.#renewAll())
    this.#isRenewalOutdated = false
    const proceed = (): void => {
      for (let left = renewalsPerTurn; this.#renewal === renewal;) {
        const step = renewal.next()
        if (step.done === true) return this.#isRenewalOutdated ? this.#startRenewal() : this.stop()
        if ((left -= 1 + step.value) <= 0) return clock.endOfTurn(proceed)
      }
    }
    clock.endOfTurn(proceed)
  }

  *#renewAll(): Generator<number, void> {
    const { watchdogs, sessions, consuming, cluster, store } = this.#parts
    for (const client of [...watchdogs.keys()]) {
      if (!client.isIdentified || client.state === 'closed') continue
      checkClient(client, () => {
        if (isMqttClient(client)) {
          this.assignRules(client)
          if (client.session?.connection === client) consuming.resume(client, this.renew(client.session))
        } else {
          const refusal = this.mountPointRefusal(client)
          if (refusal) client.fail(refusal)
        }
      })
      yield isMqttClient(client) ? (client.session?.subscriptions.size ?? 0) : 0
    }
    for (const session of sessions.values()) {
      const isAsleep = !session.online && !isInternalSession(session) && !cluster.handover.isHidden(session)
      if (isAsleep && !store.full) this.renew(session)
      yield isAsleep ? session.subscriptions.size : 0
    }
  }

  #subjectOf(client: Client): Subject {
    const { identities, sessions } = this.#parts
    const holder = identities.holderOf(client)
    // A broker without authentication knows only the names that clients give themselves.
    const user = holder?.user ?? (sessions.quotas.verifiesUsers() ? undefined : client.username)
    const address = parseAddress(hostOf(client.remote))
    return { user, groups: holder?.groups ?? [], clientId: client.clientId, address }
  }
}
