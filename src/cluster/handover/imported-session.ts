import type { Message } from '../../base/message/message.ts'
import { type ParsedFilter, parseFilter } from '../../base/message/topic.ts'
import { type Delivery, unpackGrant } from '../../routing/delivery.ts'
import type { SubscriptionTree } from '../../routing/tree.ts'
import { InternalSubscriber, type LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { Session } from '../../sessions/session.ts'
import type { RetainedSource, SessionContext } from '../../sessions/session-context.ts'
import { Entry, type Lsn, type QueueView } from '../../store/port.ts'
import { internalQueues, InternalSession } from '../../sessions/stored/stored-sessions.ts'
import type { HandoverParts } from './context.ts'
import type { TransferredEntry } from './entry-frame.ts'
import { movedEpoch } from './epochs.ts'
import type { SessionSnapshot, ReceivedSummary, LastReceived } from './snapshot-frame.ts'
import type { NodeId } from '../transport/peers.ts'
import { ReceivedMessages } from './received-messages.ts'

/** Limits of an `ImportBuffer`. */
const maxBufferedMessages = 100_000
const maxBufferedBytes = 64 * 1024 * 1024
/** So many serials take less memory in a list than in `ReceivedMessages`. */
const maxListedSerials = 16

interface BufferedMessage {
  readonly message: Message
  readonly flags: number
  readonly subscriptionIds: readonly number[] | undefined
}

/** Holds messages that are published for a session while its queue is imported: they belong after that queue. */
export class ImportBuffer extends InternalSubscriber {
  readonly messages: BufferedMessage[] = []
  overflowed = false
  #bytes = 0
  readonly #shared: SessionContext

  constructor(clientId: string, expirySeconds: number, context: SessionContext) {
    super(clientId, expirySeconds > 0)
    this.#shared = context
  }

  override deliver(message: Message, delivery: Delivery<LocalSubscriber>, retain: boolean): boolean {
    const qos = Math.min(message.qos, delivery.qos)
    const { ledger, slab } = this.#shared
    if (qos === 0) {
      ledger.copies++
      ledger.lose('offline', this, message)
      return false
    }
    if (this.messages.length >= maxBufferedMessages || this.#bytes >= maxBufferedBytes) this.overflowed = true
    else {
      this.#bytes += message.bytes
      const flags = Entry.waiting | (qos === 2 ? Entry.qos2 : 0) | (retain ? Entry.retain : 0)
      this.messages.push({ message: message.keep(slab), flags, subscriptionIds: delivery.subscriptionIds })
    }
    return false
  }
}

/** A session in the store while it is imported. Its internal client id shows after a crash that it is not complete. */
class PartialSession extends InternalSession {
  override readonly subscriptions: ReadonlyMap<string, number>
  readonly #snapshot: SessionSnapshot

  constructor(
    readonly session: Session,
    snapshot: SessionSnapshot,
  ) {
    super(session.number, internalQueues.arriving.prefix + session.clientId)
    this.subscriptions = new Map(snapshot.subscriptions)
    this.#snapshot = snapshot
  }

  override incoming(): Iterable<number> {
    return this.#snapshot.incoming
  }

  get queue(): QueueView | undefined {
    return this.session.queue
  }

  moved(seq: number, lsn: Lsn): void {
    this.session.moved(seq, lsn)
  }
}

/**
 * A session that is imported from another node.
 *
 *   entry … ─▶ queue of the session, which is not one of the broker's yet ──┐
 *   PUBLISH ─▶ subscription tree ─▶ ImportBuffer ───────────────────────────┴─▶ `merge` appends what the queue does not contain
 */
export class ImportedSession {
  readonly session: Session
  readonly partial: InternalSession
  /** The messages with the retain flag that `merge` has appended. */
  readonly appendedRetained: Message[] = []
  readonly #buffer: ImportBuffer
  readonly #tree: SubscriptionTree<LocalSubscriber>
  readonly #snapshot: SessionSnapshot
  readonly #self: NodeId
  readonly #filters: readonly { readonly filter: string; readonly parsed: ParsedFilter; readonly grant: number }[]
  /** Most imports have a short queue and buffer nothing, so they never need it. */
  #received: ReceivedMessages | undefined = undefined
  /** Messages of the queue that `#received` still lacks. */
  readonly #listed: (readonly [node: NodeId, serial: number])[] = []
  readonly #retained: RetainedSource
  /** Topics of retained messages that were queued after the snapshot, if that has feeds. */
  readonly #updated = new Set<string>()

  /** @param number of the session in the store; 0: it is not stored */
  constructor(clientId: string, snapshot: SessionSnapshot, number: number, { broker, peers }: HandoverParts) {
    const { sessions, tree, retained } = broker()
    this.#retained = retained
    this.#snapshot = snapshot
    this.#tree = tree
    this.#self = peers.self
    this.session = restoredSession(clientId, snapshot, sessions, number)
    this.partial = new PartialSession(this.session, snapshot)
    this.#buffer = new ImportBuffer(clientId, snapshot.expirySeconds, sessions)
    this.#filters = snapshot.subscriptions.map(([filter, grant]) => ({ filter, parsed: parseFilter(filter), grant }))
    // Not to shared subscriptions: their messages go to one member only, and the buffer does not survive a crash.
    for (const { parsed, grant } of this.#filters)
      if (parsed.group === undefined) tree.subscribe(this.#buffer, parsed, unpackGrant(grant))
  }

  get overflowed(): boolean {
    return this.#buffer.overflowed
  }

  add({ seq, entry, message, options, origin }: TransferredEntry): void {
    // A message for a shared subscription does not count: the session gets another copy by its other subscriptions.
    if ((entry & Entry.shared) === 0) this.#listed.push([origin, message.serial])
    if (this.#listed.length > maxListedSerials) this.#allReceived()
    if ((entry & Entry.shared) === 0 && seq >= this.#snapshot.queueNext) this.#recordUpdate(message)
    this.session.importMessage(seq, entry, message, options, this.#snapshot.perhapsSent)
  }

  /** The queue is complete: subscribes the session, and appends the buffered messages that are new to it. */
  merge(): Session {
    const { session } = this
    for (const { filter, parsed, grant } of this.#filters) {
      session.subscribe(filter, grant, this.#snapshot.conditions.get(filter))
      this.#tree.subscribe(session, parsed, unpackGrant(grant))
    }
    this.#unsubscribeBuffer()
    for (const id of this.#snapshot.incoming) session.addIncoming(id, 0)
    let seq = Math.max(session.outbox?.next ?? 0, this.#snapshot.queueNext)
    for (const { message, flags, subscriptionIds } of this.#buffer.messages) {
      if (session.excludes(message)) continue
      const { serial, firstNode = this.#self } = message
      if (serial !== 0 && !addIfNew(this.#allReceived(), firstNode, serial)) continue
      this.#recordUpdate(message)
      if (message.retain) this.appendedRetained.push(message)
      session.importMessage(seq++, flags, message, { subscriptionIds }, this.#snapshot.perhapsSent)
    }
    this.#resumeFeeds()
    return session
  }

  #allReceived(): ReceivedMessages {
    const received = (this.#received ??= new ReceivedMessages(this.#snapshot.receivedUpTo, this.#snapshot))
    for (const [node, serial] of this.#listed.splice(0)) addIfNew(received, node, serial)
    return received
  }

  #recordUpdate({ retain, topic }: Message): void {
    if (retain && this.#snapshot.feeds !== undefined) this.#updated.add(topic.name)
  }

  #resumeFeeds(): void {
    if (this.#snapshot.feeds === undefined) return
    const { positions, updated } = this.#snapshot.feeds
    const lastId = positions.at(-1)?.id ?? 0
    const later = Array.from(this.#updated, (topic): [string, number] => [topic, lastId])
    this.session.resumeRetained({ positions, updated: [...updated, ...later] }, this.#retained)
  }

  /** The last message of each of these nodes up to which the session had received everything on the exporting node. */
  floorsOf(nodes: readonly NodeId[]): ReadonlyMap<NodeId, number> {
    return new Map(this.#snapshot.receivedUpTo.filter(([node]) => nodes.includes(node)))
  }

  /** All messages that the session has certainly received on earlier nodes. */
  receivedBefore(): ReceivedSummary {
    const { receivedUpTo, directSince, runs, ranges, inherited, recordsDirect } = this.#snapshot
    const upTo = new Map(receivedUpTo)
    const direct = directSince.map(([node, after]) => [node, after, upTo.get(node) ?? after] as const)
    return { ranges: [...ranges, ...direct], runs, inherited, recordsDirect }
  }

  /**
   * The message of each node after which the session gets everything directly.
   * @param here the same for messages that come to this node
   * @param unreachable nodes whose messages may not have reached the exporting node
   */
  directSince(here: Iterable<LastReceived>, unreachable: readonly NodeId[]): ReadonlyMap<NodeId, number> {
    const before = new Map(this.#snapshot.directSince)
    return new Map(
      [...here].map(([node, serial]) => [node, (unreachable.includes(node) ? undefined : before.get(node)) ?? serial]),
    )
  }

  /** The import has failed: the session stays on the other node. */
  abandon(): void {
    this.#unsubscribeBuffer()
    this.session.handOver(Infinity, () => false)
  }

  #unsubscribeBuffer(): void {
    for (const { parsed } of this.#filters) if (parsed.group === undefined) this.#tree.unsubscribe(this.#buffer, parsed)
  }
}

/** False if the message was received before. */
function addIfNew(received: ReceivedMessages, node: NodeId, serial: number): boolean {
  return !received.inRanges(node, serial) && received.add(node, serial, false)
}

function restoredSession(
  clientId: string,
  snapshot: SessionSnapshot,
  context: SessionContext,
  number: number,
): Session {
  const session = new Session(clientId, snapshot.expirySeconds, context)
  session.number = number
  session.username = snapshot.username
  session.authName = snapshot.authName
  session.account = snapshot.account
  session.epoch = movedEpoch(snapshot.epoch)
  session.will = snapshot.will
  session.setSince(context.now() - snapshot.offlineMs)
  session.endDueMs = context.now() + snapshot.endLeftMs
  session.willDueMs = context.now() + snapshot.willLeftMs
  return session
}
