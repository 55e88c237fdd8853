import type { Message } from '../base/message/message.ts'
import { topicMatches } from '../base/message/topic.ts'
import { LinkedQueue } from '../base/util/linked-queue.ts'
import { MiB } from '../base/util/units.ts'
import type { Delivery } from '../routing/delivery.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import { memoryEntryBytes } from './queue-limits.ts'
import type { SessionContext } from './session-context.ts'
import type { Session } from './session.ts'
import { Timer } from './wheel.ts'

/** Most memory for one session's held traffic. */
const maxHeldBytes = 8 * MiB

/** A client may stop acknowledging until it sees its UNSUBACK or a live message, so waiting any longer could deadlock. */
const maxIdleSeconds = 5

/** Shared by all sessions of a broker. */
export interface FeedTotals {
  /** Sessions that have retained messages to send, or traffic behind them. */
  sessions: number
  heldBytes: number
}

/** How many retained messages may be queued ahead of live messages in one go. Other clients wait meanwhile. */
export class CatchUpBudget {
  steps = 0
  bytes = 0

  get isSpent(): boolean {
    return this.steps <= 0 || this.bytes <= 0
  }

  refill(): this {
    this.steps = 10_000
    this.bytes = 8 * MiB
    return this
  }
}

/** A copy that the ledger has counted, and that is neither sent nor in the outbox yet. */
export interface HeldCopy {
  readonly kind: 'live' | 'retained'
  readonly message: Message
  readonly delivery: Delivery<LocalSubscriber>
  readonly retain: boolean
}

export interface HeldUnsuback {
  readonly kind: 'unsuback'
  readonly filters: ReadonlySet<string>
  readonly send: () => void
}

/** A barrier sends nothing. It only stops the outbox. */
export type Held = HeldCopy | HeldUnsuback | { readonly kind: 'barrier' }

/**
 * The packets of one session that wait for retained messages, in memory. `RetainedOrder` decides when they move.
 *
 *   client ◀── outbox, interleaved with `inOutbox` ◀── feeds, interleaved with `behindFeeds` ◀── live traffic
 */
export class HeldTraffic {
  /** Each entry follows the feeds up to `feedId`. */
  readonly behindFeeds = new LinkedQueue<{ readonly held: Held; readonly feedId: number }>()
  /** Each entry precedes outbox message `seq`, and waits until the client has completed all messages before `completedTo`. */
  readonly inOutbox = new LinkedQueue<{ readonly held: Held; readonly seq: number; readonly completedTo: number }>()
  /** The number of `HeldCopy` entries. */
  copies = 0
  /** QoS 0 copies sent in their turn. Like acknowledgements, they show that the client makes progress. */
  qos0Sent = 0
  readonly #session: Session
  readonly #context: SessionContext
  readonly #timer: Timer
  readonly #isBrokerBusy: () => boolean
  readonly #onIdle: () => void
  #entries = 0
  #bytes = 0
  #progress = 0
  #idleSeconds = 0

  /**
   * @param isBrokerBusy whether the next retained message waits for the broker, and not for the client
   * @param onIdle called when traffic is held and the client has made no progress for `maxIdleSeconds`
   */
  constructor(session: Session, context: SessionContext, isBrokerBusy: () => boolean, onIdle: () => void) {
    this.#session = session
    this.#context = context
    this.#isBrokerBusy = isBrokerBusy
    this.#onIdle = onIdle
    this.#timer = new Timer((nowMs) => this.#checkProgress(nowMs))
  }

  get isEmpty(): boolean {
    return this.#entries === 0
  }

  /** Held messages may all enter the outbox at once, so they must leave room in its configured limits. */
  hasRoomFor(bytes: number): boolean {
    const { limits, feedTotals, queueQuotas } = this.#context
    return (
      this.#bytes + bytes <= Math.min(maxHeldBytes, limits.queueBytes / 2, limits.unsentBytes) &&
      this.behindFeeds.size < limits.queueMessages / 2 &&
      feedTotals.heldBytes + bytes <= queueQuotas.totalBytes / 4
    )
  }

  addBehindFeeds(held: Held, feedId: number): void {
    this.behindFeeds.add({ held, feedId })
    this.#count(held, 1)
  }

  addToOutbox(held: Held, seq: number, completedTo: number): void {
    this.inOutbox.add({ held, seq, completedTo })
    this.#count(held, 1)
  }

  /** Removes the first entry of `inOutbox` or `behindFeeds`, which must exist. */
  shift(queue: 'inOutbox' | 'behindFeeds'): Held {
    const { held } = this[queue].oldest!
    this[queue].shift()
    this.#count(held, -1)
    return held
  }

  /** Removes the copies in `inOutbox` whose topic matches one of the filters. */
  takeMatching(filters: ReadonlySet<string>): HeldCopy[] {
    const taken: HeldCopy[] = []
    const list = [...filters]
    for (let left = this.inOutbox.size; left > 0; left--) {
      const entry = this.inOutbox.oldest!
      const { held } = entry
      this.inOutbox.shift()
      if ('message' in held && list.some((filter) => topicMatches(filter, held.message.topic.name))) {
        this.#count(held, -1)
        taken.push(held)
      } else this.inOutbox.add(entry)
    }
    return taken
  }

  #count(held: Held, change: 1 | -1): void {
    const { feedTotals, wheel, slab } = this.#context
    const bytes = change * heldBytesOf(held)
    this.#bytes += bytes
    feedTotals.heldBytes += bytes
    if ('message' in held) {
      held.message.keep(slab)
      this.copies += change
    }
    this.#entries += change
    if (this.#entries === 0) wheel.cancel(this.#timer)
    else if (this.#entries === 1 && change === 1) {
      this.#idleSeconds = 0
      wheel.schedule(this.#timer, this.#context.now() + 1000)
    }
  }

  #checkProgress(nowMs: number): void {
    const { acks, connection } = this.#session
    // Socket writes do not count, because they include PINGRESP and PUBACK.
    const progress = acks + this.qos0Sent
    // Nothing can overtake the data that the client has not read yet.
    const isReading = (connection?.output.unsentBytes ?? 0) > 0
    const isIdle = progress === this.#progress && !isReading && !this.#isBrokerBusy()
    this.#idleSeconds = isIdle ? this.#idleSeconds + 1 : 0
    this.#progress = progress
    this.#context.wheel.schedule(this.#timer, nowMs + 1000)
    if (this.#idleSeconds === maxIdleSeconds) this.#onIdle()
  }
}

export function heldBytesOf(held: Held): number {
  if (held.kind === 'barrier') return memoryEntryBytes
  if (held.kind !== 'unsuback') return memoryEntryBytes + held.message.bytes
  let bytes = 2 * memoryEntryBytes
  for (const filter of held.filters) bytes += 50 + 2 * filter.length
  return bytes
}
