import type { Message } from '../../base/message/message.ts'
import { type Attachment, type AttachRequest, type Consumer, Detached } from '../consumer.ts'
import type { Redelivery, Strategy } from '../definition.ts'
import { Dispatcher } from '../dispatch/dispatcher.ts'
import type { DispatchPolicy } from '../dispatch/policy.ts'
import type { DiscardReason, LastFailure } from '../dispatch/failure.ts'
import { FailureCounts } from '../dispatch/failure-counts.ts'
import { Lane, type OpenMessage } from '../dispatch/lane.ts'
import { usedOffsets } from '../log/gaps.ts'
import type { MessageLog } from '../log/message-log.ts'
import type { MessageStream } from './stream.ts'
import type { LogEntry } from '../log/tail.ts'
import type { OffsetCommit } from '../tables.ts'

/** A position in a stream: that of a consumer group, or of a single client. */
export class StreamReader implements DispatchPolicy {
  readonly dispatcher: Dispatcher
  readonly keyPrefetch = Infinity
  readonly strategy: Strategy
  /** The key of its stored offset. Undefined: it ends with its consumer. */
  key: string | undefined = undefined
  keepSeconds: number | undefined = undefined
  /** Identifies the session whose position it is. Undefined: any session with the client id may continue it. */
  creationId: number | undefined = undefined
  /** Whose quotas a stored offset uses. Undefined: an operator or an earlier release has created it. */
  owner: string | undefined = undefined
  /** Set by `MessageStream.setCommit`. */
  commit: OffsetCommit | undefined = undefined
  /** Names the row of `OffsetCopies` that it has last written or applied. Undefined: it has none, or was reset since. */
  copyId: string | undefined = undefined
  /** When it last had a consumer, in monotonic milliseconds. */
  usedMs: number
  /** For a group that expires. See `storedUnusedMs`. */
  unusedMs: number | undefined = undefined
  /** Reading ends before this offset. */
  end = Infinity
  /** Messages that retention has removed before they were delivered. In a compacted stream there can be fewer. */
  missed = 0
  /** Where it began because its stream was created again. Consumers are told until it has gone on. */
  restartOffset: number | undefined = undefined
  readonly #stream: MessageStream
  readonly #lane: Lane
  /** Consumers from which a later one of the same client has taken the position. */
  readonly #displaced = new Set<Consumer>()
  /** Removals before this offset were counted. */
  #removedTo = 0

  /** @param group undefined for a single client */
  constructor(
    stream: MessageStream,
    readonly group: string | undefined,
    offset: number,
  ) {
    this.#stream = stream
    const { address, context, log } = stream
    const counts =
      group === undefined ? undefined : new FailureCounts(context.tables.failures, `${address}/group/${group}`, log)
    this.#lane = new Lane(log, offset, counts)
    this.strategy = group === undefined ? 'round-robin' : 'key'
    this.dispatcher = new Dispatcher([this.#lane], this, stream.context)
    this.usedMs = stream.context.clock.now()
  }

  /** All messages before it are acknowledged. */
  get offset(): number {
    return this.#lane.committed
  }

  /** The session key of a single client. */
  get client(): string {
    return this.key?.split('/').slice(3).join('/') ?? this.dispatcher.members.all[0]?.request.client ?? ''
  }

  /** Makes a consumer the only one. The node of an earlier connection may not have reported its end yet. */
  attachAlone(consumer: Consumer, request: AttachRequest): Attachment {
    const { members } = this.dispatcher
    for (const member of [...members.all]) if (members.remove(member)) this.#displaced.add(member.consumer)
    const attachment = this.dispatcher.attach(consumer, request)
    return {
      ...attachment,
      cancel: () => {
        attachment.cancel()
        if (!this.#displaced.delete(consumer) && this.#displaced.size === 0) this.keepSeconds = 0
      },
      close: () => {
        attachment.close()
        this.#displaced.delete(consumer)
        if (members.all.length > 0) return
        // Frees the messages in flight. The next consumer begins with the first of them.
        this.seek(this.offset)
        // After a partition, the outdated connection of a client can be the one that attached last.
        this.detachDisplaced(Detached.interrupted)
      },
    }
  }

  detachDisplaced(why: Detached): void {
    const consumers = [...this.#displaced]
    this.#displaced.clear()
    for (const consumer of consumers) consumer.detached(why)
  }

  /** Continues at another offset. Messages in flight no longer count. */
  seek(offset: number): void {
    this.dispatcher.closeAll()
    this.#lane.cursor = offset
    // The dispatcher would move the position over a gap, but Kafka clients expect the offset that they have committed.
    if (this.dispatcher.members.all.length > 0) this.dispatcher.wake()
  }

  /** Retention has removed the messages before an offset. Those in flight have reached their consumer. */
  removedBefore(end: number): void {
    const lane = this.#lane
    for (let open = lane.first; open !== undefined && open.offset < end; open = open.next)
      if (open.member === undefined && open.offset >= this.#removedTo) this.missed++
    const [from, to] = [Math.max(lane.cursor, this.#removedTo), Math.min(end, this.end)]
    this.missed += usedOffsets(lane.log.gaps, from, to) - lane.log.committed.hidden.count(from, to)
    this.#removedTo = end
  }

  /** Records the offset if it has changed. */
  save(): void {
    const { key, offset, keepSeconds, creationId, owner, commit, copyId, unusedMs } = this
    if (key === undefined) return
    this.dispatcher.save()
    const { offsets } = this.#stream.context.tables
    const saved = offsets.get(key)
    if (
      offset !== saved?.offset ||
      keepSeconds !== saved.keepSeconds ||
      creationId !== saved.birth ||
      unusedMs !== saved.unusedMs ||
      commit !== saved.commit ||
      copyId !== saved.copyId
    )
      offsets.set(key, { offset, keepSeconds, birth: creationId, owner, commit, copyId, unusedMs })
  }

  // ── the policy of the dispatcher ───────────────────────────────────────────────────────────────────────────────

  get redelivery(): Redelivery | undefined {
    return this.group === undefined ? undefined : this.#stream.definition
  }

  get copiesEnd(): number | undefined {
    return this.#stream.host.state.copies?.end
  }

  keyOf(message: Message): string {
    return this.#stream.keyOf(message)
  }

  endOf(log: MessageLog): number {
    return Math.min(log.committed.readableEnd(), this.end)
  }

  present({ offset, atMs, message }: LogEntry, failures: number): Message {
    return this.#stream.addProperties(offset, atMs).to(message, failures)
  }

  /** The message stays in the stream. */
  acknowledged(): void {}

  discarded({ failures }: OpenMessage, message: Message, why: DiscardReason, last: LastFailure | undefined): void {
    if (why === 'expired') return
    const stream = this.#stream
    const loss = why === 'rejected' ? 'refused-by-client' : why
    stream.lose(loss, message, true)
    stream.context.deadLetters.addJob(loss, `$share/${this.group}/${stream.address}`, message, failures, last)
  }

  whenRecorded(then: () => void): void {
    this.#stream.whenRecorded(then)
  }

  dispatched(): void {
    if (this.offset >= this.end) this.dispatcher.stop(Detached.complete)
  }
}
