import type { Message } from '../../base/message/message.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import type { RecoveredSession } from '../../store/port.ts'
import type { Quotas } from '../../base/quotas/quotas.ts'
import { noSuchDestination, outputOfAddress } from '../address.ts'
import type { OutputBufferDefinition } from '../definition.ts'
import { Destination, type DestinationContext } from '../destination.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { ArrivalTimes } from '../log/arrival-times.ts'
import { type MessageLog, sizeOf } from '../log/message-log.ts'
import { segmentBytes, segmentOffsets } from '../log/segment-content.ts'
import type { LogSegment } from '../log/segment.ts'
import { BufferShares } from './shares.ts'
import type { ShareStatus } from './share-status.ts'

const maxRuns = 256

/**
 * `$output/NAME`: the messages of one output, with their publishers. It has no consumers, and no topic.
 *
 *   [ confirmed: kept for `keepSeconds`, and while they fit ] [ not sent yet: up to `maxBytes` ] ◀── append
 */
export class OutputBuffer extends Destination<OutputBufferDefinition> {
  readonly tailLimit = { offsets: segmentOffsets, bytes: segmentBytes }
  readonly dispatchers = []
  override readonly keepsSenders = true
  readonly log: MessageLog
  readonly arrivals: ArrivalTimes
  readonly shares: BufferShares
  /** Applies the limits at the end of the turn. */
  readonly trim: () => void
  readonly #name: string
  /** What the nodes were told is left of the shares, by its JSON. */
  #announced: ReadonlyMap<string, ShareStatus> = new Map()
  #isDeleted = false
  /** Dropped messages that the row of the output does not count yet. */
  #newlyDropped = 0
  /** When the oldest message has been kept long enough, in the store's time. */
  #dueMs = 0

  constructor(
    host: HostedDestination,
    definition: OutputBufferDefinition,
    context: DestinationContext & { readonly quotas: Quotas },
    sessions: readonly RecoveredSession[],
  ) {
    super(host, definition, context)
    const { address } = host
    const { directory, parts } = host.context
    this.#name = outputOfAddress(address)!
    this.log = this.addLog(sessions)
    this.arrivals = new ArrivalTimes(address, this.log, context)
    this.shares = new BufferShares(this.log, context.quotas, () => this.#sharedBytes)
    this.shares.onLeftChanged = () => this.announceShares()
    this.shares.onFull = (user, isFull) => {
      for (const filter of this.definition.filters)
        directory.publishShare({ type: 'usedUp', address, filter, user }, isFull)
    }
    if (this.log.messages > 0)
      parts.fullQueues.awaitCount(address, {
        filters: () => this.definition.filters,
        isUncounted: () => !this.#isDeleted && this.#refuses && this.shares.isUncounted,
      })
    let confirmed = 0
    this.trim = context.tasks.create(() => {
      const reads = this.shares.update(this.#confirmed, this.#refuses)
      if (this.#removeOldest() || reads) this.trim()
      host.checkFull()
      if (this.#confirmed !== confirmed) this.announceShares()
      confirmed = this.#confirmed
    })
  }

  /** Confirmed messages give way, so only the others make it full. */
  get rejects(): boolean {
    const { maxBytes = Infinity } = this.definition
    const { log, shares } = this
    return log.bytes - shares.excessBytes >= maxBytes && this.#refuses && log.seek(0) >= this.#confirmed
  }

  override get hasUnsent(): boolean {
    return this.log.seek(this.#confirmed) < this.log.end || this.outputs.of(this.#name).deferred !== undefined
  }

  /** A bridge must not send back what it has brought in. */
  override ignores({ origin }: Message): boolean {
    return origin.output === this.#name
  }

  override isFullFor(message: Message): boolean {
    return this.shares.isFullFor(message, this.#refuses)
  }

  override refuse(message: Message): false {
    // A dead letter is not retained, so a bridge must copy its retained messages again, which it does when this count grows.
    if (!this.miss(message) || message.retain) this.#newlyDropped++
    return false
  }

  /**
   * Names the messages that it gets after a start. The store may be a backup, whose next offsets have been used for other messages,
   * here or on another node.
   */
  override beginRun(id: string): void {
    const { log } = this
    const runs = (this.host.state.runs ?? []).filter(
      ({ first }, at, all) => log.seek(first) < Math.min(all[at + 1]?.first ?? Infinity, log.end),
    )
    this.host.update({ runs: [...runs, { first: log.end, id }].slice(-maxRuns) })
  }

  append(message: Message): boolean {
    if (this.log.bytes + sizeOf(message) >= (this.definition.maxBytes ?? Infinity)) this.trim()
    const isRecorded = this.log.append(message, this.arrivals.next())
    this.shares.added(message, this.#refuses)
    return isRecorded
  }

  attach(): never {
    throw noSuchDestination(this.address)
  }

  configure(definition: OutputBufferDefinition): void {
    this.shares.reset()
    this.definition = definition
    this.#dueMs = 0
    this.trim()
  }

  readable(): void {
    this.trim()
    this.outputs.readable()
  }

  override flush(): void {
    this.#recordDropped()
    super.flush()
  }

  tick(): void {
    this.#recordDropped()
    this.arrivals.check()
    this.shares.review()
    this.announceShares()
    if (this.log.messages > 0) this.trim()
  }

  /** Tells all nodes what is left of the shares, so that they can refuse a large message before they acknowledge it. */
  override announceShares(): void {
    const { address, definition, shares } = this
    const { directory, parts } = this.host.context
    const isChecked = this.#refuses && this.host.takesMessages
    if (isChecked) parts.fullQueues.localShares.set(address, shares)
    else parts.fullQueues.localShares.delete(address)
    const statuses = (isChecked ? shares.left : []).flatMap((left) =>
      definition.filters.map((filter): ShareStatus => ({ type: 'left', address, filter, ...left })),
    )
    const before = this.#announced
    this.#announced = new Map(statuses.map((status) => [JSON.stringify(status), status]))
    for (const [key, status] of this.#announced) if (!before.has(key)) directory.publishShare(status, true)
    for (const [key, status] of before) if (!this.#announced.has(key)) directory.publishShare(status, false)
  }

  override delete(): void {
    this.#isDeleted = true
    this.shares.reset()
    super.delete()
    this.arrivals.delete()
  }

  #recordDropped(): void {
    if (this.#newlyDropped === 0) return
    this.outputs.update(this.#name, { dropped: this.outputs.of(this.#name).dropped + this.#newlyDropped })
    this.#newlyDropped = 0
  }

  get #confirmed(): number {
    return this.outputs.of(this.#name).offset
  }

  get #refuses(): boolean {
    return this.definition.overflow === 'reject'
  }

  /** What the users divide. A copy that is still arriving has no limit. */
  get #sharedBytes(): number {
    const { maxBytes } = this.definition
    const { space } = this.host.shares
    if (maxBytes === undefined || space === undefined) return maxBytes ?? Infinity
    return Math.min(maxBytes, this.log.bytes + Math.max(0, space.limit - space.used))
  }

  /** True: there is more to do. */
  #removeOldest(): boolean {
    const { log, arrivals } = this
    const { maxBytes = Infinity, keepSeconds = Infinity } = this.definition
    const confirmed = this.#confirmed
    const deferred = this.outputs.of(this.#name).deferred?.from ?? Infinity
    const keepMs = this.host.shares.isSpaceShort() ? 0 : keepSeconds * 1000
    const { nowMs } = arrivals
    let steps = 0
    for (let offset = log.seek(0); steps < stepsPerRun && offset < log.end; offset = log.seek(offset), steps++) {
      if (offset >= confirmed) return this.#dropUnsent()
      // The output makes dead letters of deferred messages before the buffer is full.
      if (offset >= deferred && log.bytes < maxBytes) break
      const mustGo = keepMs === 0 || log.bytes >= maxBytes
      if (!mustGo && nowMs < this.#dueMs) break
      const segment = log.segmentAt(offset)
      if (segment !== undefined && segment.summary.end <= Math.min(confirmed, deferred)) {
        if (mustGo || arrivals.lastStoreMs(segment.summary) + keepMs <= nowMs) {
          log.removeSegment(segment)
          continue
        }
      }
      const entry = log.read(offset)
      if (entry === undefined) break
      this.#dueMs = mustGo ? 0 : arrivals.storeMs(offset, entry.atMs) + keepMs
      if (this.#dueMs > nowMs) break
      log.remove(offset, sizeOf(entry.message))
    }
    return steps === stepsPerRun
  }

  /** Drops the oldest messages of the user that has most. True: there is more to do. */
  #dropUnsent(): boolean {
    const { log, shares } = this
    const { maxBytes = Infinity } = this.definition
    if (this.#refuses || log.bytes <= maxBytes || shares.isReading) return false
    const row = this.outputs.of(this.#name)
    const ofLargest = shares.ofLargest()
    const segments = new Set<LogSegment | undefined>()
    let { dropped } = row
    let steps = 0
    for (const found of ofLargest ?? this.#oldest()) {
      if (found !== undefined) {
        const [offset, message] = found
        if (!row.rejected.includes(offset)) {
          this.lose('queue-full', message)
          dropped++
        }
        segments.add(log.segmentAt(offset))
        log.remove(offset, sizeOf(message))
      }
      if (++steps === stepsPerRun || log.bytes <= maxBytes) break
    }
    if (segments.size > 0) this.outputs.update(this.#name, { offset: log.seek(0), dropped })
    // A few messages of other users would keep the space of a whole segment.
    if (ofLargest !== undefined) for (const segment of segments) if (segment !== undefined) log.shrink(segment)
    return steps > 0 && log.bytes > maxBytes
  }

  *#oldest(): Generator<readonly [offset: number, message: Message]> {
    const { log } = this
    for (let offset = log.seek(0); offset < log.end; offset = log.seek(offset)) {
      const message = log.read(offset)?.message
      if (message === undefined) return
      yield [offset, message]
    }
  }
}
