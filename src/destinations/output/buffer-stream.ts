import type { Message } from '../../mqtt/message.ts'
import { senderNote } from '../../mqtt/sender-note.ts'
import { stepsPerRun } from '../../services/tasks.ts'
import type { RecoveredSession } from '../../store/port.ts'
import { noSuchDestination, outputOfAddress } from '../address.ts'
import type { BufferStreamDefinition } from '../definition.ts'
import { Destination, type DestinationContext } from '../destination.ts'
import { ArrivalTimes } from '../log/arrival-times.ts'
import { type MessageLog, sizeOf } from '../log/message-log.ts'
import { segmentBytes, segmentOffsets } from '../log/segment-content.ts'

/**
 * `$output/NAME`: the messages of one output, with their publishers. It has no consumers, and no topic.
 *
 *   [ confirmed: kept for `keepSeconds`, and while there is room ] [ not sent yet: up to `maxBytes` ] ◀── append
 */
export class BufferStream extends Destination<BufferStreamDefinition> {
  readonly tailLimit = { offsets: segmentOffsets, bytes: segmentBytes }
  readonly dispatchers = []
  override readonly keepsSenders = true
  readonly log: MessageLog
  readonly arrivals: ArrivalTimes
  /** Applies the limits at the end of the turn. */
  readonly trim: () => void
  /** Whether the space for queues and streams is nearly used up. */
  isSpaceShort = (): boolean => false
  sizeChanged = (): void => {}
  readonly #name: string
  /** How the notes of the messages begin that its own output has published. */
  readonly #ownNote: string
  /** When the oldest message has been kept long enough, in the store's time. */
  #dueMs = 0

  constructor(
    address: string,
    definition: BufferStreamDefinition,
    context: DestinationContext,
    sessions: readonly RecoveredSession[],
  ) {
    super(address, definition, context)
    this.#name = outputOfAddress(address)!
    this.#ownNote = senderNote(this.#name, '', '').slice(0, -1)
    this.log = this.addLog(sessions)
    this.arrivals = new ArrivalTimes(address, this.log, context)
    this.trim = context.tasks.create(() => {
      if (this.#removeOldest()) this.trim()
      this.sizeChanged()
    })
  }

  /** Confirmed messages give way, so only the others make it full. */
  get rejects(): boolean {
    const { maxBytes = Infinity, overflow } = this.definition
    const { log } = this
    return log.bytes >= maxBytes && overflow === 'reject' && log.seek(0) >= this.#confirmed
  }

  get hasUnsent(): boolean {
    return this.log.seek(this.#confirmed) < this.log.end
  }

  /** A bridge must not send back what it has brought in. */
  override ignores({ sender }: Message): boolean {
    return sender !== undefined && sender.startsWith(this.#ownNote)
  }

  append(message: Message): boolean {
    if (this.log.bytes + sizeOf(message) >= (this.definition.maxBytes ?? Infinity)) this.trim()
    return this.log.append(message, this.arrivals.next())
  }

  attach(): never {
    throw noSuchDestination(this.address)
  }

  configure(definition: BufferStreamDefinition): void {
    this.definition = definition
    this.#dueMs = 0
    this.trim()
  }

  present(message: Message): Message {
    return message
  }

  readable(): void {
    this.trim()
    this.outputs.readable()
  }

  tick(): void {
    this.arrivals.check()
    if (this.log.messages > 0) this.trim()
  }

  override delete(): void {
    super.delete()
    this.arrivals.delete()
  }

  get #confirmed(): number {
    return this.outputs.of(this.#name).offset
  }

  /** True: there is more to do. */
  #removeOldest(): boolean {
    const { log, arrivals } = this
    const { maxBytes = Infinity, overflow, keepSeconds = Infinity } = this.definition
    const { offset: confirmed, rejected } = this.outputs.of(this.#name)
    const keepMs = this.isSpaceShort() ? 0 : keepSeconds * 1000
    const { nowMs } = arrivals
    let steps = 0
    let droppedTo = 0
    for (let offset = log.seek(0); steps < stepsPerRun && offset < log.end; offset = log.seek(offset), steps++) {
      const isConfirmed = offset < confirmed
      const mustGo = isConfirmed ? keepMs === 0 || log.bytes >= maxBytes : log.bytes > maxBytes && overflow !== 'reject'
      if (!mustGo && (!isConfirmed || nowMs < this.#dueMs)) break
      const segment = log.segmentAt(offset)
      if (segment !== undefined && segment.summary.end <= confirmed) {
        if (mustGo || arrivals.lastStoreMs(segment.summary) + keepMs <= nowMs) {
          log.removeSegment(segment)
          continue
        }
      }
      const message = log.read(offset)
      if (message === undefined) break
      this.#dueMs = mustGo ? 0 : arrivals.storeMs(offset, log.atMs) + keepMs
      if (this.#dueMs > nowMs) break
      if (!isConfirmed && !rejected.includes(offset)) this.lose('queue-full', message)
      if (!isConfirmed) droppedTo = offset + 1
      log.remove(offset, sizeOf(message))
    }
    if (droppedTo > 0) this.outputs.removedBefore(droppedTo)
    return steps === stepsPerRun
  }
}
