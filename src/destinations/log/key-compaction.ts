import type { Message } from '../../base/message/message.ts'
import { ownKeyFunction, type OwnKeyOf } from '../message-key.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import type { WorkQueue } from '../queue/work-queue.ts'
import type { MessageStream } from '../stream/stream.ts'
import type { ArrivalTimes } from './arrival-times.ts'
import { type MessageLog, sizeOf } from './message-log.ts'
import { isRecord, isTombstone } from '../../payloads/formats/kafka-record.ts'
import type { LogSegment } from './segment.ts'
import type { LogEntry } from './tail.ts'
import { shortKey } from '../../base/platform/fingerprint.ts'

/** Further keys are not compacted, which limits the memory. */
const maxKeys = 1_000_000
/** Longer keys are not compacted, except those of Kafka records. */
const maxKeyLength = 1024
/** Memory of a key besides its text. */
export const keyEntryBytes = 110
/** Readers have this time to learn of a deletion, as in Kafka. */
const defaultTombstoneMs = 86_400_000

/** Undefined: the message is not compacted. */
export function compactionKeyOf(message: Message, keyOf: OwnKeyOf): string | undefined {
  const text = keyOf(message)
  return text === undefined || (text.length > maxKeyLength && !isRecord(message)) ? undefined : shortKey(text)
}

/** Removes each message of a log for which there is a later one with the same key. After a start it reads the log again. */
export class KeyCompaction {
  /** Before this offset, each key has one message. */
  compacted = 0
  /** When the next message is old enough, in the store's time. */
  dueMs = Infinity
  /** No marker or aborted record is left before it. */
  lastMarker: { readonly offset: number; readonly bytes: number } | undefined = undefined
  readonly #log: MessageLog
  readonly #destination: WorkQueue | MessageStream
  readonly #keyOf: OwnKeyOf
  readonly #delayMs: number
  readonly #arrivals: ArrivalTimes | undefined
  readonly #latest = new Map<string, { readonly offset: number; readonly bytes: number }>()
  #unchecked = this.#latest.entries()
  /** Segments from which messages were removed. */
  readonly #reduced = new Set<LogSegment>()
  /** When the keys whose last message is a tombstone are removed, in the store's time. The earliest is first. */
  readonly #tombstones = new Map<string, number>()
  /** A key was left out for lack of space, so it may have messages that only its tombstone hides. */
  #hasSkipped = false
  #keyBytes = 0
  /** Whose share has counted `#keyBytes`. The owner of a destination can change. */
  #owner = ''
  #next = 0
  /** The end of the current pass. */
  #end = 0

  /** @param delayMs a message replaces earlier ones when it is this old by `arrivals` */
  constructor(log: MessageLog, destination: WorkQueue | MessageStream, delayMs: number) {
    this.#log = log
    this.#destination = destination
    this.#keyOf = ownKeyFunction(destination.definition.key)
    this.#delayMs = delayMs
    this.#arrivals = delayMs > 0 ? destination.arrivals : undefined
  }

  /** Does a part of the work. True: there is more. @param nowMs the store's time */
  step(nowMs: number): boolean {
    const log = this.#log
    this.dueMs = Infinity
    if (this.#keyBytes > 0 && log.messages === 0) this.forgetKeys()
    if (this.#removeTombstones(nowMs)) return true
    if (this.compacted === this.#end) this.#end = log.committed.stableEnd
    for (let steps = 0; (this.#next = log.seek(this.#next)) < this.#end; steps++) {
      if (steps === stepsPerRun) return true
      const entry = log.read(this.#next)
      if (entry === undefined) return false
      const dueMs = (this.#arrivals?.storeMs(this.#next, entry.atMs) ?? -Infinity) + this.#delayMs
      if (dueMs > nowMs) {
        this.dueMs = Math.min(this.dueMs, dueMs)
        return this.#shrink()
      }
      if (log.committed.hidden.has(this.#next)) this.#removeHidden(entry)
      else this.#replace(entry)
      this.#next++
    }
    this.compacted = this.#end
    return this.#shrink() || this.#end < log.committed.stableEnd
  }

  /** Frees their part of the quota. */
  forgetKeys(): void {
    this.#latest.clear()
    this.#tombstones.clear()
    this.#unchecked = this.#latest.entries()
    this.#count(-this.#keyBytes)
  }

  #count(bytes: number): void {
    const { host, context } = this.#destination
    const before = this.#keyBytes
    this.#keyBytes += bytes
    if (this.#keyBytes > 0) context.compactionKeys.take(host.shareOwner, this.#keyBytes)
    if (before > 0) context.compactionKeys.release(this.#owner, before)
    this.#owner = host.shareOwner
  }

  #replace({ offset, atMs, message }: LogEntry): void {
    const { host, context, arrivals, definition } = this.#destination
    const key = compactionKeyOf(message, this.#keyOf)
    if (key === undefined) return
    const earlier = this.#latest.get(key)
    if (earlier === undefined) {
      this.#forgetRemoved()
      if (this.#latest.size >= maxKeys || context.compactionKeys.refuse(host.shareOwner, keyEntryBytes + key.length)) {
        this.#hasSkipped = true
        return
      }
      this.#count(keyEntryBytes + key.length)
    } else this.#remove(earlier.offset, earlier.bytes)
    this.#latest.set(key, { offset, bytes: sizeOf(message) })
    this.#tombstones.delete(key)
    if (definition.kind === 'queue' || this.#hasSkipped || !isTombstone(message)) return
    const dueMs =
      arrivals!.storeMs(offset, atMs) + this.#delayMs + (definition.kafka?.tombstoneMs ?? defaultTombstoneMs)
    this.#tombstones.set(key, dueMs)
    this.dueMs = Math.min(this.dueMs, dueMs)
  }

  /** The last marker stays, because it takes Kafka consumers to the end of the partition. */
  #removeHidden({ offset, message }: LogEntry): void {
    const bytes = sizeOf(message)
    if (!message.origin.kafka?.isTransactionMarker) return this.#remove(offset, bytes)
    if (this.lastMarker) this.#remove(this.lastMarker.offset, this.lastMarker.bytes)
    this.lastMarker = { offset, bytes }
  }

  /** True: there are more. */
  #removeTombstones(nowMs: number): boolean {
    let steps = 0
    for (const [key, dueMs] of this.#tombstones) {
      if (dueMs > nowMs) {
        this.dueMs = dueMs
        break
      }
      // A crash must not bring back what a removed tombstone has replaced.
      if (steps === 0) this.#log.flush()
      if (steps++ === stepsPerRun) return true
      const { offset, bytes } = this.#latest.get(key)!
      this.#remove(offset, bytes)
      this.#forget(key)
    }
    return false
  }

  #remove(offset: number, bytes: number): void {
    const segment = this.#log.remove(offset, bytes) ? this.#log.segmentAt(offset) : undefined
    if (segment?.mayBeHalved) this.#reduced.add(segment)
  }

  #forget(key: string): void {
    this.#latest.delete(key)
    this.#tombstones.delete(key)
    this.#count(-keyEntryBytes - key.length)
  }

  /** Checks two keys for each new one, so that keys whose message was consumed or trimmed do not collect. */
  #forgetRemoved(): void {
    for (let count = 0; count < 2; count++) {
      const entry = this.#unchecked.next()
      if (entry.done === true) this.#unchecked = this.#latest.entries()
      else if (!this.#log.has(entry.value[1].offset)) this.#forget(entry.value[0])
    }
  }

  #shrink(): boolean {
    const [segment] = this.#reduced
    return segment !== undefined && this.#log.shrink(segment) && this.#reduced.delete(segment)
  }
}
