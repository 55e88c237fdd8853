import { finish, type SliceClock, Slices, type Steps } from '../../base/util/steps.ts'
import type { Message } from '../../base/message/message.ts'
import type { Session } from '../../sessions/session.ts'
import type { Store } from '../../store/port.ts'
import { groupOf } from './entry-frame.ts'
import { type SessionRowTable, SessionRows } from './session-rows.ts'
import type { ReceivedSummary, LastReceived } from './snapshot-frame.ts'
import type { ReceivedRow } from '../tables.ts'
import type { NodeId } from '../transport/peers.ts'
import { nothingReceived, ReceivedMessages } from './received-messages.ts'
import type { RelayTarget } from './relay-target.ts'

interface FilteredSession {
  readonly received: ReceivedMessages
  /** Nodes that may still send messages from the time before the filter began. */
  readonly pendingNodes: Set<NodeId>
  /** The last message with subscription ids that `accept` has accepted, and the ids of its copies so far. */
  lastAccepted?: Pick<Message, 'firstNode' | 'serial'> & { readonly ids: Set<number> }
}

export interface DuplicateFilterParts {
  readonly self: NodeId
  readonly store: Store
  readonly clock: SliceClock
  readonly rows: SessionRowTable<ReceivedRow>
  /** All other nodes of the cluster, reachable or not. */
  readonly members: () => Iterable<NodeId>
  /** See `HandoverContext.directSince`. */
  readonly directSince: Map<Session, ReadonlyMap<NodeId, number>>
}

/** A merge reads a queue for so long at once, before a connected client can acknowledge its oldest entries. The rest follows in slices. */
const firstReadMs = 20

/**
 * Drops second copies of messages. A session can get two after a handover or a merge: one from the node where the message was published,
 * and one from a node where a session of the client was before. What was received is stored, so the filter works after a crash.
 */
export class DuplicateFilter {
  readonly #parts: DuplicateFilterParts
  readonly #sessions = new Map<Session, FilteredSession>()
  /** What is left of reading the queue of a session for a merge. */
  readonly #reading = new Map<Session, Steps<void>>()
  /** Nodes that were asked to confirm that all earlier messages have arrived. */
  readonly #queriedNodes = new Set<NodeId>()

  constructor(parts: DuplicateFilterParts) {
    this.#parts = parts
  }

  sessionRestored(session: Session): void {
    const rows = this.#parts.rows.takeRecovered(session.number)
    if (rows === undefined) return
    const { received, directSince } = ReceivedMessages.recover(rows)
    if (directSince.size > 0) this.#parts.directSince.set(session, directSince)
    this.#add(session, received)
    finish(this.#recordQueue(session))
  }

  has(session: Session): boolean {
    return this.#sessions.has(session)
  }

  /** Does the filter know all that the session has received? One for a merge lacks what was acknowledged before it began. */
  isComplete(session: Session): boolean {
    return this.#sessions.get(session)?.received.recordsDirect === false
  }

  /** See `ReceivedMessages.relayTarget`. */
  relayTargetOf(session: Session): RelayTarget | undefined {
    return this.#sessions.get(session)?.received.relayTarget
  }

  recordRelay(session: Session, target: RelayTarget): void {
    this.#sessions.get(session)?.received.recordRelay(target)
  }

  /** See `ReceivedMessages.inherited`. The filter lasts as long as their relays. */
  inheritedBy(session: Session): readonly number[] {
    return [...(this.#sessions.get(session)?.received.inherited ?? [])]
  }

  /**
   * The epoch of the unreachable session that this one has replaced, if the filter has recorded all messages since then. A merge
   * adds another epoch, and the messages that the other session had completed are not recorded.
   */
  replacedEpochOf(session: Session): number | undefined {
    const received = this.#sessions.get(session)?.received
    return received?.recordsDirect === true && received.inherited.size === 1 ? [...received.inherited][0] : undefined
  }

  inherit(session: Session, epoch: number): void {
    this.#sessions.get(session)?.received.inherit(epoch)
  }

  sessions(): Iterable<Session> {
    return this.#sessions.keys()
  }

  /**
   * Records every message that the session receives from now on, and those in its queue.
   * @param floors for each of these nodes, the last message up to which everything was received elsewhere and may be repeated
   * @param before other messages that were received elsewhere
   */
  begin(session: Session, floors: Iterable<LastReceived> = [], before: ReceivedSummary = nothingReceived): void {
    if (this.#sessions.has(session)) return this.#finishReading(session)
    this.#create(session, floors, before)
    finish(this.#recordQueue(session))
  }

  #create(session: Session, floors: Iterable<LastReceived>, before: ReceivedSummary): void {
    const { rows, directSince } = this.#parts
    const received = new ReceivedMessages(floors, before)
    if (session.persistent && session.number !== 0) received.keep(new SessionRows(rows, session.number))
    if (before.recordsDirect === true) received.recordDirect()
    for (const [node, serial] of directSince.get(session) ?? []) received.recordDirectSince(node, serial)
    this.#add(session, received)
  }

  /**
   * The same if another session may be merged with this one: then messages that come directly may be repeated, too. Only that merge
   * repeats messages of the queue, so a long one is read in slices, and the merge waits while `isReading`.
   */
  beginForMerge(session: Session): void {
    const isNew = !this.#sessions.has(session)
    if (isNew) this.#create(session, [], nothingReceived)
    const { received } = this.#sessions.get(session)!
    if (received.recordsDirect) return
    received.recordDirect()
    if (!isNew && !this.#parts.directSince.has(session)) return
    const steps = this.#recordQueue(session)
    const { clock } = this.#parts
    const untilMs = clock.now() + firstReadMs
    while (clock.now() < untilMs) if (steps.next().done) return
    this.#reading.set(session, steps)
    this.#readLater(session, steps)
  }

  isReading(session: Session): boolean {
    return this.#reading.has(session)
  }

  #readLater(session: Session, steps: Steps<void>): void {
    const { clock } = this.#parts
    clock.endOfTurn(() => {
      const slices = new Slices(clock, 1)
      while (this.#reading.get(session) === steps) {
        if (steps.next().done) this.#reading.delete(session)
        else if (slices.isOver()) return this.#readLater(session, steps)
      }
    })
  }

  /** For those that cannot wait. Blocks. */
  #finishReading(session: Session): void {
    const steps = this.#reading.get(session)
    this.#reading.delete(session)
    if (steps) finish(steps)
  }

  /**
   * The session has got subscriptions of another one. It is not known from which message on other nodes send directly for them.
   * @param serial of the last message that was published here
   */
  subscriptionsMerged(session: Session, serial: number): void {
    const { self, directSince } = this.#parts
    this.beginForMerge(session)
    const { received } = this.#sessions.get(session)!
    received.subscriptionsMerged()
    received.recordDirectSince(self, serial)
    directSince.set(session, new Map([[self, serial]]))
    this.queryAgain(session)
  }

  /** The filter lasts until all messages have arrived that the nodes have sent so far. */
  queryAgain(session: Session): void {
    const filtered = this.#sessions.get(session)
    if (filtered) this.#sessions.set(session, { ...filtered, pendingNodes: new Set(this.#parts.members()) })
  }

  #add(session: Session, received: ReceivedMessages): void {
    this.#sessions.set(session, { received, pendingNodes: new Set(this.#parts.members()) })
    // Shared subscriptions have one copy only. A copy with QoS 0 may be lost, so it does not replace another one.
    session.deliveryFilter = (message, { group, qos }) =>
      group !== undefined || (!this.hadBeforeImport(session, message) && (qos === 0 || this.#record(session, message)))
  }

  /** Did the session receive the message on another node, by a subscription that is not shared? */
  hadBeforeImport(session: Session, { qos, serial, firstNode }: Message): boolean {
    if (qos === 0 || serial === 0) return false
    return this.#sessions.get(session)?.received.inRanges(firstNode ?? this.#parts.self, serial) ?? false
  }

  /**
   * Records a message. False if it is a duplicate.
   * @param group the shared subscription of this copy: the session may get another one by its other subscriptions
   * @param ids its subscription ids. A queue has a copy for each, one after the other
   */
  accept(session: Session, message: Message, group?: string, ids?: readonly number[]): boolean {
    this.#finishReading(session)
    const isNew = this.#record(session, message, group)
    const filtered = this.#sessions.get(session)
    if (filtered === undefined || group !== undefined || ids === undefined) return isNew
    const { firstNode, serial } = message
    if (isNew) filtered.lastAccepted = { firstNode, serial, ids: new Set() }
    const last = filtered.lastAccepted
    if (last?.serial !== serial || last.firstNode !== firstNode || ids.some((id) => last.ids.has(id))) return false
    for (const id of ids) last.ids.add(id)
    return true
  }

  #record(session: Session, { qos, serial, firstNode = this.#parts.self }: Message, group?: string): boolean {
    const received = this.#sessions.get(session)?.received
    if (received === undefined || qos === 0 || serial === 0) return true
    received.makeSpaceFor(session.pending)
    if (group !== undefined) return received.add(`${firstNode}\0${group}`, serial, qos === 2)
    // `needsLateMessage` drops relayed copies of these.
    if (!received.recordsDirect && serial > (this.#parts.directSince.get(session)?.get(firstNode) ?? Infinity))
      return true
    return received.add(firstNode, serial, qos === 2)
  }

  /**
   * `accept` for a message without a serial, such as a retained one, by its place in the queue of another session. That queue is
   * offered again after an interruption.
   */
  acceptEntry(session: Session, node: NodeId, epoch: number, seq: number): boolean {
    return this.#sessions.get(session)?.received.add(`${node}\0\0${epoch}`, seq + 1, true) ?? true
  }

  /** Everything that is recorded for the session, for the node that it moves to. */
  summaryOf(session: Session): ReceivedSummary {
    this.#finishReading(session)
    const received = this.#sessions.get(session)?.received
    if (received === undefined) return nothingReceived
    return {
      ranges: received.ranges(),
      runs: received.runs(),
      inherited: [...received.inherited],
      recordsDirect: received.recordsDirect,
    }
  }

  /** See `ReceivedMessages.floors`. */
  floorsOf(session: Session): ReadonlyMap<NodeId, number> {
    return this.#sessions.get(session)?.received.floors ?? noFloors
  }

  isPending(session: Session): boolean {
    return this.isReading(session) || (this.#sessions.get(session)?.pendingNodes.size ?? 0) > 0
  }

  /**
   * Asks live nodes whether they may still send earlier messages.
   * @param ask calls back when the node knows this node's subscriptions and all its earlier messages have arrived, with the serial of
   * the last message that was published there; undefined: it has failed
   */
  queryNodes(live: Iterable<NodeId>, ask: (node: NodeId, then: (serial: number | undefined) => void) => void): void {
    const members = new Set(this.#parts.members())
    for (const { pendingNodes } of this.#sessions.values())
      for (const node of pendingNodes) if (!members.has(node)) pendingNodes.delete(node)
    for (const node of live) {
      if (this.#queriedNodes.has(node)) continue
      const waiting = [...this.#sessions].filter(([, { pendingNodes }]) => pendingNodes.has(node))
      if (waiting.length === 0) continue
      this.#queriedNodes.add(node)
      ask(node, (serial) => {
        this.#queriedNodes.delete(node)
        if (serial === undefined) return
        for (const [session, filtered] of waiting) this.#confirmed(session, filtered, node, serial)
      })
    }
  }

  #confirmed(session: Session, filtered: FilteredSession, node: NodeId, serial: number): void {
    if (this.#sessions.get(session) !== filtered) return
    const { received, pendingNodes } = filtered
    pendingNodes.delete(node)
    const directSince = this.#parts.directSince.get(session)
    if (directSince === undefined || directSince.has(node) || serial === 0) return
    this.#parts.directSince.set(session, new Map([...directSince, [node, serial]]))
    received.recordDirectSince(node, serial)
  }

  /** Yields after each entry. Later ones are recorded when they are added. */
  *#recordQueue(session: Session): Steps<void> {
    const { number, outbox } = session
    if (outbox === undefined) return
    const { next } = outbox
    for (let seq = outbox.head; seq < next && session.outbox === outbox; seq = Math.max(seq + 1, outbox.head)) {
      const lsn = outbox.lsnOf(seq)
      const copy = lsn === 0 ? outbox.messageAt(seq) : this.#parts.store.readNow(lsn, number, seq)
      if (copy) this.#record(session, copy.message, groupOf('options' in copy ? copy.options : copy))
      yield
    }
  }

  end(session: Session): void {
    const filtered = this.#sessions.get(session)
    if (filtered === undefined) return
    this.#sessions.delete(session)
    this.#reading.delete(session)
    filtered.received.end()
    session.deliveryFilter = undefined
    session.sleepSoon()
  }
}

const noFloors: ReadonlyMap<NodeId, number> = new Map<NodeId, number>()
