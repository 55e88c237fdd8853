import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { lostRecipientMs } from '../../coordination/port/cluster-port.ts'
import { writing } from '../../coordination/port/wire/fields.ts'
import type { Log } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { parseFilter } from '../../base/message/topic.ts'
import type { Session } from '../../sessions/session.ts'
import { internalQueues } from '../../sessions/stored/stored-sessions.ts'
import type { Durability, Lsn } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { Table } from '../../store/tables/table.ts'
import type { ClusterNode } from '../cluster.ts'
import type { SessionClaims } from '../handover/claims.ts'
import { parseRowKey, rowKey } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import { lostSubscriberFrames } from './frames.ts'
import { Orphans } from './orphans.ts'
import { DurabilityCode, returnedSession } from './publish-frame.ts'
import { StreamDeliveryOptions } from './stream.ts'

type Parts = Pick<ClusterNode, 'channel' | 'gossip' | 'nodes' | 'forwarding' | 'onDrain' | 'ready'>

interface LostSession {
  readonly node: NodeId
  readonly claim: string
  /** Since when a node is known to have a session of its client again. */
  returnedMs?: number
}

const kind = 'lost-session'
/** The time that a client has for its subscriptions after it has connected. */
const subscribeMs = 1000
const sessionsPerTick = 200
const messagesPerTick = 2000
/** No more messages are added to the queue for a node while it has so many. */
const maxQueued = 10_000

/**
 * Keeps the messages that have waited for the persistent sessions and shared subscriptions that a node has lost.
 *
 *   a node claims a lost session again ─▶ question ─▶ ◀─ its filters ─▶ their messages, for this session alone
 *   a shared subscription has a member again ─▶ its messages
 *   `lostRecipientMs` are over ─▶ dead letters
 *
 * Tables do not say which session had which filter. So while one session is missing, each message may be for it.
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
  /** The messages that may still be read in this tick. */
  #budget = 0

  constructor(parts: Parts, claims: SessionClaims, rows: Table<number>, log: Log) {
    this.#parts = parts
    this.#claims = claims
    this.#rows = rows
    this.#log = log
    this.#channel = parts.channel(ChannelKind.lostSubscribers, { frame: (from, reader) => this.#frame(from, reader) })
    for (const row of rows.keys()) {
      if (!row.startsWith(rowKey(kind, ''))) continue
      const [node, claim] = parseRowKey(parseRowKey(row)[1])
      this.#sessions.set(row, { node, claim })
    }
  }

  /** Call it before the broker is restored. */
  attach(): void {
    const { prefix } = internalQueues.orphans
    this.#parts.forwarding.broker.stored.onRestore(prefix, (sessions) => {
      for (const session of sessions) this.#orphansOf(session.clientId.slice(prefix.length)).restore(session)
    })
    const all = (): Orphans[] => [...this.#orphans.values()]
    this.#parts.onDrain({
      left: () => all().reduce((sum, { size }) => sum + size, 0),
      // A drain moves dead letters.
      handOver: () => all().forEach((orphans) => (orphans.endMs = 0)),
      holdings: () =>
        all().map(({ node, size }) => ({ kind: 'kept-messages', name: `a lost session of node ${node}`, count: size })),
      describe: () => all().map(({ node, size }) => `messages for lost subscribers of node ${node}: ${size}`),
    })
  }

  /** Announces that this node has all the data of its start with this incarnation. */
  continues(incarnation: number): void {
    this.#channel.announce(String(incarnation), 1)
  }

  /** @param filters of lost subscriptions, or the name of a shared one @returns the lsn of its record */
  keep(node: NodeId, message: Message, filters: readonly string[]): Lsn {
    const orphans = this.#orphansOf(node)
    if (orphans.size === 0) this.#log.warn({ node }, 'a node has lost subscribers: their messages are kept for a while')
    orphans.endMs = this.#parts.forwarding.now() + lostRecipientMs
    return orphans.add(message, filters)
  }

  /** The kept messages of a node may be for the sessions with these claim keys. */
  expect(node: NodeId, claims: readonly string[]): void {
    // If no message is kept, the next tick removes the sessions again.
    this.#orphansOf(node)
    for (const claim of claims) {
      // A session that may have moved gets the messages from `LostRelays`.
      if (this.#mayBeElsewhere(claim, node)) continue
      this.#sessions.set(rowOf(node, claim), { node, claim })
      this.#rows.set(rowOf(node, claim), 1)
    }
  }

  #mayBeElsewhere(claim: string, node: NodeId): boolean {
    const { gossip, nodes } = this.#parts
    if (nodes.all().some((other) => other !== node && !nodes.isCurrent(other))) return true
    return gossip.own.get(claim) > 0 || nodes.valuesOf(claim).some(([other, value]) => other !== node && value > 0)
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
    // A duplicate filter would take a message from before the session for a repetition.
    return session.deliverUnfiltered(message, delivery, false, false) ? store.endMessage(message, durability) : 0
  }

  tick(): void {
    const { store } = this.#parts.forwarding
    this.#budget = store.full || store.behind ? 0 : messagesPerTick
    if (this.#orphans.size === 0 || !this.#parts.ready) return
    for (let left = Math.min(sessionsPerTick, this.#sessions.size); left > 0 && this.#sessions.size > 0; left--) {
      const [row, session] = this.#sessions.entries().next().value!
      this.#sessions.delete(row)
      this.#sessions.set(row, session)
      this.#lookFor(session)
    }
    for (const orphans of this.#orphans.values()) {
      this.#sendToGroups(orphans)
      if (orphans.size === 0 || this.#parts.forwarding.now() >= orphans.endMs) this.#giveUp(orphans)
    }
  }

  #lookFor(lost: LostSession): void {
    const { claim } = lost
    const here = this.#claims.sessionOf(claim)
    const host = here
      ? this.#channel.self
      : [...this.#parts.nodes.valuesOf(claim)].find(([, value]) => value % 2 === 1)?.[0]
    if (host === undefined) return void delete lost.returnedMs
    const nowMs = this.#parts.forwarding.now()
    if (nowMs - (lost.returnedMs ??= nowMs) < subscribeMs) return
    if (here) this.#returned(host, claim, filtersOf(here))
    else this.#channel.send(host, writing(lostSubscriberFrames, { type: 'question', claim }))
  }

  #frame(from: NodeId, reader: RecordReader): void {
    const frame = lostSubscriberFrames.read(reader)
    if (frame === undefined) return
    const { claim } = frame
    if (frame.type === 'filters') return this.#returned(from, claim, frame.filters)
    const session = this.#claims.sessionOf(claim)
    if (session)
      this.#channel.send(from, writing(lostSubscriberFrames, { type: 'filters', claim, filters: filtersOf(session) }))
  }

  /** If it sends nothing now, the session is asked again. */
  #returned(host: NodeId, claim: string, filters: readonly string[]): void {
    const { forwarding } = this.#parts
    if (filters.length === 0 || this.#budget <= 0 || (forwarding.findQueue(host)?.messages ?? 0) >= maxQueued) return
    for (const orphans of this.#orphans.values()) {
      const row = rowOf(orphans.node, claim)
      if (!this.#sessions.delete(row)) continue
      const numbers = [...new Set(filters.flatMap((filter) => orphans.byFilter.get(filter) ?? []))]
      for (const seq of numbers.sort((a, b) => a - b)) {
        const message = orphans.find(seq)?.message
        if (message && this.#send(host, claim, message)) orphans.taken.add(seq)
      }
      this.#budget -= numbers.length
      this.#rows.delete(row)
      if (!this.#expectsMore(orphans.node)) for (const seq of orphans.taken) orphans.remove(seq)
    }
    forwarding.store.sync()
  }

  #expectsMore(node: NodeId): boolean {
    for (const session of this.#sessions.values()) if (session.node === node) return true
    return false
  }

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
    const { forwarding } = this.#parts
    const { node } = orphans
    const missing = [...this.#sessions].filter(([, session]) => session.node === node)
    let messages = 0
    for (; orphans.size > 0 && this.#budget > 0; this.#budget--) {
      const seq = orphans.head
      const found = orphans.find(seq)
      const isTaken = orphans.taken.has(seq)
      if (found && found.message.expiresAtMs > forwarding.now() && (!isTaken || missing.length > 0)) {
        const detail = isTaken
          ? `a session has got it, but others that node ${node} has lost have not returned`
          : `node ${node} has lost the subscription`
        this.addDeadLetter(found.filters[0]!, found.message, detail)
        messages++
      }
      orphans.remove(seq)
    }
    if (messages > 0)
      this.#log.warn({ node, messages, sessions: missing.length }, 'messages for lost subscribers are dead letters now')
    if (orphans.size > 0) return
    for (const [row] of missing) {
      this.#sessions.delete(row)
      this.#rows.delete(row)
    }
    orphans.delete()
    this.#orphans.delete(node)
  }

  #orphansOf(node: NodeId): Orphans {
    const { forwarding } = this.#parts
    const { sessions: queues, stored } = forwarding.broker
    const orphans = this.#orphans.get(node) ?? new Orphans(node, forwarding.now() + lostRecipientMs, { queues, stored })
    this.#orphans.set(node, orphans)
    return orphans
  }
}

/** Those that are not shared, as tables have them. A client without a persistent session has not asked for earlier messages. */
function filtersOf({ subscriptions, persistent }: Session): string[] {
  if (!persistent) return []
  return [...subscriptions.keys()].map(parseFilter).flatMap(({ filter, group }) => (group === undefined ? filter : []))
}

function shown(filter: string, { topic }: Message): string {
  return filter.replace(topic.tenantPrefix, '')
}

function rowOf(node: NodeId, claim: string): string {
  return rowKey(kind, rowKey(node, claim))
}
