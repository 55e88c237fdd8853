import { fitQuotas } from '../../base/quotas/quotas.ts'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { checkedPublisher, ownerOfPublisher } from '../../clients/access/authorization/stored-publisher.ts'
import { letterDetailsOf } from '../../destinations/letter-message.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import type { DelayedMessages } from './delayed/delayed.ts'
import {
  type ArrivingItems,
  type MovableState,
  type MovableItem,
  type AnnotatedMessage,
  readAnnotated,
  writeAnnotated,
} from '../../coordination/port/transfer/movable.ts'
import { readToEnd } from '../../coordination/port/wire/fields.ts'

interface MovableMessagesParts extends Pick<BrokerServices, 'clock' | 'store' | 'topics' | 'ledger'> {
  readonly delayed: DelayedMessages
  readonly deadLetters: DeadLetters
}

/** Messages that are due within this time are published here, because their order would be lost between two nodes. */
const soonMs = 2000
const planMs = soonMs + 1000

/** Delayed messages, in the order in which they are due. */
export class MovableDelayed implements MovableState {
  readonly nouns = ['delayed message', 'delayed messages'] as const
  readonly limits = 'limits.delayedMessages and limits.delayedBytes'
  readonly hasDueTimes = true
  readonly #parts: MovableMessagesParts
  /** The numbers of the messages to move, the next one last. */
  #plan: number[] = []
  #planned = { atMs: -Infinity, size: 0 }

  constructor(parts: MovableMessagesParts) {
    this.#parts = parts
  }

  left(): number {
    return this.#parts.delayed.size
  }

  *next(): Iterable<MovableItem> {
    const { delayed } = this.#parts
    while (this.#plan.length > 0 && !delayed.has(this.#plan.at(-1)!)) this.#plan.pop()
    if (this.#plan.length === 0) this.#makePlan()
    for (let at = this.#plan.length - 1; at >= 0; at--) {
      const seq = this.#plan[at]!
      if (!delayed.has(seq)) continue
      const copy = delayed.portable(seq)
      const annotated = copy && { message: copy.message, annotation: copy.publisher && JSON.stringify(copy.publisher) }
      yield messageItem(this.#parts, delayed, seq, annotated)
    }
  }

  read(reader: RecordReader, shiftMs: number): ArrivingItems {
    const { delayed, store, topics } = this.#parts
    const items = readToEnd(reader, () => {
      const { message, annotation } = readAnnotated(reader, topics, store.offsetMs - shiftMs)
      const publisher = checkedPublisher(annotation)
      return { message, publisher, owner: ownerOfPublisher(publisher), bytes: message.bytes }
    })
    const add = (): void => {
      for (const { message, publisher } of items) {
        message.persistent = store.hasDisk
        if (delayed.add(message, publisher)) store.endMessage(message)
      }
    }
    return { fit: () => fitQuotas(delayed, items), add, unpublished: { count: items.length } }
  }

  #makePlan(): void {
    const { delayed, clock } = this.#parts
    const nowMs = clock.now()
    if (nowMs - this.#planned.atMs < planMs) return
    // Due messages that are not published wait for a hook or for a full recipient, which they can also do on another node.
    const isBlocked = delayed.size === this.#planned.size
    this.#planned = { atMs: nowMs, size: delayed.size }
    this.#plan = delayed
      .inOrder()
      .filter((seq) => isBlocked || delayed.dueMsOf(seq) > nowMs + soonMs)
      .reverse()
  }
}

/** Dead letters, the oldest first. The receiver does not publish them again. */
export class MovableDeadLetters implements MovableState {
  readonly nouns = ['dead letter', 'dead letters'] as const
  readonly limits = 'deadLetters.messages and limits.deadLetterBytes'
  readonly #parts: MovableMessagesParts

  constructor(parts: MovableMessagesParts) {
    this.#parts = parts
  }

  left(): number {
    return this.#parts.deadLetters.size
  }

  *next(): Iterable<MovableItem> {
    const { deadLetters } = this.#parts
    for (const seq of deadLetters.numbers())
      yield messageItem(this.#parts, deadLetters, seq, deadLetters.copyOf(seq, true))
  }

  read(reader: RecordReader, shiftMs: number): ArrivingItems {
    const { deadLetters, store, topics } = this.#parts
    const items = readToEnd(reader, () => {
      const copy = readAnnotated(reader, topics, store.offsetMs - shiftMs)
      return { message: copy.message, ...letterDetailsOf(copy) }
    })
    const add = (): void => {
      for (const item of items) deadLetters.adopt(item.message, item)
    }
    return { fit: () => deadLetters.canAdopt(items), add }
  }
}

/** @param copy undefined: it is damaged */
function messageItem(
  { store, ledger }: MovableMessagesParts,
  messages: DelayedMessages | DeadLetters,
  seq: number,
  copy: AnnotatedMessage | undefined,
): MovableItem {
  return {
    write: (writer) => copy && writeAnnotated(writer, copy, store.offsetMs),
    remove() {
      messages.remove(seq)
      if (copy === undefined) ledger.loseUncounted('damaged', messages)
    },
  }
}
