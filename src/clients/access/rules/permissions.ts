import { originalOf } from '../../../base/message/dead-letter-topic.ts'
import { clientFilter } from '../../../mqtt/tenant-topic-prefix.ts'
import type { Topic, TopicFilter } from '../../../base/message/topic.ts'
import { hostOf } from '../../connections/address.ts'
import { parseAddress } from './conditions.ts'
import { Decisions } from './decisions.ts'
import { withWithheldMessages } from './filter-denials.ts'
import { type Identity, isExternalSource } from '../identity.ts'
import type { Subject } from './placeholders.ts'
import { RequestedTopic } from './rule-tree.ts'
import {
  Act,
  allowsEverySubscription,
  compileRestriction,
  compileRules,
  everyAction,
  granted,
  type Policy,
  type Statement,
  usesAddresses,
  verdict,
  withDeniedMessages,
} from './rules.ts'
import { hasOriginal } from '../../../base/message/original-topic.ts'

/** The parts of an identity that permissions depend on. */
export interface Holder
  extends
    Pick<Identity, 'user' | 'groups' | 'permissions' | 'restriction'>,
    Partial<Pick<Identity, 'source' | 'listedIn'>> {
  /** Instead of `permissions`, for one stored message: the result of `ownActions` for its topics. */
  readonly granted?: number
}

/** In the result of `ownActions`: the other bits come from a `Restriction`. It is above the actions and below the denials of a verdict. */
const byRestriction = 64

/** What the permissions of a client are computed from. */
export interface RuleBasis {
  readonly policies: readonly Policy[]
  readonly subject: Subject
  /** If it is set, the rules must allow an action for both subjects. */
  readonly withoutId?: Subject | undefined
}

/**
 * Permissions of all clients. An action is denied if any policy denies it. Otherwise it is allowed if a policy allows
 * it, or if there are no policies. The `Restriction` of a client must allow the action as well, and is also
 * the first stage of a policy that `isOfEmqx`.
 *
 *   for(identity, client id) ─▶ ClientPermissions.may(actions, topic)
 *                                    └▶ `Decisions`: the cached result, or else that of the rules
 */
export class Permissions {
  readonly decisions: Decisions
  #policies: readonly Policy[]
  #usesAddresses: boolean
  #generation = 1
  /** The last client number. Clients get new numbers after a reload, which invalidates their cached results. */
  #numbers = 0
  /** The topic of the last decision, parsed once for all clients. */
  #topic: Topic | undefined = undefined
  #requested: RequestedTopic | undefined = undefined

  constructor(policies: readonly Policy[], decisions = new Decisions()) {
    this.#policies = policies
    this.#usesAddresses = usesAddresses(policies)
    this.decisions = decisions
  }

  /** Incremented by each reload. */
  get generation(): number {
    return this.#generation
  }

  get policies(): readonly Policy[] {
    return this.#policies
  }

  get usesAddresses(): boolean {
    return this.#usesAddresses
  }

  /** Replaces the policies, also for connected clients. */
  reload(policies: readonly Policy[]): void {
    this.#policies = policies
    this.#usesAddresses = usesAddresses(policies)
    this.#generation++
  }

  /** As `for`, but undefined when the client has no restrictions. */
  limiting(identity: Holder | undefined, clientId: string, sharesId = false): ClientPermissions | undefined {
    const hasOwn = (identity?.permissions ?? identity?.restriction ?? identity?.granted) !== undefined
    if (this.#policies.length === 0 && !hasOwn) return undefined
    return this.for(identity, clientId, sharesId)
  }

  /**
   * @param identity undefined: anonymous
   * @param sharesId other users may have the same id, so the client gets only what it would also get without one
   */
  for(identity: Holder | undefined, clientId: string, sharesId = false): ClientPermissions {
    const subject = { user: identity?.user, groups: identity?.groups ?? [], clientId }
    const logInSource =
      identity?.source === 'jwt' ? 'its token' : identity?.source === 'http' ? 'auth.http' : 'auth.sql'
    const own: Policy[] = identity?.permissions
      ? [{ ...compileRules(identity.permissions.map(withDeniedMessages)), logInSource }]
      : []
    let restriction: Policy | undefined = identity?.restriction && {
      ...compileRestriction(identity.restriction),
      logInSource,
    }
    if (identity?.granted !== undefined) {
      const stored = { stages: [], always: identity.granted & everyAction }
      if (identity.granted & byRestriction) restriction = { ...stored, unmatched: everyAction, logInSource }
      else own.push(stored)
    }
    const hasExternalRules = isExternalSource(identity?.source) || identity?.listedIn === 'sql'
    return new ClientPermissions(
      this,
      subject,
      sharesId ? { ...subject, clientId: '' } : undefined,
      own,
      restriction,
      hasExternalRules,
    )
  }

  /** @internal The parsed topic, which is shared by all recipients of a message. */
  requested(topic: Topic): RequestedTopic {
    if (this.#topic !== topic) {
      this.#topic = topic
      this.#requested = new RequestedTopic(topic.shown)
    }
    return this.#requested!
  }

  /** @internal Returns a new client number. */
  addClient(): number {
    return ++this.#numbers
  }
}

/** The permissions of one client. They stay usable after a reload. */
export class ClientPermissions {
  readonly #all: Permissions
  readonly #subject: Subject
  /** If it is set, the rules must allow an action for both subjects. */
  readonly #withoutId: Subject | undefined
  readonly #own: readonly Policy[]
  readonly #restriction: Policy | undefined
  readonly #decisions: Decisions
  /** Without the restriction. */
  #policies: readonly Policy[] = []
  #generation = 0
  #number = 0

  /** Use `Permissions.for`. */
  constructor(
    all: Permissions,
    subject: Subject,
    withoutId: Subject | undefined,
    own: readonly Policy[],
    restriction: Policy | undefined,
    /** Its groups and rules come from a token, an HTTP hook or a database, not from a file. */
    readonly hasExternalRules: boolean,
  ) {
    this.#all = all
    this.#subject = subject
    this.#withoutId = withoutId
    this.#own = own
    this.#restriction = restriction
    this.#decisions = all.decisions
  }

  /** The permissions of the same client on a connection from `remote` (`ADDRESS:PORT`). */
  from(remote: string): ClientPermissions {
    return this.#all.usesAddresses ? this.at(parseAddress(hostOf(remote))) : this
  }

  at(address: Subject['address'], Kind = ClientPermissions): ClientPermissions {
    const withoutId = this.#withoutId && { ...this.#withoutId, address }
    const subject = { ...this.#subject, address }
    return new Kind(this.#all, subject, withoutId, this.#own, this.#restriction, this.hasExternalRules)
  }

  /** The permissions of the same client while it is offline. @param before its earlier ones, which may know its last address */
  offline(before: ClientPermissions | undefined): ClientPermissions {
    if (!this.#all.usesAddresses) return this
    const address = before && before.#subject.address
    return address ? this.at(address) : this.at(undefined, QueuingPermissions)
  }

  /** For explanations. */
  get basis(): RuleBasis {
    if (this.#generation !== this.#all.generation) this.#renew()
    const policies = this.#restriction ? [...this.#policies, this.#restriction] : this.#policies
    return { policies, subject: this.#subject, withoutId: this.#withoutId }
  }

  /** Whether all of these actions (bits of `Act`) are allowed on a topic. */
  may(actions: number, topic: Topic): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    const known = this.#decisions.find(this.#number, topic)
    return ((known < 0 ? this.#decide(topic) : known) & actions) === actions
  }

  publishes(topic: Topic): boolean {
    return this.may(Act.publish, topic)
  }

  receives(topic: Topic): boolean {
    return this.may(Act.receive, topic)
  }

  deniesReceiving(topic: Topic): boolean {
    return this.denies(Act.receive, topic.shown)
  }

  /**
   * Whether the client may subscribe to a filter. A rule must allow the whole filter. Parts that are denied are checked
   * for each message.
   */
  mayFilter(filter: TopicFilter, shared: boolean): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    if (this.#isUnlimited) return true
    const wanted = Act.subscribe | (shared ? Act.shared : 0)
    return (this.#granted(new RequestedTopic(clientFilter(filter))) & wanted) === wanted
  }

  /** Whether a rule explicitly denies one of these actions on a topic, or on all topics of a filter. */
  denies(actions: number, topic: string): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    return ((this.#verdicts(new RequestedTopic(topic)) >> 8) & actions) !== 0
  }

  /**
   * As `mayFilter`, for the address of a queue or stream, or the filter that creates one. Such a subscription takes messages from
   * others, or disk space, so an `acl_file` must have a line for it.
   */
  mayConsume(filter: string, group: string | undefined): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    if (this.#isUnlimited) return true
    const requested = new RequestedTopic(filter)
    const wanted = Act.subscribe | (group === undefined ? 0 : Act.shared)
    let verdicts = this.#policies.length === 0 ? everyAction : 0
    for (const policy of this.#policies)
      verdicts |= allowsEverySubscription(policy)
        ? this.#verdictByReading(policy, filter, group)
        : this.#verdict(policy, requested)
    return (granted(this.#restricted(verdicts, requested)) & wanted) === wanted
  }

  /** The actions that the rules of its token or HTTP hook allow on a topic; undefined: it has none. */
  ownActions(topic: Topic): number | undefined {
    const allowedBy = (policy: Policy): number => granted(this.#verdict(policy, this.#all.requested(topic)))
    const [own] = this.#own
    if (this.#restriction && this.#all.policies.some(({ isOfEmqx }) => isOfEmqx)) {
      const actions = allowedBy(this.#restriction)
      if (actions & Act.publish) return actions | byRestriction
    }
    return own && allowedBy(own)
  }

  /** Whether all messages that match the filter are allowed. If so, they need no checks until the next reload. */
  receivesAll(filter: TopicFilter): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    if (this.#isUnlimited) return true
    if (hasOriginal(clientFilter(filter))) return false
    return this.#allowsAll(Act.receive, new RequestedTopic(clientFilter(filter)))
  }

  receivesAny(filter: TopicFilter): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    const requested = new RequestedTopic(clientFilter(filter))
    const allowsReceiving = ({ allows, actions }: Statement): boolean => allows && (actions & Act.receive) !== 0
    const allowsAny = ({ stages, always, unmatched = 0 }: Policy): boolean =>
      ((always | unmatched) & Act.receive) !== 0 ||
      stages.some((stage) => stage.overlapping(requested, this.#subject).some(allowsReceiving))
    if (this.#restriction && !allowsAny(this.#restriction)) return false
    return this.#policies.length === 0 || this.#policies.some(allowsAny)
  }

  publishesAll(filter: string): boolean {
    if (this.#generation !== this.#all.generation) this.#renew()
    return this.#isUnlimited || this.#allowsAll(Act.publish, new RequestedTopic(filter))
  }

  get #isUnlimited(): boolean {
    return this.#policies.length === 0 && this.#restriction === undefined
  }

  #allowsAll(action: number, requested: RequestedTopic): boolean {
    return (
      this.#allowsAllAs(this.#subject, action, requested) &&
      (!this.#withoutId || this.#allowsAllAs(this.#withoutId, action, requested))
    )
  }

  #allowsAllAs(subject: Subject, action: number, requested: RequestedTopic): boolean {
    const restriction = this.#restriction
    if (restriction && !this.#allAllowedBy([restriction], subject, action, requested)) return false
    return this.#policies.length === 0 || this.#allAllowedBy(this.#policies, subject, action, requested)
  }

  #allAllowedBy(policies: readonly Policy[], subject: Subject, action: number, requested: RequestedTopic): boolean {
    const decides = (allows: boolean) => (one: Statement) => one.allows === allows && (one.actions & action) !== 0
    let allowed = policies.some(({ unmatched = 0 }) => (unmatched & action) !== 0)
    for (const { stages } of policies)
      for (const stage of stages) {
        const allowing = stage.covering(requested, subject).filter(decides(true))
        const isOverridden = (denial: Statement) =>
          allowing.some(({ priority = 0 }) => priority > (denial.priority ?? 0))
        if (!stage.overlapping(requested, subject).filter(decides(false)).every(isOverridden)) return false
        if (allowing.length === 0) continue
        // This stage decides for all topics, so the later ones of its policy do not apply.
        allowed = true
        break
      }
    return allowed
  }

  #decide(topic: Topic): number {
    let bits = this.#isUnlimited ? everyAction : this.#granted(this.#all.requested(topic))
    if ((bits & Act.receive) !== 0 && !this.#receivesOriginal(topic.shown)) bits &= ~Act.receive
    this.#decisions.keep(this.#number, topic, bits)
    return bits
  }

  /** A dead letter has the payload of the lost message, so it needs the permission for that message too. */
  #receivesOriginal(topic: string): boolean {
    if (this.#isUnlimited || !hasOriginal(topic)) return true
    const original = originalOf(topic)
    if (original === '#') return this.receivesAll(original as TopicFilter)
    return (this.#granted(new RequestedTopic(original)) & Act.receive) !== 0 && this.#receivesOriginal(original)
  }

  /** The verdict on subscribing, by the lines for reading. A group needs a line for `$share/GROUP/ADDRESS`. */
  #verdictByReading(policy: Policy, filter: string, group: string | undefined): number {
    const reading = (topic: string): number => this.#verdict(policy, new RequestedTopic(topic))
    const plain = reading(filter)
    const bits = group === undefined ? plain : reading(`$share/${group}/${filter}`) | (plain & (Act.receive << 8))
    const subscribing = Act.subscribe | Act.shared
    return (bits & Act.receive ? subscribing : 0) | (bits & (Act.receive << 8) ? subscribing << 8 : 0)
  }

  #granted(requested: RequestedTopic): number {
    return granted(this.#verdicts(requested))
  }

  #verdicts(requested: RequestedTopic): number {
    let verdicts = this.#policies.length === 0 ? everyAction : 0
    for (const policy of this.#policies) verdicts |= this.#verdict(policy, requested)
    return this.#restricted(verdicts, requested)
  }

  /** Adds the denials of the restriction, and removes the actions that it does not allow. */
  #restricted(verdicts: number, requested: RequestedTopic): number {
    if (this.#restriction === undefined) return verdicts
    const own = this.#verdict(this.#restriction, requested)
    return (verdicts & (own | this.#restriction.unmatched!)) | ((verdicts | own) & ~everyAction)
  }

  #verdict(policy: Policy, requested: RequestedTopic): number {
    const bits = verdict(policy, this.#subject, requested)
    if (this.#withoutId === undefined) return bits
    const other = verdict(policy, this.#withoutId, requested)
    return (bits & other) | ((bits | other) & ~everyAction)
  }

  #renew(): void {
    this.#generation = this.#all.generation
    const restriction = this.#restriction
    const policies = restriction ? this.#all.policies.map((one) => precededBy(restriction, one)) : this.#all.policies
    this.#policies = withWithheldMessages(this.#own.length === 0 ? policies : [...policies, ...this.#own])
    this.#number = this.#all.addClient()
  }
}

function precededBy({ stages, always, omitted }: Policy, policy: Policy): Policy {
  return policy.isOfEmqx ? { ...policy, stages: [...stages, ...policy.stages], always, omitted } : policy
}

/**
 * For an offline session whose last address is unknown, as after a restart or a move. It queues what its client could receive at
 * some address, because each message is checked again before it is sent. For all other actions, no address allows anything.
 */
export class QueuingPermissions extends ClientPermissions {
  readonly anywhere = this.at('any')

  override receives(topic: Topic): boolean {
    return this.anywhere.receives(topic)
  }

  override receivesAll(filter: TopicFilter): boolean {
    return this.anywhere.receivesAll(filter)
  }

  override receivesAny(filter: TopicFilter): boolean {
    return this.anywhere.receivesAny(filter)
  }
}
