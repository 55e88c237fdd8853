import type { Message } from '../../mqtt/message.ts'
import { parseSenderNote } from '../../mqtt/sender-note.ts'
import { stepsPerRun } from '../../services/tasks.ts'
import { anonymous, ownerOf, type Quota, type Quotas, type Share } from '../../store/quotas.ts'
import { type MessageLog, sizeOf } from '../log/message-log.ts'

/** What one user has in a span. */
interface SpanPart {
  readonly share: Share
  bytes: number
  /** None of its messages is before this offset. */
  next: number
}

/** Consecutive messages. They count until the last of them is confirmed. */
interface MessageSpan {
  end: number
  bytes: number
  /** By user. */
  readonly parts: Map<string, SpanPart>
}

const spansPerBuffer = 256
/** Users with less than this part of a complete span are counted together, which bounds the memory. */
const partsPerSpan = 64
/** The owner of those, and their key in a span. */
const smallUsers = '$\0'
/** The counting begins when the backlog is this part of the largest share. */
const countedFrom = 1 / 32
/** A node of an earlier release refuses nobody, so the excess needs an end. */
const maxExcessBytes = 256 * 1024 * 1024

/**
 * How much of the unsent messages of a buffer each user has. The messages name their users, so nothing is stored: after a start, a move
 * or a rewind they are read again. Nothing is counted while the backlog is small.
 *
 *   [ confirmed ] [ older spans ─▶ not read yet ] [ newer spans ] ◀── added
 *
 * A buffer has the messages of one tenant, so the user name is enough. It is empty for all anonymous publishers.
 */
export class BufferShares {
  /** A user has used up its share, or has room again. */
  onFull = (_user: string, _isFull: boolean): void => {}
  /** What other nodes have accepted before they knew that a share was used up. It takes no room from the other users. */
  excessBytes = 0
  readonly #log: MessageLog
  readonly #quota: Quota
  readonly #limit: () => number
  /** The users without room, with the size of their share at that moment. */
  readonly #full = new Map<string, { readonly share: Share; readonly bytes: number }>()
  readonly #older: MessageSpan[] = []
  readonly #newer: MessageSpan[] = []
  /** The offsets that are not read yet. Undefined: nothing is counted. */
  #unread: { next: number; readonly end: number } | undefined = undefined
  #confirmed = 0
  #bytesUntilReview = 0
  #isReviewed = false
  // Messages come in runs from one client.
  #note: string | undefined = undefined
  #user = ''

  /** @param limit of the bytes of all users */
  constructor(log: MessageLog, quotas: Quotas, limit: () => number) {
    this.#log = log
    this.#limit = limit
    this.#quota = quotas.unlisted('maxBytes', () => limit() + this.excessBytes)
  }

  /** The owners whose share is used up. */
  get fullOwners(): string[] {
    return Array.from(this.#full.values(), ({ share }) => share.owner)
  }

  get isReading(): boolean {
    return this.#unread !== undefined && this.#unread.next < this.#unread.end
  }

  /** Whether a user may have used up its share without that being known yet. */
  get isUncounted(): boolean {
    return this.#isReviewed ? this.isReading : this.#log.bytes > 0 && this.#quota.percentOf(anonymous) < 100
  }

  isFullFor(message: Message): boolean {
    return this.#full.size > 0 && this.#full.has(this.#userOf(message))
  }

  /** Call it after a message was appended. @param refuses false: the buffer makes room instead */
  added(message: Message, refuses: boolean): void {
    if (this.#unread !== undefined) this.#count(this.#newer, message, this.#log.end - 1, refuses)
    else if ((this.#bytesUntilReview -= sizeOf(message)) <= 0) this.review()
  }

  /** Begins or ends the counting. Call it regularly. */
  review(): void {
    const log = this.#log
    this.#isReviewed = true
    const percent = this.#quota.percentOf(anonymous)
    const leastBytes = (this.#limit() * percent * countedFrom) / 100
    this.#bytesUntilReview = percent === 100 ? Infinity : leastBytes / 2
    if (percent === 100 || log.bytes < leastBytes) return this.reset()
    const { bytes } = log.sizeFrom(this.#confirmed)
    if (bytes >= leastBytes) this.#unread ??= { next: this.#confirmed, end: log.end }
    else if (bytes < leastBytes / 2) this.reset()
  }

  /** Forgets all counts. The next `review` begins again. */
  reset(): void {
    if (this.#unread === undefined) return
    this.#unread = undefined
    this.#bytesUntilReview = 0
    this.#release(Infinity)
  }

  /** Follows the position of the output, and reads on. True: call it again. */
  update(confirmed: number, refuses: boolean): boolean {
    const log = this.#log
    if (confirmed < this.#confirmed) this.reset()
    this.#confirmed = confirmed
    const unread = this.#unread
    if (unread === undefined) return false
    this.#release(confirmed)
    for (let steps = 0; (unread.next = log.seek(Math.max(unread.next, confirmed))) < unread.end; unread.next++) {
      if (steps++ === stepsPerRun) return true
      const message = log.read(unread.next)
      if (message === undefined) break
      this.#count(this.#older, message, unread.next, refuses)
    }
    return false
  }

  /**
   * The unsent messages of the user that has most, oldest first. Each counts as removed when it is given. Undefined stands for a
   * message of another user. It ends early when the disk must be read.
   * @returns undefined if no user stands out from the others
   */
  ofLargest(): Iterable<readonly [offset: number, message: Message] | undefined> | undefined {
    const share = this.#quota.owners > 1 ? this.#quota.largest() : undefined
    return share && share.owner !== smallUsers ? this.#messagesOf(share) : undefined
  }

  *#messagesOf(share: Share): Generator<readonly [number, Message] | undefined> {
    const log = this.#log
    const user = (JSON.parse(share.owner) as [null, string | null])[1] ?? ''
    for (const { end, parts } of [...this.#older, ...this.#newer]) {
      const part = parts.get(user)
      if (part === undefined || part.bytes === 0) continue
      while (part.bytes > 0 && (part.next = log.seek(Math.max(part.next, this.#confirmed))) < end) {
        const message = log.read(part.next)
        if (message === undefined) return
        const offset = part.next++
        const bytes = this.#userOf(message) === user ? sizeOf(message) : 0
        part.bytes -= bytes
        share.add(-bytes)
        yield bytes === 0 ? undefined : [offset, message]
      }
      // The rest was confirmed.
      share.add(-part.bytes)
      part.bytes = 0
      yield undefined
    }
  }

  #count(spans: MessageSpan[], message: Message, offset: number, refuses: boolean): void {
    const user = this.#userOf(message)
    const bytes = sizeOf(message)
    let span = spans.at(-1)
    if (span === undefined || span.bytes >= this.#limit() / spansPerBuffer) {
      if (span !== undefined) this.#joinSmallUsers(span)
      spans.push((span = { end: offset, bytes: 0, parts: new Map() }))
    }
    span.end = offset + 1
    span.bytes += bytes
    const { share } = this.#add(span, user, bytes, offset)
    if (this.#full.has(user)) this.excessBytes = Math.min(this.excessBytes + bytes, maxExcessBytes)
    else if (refuses && share.isFull) {
      this.#full.set(user, { share: this.#quota.take(share.owner, 0), bytes: share.used })
      this.onFull(user, true)
    }
  }

  #add({ parts }: MessageSpan, user: string, bytes: number, offset: number): SpanPart {
    let part = parts.get(user)
    if (part === undefined) {
      const owner = user === smallUsers ? user : ownerOf(undefined, user || undefined)
      parts.set(user, (part = { share: this.#quota.take(owner, 0), bytes: 0, next: offset }))
    }
    part.bytes += bytes
    part.share.add(bytes)
    return part
  }

  #joinSmallUsers(span: MessageSpan): void {
    for (const [user, { share, bytes }] of [...span.parts]) {
      if (bytes * partsPerSpan >= span.bytes || user === smallUsers) continue
      span.parts.delete(user)
      this.#quota.release(share.owner, bytes)
      this.#add(span, smallUsers, bytes, span.end)
    }
  }

  /** Stops counting the spans before an offset. */
  #release(end: number): void {
    for (const spans of [this.#older, this.#newer])
      while (spans.length > 0 && spans[0]!.end <= end)
        for (const { share, bytes } of spans.shift()!.parts.values()) this.#quota.release(share.owner, bytes)
    let excess = 0
    for (const { share, bytes } of this.#full.values()) excess += Math.max(0, share.used - bytes)
    this.excessBytes = Math.min(excess, maxExcessBytes)
    for (const [user, { share }] of this.#full) {
      if (share.used > 0 && share.isFull) continue
      this.#full.delete(user)
      this.#quota.release(share.owner, 0)
      this.onFull(user, false)
    }
  }

  #userOf({ sender }: Message): string {
    if (sender !== this.#note) this.#user = parseSenderNote((this.#note = sender)).user
    return this.#user
  }
}
