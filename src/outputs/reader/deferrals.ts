// A gateway can be unavailable for some devices only, as when one shard behind it is down. Their messages are deferred: the output
// passes them, and retries them between its other batches.
//
//   a suspect stays unavailable ─▶ a lane for its topic ◀─ the later messages of the topic, without a request
//
//   retry of the oldest ─┬─ accepted ─▶ the rest follows in batches
//                        └─ fails ─▶ the newest ─┬─ fails ─▶ back-off
//                                                └─ accepted ─▶ the oldest gets a lane of its own, so that it holds up no other

import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { FailureReason, Rejection, Sink } from '../sink.ts'
import { OneShotTimer } from './attempts.ts'
import type { PlannedDraft } from './planned-draft.ts'
import { lettersPerStep } from './progress.ts'
import type { ReaderParts } from './reader.ts'

/** A lane of which nothing was accepted for so long becomes dead letters. */
export const deferredMs = 6 * 3_600_000
/** The back-off of a lane is a quarter of the time for which it has failed, within these bounds. */
const delayMs = { least: 1000, most: 300_000 }
/** After a failed retry, the other messages get so many times its duration. */
const restFactor = 4
const limitCheckMs = 100
const interrupted: FailureReason = { why: 'the target was unavailable for this topic' }

interface Lane {
  readonly key: string
  /** In order. */
  offsets: number[]
  /** When the target has last accepted a message of it, or else when it began. */
  sinceMs: number
  dueMs: number
  next: 'oldest' | 'newest' | 'batch'
  failure: FailureReason
}

/** One request with deferred messages. */
export interface DeferredRetry {
  readonly lane: Lane
  readonly offsets: readonly number[]
}

type DeferralParts = Pick<ReaderParts, 'clock' | 'source' | 'progress' | 'wake'>

/** Decides when the deferred messages are retried. Only their offsets are stored, so a restart begins each lane anew. */
export class Deferrals {
  readonly #parts: DeferralParts
  /** By topic. That of a single message has its offset behind a NUL character, which no topic contains. */
  readonly #lanes = new Map<string, Lane>()
  readonly #timer: OneShotTimer
  /** Stored offsets whose topics are not read yet, the oldest last. */
  #unread: number[] = []
  #isSupported = false
  /** No lane is due earlier. */
  #dueMs = 0
  #restUntilMs = 0
  #limitsDueMs = 0
  #wasLastRetry = false

  constructor(parts: DeferralParts) {
    this.#parts = parts
    this.#timer = new OneShotTimer(parts.clock, parts.wake)
  }

  get isAvailable(): boolean {
    return this.#isSupported && this.#parts.source.deferred?.isAvailable === true
  }

  /** It names neither a topic nor a text of the target, because tokens with the scope `read` get it. */
  get warning(): string | undefined {
    const [first] = this.#lanes.values()
    if (first === undefined) return undefined
    const { summary, why } = first.failure
    return `the target is unavailable for some topics (${summary ?? why}); their messages are retried for ${deferredMs / 3_600_000} hours`
  }

  /** Begins again with what is stored. @param sink undefined: the output does not send */
  reset(sink: Sink | undefined): void {
    this.#timer.stop()
    this.#lanes.clear()
    this.#isSupported = sink?.defersTopics === true
    this.#unread = sink === undefined ? [] : (this.#parts.source.deferred?.all().reverse() ?? [])
    this.#dueMs = this.#restUntilMs = 0
  }

  /** Reads stored messages, or gives up some. True: it has, and no batch may begin before the next call. */
  maintain(): boolean {
    const { clock, source } = this.#parts
    if (this.#unread.length > 0) this.#readStored()
    else if (this.#lanes.size === 0) return false
    else if (!this.#isSupported) this.#giveUpOldest()
    else if (clock.now() < this.#limitsDueMs) return false
    else if (source.deferred!.mustShrink) this.#giveUpOldest()
    else {
      this.#limitsDueMs = clock.now() + limitCheckMs
      const expired = [...this.#lanes.values()].find(({ sinceMs, dueMs }) => dueMs > sinceMs + deferredMs)
      if (expired === undefined) return false
      this.#limitsDueMs = 0
      this.#giveUp(expired, expired.offsets.slice(0, lettersPerStep))
    }
    this.#parts.wake()
    return true
  }

  /** Whether a message must wait behind the deferred ones of its topic. */
  holds({ message }: OutputRecord): boolean {
    return this.#lanes.size > 0 && this.#lanes.has(message.topic.name)
  }

  /** A suspect has failed although the target accepts other messages. */
  begin(record: OutputRecord, failure: FailureReason): void {
    const { source, clock } = this.#parts
    const { offset, message } = record
    const { progress } = source
    source.deferred!.add([offset], () => source.save({ ...progress, rejected: [...progress.rejected, offset] }))
    this.#enter(message.topic.name, offset, clock.now() + delayMs.least).failure = failure
  }

  /** Stores the messages that a batch has passed because of `holds`. @param complete stores its progress */
  passed({ held }: PlannedDraft, complete: () => void): void {
    if (held.length === 0) return complete()
    const { source, clock } = this.#parts
    const offsets = held.map(([, offset]) => offset)
    source.deferred!.add(offsets, complete)
    for (const [topic, offset] of held) {
      const lane = this.#enter(topic, offset, clock.now())
      // Only a second message can show that the first one fails for its content.
      if (lane.offsets.length === 2) this.#schedule(lane, clock.now())
    }
  }

  /**
   * The retry that is due. Retries and other batches take turns.
   * @param size most messages in a batch
   */
  due(size: number, hasOthers: () => boolean): DeferredRetry | undefined {
    if (this.#lanes.size === 0) return undefined
    const nowMs = this.#parts.clock.now()
    let lane: Lane | undefined
    if (nowMs >= Math.max(this.#dueMs, this.#restUntilMs)) {
      for (const one of this.#lanes.values()) if (one.dueMs < (lane?.dueMs ?? Infinity)) lane = one
      this.#dueMs = lane!.dueMs
    }
    if (lane === undefined || lane.dueMs > nowMs) {
      if (!this.#timer.isRunning) this.#timer.start(Math.max(this.#dueMs, this.#restUntilMs) - nowMs)
      return undefined
    }
    if (this.#wasLastRetry && lane.next !== 'newest' && hasOthers()) return undefined
    const { offsets, next } = lane
    return { lane, offsets: next === 'newest' ? offsets.slice(-1) : offsets.slice(0, next === 'batch' ? size : 1) }
  }

  /** Call it when a batch begins. */
  planned(isRetry: boolean): void {
    this.#wasLastRetry = isRetry
  }

  /** The target has judged a retry, or nothing of it was to be sent. @param rejected by the target */
  settled({ lane, offsets }: DeferredRetry, draft: PlannedDraft, rejected: readonly Rejection[]): void {
    const { source, progress, clock } = this.#parts
    const done = offsets.filter((offset) => offset < draft.end.offset)
    if (draft.missing.length > 0) source.deferred!.lost(draft.missing)
    source.deferred!.remove(done, () => progress.retried(draft, rejected))
    this.#leave(lane, done)
    if (draft.count > 0) {
      if (lane.next === 'newest') this.#isolateOldest(lane)
      lane.sinceMs = clock.now()
    }
    lane.next = draft.count > 0 && lane.next !== 'newest' ? 'batch' : 'oldest'
    this.#schedule(lane, clock.now())
  }

  failed({ lane }: DeferredRetry, failure: FailureReason, elapsedMs: number): void {
    const nowMs = this.#parts.clock.now()
    const triesNewest = lane.next === 'oldest' && lane.offsets.length > 1
    const isSplit = lane.next === 'batch'
    lane.failure = failure
    lane.next = triesNewest ? 'newest' : 'oldest'
    // The newest follows at once, because it would overtake the others if the outage ended in between.
    if (triesNewest) return this.#schedule(lane, -Infinity)
    this.#restUntilMs = nowMs + restFactor * elapsedMs
    const grownMs = Math.min(delayMs.most, Math.max(delayMs.least, (nowMs - lane.sinceMs) / 4))
    this.#schedule(lane, isSplit ? nowMs : nowMs + grownMs)
  }

  #isolateOldest(lane: Lane): void {
    const [oldest] = lane.offsets
    if (oldest === undefined) return
    this.#leave(lane, [oldest])
    const own = this.#enter(`\0${oldest}`, oldest, -Infinity)
    Object.assign(own, { sinceMs: lane.sinceMs, failure: lane.failure })
  }

  #enter(key: string, offset: number, dueMs: number): Lane {
    let lane = this.#lanes.get(key)
    if (lane === undefined) {
      lane = { key, offsets: [], sinceMs: this.#parts.clock.now(), dueMs, next: 'oldest', failure: interrupted }
      this.#lanes.set(key, lane)
      this.#schedule(lane, dueMs)
    }
    const at = lane.offsets.findLastIndex((one) => one <= offset)
    if (lane.offsets[at] !== offset) lane.offsets.splice(at + 1, 0, offset)
    return lane
  }

  /** @param offsets consecutive ones of the lane */
  #leave(lane: Lane, offsets: readonly number[]): void {
    if (offsets.length > 0) lane.offsets.splice(lane.offsets.indexOf(offsets[0]!), offsets.length)
    if (lane.offsets.length === 0) this.#lanes.delete(lane.key)
  }

  #schedule(lane: Lane, dueMs: number): void {
    lane.dueMs = dueMs
    this.#dueMs = Math.min(this.#dueMs, dueMs)
    this.#timer.stop()
  }

  #readStored(): void {
    const { source, clock } = this.#parts
    const lost: number[] = []
    for (const offset of this.#unread.splice(-lettersPerStep).reverse()) {
      const record = source.read(offset, true)
      if (record?.offset === offset) this.#enter(record.message.topic.name, offset, clock.now())
      else lost.push(offset)
    }
    if (lost.length > 0) source.deferred!.lost(lost)
  }

  #giveUpOldest(): void {
    const lane = [...this.#lanes.values()].reduce((a, b) => (a.offsets[0]! < b.offsets[0]! ? a : b))
    const end = lane.offsets[0]! + lettersPerStep
    this.#giveUp(
      lane,
      lane.offsets.slice(0, lettersPerStep).filter((offset) => offset < end),
    )
  }

  #giveUp(lane: Lane, offsets: readonly number[]): void {
    const { source, progress } = this.#parts
    const { why, summary } = lane.failure
    const lost = offsets.filter((offset) => source.read(offset, true)?.offset !== offset)
    if (lost.length > 0) source.deferred!.lost(lost)
    const rejections = offsets.flatMap((offset) => (lost.includes(offset) ? [] : { offset, why, summary }))
    source.deferred!.remove(offsets, () => progress.writeLetters(rejections))
    this.#leave(lane, offsets)
  }
}
