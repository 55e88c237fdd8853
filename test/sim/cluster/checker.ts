import type { Delivery, SubscriptionHistory, SessionHistory, Publication } from './history.ts'
import { isShared, matches } from './history.ts'
import { persistentSeconds } from './client.ts'
import { checkRetainedAtSubscribers } from './retained-checker.ts'
import type { ClusterSimulation } from './simulation.ts'

/** Expiry counts in seconds and restarts on each hop, which takes some time. */
const slackMs = 3000

/**
 * Checks what the clients of a cluster simulation have received, after all nodes are back and all activity has ended.
 * Each excuse for a lost or doubled message names its kind:
 *
 *   1  the user asked for it              3  the last copy was destroyed
 *   2  a recipient is over its limit      4  the protocol or a partition makes it unavoidable
 *
 * No queue reaches its limit here, so kind 2 does not occur.
 */
export class Checker {
  readonly #simulation: ClusterSimulation
  readonly #excusesMerges: boolean

  /** @param excusesMerges false: order and exactly-once must hold even for a client that had two sessions */
  constructor(simulation: ClusterSimulation, excusesMerges = true) {
    this.#simulation = simulation
    this.#excusesMerges = excusesMerges
  }

  check(): void {
    const { sessions, publications } = this.#simulation.history
    for (const session of sessions) {
      this.#explained(session)
      this.#once(session)
      this.#retainedOnce(session)
      this.#inOrder(session)
    }
    for (const publication of publications) {
      if (isShared(publication.topic)) this.#reachedGroups(publication)
      else this.#reached(publication)
    }
    this.#checkRetained()
    checkRetainedAtSubscribers(this.#simulation)
  }

  /** No client may receive a message without a subscription, or a discarded will. */
  #explained(session: SessionHistory): void {
    const hadTwo = this.#hadTwo(session, session.sinceSeq)
    for (const { publication, topic, seq, ms, dup } of session.deliveries) {
      if (publication?.isWithdrawn)
        this.#fail('MQTT-3.14.4-3', `a will that was taken back came: ${about(session, publication)}`)
      // A message does not expire on a stopped node or connection.
      if (publication?.expirySeconds !== undefined && !dup)
        if (
          ms > publication.lastMs + publication.expirySeconds * 1000 + slackMs &&
          !this.#simulation.wasPaused(publication.lastMs, ms)
        )
          this.#fail(
            'expired',
            `${about(session, publication)} came ${Math.round(ms - publication.lastMs)} ms after it was sent`,
          )
      // A message that was sent after UNSUBACK must not arrive [MQTT-3.10.4-2]; a will is sent at an unknown later
      // time.
      const sentSeq = publication === undefined || publication.isWill ? -1 : publication.sentSeq
      // Another session of the client may still be subscribed, and a merge keeps the subscriptions of both.
      const asked = (one: SessionHistory) =>
        one.subscriptions.some(
          ({ filter, maybeFrom, overFrom }) =>
            maybeFrom <= seq && (hadTwo || sentSeq < overFrom) && matches(filter, topic),
        )
      const others = session.client.simulation.history.sessions.filter(({ client }) => client === session.client)
      if (!asked(session) && !(hadTwo && others.some(asked)) && !isLate(session.before, publication))
        this.#fail('not subscribed', `something on ${topic} came to ${nameOf(session)}`)
    }
  }

  /** QoS 2 messages arrive once, and QoS 1 messages once without DUP. */
  #once(session: SessionHistory): void {
    const copies = new Map<Publication, Delivery[]>()
    for (const delivery of session.deliveries) {
      if (delivery.publication === undefined || delivery.retain || delivery.repeated || isShared(delivery.topic))
        continue
      const known = copies.get(delivery.publication)
      if (known) known.push(delivery)
      else copies.set(delivery.publication, [delivery])
    }
    for (const [publication, all] of copies) {
      const exact = all.filter(({ qos }) => qos === 2).length
      const most = this.#mostPublished(publication) * this.#mostDelivered(session, publication, all.at(-1)!)
      if (exact > most) this.#fail('exactly once', `${about(session, publication)} came ${exact} times`)
      const fresh = all.filter(({ dup, qos }) => !dup && qos === 1)
      const last = fresh.at(-1)
      if (last === undefined) continue
      const sends = publication.qos === 1 ? publication.sends : 1
      if (fresh.length > most * sends + this.#mostResent(session, publication, last))
        this.#fail('MQTT-3.3.1-1', `${about(session, publication)} came ${fresh.length} times without DUP`)
    }
  }

  /**
   * Kind 4: a copy with QoS 1 is sent before the message is durable. If the publisher's or the subscriber's node then crashes,
   * the message is published or forwarded once more.
   */
  #mostResent(session: SessionHistory, publication: Publication, last: Delivery): number {
    const { nodes, sentMs } = publication
    if (this.#movedWhileApart(session, sentMs, last.ms)) return Infinity
    const crashed = this.#simulation.crashedBetween(sentMs, last.ms)
    // An evicted node may have delivered what was kept for its sessions.
    const kept = Number(this.#simulation.losses.kept.has(publication))
    return kept + crashed.filter((node) => nodes.has(node) || session.homes.has(node)).length
  }

  /** A retained QoS 2 message arrives once, and once more for each SUBSCRIBE that may have found it. */
  #retainedOnce(session: SessionHistory): void {
    const exact = session.deliveries.filter(({ qos, repeated, topic }) => qos === 2 && !repeated && !isShared(topic))
    const subscriptions = new Set(
      this.#simulation.history.sessions.flatMap((one) => (one.client === session.client ? one.subscriptions : [])),
    )
    for (const publication of new Set(exact.map((copy) => copy.publication))) {
      if (publication?.retain !== true) continue
      const all = exact.filter((copy) => copy.publication === publication)
      const asked = [...subscriptions].filter(
        ({ asksRetained, certainFrom, filter }) =>
          asksRetained && certainFrom > publication.sentSeq && matches(filter, publication.topic),
      )
      const most = this.#mostPublished(publication) * this.#mostDelivered(session, publication, all.at(-1)!)
      if (all.length > most + asked.length)
        this.#fail('retained twice', `${about(session, publication)} came ${all.length} times`)
    }
  }

  /** The first deliveries of messages from one publisher to one topic through one node arrive in order. */
  #inOrder(session: SessionHistory): void {
    const last = new Map<string, Publication>()
    const seen = new Set<Publication>()
    for (const { publication, qos, retain, topic } of session.deliveries) {
      if (publication === undefined || publication.isWill || retain || isShared(topic) || seen.has(publication))
        continue
      seen.add(publication)
      if (publication.sends > 1 || qos === 0) continue
      const lane = `${publication.session.number} ${topic} ${[...publication.nodes].join()} ${publication.qos} ${qos}`
      const before = last.get(lane)
      if (
        before &&
        before.number > publication.number &&
        !this.#mayBeRelayed(session, publication, before.sentMs) &&
        !this.#simulation.losses.kept.has(publication) &&
        // A merged queue is appended.
        !(this.#excusesMerges && this.#hadTwo(session, publication.sentSeq))
      )
        this.#fail('order', `${about(session, publication)} came behind ${before.id}`)
      last.set(lane, publication)
    }
  }

  #hadTwo({ client }: SessionHistory, sinceSeq: number): boolean {
    return this.#simulation.sessions.hadTwo(client.options.id, sinceSeq)
  }

  /** How often a message may have been published. */
  #mostPublished(publication: Publication): number {
    const { losses, sessions } = this.#simulation
    // Kind 1: its durability class allows a crash to forget the packet id, or an evicted node was started with its old data.
    if (!this.#simulation.survives(publication) || losses.broughtBack.has(publication)) return Infinity
    if (!this.#excusesMerges) return 1
    // Kind 4: the publisher has sent it to sessions that did not know of each other.
    const { by, sends, sentSeq, ackedSeq } = publication
    return Math.max(1, Math.min(sends, sessions.count(by.options.id, sentSeq, ackedSeq)))
  }

  /** Kind 4: sessions of one client that do not know of each other each deliver the message. */
  #mostDelivered({ client }: SessionHistory, { sentSeq }: Publication, last: Delivery): number {
    const { sessions } = this.#simulation
    const { id } = client.options
    return this.#excusesMerges && sessions.hadTwo(id, sentSeq, last.seq) ? sessions.count(id, sentSeq, last.seq) : 1
  }

  /** The session moved during a partition: messages queued for its previous node arrive later than direct ones. */
  #movedWhileApart({ homes }: SessionHistory, fromMs: number, toMs: number): boolean {
    return homes.size > 1 && this.#simulation.wasApart(fromMs, toMs)
  }

  /** Without merges, only an outage of the publisher's node can delay a message behind a move. */
  #mayBeRelayed(session: SessionHistory, { nodes, sentMs }: Publication, toMs: number): boolean {
    if (!this.#movedWhileApart(session, sentMs, toMs)) return false
    return this.#excusesMerges || this.#simulation.crashedBetween(sentMs, toMs).some((node) => nodes.has(node))
  }

  #reached(publication: Publication): void {
    if (!this.#isPromised(publication)) return
    for (const subscription of publication.must) {
      if (!holds(subscription)) continue
      if (cameTo(subscription.session, publication)) continue
      // Kind 3, or kind 1 for an eviction.
      if (this.#simulation.losses.had(publication, subscription.session)) continue
      const what = publication.isWill ? 'will lost' : `QoS ${publication.qos} lost`
      this.#fail(what, `${about(subscription.session, publication)}, in spite of ${subscription.name}`)
    }
  }

  #reachedGroups(publication: Publication): void {
    if (publication.isEmpty) return
    const { sessions } = this.#simulation.history
    const got = sessions.filter(({ deliveries }) => deliveries.some((copy) => copy.publication === publication))
    const groups = new Set(publication.must.filter(holds).map(({ group }) => group))
    for (const group of this.#isPromised(publication) ? groups : []) {
      const isMember = ({ subscriptions }: SessionHistory) =>
        subscriptions.some((subscription) => subscription.group === group)
      const some = got.some(({ client }) => sessions.some((session) => session.client === client && isMember(session)))
      // Kind 1: a clean start. No other member may get the message [MQTT-4.8.2-5].
      if (some || sessions.some((session) => isMember(session) && session.client.hasDiscarded(publication))) continue
      // Kind 3, or kind 1 for an eviction.
      if (!this.#simulation.losses.hadOf(publication, group!))
        this.#fail('group missed', `${publication.id} on ${publication.topic} came to nobody of ${group}`)
    }
    if (publication.qos < 2) return
    for (const group of ['g', 'h']) {
      let exact = 0
      let most = this.#mostPublished(publication)
      for (const member of got.filter(({ subscriptions }) => subscriptions.some((one) => one.group === group))) {
        const copies = member.deliveries.filter((copy) => copy.publication === publication && !copy.repeated)
        exact += copies.filter(({ qos }) => qos === 2).length
        if (copies.length > 0) most *= this.#mostDelivered(member, publication, copies.at(-1)!)
      }
      if (exact > most)
        this.#fail('group twice', `${publication.id} on ${publication.topic} came ${exact} times to ${group}`)
    }
  }

  #isPromised(publication: Publication): boolean {
    // An empty message cannot be recognised, and a refused one was not acknowledged.
    if (publication.isEmpty || publication.refused) return false
    // Kind 1: a faster durability class, or an expiry.
    if (!this.#simulation.survives(publication)) return false
    if (publication.expirySeconds !== undefined && publication.expirySeconds < persistentSeconds) return false
    if (!publication.isWill) return publication.ackedSeq < Infinity
    // Kind 3: the will was on a lost disk. A will is also discarded if its client is already online elsewhere.
    return publication.isDue && !publication.isWithdrawn && !this.#simulation.losses.wills.has(publication)
  }

  /** A retained message must not be one that was certainly replaced. */
  #checkRetained(): void {
    const { history, losses, present } = this.#simulation
    const [node] = present
    const { retained } = this.#simulation.machine(node!).broker
    const sets = history.publications.filter(({ retain, refused }) => retain && !refused)
    for (const topic of new Set(sets.map((publication) => publication.topic))) {
      const here = retained.get(topic)
      const payload = here && Buffer.from(here.payload())
      const alike = (publication: Publication) =>
        payload === undefined ? publication.isEmpty : publication.payload.equals(payload)
      const all = sets.filter((publication) => publication.topic === topic)
      const candidates = all.filter(alike)
      const newer = all.filter(
        (publication) =>
          !alike(publication) &&
          publication.ackedSeq < Infinity &&
          !publication.isWill &&
          !this.#repeatsPacket(publication) &&
          // Kind 1: a faster durability class.
          this.#simulation.survives(publication) &&
          // Kind 3.
          !losses.retained.has(publication) &&
          // Kind 1: an evicted node was started with its old data.
          !(publication.isEmpty && candidates.some((candidate) => losses.broughtBack.has(candidate))),
      )
      const why = newer.find((by) => candidates.every((publication) => this.#isReplaced(publication, by)))
      if (why) this.#fail('stale retained', `${why.id} on ${topic} was replaced by what came before it`)
    }
  }

  /** Whether `by` must win against another retained message of its topic. */
  #isReplaced(publication: Publication, by: Publication): boolean {
    if (publication.sends > 1 || publication.isWill) return false
    // A change replaces what its node has, whatever the clocks say.
    if (by.sends === 1 && by.replaces === publication) return true
    // Kind 4: the clocks decide between concurrent changes. Any node may have taken its time from the fastest clock.
    const lagMs = Math.max(...[...by.nodes].map((node) => this.#simulation.clockLagMs(node)))
    return by.sentSeq > publication.ackedSeq && by.sentMs > publication.sentMs + lagMs + 5
  }

  /** Kind 4: the packet equals one whose id another session of the publisher may still hold. Only empty messages do. */
  #repeatsPacket({ by, session, number, qos, packetId, topic, isEmpty, sentSeq }: Publication): boolean {
    const earlier = this.#simulation.history.publications.slice(0, qos === 2 && isEmpty ? number : 0)
    return earlier.some(
      (one) =>
        one.by === by &&
        one.qos === 2 &&
        one.isEmpty &&
        one.packetId === packetId &&
        one.topic === topic &&
        one.sentSeq >= session.sinceSeq &&
        this.#simulation.sessions.hadTwo(by.options.id, one.sentSeq, sentSeq),
    )
  }

  #fail(rule: string, what: string): never {
    return this.#simulation.fail(rule, what)
  }
}

/** Kind 1: the client has unsubscribed or made a clean start. Kind 3: the subscription was on a lost disk. */
function holds({ certainTo }: SubscriptionHistory): boolean {
  return certainTo === Infinity
}

/** Whether the client received the message, in whichever of its sessions. */
function cameTo({ client }: SessionHistory, publication: Publication): boolean {
  return client.simulation.history.sessions.some(
    (one) => one.client === client && one.deliveries.some((copy) => copy.publication === publication),
  )
}

/** Whether it dates from a session that was lost. */
function isLate(lost: SessionHistory | undefined, publication: Publication | undefined): boolean {
  if (lost === undefined || publication === undefined) return false
  const { sentSeq, topic } = publication
  const wanted = lost.subscriptions.some(
    ({ filter, maybeFrom, certainTo }) => maybeFrom <= sentSeq && sentSeq <= certainTo && matches(filter, topic),
  )
  return wanted || isLate(lost.before, publication)
}

function nameOf({ client, number }: SessionHistory): string {
  return `${client.options.id} (life ${number})`
}

function about(session: SessionHistory, { id, qos, topic, nodes, isWill }: Publication): string {
  return `${isWill ? 'will ' : ''}${id} (QoS ${qos}, ${topic}, from ${[...nodes].join()}) to ${nameOf(session)}`
}
