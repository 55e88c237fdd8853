import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { lostRecipientMs } from '../../coordination/port/cluster-port.ts'
import { type ValueOf, writing } from '../../coordination/port/wire/fields.ts'
import type { Log } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { type Match, unpackGrant } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import type { Session } from '../../sessions/session.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import type { Durability, Lsn } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClusterNode } from '../cluster.ts'
import { claimedEpoch, type SessionClaims } from '../handover/claims.ts'
import { creationIdOf, hasEnded } from '../handover/epochs.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import { lostSubscriberFrames } from './frames.ts'
import { isAmong } from './group-nodes.ts'
import { isGroupName, type LostRoute, LostRoutes, lostRows } from './lost-routes.ts'
import { Orphans } from './orphans.ts'
import { DurabilityCode, returnedSession } from './publish-frame.ts'
import { StreamDeliveryOptions } from './stream.ts'

type Parts = Pick<
  ClusterNode,
  'channel' | 'gossip' | 'nodes' | 'forwarding' | 'handover' | 'onDrain' | 'ready' | 'draining'
>
type WaitFrame = Extract<ValueOf<typeof lostSubscriberFrames>, { type: 'wait' }>
type FiltersFrame = Extract<ValueOf<typeof lostSubscriberFrames>, { type: 'filters' }>

interface LostSession {
  readonly node: NodeId
  readonly claim: string
  /** Messages up to this serial reach the session in another way, if at all. It is the value of the row. */
  readonly afterSerial: number
  /** The messages up to this serial were routed while the client had no session. */
  absentSerial: number
  /** Since when a node is known to have a session of its client again. */
  returnedMs?: number
}

/** What this node keeps for the lost sessions of one node. */
export interface LostWait {
  readonly node: NodeId
  readonly sessions: number
  readonly messages: number
  readonly leftMs: number
}

/** How long messages are kept for lost sessions. A device that wakes once a day may miss one wake-up. */
export const lostSessionMs = 48 * 3_600_000
/** Values of `LostSession.afterSerial`. */
const getsAll = 1
/** The client had a new session before the loss, which may have received any of the messages directly. */
const getsMissed = 2
const getsNone = Number.MAX_SAFE_INTEGER
const itemsPerFrame = 1000
/** The time that a client has for its subscriptions after it has connected. */
const subscribeMs = 1000
const sessionsPerTick = 200
const messagesPerTick = 2000
/** No more messages are added to the queue for a node while it has so many. */
const maxQueued = 10_000

/**
 * Keeps the messages for the persistent sessions and shared subscriptions that a node has lost: those that were waiting for it, and those
 * that are published here afterwards.
 *
 *   a node claims a lost session again ─▶ question ─▶ ◀─ its filters ─▶ their messages, for this session alone
 *   a shared subscription has a member again ─▶ its messages
 *   `lostSessionMs` are over, the limit is reached, or nobody is missing ─▶ dead letters
 *
 * Tables do not say which session had which filter. So while one session is missing, each message may be for it, unless a session has
 * returned with a filter that only one had.
 *
 * A session that has replaced an unreachable one (`absentOwner: fresh`) has a duplicate filter for the merge. It gets all messages, and
 * the filter drops those that it has received. Without that filter, a QoS 2 message that it may have received becomes a dead letter.
 */
export class LostSubscribers {
  /** Messages that were kept for the subscribers of evicted nodes. */
  keptAtEvictions = 0
  readonly #parts: Parts
  readonly #claims: SessionClaims
  readonly #rows: Table<number>
  readonly #log: Log
  readonly #channel: Channel
  readonly #orphans = new Map<NodeId, Orphans>()
  /** By the key of their row. They take turns. */
  readonly #sessions = new Map<string, LostSession>()
  /** The epochs of the sessions with `getsMissed`, by the key of their row. A restart forgets them. */
  readonly #replaced = new Map<string, number>()
  #replacedUntilMs = 0
  /** The messages that may still be read in this tick. */
  #budget = 0
  /** A session that had received a message up to `#settledSerial` would be known here by now. */
  #settledSerial = 0
  #settling = { serial: 0, sinceMs: 0 }

  constructor(parts: Parts, claims: SessionClaims, rows: Table<number>, log: Log) {
    this.#parts = parts
    this.#claims = claims
    this.#rows = rows
    this.#log = log
    this.#channel = parts.channel(ChannelKind.lostSubscribers, {
      frame: (from, reader) => this.#frame(from, reader),
      linked: (other) => this.report(other),
      unlinked: (other) => {
        for (const orphans of this.#orphans.values()) if (orphans.reportedBy === other) orphans.reportedBy = undefined
      },
    })
  }

  /** Call it before the broker is restored. */
  attach(): void {
    const { prefix } = internalQueues.orphans
    this.#restoreRows()
    this.#parts.forwarding.broker.stored.onRestore(prefix, (sessions) => {
      for (const session of sessions) this.#orphansOf(session.clientId.slice(prefix.length)).restore(session)
    })
    this.#parts.onDrain({
      left: () => this.waits().reduce((sum, { messages }) => sum + messages, 0),
      // A drain moves dead letters.
      handOver: () => this.#orphans.forEach((orphans) => (orphans.endMs = 0)),
      holdings: () =>
        this.waits().map(({ node, messages }) => ({
          kind: 'kept-messages',
          name: `a lost session of node ${node}`,
          count: messages,
        })),
      describe: () =>
        this.waits().map(({ node, messages }) => `messages for lost subscribers of node ${node}: ${messages}`),
    })
  }

  #restoreRows(): void {
    const { store } = this.#parts.forwarding
    for (const [row, value] of this.#rows) {
      const [kind, rest] = parseRowKey(row)
      const [node, name] = parseRowKey(rest)
      if (kind === lostRows.end) this.#orphansOf(rest).endMs = value - store.offsetMs
      else if (kind === lostRows.route) this.#orphansOf(node).routes.restore(name)
      else if (kind === lostRows.session) {
        this.#sessions.set(row, { node, claim: name, afterSerial: value, absentSerial: 0 })
        this.#orphansOf(node).missing++
      }
    }
  }

  /** The nodes for whose lost subscribers messages are waiting here. */
  waits(): LostWait[] {
    const nowMs = this.#parts.forwarding.now()
    return [...this.#orphans.values()]
      .filter(({ size }) => size > 0)
      .map(({ node, missing, size, endMs }) => ({
        node,
        sessions: missing,
        messages: size,
        leftMs: Math.max(0, endMs - nowMs),
      }))
  }

  /** New sessions have yet to get their messages. One that never subscribes must not keep the duplicate filters of all nodes. */
  get needsDuplicateFilters(): boolean {
    return this.#replaced.size > 0 && this.#parts.forwarding.now() < this.#replacedUntilMs
  }

  /** Announces that this node has all the data of its start with this incarnation. */
  continues(incarnation: number): void {
    this.#channel.announce(String(incarnation), 1)
  }

  /** @param filters of lost subscriptions, or the name of a shared one @returns the lsn of its record */
  keep(node: NodeId, message: Message, filters: readonly string[]): Lsn {
    const orphans = this.#orphansOf(node)
    if (orphans.size === 0) this.#log.warn({ node }, 'a node has lost subscribers: their messages are kept for a while')
    orphans.endMs = Math.max(orphans.endMs, this.#parts.forwarding.now() + lostRecipientMs)
    if (message.qos === 2) orphans.alsoRouted.add(orphans.next)
    return orphans.add(message, filters)
  }

  /**
   * Keeps a message that is published here, if a lost subscription matches. It never delays or rejects the publisher.
   * @param isRouted the message has other recipients
   * @returns whether it was added to the store's record, which the caller must then complete
   */
  keepPublished(message: Message, local: Match<LocalSubscriber>, isRouted: boolean): boolean {
    if (this.#orphans.size === 0 || message.qos === 0 || message.origin.isRetainOnly) return false
    let isRecorded = false
    for (const orphans of this.#orphans.values()) {
      const routes = orphans.routes.matching(message.topic)
      if (routes.length === 0 || orphans.endMs === 0) continue
      // All sessions share one copy.
      const filters: string[] = []
      for (const { value: name } of routes)
        if (!isGroupName(name)) filters.push(name)
        else if (!isAmong(local.groups, name) && this.#parts.forwarding.membersOf(name) === 0)
          isRecorded = this.#add(orphans, message, [name], false) || isRecorded
      if (filters.length > 0) isRecorded = this.#add(orphans, message, filters, isRouted) || isRecorded
    }
    return isRecorded
  }

  #add(orphans: Orphans, message: Message, filters: readonly string[], isRouted: boolean): boolean {
    const { store, ledger } = this.#parts.forwarding
    // `tick` enforces the limit, because no dead letter can be stored during this record. Twice the limit means that it cannot keep up.
    if (store.full || this.#usage(orphans) >= 2) {
      ledger.loseUncounted('queue-full', orphans, message)
      return false
    }
    if (isRouted && message.qos === 2) orphans.alsoRouted.add(orphans.next)
    return orphans.addToRecord(message, filters)
  }

  /** 1 at the limit. The messages take at most half of the free disk space, because a full disk would reject publishers. */
  #usage({ size, bytes }: Orphans): number {
    const { settings, store, broker } = this.#parts.forwarding
    const room = store.hasDisk ? (store.spareBytes ?? Infinity) : broker.sessions.limits.deadLetterBytes
    const maxBytes = Math.max(1, Math.min(settings.handoffBytes, room))
    return Math.max(size / settings.handoffMessages, bytes / maxBytes)
  }

  /**
   * Begins the wait for the sessions that a node has lost.
   * @param claims their keys and values in the table of that node
   */
  expect(node: NodeId, claims: ReadonlyMap<string, number>, routes: readonly LostRoute[]): void {
    const { forwarding, nodes } = this.#parts
    // Without routes or messages, the next tick removes the sessions again.
    const orphans = this.#orphansOf(node)
    // A session that may have moved gets the waiting messages from `LostRelays`.
    const mayHaveMoved = nodes.all().some((other) => other !== node && !nodes.isCurrent(other))
    let isAnyLost = false
    for (const [claim, value] of claims) {
      const epoch = claimedEpoch(value)
      const others = this.#epochsElsewhere(claim, node)
      // A session that began without its predecessor (`absentOwner: fresh`) gets the messages that a merge would have brought.
      const isLost = !others.some((other) => creationIdOf(other) === creationIdOf(epoch) || hasEnded(other, epoch))
      const hasSession = others.length > 0
      const afterSerial = !isLost ? getsNone : mayHaveMoved ? forwarding.serial : hasSession ? getsMissed : getsAll
      this.#addSession(orphans, { node, claim, afterSerial, absentSerial: hasSession ? 0 : forwarding.serial })
      if (afterSerial === getsMissed) this.#replaced.set(rowOf(node, claim), epoch)
      isAnyLost ||= isLost
    }
    this.#replacedUntilMs = forwarding.now() + lostRecipientMs
    if (!isAnyLost || routes.length === 0) return
    this.#log.warn({ node, sessions: claims.size }, 'a node has lost sessions: their messages are kept for 48 hours')
    orphans.reportedBy = undefined
    this.#route(orphans, routes, lostSessionMs)
  }

  #epochsElsewhere(claim: string, node: NodeId): number[] {
    const { gossip, nodes } = this.#parts
    const values = nodes.valuesOf(claim).flatMap(([other, value]) => (other === node ? [] : value))
    return [gossip.own.get(claim), ...values].filter((value) => value > 0).map(claimedEpoch)
  }

  #addSession(orphans: Orphans, session: LostSession): void {
    const row = rowOf(session.node, session.claim)
    if (!this.#sessions.has(row)) orphans.missing++
    this.#sessions.set(row, session)
    this.#rows.set(row, session.afterSerial)
  }

  #deleteSession(orphans: Orphans, row: string): void {
    this.#sessions.delete(row)
    this.#replaced.delete(row)
    this.#rows.delete(row)
    orphans.missing--
  }

  #route(orphans: Orphans, routes: readonly LostRoute[], waitMs: number): void {
    // That is not possible during the record of a published message.
    if (orphans.number === 0) orphans.save()
    this.#endIn(orphans, waitMs)
    for (const route of routes) orphans.routes.add(route)
  }

  #endIn(orphans: Orphans, waitMs: number): void {
    const { forwarding } = this.#parts
    orphans.endMs = forwarding.now() + waitMs
    this.#rows.set(rowKey(lostRows.end, orphans.node), Math.ceil(orphans.endMs + forwarding.store.offsetMs))
  }

  /** Tells another node what is still awaited. A node with an empty data directory does not know the lost subscriptions. */
  report(to: NodeId): void {
    for (const { node, routes, endMs } of this.#orphans.values()) {
      const leftMs = Math.floor(endMs - this.#parts.forwarding.now())
      if (routes.size === 0 || leftMs <= 0) continue
      const claims = [...this.#sessions.values()].flatMap((lost) => (lost.node === node ? lost.claim : []))
      const all = [...routes.all()]
      const send = (part: Pick<WaitFrame, 'claims' | 'routes'>): boolean =>
        this.#channel.send(to, writing(lostSubscriberFrames, { type: 'wait', node, leftMs, ...part }))
      // The first frame has both sessions and routes, because a wait ends without either.
      const parts = Math.ceil(Math.max(claims.length, all.length) / itemsPerFrame)
      for (let from = 0; from < parts * itemsPerFrame; from += itemsPerFrame)
        send({ claims: claims.slice(from, from + itemsPerFrame), routes: all.slice(from, from + itemsPerFrame) })
    }
  }

  #adopt(from: NodeId, { node, leftMs, claims, routes }: WaitFrame): void {
    const known = this.#orphans.get(node)
    // The sender may still list a session that has got the messages of this node, and must not get them twice.
    if (this.#parts.draining || (known !== undefined && known.reportedBy !== from)) return
    const orphans = this.#orphansOf(node)
    orphans.reportedBy = from
    for (const claim of claims) this.#addSession(orphans, { node, claim, afterSerial: getsAll, absentSerial: 0 })
    this.#route(orphans, routes, leftMs)
  }

  /** @param filter of a lost subscription, or the name of a shared one */
  addDeadLetter(filter: string, message: Message, detail: string): void {
    this.#parts.forwarding.broker.parts.deadLetters.addOrphan(shown(filter, message), message, detail)
  }

  /** Gives a kept message to a session of this node. @returns the lsn of its record; undefined: the session does not take it */
  deliver(claim: string, message: Message, durability: Durability): Lsn | undefined {
    const { broker, store } = this.#parts.forwarding
    const session = this.#claims.sessionOf(claim)
    const delivery = broker.tree.match(message.topic).deliveries.find(({ subscriber }) => subscriber === session)
    if (session === undefined || delivery === undefined) return undefined
    message.persistent = store.hasDisk && durability !== 'memory'
    // The note of the duplicate filter must not be stored without the message.
    return store.atomically(() => {
      // `session.deliver` would also drop the messages from before the session's last move.
      if (!this.#parts.handover.duplicates.accept(session, message)) return 0
      return session.deliverUnfiltered(message, delivery, false, false) ? store.endMessage(message, durability) : 0
    })
  }

  tick(): void {
    const { store } = this.#parts.forwarding
    this.#budget = store.full || store.behind ? 0 : messagesPerTick
    if (this.#orphans.size === 0 || !this.#parts.ready) return
    this.#settle()
    for (let left = Math.min(sessionsPerTick, this.#sessions.size); left > 0 && this.#sessions.size > 0; left--) {
      const [row, session] = this.#sessions.entries().next().value!
      this.#sessions.delete(row)
      this.#sessions.set(row, session)
      this.#lookFor(session)
    }
    for (const orphans of this.#orphans.values()) {
      this.#sendToGroups(orphans)
      this.#review(orphans)
    }
  }

  #settle(): void {
    const { forwarding, nodes } = this.#parts
    const nowMs = forwarding.now()
    const isLive = nodes.all().every((node) => nodes.isCurrent(node) && forwarding.findQueue(node)?.storing !== true)
    if (isLive && nowMs - this.#settling.sinceMs < subscribeMs) return
    if (isLive) this.#settledSerial = this.#settling.serial
    this.#settling = { serial: isLive ? forwarding.serial : this.#settledSerial, sinceMs: nowMs }
  }

  /** Applies the limit, and ends the routes and the wait when nobody is expected any more. */
  #review(orphans: Orphans): void {
    const { forwarding } = this.#parts
    const { routes } = orphans
    const leftMs = orphans.endMs - forwarding.now()
    if (orphans.missing === 0 || leftMs <= 0) routes.deleteSome(messagesPerTick)
    if (routes.size === 0 && leftMs > lostRecipientMs) this.#endIn(orphans, lostRecipientMs)
    if (leftMs <= 0 || !orphans.isAwaited) this.#giveUp(orphans)
    while (this.#budget > 0 && this.#usage(orphans) > 1)
      this.#giveUpOldest(orphans, ', and the limit for kept messages is reached')
    orphans.pruneIndex()
    if (orphans.size === 0 && routes.size === 0) this.#end(orphans)
  }

  #lookFor(lost: LostSession): void {
    const { claim } = lost
    const here = this.#claims.sessionOf(claim)
    const host = here
      ? this.#channel.self
      : [...this.#parts.nodes.valuesOf(claim)].find(([, value]) => value % 2 === 1)?.[0]
    if (host === undefined) {
      lost.absentSerial = Math.max(lost.absentSerial, this.#settledSerial)
      return void delete lost.returnedMs
    }
    const nowMs = this.#parts.forwarding.now()
    if (nowMs - (lost.returnedMs ??= nowMs) < subscribeMs) return
    if (here) this.#returned(host, this.#answer(claim, here))
    else this.#channel.send(host, writing(lostSubscriberFrames, { type: 'question', claim }))
  }

  #frame(from: NodeId, reader: RecordReader): void {
    const frame = lostSubscriberFrames.read(reader)
    if (frame === undefined) return
    if (frame.type === 'wait') return this.#adopt(from, frame)
    const { claim } = frame
    if (frame.type === 'filters') return this.#returned(from, frame)
    const session = this.#claims.sessionOf(claim)
    if (session) this.#channel.send(from, writing(lostSubscriberFrames, this.#answer(claim, session)))
  }

  #answer(claim: string, session: Session): FiltersFrame {
    const { duplicates } = this.#parts.handover
    const filters = filtersOf(session)
    const epoch = filters.length > 0 ? duplicates.replacedEpochOf(session) : undefined
    if (epoch === undefined) return { type: 'filters', claim, filters, recorded: undefined }
    // The filter must last until the messages that follow this answer have arrived.
    duplicates.queryAgain(session)
    // It does not record copies with QoS 0.
    return { type: 'filters', claim, filters, recorded: { epoch, filters: filtersOf(session, 1) } }
  }

  /** If it sends nothing now, the session is asked again. */
  #returned(host: NodeId, { claim, filters, recorded }: FiltersFrame): void {
    const { forwarding } = this.#parts
    if (filters.length === 0 || this.#budget <= 0 || (forwarding.findQueue(host)?.messages ?? 0) >= maxQueued) return
    for (const orphans of this.#orphans.values()) {
      const row = rowOf(orphans.node, claim)
      const lost = this.#sessions.get(row)
      if (lost === undefined) continue
      const { routes } = orphans
      const hadRoutes = routes.size > 0
      for (const filter of filters) routes.subscribed(filter)
      const replaced = this.#replaced.get(row)
      const isSuccessor = replaced !== undefined && creationIdOf(replaced) === creationIdOf(recorded?.epoch ?? -1)
      const deduplicated = new Set(isSuccessor ? recorded?.filters : [])
      const numbers = [...new Set(filters.flatMap((filter) => orphans.byFilter.get(filter) ?? []))]
      for (const seq of numbers.sort((a, b) => a - b)) {
        const found = orphans.find(seq)
        if (found === undefined || (lost.afterSerial > getsMissed && found.message.serial <= lost.afterSerial)) continue
        // QoS 2 allows no second copy [MQTT-4.3.3].
        if (
          mayHaveReceived(lost, found.message, orphans.alsoRouted.has(seq)) &&
          !found.filters.some((filter) => deduplicated.has(filter))
        )
          this.#withhold(
            orphans,
            seq,
            found.filters.find((filter) => filters.includes(filter))!,
            found.message,
          )
        else if (!this.#send(host, claim, found.message)) continue
        if (hadRoutes && !found.filters.some((filter) => routes.has(filter))) orphans.remove(seq)
        else orphans.taken.add(seq)
      }
      this.#budget -= numbers.length
      this.#deleteSession(orphans, row)
      if (orphans.missing === 0) for (const seq of orphans.taken) orphans.remove(seq)
    }
    forwarding.store.sync()
  }

  /** All sessions share one dead letter. */
  #withhold({ node, withheld }: Orphans, seq: number, filter: string, message: Message): void {
    if (withheld.has(seq) || message.expiresAtMs <= this.#parts.forwarding.now()) return
    withheld.add(seq)
    this.addDeadLetter(
      filter,
      message,
      `a client of node ${node} may have received this QoS 2 message in its new session`,
    )
  }

  /** False: the session does not take the message, which therefore becomes a dead letter. */
  #send(host: NodeId, claim: string, message: Message): boolean {
    const { forwarding } = this.#parts
    const { store } = forwarding
    if (host === this.#channel.self) return this.deliver(claim, message, store.highestDurability) !== undefined
    const options = new StreamDeliveryOptions(DurabilityCode.highest, false, [returnedSession + claim], true)
    message.persistent = store.hasDisk
    if (forwarding.queueTo(host).push(message, options, undefined, 'record')) store.endMessage(message)
    return true
  }

  #sendToGroups(orphans: Orphans): void {
    const { forwarding } = this.#parts
    const { store } = forwarding
    for (const group of orphans.groups) {
      const numbers = orphans.byFilter.get(group)!
      let sent = 0
      for (; sent < numbers.length && this.#budget > 0; sent++, this.#budget--) {
        const seq = numbers[sent]!
        // After a crash, the message is in one of the two places.
        const isGone = store.atomically(() => {
          const message = orphans.find(seq)?.message
          const isOver = message === undefined || message.expiresAtMs <= forwarding.now()
          if (!isOver && !forwarding.move(message, store.highestDurability, group)) return false
          orphans.remove(seq)
          store.sync()
          return true
        })
        if (!isGone) break
      }
      numbers.splice(0, sent)
    }
  }

  #giveUp(orphans: Orphans): void {
    const { node, missing: sessions } = orphans
    let messages = 0
    while (orphans.size > 0 && this.#budget > 0) if (this.#giveUpOldest(orphans, '')) messages++
    if (messages > 0) this.#log.warn({ node, messages, sessions }, 'messages for lost subscribers are now dead letters')
  }

  /** @param why the end of the letter's detail @returns whether the message has become a dead letter */
  #giveUpOldest(orphans: Orphans, why: string): boolean {
    const { node, head: seq } = orphans
    const found = orphans.find(seq)
    const isTaken = orphans.taken.has(seq)
    const isLetter =
      found !== undefined &&
      !orphans.withheld.has(seq) &&
      found.message.expiresAtMs > this.#parts.forwarding.now() &&
      (!isTaken || orphans.missing > 0)
    const detail = isTaken
      ? `one session received it, but other sessions that node ${node} lost have not returned`
      : `node ${node} has lost the subscription`
    if (isLetter) this.addDeadLetter(found.filters[0]!, found.message, detail + why)
    orphans.remove(seq)
    this.#budget--
    return isLetter
  }

  #end(orphans: Orphans): void {
    for (const [row, { node }] of this.#sessions) if (node === orphans.node) this.#deleteSession(orphans, row)
    this.#rows.delete(rowKey(lostRows.end, orphans.node))
    orphans.delete()
    this.#orphans.delete(orphans.node)
  }

  #orphansOf(node: NodeId): Orphans {
    return this.#orphans.getOrInsertComputed(node, () => {
      const { forwarding } = this.#parts
      const { sessions: queues, stored, tree } = forwarding.broker
      const routes = new LostRoutes(node, this.#rows, tree.hashKey)
      return new Orphans(node, forwarding.now() + lostRecipientMs, routes, { queues, stored })
    })
  }
}

/**
 * The filters as tables have them. A shared subscription gets its messages as a group, so its filter is empty, and only shows that the
 * client has subscribed. A client without a persistent session has not asked for earlier messages.
 */
function filtersOf({ subscriptions, persistent }: Session, minQos = 0): string[] {
  if (!persistent) return []
  return [...subscriptions]
    .filter(([, grant]) => unpackGrant(grant).qos >= minQos)
    .map(([name]) => parseFilter(name))
    .map(({ filter, group }) => (group === undefined ? filter : ''))
}

/** May the client's new session have received this QoS 2 message directly? */
function mayHaveReceived(lost: LostSession, { qos, serial }: Message, isAlsoRouted: boolean): boolean {
  // A restart forgets `Orphans.alsoRouted`.
  return qos === 2 && (isAlsoRouted || lost.afterSerial === getsMissed) && serial > lost.absentSerial
}

function shown(filter: string, { topic }: Message): string {
  return filter.replace(topic.tenantPrefix, '')
}

function rowOf(node: NodeId, claim: string): string {
  return rowKey(lostRows.session, rowKey(node, claim))
}
