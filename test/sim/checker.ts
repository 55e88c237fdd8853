import type { Delivery, SessionHistory, SubscriptionHistory } from './history.ts'
import {
  certainSubscriptions,
  retainedSources,
  isShared,
  redeliverySources,
  possibleSubscriptions,
  expectedRetained,
} from './expected-deliveries.ts'
import type { Publication } from './publication.ts'
import type { BrokerSimulation } from './simulation.ts'

/**
 * Checks what the clients of a simulation have received after all activity has ended: no client got a message that it
 * had no right to, and each client got all the others. Effects between a request and its answer count as uncertain.
 * Excuses name their kind, as in `cluster/checker.ts`.
 */
export class Checker {
  readonly #simulation: BrokerSimulation
  /** From this publication on there were no faults, so QoS 0 messages must arrive, too. */
  readonly #quietFrom: number

  constructor(simulation: BrokerSimulation, quietFrom: number) {
    this.#simulation = simulation
    this.#quietFrom = quietFrom
  }

  check(): void {
    const { publications, sessions } = this.#simulation.history
    for (const session of sessions) {
      const copies = new Map<Publication, Delivery[]>()
      for (const delivery of session.deliveries) {
        this.#allowed(session, delivery)
        const { publication } = delivery
        if (!publication) continue
        const known = copies.get(publication)
        if (known) known.push(delivery)
        else copies.set(publication, [delivery])
      }
      for (const [publication, deliveries] of copies)
        for (const ofOneId of byId(deliveries)) this.#checkCopyCount(session, publication, ofOneId)
      this.#inOrder(session)
      this.#neverStale(session)
      // Kind 1: a clean start or an expiry has ended it.
      if (!session.alive) continue
      for (const publication of publications) this.#arrived(session, publication, copies.get(publication))
      for (const subscription of session.subscriptions) this.#fed(session, subscription)
    }
    for (const publication of publications) {
      if (isShared(publication.topic) && publication.id !== '') this.#shared(publication)
      this.#answer(publication)
    }
  }

  /** Each delivery, with its flags, must be explained by a subscription. */
  #allowed(session: SessionHistory, delivery: Delivery): void {
    const { publication } = delivery
    if (!publication) return this.#clearAllowed(session, delivery)
    const about = this.#about(session, publication)
    if (publication.refused) this.#fail('refused message delivered', about)
    if (publication.isWithdrawn) this.#fail('MQTT-3.14.4-3', `a will that was taken back was delivered: ${about}`)
    if (publication.topic !== delivery.topic) this.#fail('topic', `${about} came on ${delivery.topic}`)
    const live = this.#sources(session, publication, delivery.seq)
    const feeds = delivery.retain ? retainedSources(session, delivery, this.#simulation.history.publications) : []
    const sources = this.#checkRetainFlag(delivery, live, feeds, about)
    const most = Math.max(...sources.map(({ qos }) => Math.min(qos, publication.qos)))
    if (delivery.qos > most) this.#fail('MQTT-3.8.4-8', `${about} came with QoS ${delivery.qos}, ${most} at most`)
    if (!isShared(publication.topic)) this.#checkMerged(session, delivery, publication, sources, about)
    this.#checkProperties(session, delivery, publication, about)
    // QoS 0 messages are not queued, so none may follow UNSUBACK.
    if (delivery.qos === 0 && sources.every(({ maybeTo }) => maybeTo < delivery.seq))
      this.#fail('MQTT-3.10.4-3', `${about} came after UNSUBACK`)
  }

  /** The retain flag requires "retain as published" or a new subscription [MQTT-3.3.1-8, -12, -13]. */
  #checkRetainFlag(
    delivery: Delivery,
    live: SubscriptionHistory[],
    feeds: SubscriptionHistory[],
    about: string,
  ): SubscriptionHistory[] {
    const { retain } = delivery.publication!
    const asPublished = live.filter(({ retainAsPublished }) => retainAsPublished)
    if (delivery.retain) {
      if (!retain) this.#fail('MQTT-3.3.1-13', `${about} came as retained`)
      const sources = [...feeds, ...(asPublished.length > 0 ? live : [])]
      if (sources.length > 0) return sources
      this.#fail('not subscribed', `${about} came as retained`)
    }
    if (live.length === 0) this.#fail('not subscribed', about)
    return live
  }

  /** Overlapping subscriptions give one copy for each subscription id, with the highest QoS of that id [MQTT-3.3.4-2, -3, -5]. */
  #checkMerged(
    session: SessionHistory,
    delivery: Delivery,
    publication: Publication,
    sources: SubscriptionHistory[],
    about: string,
  ): void {
    const ids = delivery.subscriptionIds
    const strange = ids.find((id) => !sources.some(({ subscriptionId }) => subscriptionId === id))
    if (strange !== undefined) this.#fail('MQTT-3.3.4-3', `${about} came with subscription id ${strange}`)
    if (ids.length > 1) this.#fail('MQTT-3.3.4-5', `${about} came with the subscription ids ${ids.join()}`)
    const own = sources.filter(({ subscriptionId }) => subscriptionId === 0 || ids.includes(subscriptionId))
    if (ids.length > 0 && own.every(({ qos }) => qos < delivery.qos))
      this.#fail('MQTT-3.3.4-2', `${about} came with QoS ${delivery.qos} for subscription id ${ids.join()}`)
    if (delivery.retain) return
    const hasOtherCopy = sources.some(({ subscriptionId }) => subscriptionId > 0 && !ids.includes(subscriptionId))
    for (const subscription of certainSubscriptions(session, publication, delivery.seq)) {
      const { subscriptionId, qos, retainAsPublished } = subscription
      if (subscriptionId > 0 && ids.length === 0)
        this.#fail('MQTT-3.3.4-3', `${about} came without subscription id ${subscriptionId}`)
      // `#arrivedForEach` checks the other copies.
      if (subscriptionId === 0 ? hasOtherCopy : !ids.includes(subscriptionId)) continue
      if (delivery.qos < Math.min(qos, publication.qos))
        this.#fail('MQTT-3.3.4-2', `${about} came with QoS ${delivery.qos} in spite of ${subscription.name}`)
      if (publication.retain && retainAsPublished) this.#fail('MQTT-3.3.1-13', `${about} came as not retained`)
    }
  }

  #checkProperties(session: SessionHistory, delivery: Delivery, publication: Publication, about: string): void {
    const both = session.client.options.version === 5 && publication.by.options.version === 5 && !publication.isWill
    if (delivery.contentType !== (both ? publication.contentType : ''))
      this.#fail('MQTT-3.3.2-20', `${about} came with content type "${delivery.contentType}"`)
    const { expirySeconds } = publication
    if (publication.by.options.version < 5 || expirySeconds < 0 || publication.isWill) {
      if (delivery.expirySeconds >= 0) this.#fail('MQTT-3.3.2-6', `${about} came with an expiry`)
      return
    }
    if (both && (delivery.expirySeconds > expirySeconds || delivery.expirySeconds < 0))
      this.#fail('MQTT-3.3.2-6', `${about} came with expiry ${delivery.expirySeconds} of ${expirySeconds}`)
    if (delivery.dup) return
    // A stalled socket may have delayed it.
    const lateMs = delivery.leftMs - publication.ackedMs - expirySeconds * 1000
    if ((both && delivery.expirySeconds === 0) || lateMs > 5000)
      this.#fail('MQTT-3.3.2-5', `${about} came ${lateMs} ms after it had expired`)
  }

  /**
   * The subscriptions that may have matched a message, including those that it has moved to from another group member.
   */
  #sources(session: SessionHistory, publication: Publication, seq: number): SubscriptionHistory[] {
    const live = possibleSubscriptions(session, publication, seq)
    return isShared(publication.topic)
      ? [...live, ...redeliverySources(session, publication, seq, this.#simulation.history.sessions)]
      : live
  }

  #clearAllowed(session: SessionHistory, { topic, seq }: Delivery): void {
    const { publications } = this.#simulation.history
    const clears = publications.filter((publication) => publication.id === '' && publication.topic === topic)
    if (!clears.some((clear) => this.#sources(session, clear, seq).length > 0))
      this.#fail('not subscribed', `an empty message on ${topic} came to ${session.client.options.id}`)
  }

  #checkCopyCount(session: SessionHistory, publication: Publication, deliveries: readonly Delivery[]): void {
    if (isShared(publication.topic)) return
    const about = this.#about(session, publication)
    const most = publication.qos === 1 || this.#isForgotten(publication) ? publication.sends : 1
    const last = deliveries[deliveries.length - 1]!
    const feeds = retainedSources(session, last, this.#simulation.history.publications)
    const asRetained = most + feeds.length
    // A subscription delivers a message either live or as a retained message, never both.
    const sources = new Set([...possibleSubscriptions(session, publication, last.seq), ...feeds])
    const fresh = deliveries.filter((delivery) => this.#isFresh(delivery, deliveries))
    if (sources.size === 1 && fresh.length > most) this.#fail('twice', `${about} came live and as retained`)
    for (const retain of [false, true]) {
      const alike = deliveries.filter((delivery) => delivery.retain === retain)
      const allowed = retain ? asRetained : most
      const fresh = alike.filter((delivery) => this.#isFresh(delivery, alike)).length
      if (fresh > allowed) this.#fail('MQTT-3.3.1-1', `${about} came ${fresh} times without DUP, ${allowed} at most`)
      const exact = alike.filter(({ qos, repeated, rejected }) => qos === 2 && !repeated && !rejected).length
      if (exact > (retain ? 1 + feeds.length : 1)) this.#fail('exactly once', `${about} came ${exact} times with QoS 2`)
    }
  }

  /**
   * Whether it was sent as a first delivery. After a crash, the broker sets DUP on in-flight messages, but it may have
   * lost acknowledgements that had moved the in-flight window.
   */
  #isFresh({ dup, repeated, qos, leftMs, publication }: Delivery, others: readonly Delivery[]): boolean {
    if (dup || repeated) return false
    const { crashes } = this.#simulation.history
    // Kind 4: QoS 1 is delivered at least once. A QoS 0 will leaves no record when it is published, so it is published again after a crash.
    return (
      (qos === 0 && !publication?.isWill) ||
      !others.some((other) => crashes.some(({ ms }) => other.leftMs <= ms && ms < leftMs))
    )
  }

  /** Whether it was unacknowledged at a crash. Only QoS 2 rules out that it was delivered before. */
  #isForgotten({ sentSeq, ackedSeq }: Publication): boolean {
    return this.#simulation.history.crashes.some(({ seq }) => sentSeq <= seq && seq < ackedSeq)
  }

  /** A retained message must not arrive after one that replaced it. */
  #neverStale(session: SessionHistory): void {
    const newest = new Map<string, Publication>()
    const { crashes } = this.#simulation.history
    for (const { publication, topic, qos, retain, dup, seq } of session.deliveries) {
      if (!publication?.retain || publication.sends > 1 || publication.isWill || dup || isShared(topic)) continue
      const lane = `${this.#simulation.clients.indexOf(publication.by)} ${topic} ${qos}`
      const before = newest.get(lane)
      // A crash may lose an unacknowledged message, and the previous one is retained again.
      const isForgotten = crashes.some(
        (crash) => before && before.sentSeq <= crash.seq && crash.seq < Math.min(seq, before.ackedSeq),
      )
      if (before === undefined || isForgotten || before.number <= publication.number) newest.set(lane, publication)
      else if (retain) this.#fail('stale', `${this.#about(session, publication)} came behind m${before.number}`)
    }
  }

  /** The first deliveries of a publisher's messages arrive in order for each topic and QoS [MQTT-4.6.0-5, -6]. */
  #inOrder(session: SessionHistory): void {
    const last = new Map<string, number>()
    const seen = new Set<Publication>()
    for (const { publication, qos, retain, topic, seq } of session.deliveries) {
      if (!publication || publication.isWill || isShared(topic) || seen.has(publication)) continue
      seen.add(publication)
      if (retain) continue
      // A message that was sent twice may have reached only later subscribers the first time.
      if (publication.sends > 1 && !this.#cameFirstTime(session, publication, qos, seq)) continue
      const lane = `${this.#simulation.clients.indexOf(publication.by)} ${topic} ${publication.qos} ${qos}`
      const before = last.get(lane) ?? -1
      if (publication.number < before)
        this.#fail('MQTT-4.6.0-5', `${this.#about(session, publication)} came behind m${before}`)
      last.set(lane, publication.number)
    }
  }

  #cameFirstTime(session: SessionHistory, publication: Publication, qos: number, seq: number): boolean {
    const lost = this.#simulation.losses.some(({ id }) => id === publication.id)
    return (
      qos > 0 &&
      !lost &&
      certainSubscriptions(session, publication, seq).some((subscription) => subscription.qos >= qos)
    )
  }

  /** An acknowledged message must reach every session that was certainly subscribed. */
  #arrived(session: SessionHistory, publication: Publication, copies: readonly Delivery[] | undefined): void {
    const { id, topic, qos } = publication
    const isQuiet = publication.number >= this.#quietFrom
    if (id === '' || publication.refused || isShared(topic)) return
    if (publication.isWill ? !publication.isDue : publication.ackedSeq === Infinity && !isQuiet) return
    const subscriptions = certainSubscriptions(session, publication, Infinity)
    if (subscriptions.length === 0) return
    const granted = Math.min(qos, Math.max(...subscriptions.map((subscription) => subscription.qos)))
    const about = this.#about(session, publication)
    const clientId = session.client.options.id
    const recorded = !session.persistent || this.#simulation.records.recordedFor(id, clientId)
    if (granted > 0 && !publication.isWill && !recorded && !this.#excused(session, publication))
      this.#fail('not recorded', `${about} was acknowledged`)
    if (copies) return this.#arrivedForEach(session, publication, subscriptions, copies)
    if (granted === 0 && !isQuiet) return
    const lost = publication.isWill ? 'will lost' : granted > 0 ? `QoS ${granted} lost` : 'QoS 0 lost in quiet'
    if (!this.#excused(session, publication)) this.#fail(lost, about)
  }

  /** Each subscription must have a copy with its id and its QoS. */
  #arrivedForEach(
    session: SessionHistory,
    publication: Publication,
    subscriptions: readonly SubscriptionHistory[],
    copies: readonly Delivery[],
  ): void {
    for (const { name, subscriptionId, qos } of subscriptions) {
      const granted = Math.min(qos, publication.qos)
      if (granted === 0 && publication.number < this.#quietFrom) continue
      const isFor = (copy: Delivery): boolean =>
        (subscriptionId === 0 || copy.subscriptionIds.includes(subscriptionId)) && copy.qos >= granted
      if (!copies.some(isFor) && !this.#excused(session, publication))
        this.#fail('MQTT-3.3.4-2', `${this.#about(session, publication)} has no copy for ${name}`)
    }
  }

  /** A new subscription must deliver the retained messages [MQTT-3.3.1-9, -10]. */
  #fed(session: SessionHistory, subscription: SubscriptionHistory): void {
    for (const publication of expectedRetained(session, subscription, this.#simulation.history.publications)) {
      const received = session.deliveries.some(
        (delivery) => delivery.publication === publication && delivery.seq >= subscription.maybeFrom,
      )
      // Kind 2.
      const full = this.#simulation.losses.some(({ id, reason }) => id === publication.id && reason === 'retained-full')
      if (!received && !full && !this.#excused(session, publication))
        this.#fail('retained message lost', `${this.#about(session, publication)}, in spite of ${subscription.name}`)
    }
  }

  /** Whether the broker reported the loss with a valid reason. */
  #excused(session: SessionHistory, publication: Publication): boolean {
    const { losses, limits } = this.#simulation
    const { client } = session
    return losses.some(({ reason, clientId, id }) => {
      // The broker does not read messages back from disk to report their ids.
      const isNamed = id === publication.id || (id === '' && reason === 'expired')
      if (!isNamed || clientId !== client.options.id) return false
      // Kind 2.
      if (reason === 'queue-full') return limits.queueMessages < 1000
      // Kind 1: an expiry, or the maximum packet size of the client.
      if (reason === 'expired') return publication.expirySeconds >= 0
      return reason === 'too-large' && publication.payload.length + 100 > client.options.maximumPacketBytes
    })
  }

  /**
   * One member of each group gets the message [MQTT-4.8.2-4]; another one only after the session of the first has
   * ended.
   */
  #shared(publication: Publication): void {
    const { sessions } = this.#simulation.history
    const groups = new Map<string, { members: SessionHistory[]; sure: boolean; qos: number }>()
    const deliveries: Delivery[] = []
    for (const session of sessions) {
      const sure = session.alive ? certainSubscriptions(session, publication, Infinity) : []
      for (const subscription of possibleSubscriptions(session, publication, Infinity)) {
        const group = groups.get(subscription.name) ?? { members: [], sure: false, qos: 2 }
        groups.set(subscription.name, group)
        group.members.push(session)
        group.qos = Math.min(group.qos, subscription.qos, publication.qos)
        if (sure.includes(subscription)) group.sure = true
      }
      deliveries.push(...session.deliveries.filter((delivery) => delivery.publication === publication))
    }
    const about = `m${publication.number} on ${publication.topic}`
    const ended = [...groups.values()].flatMap(({ members }) => members.filter(({ alive }) => !alive)).length
    const sends = publication.qos === 1 || this.#isForgotten(publication) ? publication.sends : 1
    const fresh = deliveries.filter((delivery) => this.#isFresh(delivery, deliveries)).length
    if (fresh > (groups.size + ended) * sends)
      this.#fail('MQTT-4.8.2-4', `${about} came ${fresh} times for ${groups.size} groups`)
    const exact = deliveries.filter(({ qos, repeated, rejected }) => qos === 2 && !repeated && !rejected).length
    if (exact > groups.size) this.#fail('exactly once', `${about} came ${exact} times with QoS 2`)
    const isQuiet = publication.number >= this.#quietFrom
    if (publication.refused || (publication.ackedSeq === Infinity && !isQuiet)) return
    const owed = [...groups.values()].filter(
      ({ members, sure, qos }) => sure && (qos > 0 || isQuiet) && members.every(({ alive }) => alive),
    )
    const excused = [...groups.values()].some(({ members }) => members.some((one) => this.#excused(one, publication)))
    const least = isQuiet ? owed.length : Math.min(1, owed.length)
    if (deliveries.length < least && !excused)
      this.#fail('shared message lost', `${about} came ${deliveries.length} times for ${least} groups`)
  }

  /** The reason code "no matching subscribers" must be correct. */
  #answer(publication: Publication): void {
    if (publication.ackedReason !== 0x10) return
    for (const session of this.#simulation.history.sessions)
      if (session.alive && certainSubscriptions(session, publication, Infinity).length > 0)
        this.#fail('MQTT-3.4.2-1', `"no matching subscribers" for ${this.#about(session, publication)}`)
  }

  #about(session: SessionHistory, { number, topic, qos, by }: Publication): string {
    return `m${number} (${topic}, QoS ${qos}) from ${by.options.id} to ${session.client.options.id}`
  }

  #fail(rule: string, what: string): never {
    this.#simulation.fail(rule, what)
  }
}

/** The copies for each subscription id. One without an id is never a further copy, so it counts for all. */
function byId(deliveries: readonly Delivery[]): (readonly Delivery[])[] {
  const ids = [...new Set(deliveries.flatMap(({ subscriptionIds }) => subscriptionIds))]
  if (ids.length === 0) return [deliveries]
  return ids.map((id) => deliveries.filter(({ subscriptionIds: [own = id] }) => own === id))
}
