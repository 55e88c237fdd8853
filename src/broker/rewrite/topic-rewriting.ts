import { filterIntersection } from '../../base/message/filter-cover.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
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
import { type RenewalParts, renewSubscriptions, type SessionRules } from './renewal.ts'
import { RewriteRules } from './rewriter.ts'
import { RuleVersions } from './rule-versions.ts'
import { type AutoSubscription, type CompiledRule, type RewriteRule, unusableNameText, withNames } from './rules.ts'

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
  readonly #versions: RuleVersions
  #automatic: readonly CompiledSubscription[] = []
  /** Renews the clients and sessions that may have earlier rules. Each step yields the number of its subscriptions. */
  #renewal: Iterator<number, void> | undefined = undefined
  /** Users or rules have changed since the last renewal began. */
  #isRenewalDue = false
  /** Since the last renewal began, a session could not be renewed because of a full disk or an older node. */
  #hasSkipped = false
  #isStopped = false

  /** Create it before the cluster is restored. */
  constructor(parts: BrokerServices, consuming: ConsumerRegistry, settings: RewriteSettings) {
    this.#parts = { ...parts, consuming }
    this.#versions = new RuleVersions(parts, new RewriteRules(settings.rewrite ?? [], parts.topics), {
      start: (whom, then) => this.#startRenewal(whom, then),
      canComplete: () => this.#canRenewAll(),
    })
    this.#configureAutomatic(settings)
  }

  configure(settings: RewriteSettings): void {
    const { topics, clock } = this.#parts
    this.#configureAutomatic(settings)
    const rules = new RewriteRules(settings.rewrite ?? [], topics)
    if (rules.id === this.#versions.configured.id) return
    this.#versions.configure(rules)
    clock.endOfTurn(() => this.tick())
  }

  #configureAutomatic({ autoSubscribe = [] }: RewriteSettings): void {
    this.#automatic = autoSubscribe.map((entry) => ({ ...entry, appliesTo: entry.who && clientTest(entry.who) }))
  }

  /** The rules may have changed while the node was down, so the sessions are renewed before anybody can publish. */
  *restore(): Steps<void> {
    const { cluster, sessions } = this.#parts
    const versions = this.#versions
    versions.join(false)
    // Other nodes publish with a version only after this node has subscribed for it, so then the start need not wait.
    const canWait = !versions.isAlone && versions.others.length === 0
    let count = 0
    for (const session of sessions.values()) {
      if (canWait) this.#isRenewalDue ||= !this.#isUnaffected(session)
      else this.#renewSleeping(session)
      if (++count % itemsPerStep === 0) yield
    }
    if (cluster.alone || !versions.isAlone || count > 0) return
    cluster.whenReady(() => {
      const before = versions.active
      versions.join(true)
      this.#isRenewalDue ||= versions.active !== before
    })
  }

  /** The groups of users may have changed. A running renewal is not restarted, because frequent changes would keep it from ending. */
  usersChanged(): void {
    const { sessions, watchdogs, clock } = this.#parts
    const { active, others } = this.#versions
    if (sessions.size + watchdogs.size === 0 || this.#isRenewalDue) return
    this.#isRenewalDue = [active, ...others].some(({ all }) => all.some(({ who }) => who?.groups))
    if (this.#isRenewalDue) clock.endOfTurn(() => this.tick())
  }

  tick(): void {
    if (this.#renewal !== undefined || this.#isStopped) return
    this.#versions.advance()
    const isDue = this.#isRenewalDue || (this.#hasSkipped && this.#canRenewAll())
    if (isDue && !this.#isRenewing()) this.#startRenewal('all', () => {})
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Call it when the client is authenticated. */
  assignRules(client: MqttClient): void {
    const { active } = this.#versions
    const isExempt = active.all.length === 0 || client.listener.isProgram
    client.rewriter = isExempt ? undefined : active.for(this.#subjectOf(client))
  }

  /** Other protocols have no rewriting, so they cannot serve a client that a mount point confines. Call it when the client is authenticated. */
  mountPointRefusal(client: Client): MqttError | undefined {
    const { active, configured } = this.#versions
    const mountPoints = [...active.all, ...configured.all].filter(({ isMountPoint }) => isMountPoint)
    if (mountPoints.length === 0 || client.listener.isProgram) return undefined
    const subject = this.#subjectOf(client)
    if (mountPoints.every(({ appliesTo }) => appliesTo?.(subject) === false)) return undefined
    const why = 'a mount point applies to the client, and mount points work only with MQTT'
    return new MqttError(Reason.notAuthorized, 'godwit', why, { remedy: remedies.mountPoint })
  }

  /** For an offline client, it leaves out the rules that depend on its address, or on groups that it gets when it authenticates. */
  rewriterOf(session: Session): Rewriter | undefined {
    return session.connection ? session.connection.rewriter : this.#offlineRules(session).rewriters[0]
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
    if (this.#isUnaffected(session)) return []
    const rules = session.connection ? this.#onlineRules(session.connection) : this.#offlineRules(session)
    if (!rules.rewriters.some(Boolean) && session.propertyFilters?.sentFilters === undefined) return []
    if (!this.waitsForUpgrade(session)) return renewSubscriptions(this.#parts, session, rules)
    this.#hasSkipped = true
    return []
  }

  /** Call it after a SUBSCRIBE, which knows only its client's version of the rules. */
  subscribed(client: MqttClient): void {
    if (this.#versions.others.length > 0) this.#renewConnected(client)
  }

  #isUnaffected({ propertyFilters }: Session): boolean {
    const { active, others } = this.#versions
    return active.all.length + others.length === 0 && propertyFilters?.sentFilters === undefined
  }

  #onlineRules(client: MqttClient): SessionRules {
    const { active, others } = this.#versions
    if (others.length === 0 || client.listener.isProgram) return { rewriters: [client.rewriter] }
    const subject = this.#subjectOf(client)
    return { rewriters: [active, ...others].map((rules) => rules.for(subject)) }
  }

  #offlineRules({ username: user, clientId, authName }: Session): SessionRules {
    const { policySet } = this.#parts.permissions
    const users = authName === undefined ? policySet : policySet.byListener?.get(authName)
    const holder = user === undefined ? { groups: [] } : users?.named(user)
    const subject = { user, groups: holder?.groups ?? [], clientId: clientIdOf(clientId) }
    const versions = [this.#versions.active, ...this.#versions.others]
    // Even a user that is known here may get further groups when it authenticates, so it does not lose its last rule while offline.
    const isOpen = ({ who }: CompiledRule, isRewritten: boolean): boolean =>
      who?.address !== undefined || (who?.groups !== undefined && (holder === undefined || !isRewritten))
    return {
      rewriters: versions.map((rules) => rules.for(subject)),
      isUndecided: (sent, isRewritten) =>
        versions.some(({ all }) => all.some((rule) => isOpen(rule, isRewritten) && concerns(rule, sent))),
    }
  }

  #canRenewAll(): boolean {
    return !this.#parts.store.full && this.#parts.releases.olderNodes().length === 0
  }

  #isRenewing(): boolean {
    return this.#renewal !== undefined
  }

  /** It begins at the end of the turn, when a reload has also replaced the users and their permissions. */
  #startRenewal(whom: 'connected' | 'all', then: (isComplete: boolean) => void): void {
    const { clock } = this.#parts
    const renewal = (this.#renewal = this.#renewEach(whom))
    if (whom === 'all') this.#isRenewalDue = this.#hasSkipped = false
    const proceed = (): void => {
      for (let left = renewalsPerTurn; !this.#isStopped;) {
        const step = renewal.next()
        if (step.done === true) {
          this.#renewal = undefined
          then(!this.#hasSkipped)
          return this.tick()
        }
        if ((left -= 1 + step.value) <= 0) return clock.endOfTurn(proceed)
      }
    }
    clock.endOfTurn(proceed)
  }

  *#renewEach(whom: 'connected' | 'all'): Generator<number, void> {
    const { watchdogs, sessions } = this.#parts
    for (const client of [...watchdogs.keys()]) {
      if (!client.isIdentified || client.state === 'closed') continue
      checkClient(client, () => {
        if (isMqttClient(client)) {
          this.assignRules(client)
          if (whom === 'all') this.#renewConnected(client)
        } else {
          const refusal = this.mountPointRefusal(client)
          if (refusal) client.fail(refusal)
        }
      })
      yield whom === 'all' && isMqttClient(client) ? (client.session?.subscriptions.size ?? 0) : 0
    }
    if (whom === 'all') for (const session of sessions.values()) yield this.#renewSleeping(session)
  }

  #renewConnected(client: MqttClient): void {
    if (client.session?.connection === client) this.#parts.consuming.resume(client, this.renew(client.session))
  }

  /** @returns the number of subscriptions that it has looked at */
  #renewSleeping(session: Session): number {
    const { cluster, store } = this.#parts
    if (session.online || this.#isUnaffected(session)) return 0
    if (isInternalSession(session) || cluster.handover.isHidden(session)) return 0
    if (store.full) this.#hasSkipped = true
    else this.renew(session)
    return session.subscriptionCount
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

function concerns({ subscribes, isMountPoint, from }: CompiledRule, sent: string): boolean {
  return subscribes && (isMountPoint || filterIntersection(parseFilter(sent).filter, from) !== undefined)
}
