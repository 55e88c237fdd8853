import type { Delivery, SubscriptionHistory, SessionHistory, Publication } from './history.ts'
import { isShared, matches } from './history.ts'
import { persistentSeconds } from './client.ts'
import type { ClusterSimulation } from './simulation.ts'

/** Expiry counts in seconds and restarts on each hop, which takes some time. */
const slackMs = 3000

/**
 * Checks what the clients of a cluster simulation have received, after all nodes are back and all activity has ended.
 */
export class Checker {
  readonly #simulation: ClusterSimulation

  constructor(simulation: ClusterSimulation) {
    this.#simulation = simulation
  }

  check(): void {
    const { sessions, publications } = this.#simulation.history
    for (const session of sessions) {
      this.#explained(session)
      if (session.isUncertain) continue
      this.#once(session)
      this.#inOrder(session)
    }
    for (const publication of publications) {
      if (isShared(publication.topic)) this.#reachedGroups(publication)
      else this.#reached(publication)
    }
    this.#checkRetained()
  }

  /** No client may receive a message without a subscription, or a discarded will. */
  #explained(session: SessionHistory): void {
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
      // An older session of the client may still be subscribed; its queued messages move to the newer session.
      const asked = (one: SessionHistory) =>
        one.subscriptions.some(
          ({ filter, maybeFrom, overFrom }) =>
            maybeFrom <= seq && (session.isUncertain || sentSeq < overFrom) && matches(filter, topic),
        )
      const others = session.client.simulation.history.sessions.filter(({ client }) => client === session.client)
      if (!asked(session) && !(session.isUncertain && others.some(asked)) && !isLate(session.before, publication))
        this.#fail('not subscribed', `something on ${topic} came to ${nameOf(session)}`)
    }
  }

  /**
   * QoS 2 messages arrive once. QoS 1 messages repeat only if the publisher resent them, a node crashed, or the session
   * moved while nodes had no link.
   */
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
      const { losses } = this.#simulation
      const isDuplicate =
        wentToBoth(publication) || !this.#simulation.survives(publication) || losses.broughtBack.has(publication)
      if (exact > 1 && !isDuplicate) this.#fail('exactly once', `${about(session, publication)} came ${exact} times`)
      const fresh = all.filter(({ dup, qos }) => !dup && qos === 1).length
      const isExcused =
        isDuplicate ||
        this.#simulation.crashes > 0 ||
        this.#movedWhileApart(session, publication.sentMs, all.at(-1)!.ms)
      if (!isExcused && fresh > (publication.qos === 1 ? publication.sends : 1))
        this.#fail('MQTT-3.3.1-1', `${about(session, publication)} came ${fresh} times without DUP`)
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
        !this.#movedWhileApart(session, publication.sentMs, before.sentMs)
      )
        this.#fail('order', `${about(session, publication)} came behind ${before.id}`)
      last.set(lane, publication)
    }
  }

  /** The session moved during a partition: messages queued for its previous node arrive later than direct ones. */
  #movedWhileApart({ homes }: SessionHistory, fromMs: number, toMs: number): boolean {
    return homes.size > 1 && this.#simulation.wasApart(fromMs, toMs)
  }

  #reached(publication: Publication): void {
    if (!this.#isPromised(publication)) return
    for (const subscription of publication.must) {
      if (!holds(subscription)) continue
      if (cameTo(subscription.session, publication) || this.#simulation.losses.had(publication, subscription.session))
        continue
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
      if (!some && !this.#simulation.losses.hadOf(publication, group!))
        this.#fail('group missed', `${publication.id} on ${publication.topic} came to nobody of ${group}`)
    }
    if (publication.qos < 2 || wentToBoth(publication)) return
    for (const group of ['g', 'h']) {
      const members = got.filter(
        ({ isUncertain, subscriptions }) => !isUncertain && subscriptions.every((one) => one.group === group),
      )
      const copies = members.flatMap(({ deliveries }) =>
        deliveries.filter((copy) => copy.publication === publication && !copy.repeated),
      )
      const exact = copies.filter(({ qos }) => qos === 2).length
      if (exact > 1 && members.every(({ alive }) => alive))
        this.#fail('group twice', `${publication.id} on ${publication.topic} came ${exact} times to ${group}`)
    }
  }

  #isPromised(publication: Publication): boolean {
    if (publication.isEmpty || publication.refused || !this.#simulation.survives(publication)) return false
    if (mayPassForDuplicate(publication)) return false
    if (publication.expirySeconds !== undefined && publication.expirySeconds < persistentSeconds) return false
    return publication.isWill
      ? publication.isDue && !publication.isWithdrawn && !this.#simulation.losses.wills.has(publication)
      : publication.ackedSeq < Infinity
  }

  /** A retained message must not be one that was certainly replaced. */
  #checkRetained(): void {
    const { history, hasSkew, losses, present } = this.#simulation
    if (hasSkew) return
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
          !mayPassForDuplicate(publication) &&
          this.#simulation.survives(publication) &&
          !losses.retained.has(publication) &&
          !(publication.isEmpty && candidates.some((candidate) => losses.broughtBack.has(candidate))),
      )
      const isReplaced = (publication: Publication, by: Publication) =>
        publication.sends === 1 &&
        !publication.isWill &&
        by.sentSeq > publication.ackedSeq &&
        by.sentMs > publication.sentMs + 5
      const why = newer.find((by) => candidates.every((publication) => isReplaced(publication, by)))
      if (why) this.#fail('stale retained', `${why.id} on ${topic} was replaced by what came before it`)
    }
  }

  #fail(rule: string, what: string): never {
    return this.#simulation.fail(rule, what)
  }
}

/** With two sessions of its publisher, one of them may still hold its packet id. It is then acknowledged and not routed. */
function mayPassForDuplicate({ qos, isWill, session }: Publication): boolean {
  return qos === 2 && !isWill && session.isUncertain
}

/** Two independent sessions of its publisher may each have published it. */
function wentToBoth({ session, sends }: Publication): boolean {
  return session.isUncertain && sends > 1
}

/** Messages for an unreachable node are only for subscribers that still exist when it returns. */
function holds({ session, certainTo }: SubscriptionHistory): boolean {
  if (certainTo !== Infinity || session.isUncertain) return false
  return session.alive || session.successor !== undefined
}

/** Whether this session, or one that replaced it, received the message. */
function cameTo(session: SessionHistory, publication: Publication): boolean {
  for (let one: SessionHistory | undefined = session; one; one = one.successor) {
    if (one.deliveries.some((copy) => copy.publication === publication)) return true
    // The client has ended the session.
    if (!one.alive && one.successor === undefined) return true
  }
  return false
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
