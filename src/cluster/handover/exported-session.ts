import type { Message } from '../../base/message/message.ts'
import { packetIdCount } from '../../sessions/ring.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, type Lsn, type StoredCopy } from '../../store/port.ts'
import { emptyMessage, EntryWriter, groupOf, noOptions } from './entry-frame.ts'
import { type ExportProgress, handoverFrames } from './frames.ts'
import { ExportStatus } from './states.ts'
import type { NodeId } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'
import { type HandoverContext } from './context.ts'
import { longQueueBytes } from './disk-space.ts'

/** Limits of what was sent and not yet reported as received. */
const windowEntries = 2048
const windowBytes = 4 * 1024 * 1024

/**
 * The queue of a session that is sent to another node, with what is added meanwhile. The queue stays here until the other node has all of it
 * on disk.
 */
export class ExportedSession {
  readonly to: NodeId
  readonly id: number
  readonly session: Session
  /** Only the queue is sent: the receiver merges it into a newer session. */
  readonly isOffer: boolean
  readonly state = new ExportStatus()
  /** The receiver has all entries before this one; -1 until `complete` is sent. */
  completedTo = -1
  progressMs: number
  /** Nodes that this node could not reach: messages that they had sent may still arrive here. */
  unreachable: readonly NodeId[] = []
  /** Nodes that may not know the receiver yet, and so send messages for the session to this node only. */
  uninformed: readonly NodeId[] = []
  /** The node that a drain had invited when the export began. Its request may still come, and has no client. */
  invited: NodeId | undefined = undefined
  /** The last message of each node that the session had received when the export began. */
  receivedUpTo: ReadonlyMap<NodeId, number> = new Map<NodeId, number>()
  #next: number
  /**
   * The entries before this one are sent without waiting for the disk. The receiver of an offer continues with the packet ids of
   * the QoS 2 messages in flight, so a message that reached it during a pause would take an id that the client still holds.
   */
  readonly #flightsTo: number
  #sentEntries = 0
  #sentBytes = 0
  #receivedEntries = 0
  #receivedBytes = 0
  #isFetching = false
  #isScheduled = false
  /** No entry is sent after so many bytes. Infinity: the queue does not wait for space. */
  #allowedBytes = Infinity
  #isPaused = false
  readonly #entries: EntryWriter
  readonly #context: HandoverContext
  /** `complete` was sent: the receiver may own the session from now on. */
  readonly #completed: (exported: ExportedSession) => void

  constructor(
    { to, id, session, isOffer }: Pick<ExportedSession, 'to' | 'id' | 'session' | 'isOffer'>,
    context: HandoverContext,
    completed: (exported: ExportedSession) => void,
  ) {
    this.to = to
    this.id = id
    this.session = session
    this.isOffer = isOffer
    this.#context = context
    this.#completed = completed
    this.#entries = new EntryWriter(context.parts.peers.self)
    this.#next = session.outbox?.head ?? 0
    this.#flightsTo = isOffer ? endOfFlights(session) : 0
    this.progressMs = context.now
  }

  /** A long queue is sent only as far as the receiver reports space for it. */
  awaitSpace(): void {
    const { outbox, retainedFeeds } = this.session
    if ((outbox?.bytes ?? 0) >= longQueueBytes || retainedFeeds?.progress !== undefined) this.#allowedBytes = 0
  }

  /** The receiver has no space for the rest of the queue. */
  get isPaused(): boolean {
    return this.#isPaused
  }

  /** `complete` was sent. This stays true after the export has ended. */
  get isComplete(): boolean {
    return this.completedTo >= 0
  }

  progress({ entries, bytes, spaceBytes }: ExportProgress): void {
    if (this.#allowedBytes !== Infinity) this.#allowedBytes = bytes + spaceBytes
    this.#isPaused = this.#allowedBytes === bytes
    this.#receivedEntries = entries
    this.#setReceivedBytes(bytes)
    this.progressMs = this.#context.now
    this.pump()
  }

  barrierPassed(unreachable: readonly NodeId[], uninformed: readonly NodeId[]): void {
    this.unreachable = unreachable
    this.uninformed = uninformed
    this.state.advance('barrierPassed')
    this.pump()
  }

  stop(): void {
    this.state.advance('end')
    this.#setReceivedBytes(this.#sentBytes)
    this.#context.exportWindow.waiting.delete(this)
  }

  #setReceivedBytes(bytes: number): void {
    this.#context.exportWindow.bytes -= bytes - this.#receivedBytes
    this.#receivedBytes = bytes
  }

  /** Sends entries up to the window, and `complete` after the last one. */
  pump(): void {
    if (this.state.is('ended') || this.isComplete) return
    const { outbox } = this.session
    const { exportWindow: window } = this.#context
    while (outbox !== undefined && this.#next < outbox.next) {
      if (this.#isWindowFull) return
      if (window.isFull) return void window.waiting.add(this)
      if (this.#next < outbox.head) this.#next = outbox.head
      else if (!this.#send(this.#next)) return
      else this.#next++
    }
    if (this.isOffer && this.#queueRetained()) return
    if (this.state.is('pastBarrier')) this.#complete()
  }

  /**
   * An offer has no snapshot, so the retained messages that the session still lacks travel in its queue. Adds some of them, and
   * continues in the next turn. False if none were left.
   */
  #queueRetained(): boolean {
    if (this.#isScheduled) return true
    const { broker, clock } = this.#context.parts
    if (!this.session.retainedFeeds?.queueNext(broker().retained)) return false
    this.#isScheduled = true
    clock.endOfTurn(() => {
      this.#isScheduled = false
      this.pump()
    })
    return true
  }

  get #isWindowFull(): boolean {
    if (this.#sentBytes >= this.#allowedBytes) return true
    const entries = this.#sentEntries - this.#receivedEntries
    return entries >= windowEntries || this.#sentBytes - this.#receivedBytes >= windowBytes
  }

  #complete(): void {
    const isSent = handoverFrames.complete.sendIfLinked(this.#context.parts.peers, this.to, () => {
      this.state.advance('sentAll')
      this.unreachable = [...new Set([...this.unreachable, ...this.#context.unreachable()])]
      return { id: this.id, unreachable: this.unreachable }
    })
    if (!isSent) return
    this.completedTo = this.#next
    this.#completed(this)
  }

  /** False if the entry cannot be sent now. */
  #send(seq: number): boolean {
    const { peers, topics } = this.#context.parts
    const outbox = this.session.outbox!
    const entry = outbox.entryOf(seq)
    if ((entry & Entry.stateBits) === Entry.gone) return true
    const lsn = outbox.lsnOf(seq)
    const held = outbox.messageAt(seq)
    const copy = lsn === 0 ? undefined : this.#read(lsn, seq)
    if (lsn !== 0 && copy === undefined) {
      this.#fetch(lsn, seq)
      return false
    }
    // Of a message that the client has received and not completed, only the packet id may be left.
    const message: Message = copy?.message ?? held?.message ?? emptyMessage(topics)
    const writer = peers.begin(this.to, FrameType.entry)
    if (writer === undefined) return false
    writer.varint(this.id)
    const options = copy ?? held?.options ?? noOptions
    const { subscriptionIds } = options
    this.#entries.write(writer, seq, entry, message, { subscriptionIds, shared: groupOf(options) }, this.#context.now)
    peers.end()
    this.#sentEntries++
    this.#sentBytes += message.bytes
    this.#context.exportWindow.bytes += message.bytes
    return true
  }

  #read(lsn: Lsn, seq: number): StoredCopy | undefined {
    const { store } = this.#context.parts
    const { number } = this.session
    return seq < this.#flightsTo ? store.readNow(lsn, number, seq) : store.read(lsn, number, seq)
  }

  #fetch(lsn: Lsn, seq: number): void {
    if (this.#isFetching) return
    this.#isFetching = true
    const { store } = this.#context.parts
    store.fetch(lsn, (found) => {
      this.#isFetching = false
      const { outbox, number } = this.session
      if (this.state.is('ended') || outbox === undefined) return
      if (outbox.lsnOf(seq) === lsn && !(found && store.readNow(lsn, number, seq))) outbox.drop(seq, 'damaged')
      this.pump()
    })
  }
}

/** The number after the last QoS 2 entry whose packet id the client may hold; 0: there is none. */
function endOfFlights({ outbox }: Session): number {
  if (outbox === undefined) return 0
  for (let seq = Math.min(outbox.next, outbox.head + packetIdCount) - 1; seq >= outbox.head; seq--) {
    const entry = outbox.entryOf(seq)
    const state = entry & Entry.stateBits
    if ((entry & Entry.qos2) !== 0 && (state === Entry.sent || state === Entry.released)) return seq + 1
  }
  return 0
}
