import { assert } from '../../base/message/reason.ts'
import type { Ticket } from '../consumer.ts'
import type { MessageLog } from '../log/message-log.ts'
import type { FailureCounts } from './failure-counts.ts'
import type { KeyQueue } from './key-queues.ts'
import type { Member } from './member.ts'
import { ReturnedMessages } from './returned-messages.ts'

/** A message that was taken from its log, and is not completed. It is in flight, or waits for a consumer. */
export class OpenMessage implements Ticket {
  /** Who has it now. */
  member: Member | undefined = undefined
  /** `Member.hash` of who had it when it last failed or was returned. The member would keep its closed connection in memory. */
  lastFailedMember: number | undefined = undefined
  failures = 0
  isRedelivered = false
  remaining = 0
  /** It may have stopped a consumer. So it is the only message of the next one, and a further failure is its own. */
  isSuspect = false
  /** Members that cannot get it, because of their permissions or its size. */
  refusers: WeakSet<Member> | undefined = undefined
  /** In flight: its extended deadline, or 0. Otherwise: when it may be delivered again. Monotonic, in whole milliseconds. */
  dueMs = 0
  keyQueue: KeyQueue | undefined = undefined
  isOpen = true
  previous: OpenMessage | undefined = undefined
  next: OpenMessage | undefined = undefined
  /** Its neighbors among the messages of its member. */
  older: OpenMessage | undefined = undefined
  newer: OpenMessage | undefined = undefined

  constructor(
    readonly lane: Lane,
    readonly offset: number,
    readonly bytes: number,
  ) {}
}

/**
 * The position of a dispatcher in one log.
 *
 *   completed … │ first ⇄ … ⇄ last │ cursor: not read yet …
 *                 open, by offset
 */
export class Lane {
  first: OpenMessage | undefined = undefined
  /** The number of open messages. */
  size = 0
  /** How many were opened since the start of the broker. */
  opened = 0
  readonly returned = new ReturnedMessages()
  /** The messages before this offset may have been delivered before they were opened, as before a start or a move. */
  repeatedEnd: number
  #last: OpenMessage | undefined = undefined

  /** @param counts undefined: messages are not repeated */
  constructor(
    readonly log: MessageLog,
    public cursor: number,
    readonly counts: FailureCounts | undefined,
    readonly priority = 0,
  ) {
    this.repeatedEnd = counts === undefined ? 0 : log.end
  }

  /** All messages before it are completed. */
  get committed(): number {
    return this.first?.offset ?? this.cursor
  }

  /** The last open message, unless a later one of the log is completed. So the cursor can go back to it. */
  get beforeCursor(): OpenMessage | undefined {
    const { log, cursor } = this
    return this.#last && log.committed.seek(this.#last.offset + 1, cursor) >= cursor ? this.#last : undefined
  }

  /** Opens the message at the cursor. */
  open(bytes: number): OpenMessage {
    const message = new OpenMessage(this, this.cursor++, bytes)
    message.failures = this.counts?.of(message.offset) ?? 0
    message.isRedelivered = message.offset < this.repeatedEnd
    message.previous = this.#last
    this.size++
    this.opened++
    if (this.#last) this.#last.next = message
    else this.first = message
    return (this.#last = message)
  }

  close(message: OpenMessage): void {
    assert(message.isOpen && message.member === undefined, 'a message is closed once, when no member has it')
    const { previous, next } = message
    if (previous) previous.next = next
    else this.first = next
    if (next) next.previous = previous
    else this.#last = previous
    if (message.failures > 0) this.counts?.set(message.offset, 0)
    message.isOpen = false
    this.size--
    message.previous = message.next = undefined
  }

  /** The open messages for which `test` is true, by offset. */
  select(test: (message: OpenMessage) => boolean): OpenMessage[] {
    const selected: OpenMessage[] = []
    for (let message = this.first; message; message = message.next) if (test(message)) selected.push(message)
    return selected
  }
}
