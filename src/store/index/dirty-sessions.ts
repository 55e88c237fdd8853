import { PagedArray } from '../paged-array.ts'
import type { Lsn, SessionHead } from '../port.ts'

/** Entries of a queue that the index stores as one record. */
export const chunkSeqs = 1024

export function chunkOf(seq: number): number {
  return Math.floor(seq / chunkSeqs)
}

/** All that the store needs of an offline session that has not changed since the index got it. */
interface KnownSession {
  readonly number: number
  readonly clientId: string
  readonly epoch: number
  readonly next: number
}

/** What the store has in memory of a session: mainly which parts of it the index does not contain yet. */
export class TrackedSession implements KnownSession {
  // The first fields are used for each message, and should be in one cache line.
  /** Number after the last message in the log. */
  next = 0
  /** The end of the queue at its last checkpoint. It includes messages that were only in memory. */
  indexedNext = 0
  /** Messages from this number on are not in the index; undefined: all are in it. */
  appendedFrom: number | undefined = undefined
  queueChanged = false
  /** Invariant: `DirtySessions.dirty` contains it, or a running checkpoint will write it. */
  dirty = false
  headChanged = false
  online = false
  ended = false
  /** Chunks below `appendedFrom` with changed entries. */
  changedChunks: Set<number> | undefined = undefined
  /** The index contains a record of it. */
  indexed = false
  /** Invariant: `DirtySessions.unloggedSettled` contains it. */
  hasUnloggedSettled = false
  /** Head of the queue after the last settled message. */
  head = 0
  /** Messages above the head that were settled since the last commit. */
  settledAboveHead: number[] | undefined = undefined
  /** Block of recipients that contained it in the last message that was read. */
  recipientBlock = 0

  constructor(
    readonly number: number,
    public clientId: string,
    public epoch: number,
  ) {}

  static ofIndexed({ number, clientId, epoch, next }: KnownSession): TrackedSession {
    const tracked = new TrackedSession(number, clientId, epoch)
    tracked.next = next
    tracked.indexed = true
    return tracked
  }
}

/**
 * All sessions of the store, and their changes since the last checkpoint.
 *
 *   before   byNumber {7: "a", 8: "b"}    dirty []
 *   after a message for "a"               dirty ["a"], and "a" has queueChanged and appendedFrom = its number
 *   checkpoint: takes `dirty`, writes the changed parts of "a", and resets them
 */
export class DirtySessions {
  readonly byNumber = new PagedArray<KnownSession>()
  /** Number of sessions with a connected client. */
  online = 0
  /** Changed since the last checkpoint, or ended but still in the index. */
  dirty: TrackedSession[] = []
  /** Topics whose retained message has changed since the last checkpoint. */
  dirtyTopics = new Set<string>()
  /** The end of the log at the last change that has no record, and that only a checkpoint writes. */
  unloggedChangeAt: Lsn | undefined = undefined
  /** Sessions with messages that were settled since the last commit. */
  unloggedSettled: TrackedSession[] = []
  readonly #numbers: Map<string, number>

  /** @param numbers of the recovered sessions, by client id */
  constructor(numbers: Map<string, number>) {
    this.#numbers = numbers
  }

  owner(clientId: string): TrackedSession | undefined {
    const number = this.#numbers.get(clientId)
    return number === undefined ? undefined : this.track(number)
  }

  /** The session, in the form that can note changes. */
  track(number: number): TrackedSession | undefined {
    const known = this.byNumber.get(number)
    if (known === undefined || known instanceof TrackedSession) return known
    const tracked = TrackedSession.ofIndexed(known)
    this.byNumber.set(number, tracked)
    return tracked
  }

  /** Returns to the small form, if the session is offline and the index has all its changes. */
  untrack(tracked: TrackedSession): void {
    const { number, clientId, epoch, next } = tracked
    if (tracked.online || tracked.hasUnloggedSettled || tracked.indexedNext > next) return
    if (this.byNumber.get(number) === tracked) this.byNumber.set(number, { number, clientId, epoch, next })
  }

  #add({ number, clientId, epoch }: SessionHead): TrackedSession {
    const tracked = new TrackedSession(number, clientId, epoch)
    this.byNumber.set(number, tracked)
    this.#numbers.set(clientId, number)
    return tracked
  }

  /** Adds a session, or updates it after a change of its head. */
  update(head: SessionHead): TrackedSession {
    const tracked = this.track(head.number) ?? this.#add(head)
    if (tracked.clientId !== head.clientId) this.#rename(tracked, head.clientId)
    tracked.epoch = head.epoch
    if (tracked.online !== head.online) this.online += head.online ? 1 : -1
    tracked.online = head.online
    tracked.headChanged = true
    this.markDirty(tracked)
    return tracked
  }

  /** A session from another node has a temporary client id until its transfer is complete. */
  #rename(tracked: TrackedSession, clientId: string): void {
    if (this.#numbers.get(tracked.clientId) === tracked.number) this.#numbers.delete(tracked.clientId)
    tracked.clientId = clientId
    this.#numbers.set(clientId, tracked.number)
  }

  end(tracked: TrackedSession): void {
    tracked.ended = true
    if (tracked.online) this.online--
    tracked.online = false
    this.byNumber.delete(tracked.number)
    if (this.#numbers.get(tracked.clientId) === tracked.number) this.#numbers.delete(tracked.clientId)
    this.markDirty(tracked)
  }

  queueChanged(tracked: TrackedSession): void {
    tracked.queueChanged = true
    if (!tracked.dirty) this.markDirty(tracked)
  }

  appended(tracked: TrackedSession, seq: number): void {
    // A message that was only in memory may be stored after later ones.
    if (tracked.appendedFrom === undefined || seq < tracked.appendedFrom) tracked.appendedFrom = seq
    if (seq >= tracked.next) tracked.next = seq + 1
    this.queueChanged(tracked)
  }

  /** The entry of message `seq` has changed. */
  entryChanged(tracked: TrackedSession, seq: number): void {
    if (tracked.appendedFrom === undefined || seq < tracked.appendedFrom)
      (tracked.changedChunks ??= new Set<number>()).add(chunkOf(seq))
    this.queueChanged(tracked)
  }

  settled(tracked: TrackedSession, head: number, seq: number): void {
    tracked.head = head
    if (seq >= head) {
      ;(tracked.settledAboveHead ??= []).push(seq)
      this.entryChanged(tracked, seq)
    } else this.queueChanged(tracked)
    if (tracked.hasUnloggedSettled) return
    tracked.hasUnloggedSettled = true
    this.unloggedSettled.push(tracked)
  }

  /** The next checkpoint will write it. */
  markDirty(tracked: TrackedSession): void {
    if (tracked.dirty) return
    tracked.dirty = true
    this.dirty.push(tracked)
  }
}
