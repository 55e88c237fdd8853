import { assert } from '../../base/message/reason.ts'
import type { AttachRequest, Consumer } from '../consumer.ts'
import { hashOf } from '../../base/util/hash.ts'
import type { OpenMessage } from './lane.ts'
import { PrefetchWindow } from './prefetch.ts'
import { largeMessageBytes } from '../../sessions/message-memory.ts'

/**
 * A consumer, as its dispatcher knows it. Only its oldest message has a deadline, because the others may wait behind it.
 *
 *   oldest ⇄ … ⇄ newest      its messages in flight, in the order of sending
 */
export class Member {
  readonly window = new PrefetchWindow()
  readonly hash: number
  /** What its consumer asks for. Undefined: no fixed number. */
  prefetch: number | undefined
  inFlight = 0
  oldest: OpenMessage | undefined = undefined
  /** Messages that were taken from it, and that it may still work on. */
  stale = 0
  /** Since when it can work on its oldest message. */
  sinceMs = 0
  /** The next tick sets `sinceMs`. So an acknowledgement need not read the clock. */
  hasProgressed = false
  /** It has answered a message that came after the oldest one, so it works on several at once. */
  isConcurrent = false
  /** Its client has an earlier message of another subscription. */
  isBehind = false
  /**
   *   overdue       it has missed a deadline, and has not answered since
   *   catching-up   it was overdue, and is answering its stale messages, which it would get a second time
   */
  state: 'timely' | 'overdue' | 'catching-up' = 'timely'
  /** A suspect waits until it has no messages. */
  isReserved = false
  /** Another member gets all messages. See `AttachRequest.isSingleActive`. */
  isStandby = false
  hasAcknowledged = false
  #newest: OpenMessage | undefined = undefined

  constructor(
    readonly consumer: Consumer,
    readonly request: AttachRequest,
  ) {
    this.hash = hashOf(request.client)
    this.prefetch = request.fixedPrefetch
  }

  /** It can get a message now. */
  get ready(): boolean {
    if (this.inFlight >= this.window.size || this.state !== 'timely' || this.isReserved) return false
    return !this.isStandby && this.oldest?.isSuspect !== true && this.consumer.ready
  }

  /** Nothing else of its client comes before its oldest message. */
  get hasReachedOldest(): boolean {
    return this.stale === 0 && !this.isBehind
  }

  /** It can get this message now. */
  accepts({ isSuspect, refusers, bytes }: OpenMessage): boolean {
    return !(isSuspect && this.inFlight > 0) && refusers?.has(this) !== true && this.ready && this.hasSpaceFor(bytes)
  }

  hasSpaceFor(bytes: number): boolean {
    return bytes < largeMessageBytes || this.consumer.admitsLarge?.(bytes) !== false
  }

  /**
   * @param most what the destination allows. Undefined: any number
   * @returns whether the window has grown
   */
  updateWindow(most: number | undefined, nowMs: number, hasBacklog: boolean): boolean {
    const { window, prefetch } = this
    const before = window.size
    window.fixed = prefetch === undefined ? most : Math.min(prefetch, most ?? Infinity)
    if (this.request.pulls === true) window.fixed = Infinity
    window.advance(nowMs)
    window.batch.tick(nowMs, this.inFlight, hasBacklog)
    return window.size > before
  }

  /** Its messages in flight, the oldest first. */
  messages(): OpenMessage[] {
    const messages: OpenMessage[] = []
    for (let open = this.oldest; open !== undefined; open = open.newer) messages.push(open)
    return messages
  }

  add(open: OpenMessage, nowMs: number): void {
    assert(open.isOpen && open.member === undefined, 'an open message is in flight at one member at most')
    open.member = this
    open.older = this.#newest
    if (this.#newest !== undefined) this.#newest.newer = open
    else {
      this.oldest = open
      this.sinceMs = nowMs
      this.hasProgressed = false
    }
    this.#newest = open
    this.inFlight++
  }

  remove(open: OpenMessage): void {
    assert(open.member === this && this.inFlight > 0, 'a member returns only a message that it has')
    const { older, newer } = open
    if (older !== undefined) older.newer = newer
    else {
      this.oldest = newer
      this.hasProgressed = true
      this.isConcurrent = false
    }
    if (newer !== undefined) newer.older = older
    else this.#newest = older
    open.member = open.older = open.newer = undefined
    this.inFlight--
  }

  /** Its client has acknowledged or refused a message that is in flight. */
  completed(open: OpenMessage): void {
    this.window.countCompletion()
    this.isConcurrent = open !== this.oldest
    this.state = 'timely'
    this.stale = 0
  }

  /** It has answered a message that is no longer in flight. */
  answeredLate(): void {
    if (this.stale > 0) this.stale--
    this.state = this.stale > 0 && this.state !== 'timely' ? 'catching-up' : 'timely'
    this.hasProgressed = true
  }
}
