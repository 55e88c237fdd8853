import { MqttError, orRefusal } from '../../../base/message/reason.ts'
import type { Host } from '../../../base/host.ts'
import { Timer } from '../../../sessions/wheel.ts'
import type { Store } from '../../../store/port.ts'
import { RecordReader } from '../../../store/records/codec.ts'
import { jsonCodec } from '../../../store/tables/codecs.ts'
import type { Table } from '../../../store/tables/table.ts'
import type { NodeCalls, NodeCallsContext } from '../node-calls.ts'
import { type BatchCall, TransferAnswer, type TransferBatch, transferCall } from './batch.ts'
import type { MovableState } from './movable.ts'
import { writing } from '../wire/fields.ts'

export interface TransferParts extends NodeCallsContext {
  readonly store: Store
  readonly host: Host
}

/** The last batch that this node has accepted from another one. */
interface BatchReceipt {
  readonly id: string
  /** Our store's time minus that of the sender. */
  readonly shiftMs: number
  /** The sender may not know yet that the batch has arrived. */
  readonly isOpen: boolean
}

const askMs = 1000
/** A smaller difference between the times of two stores is taken for latency. */
const latencyMs = 100
/** The batches of a sender get the same shift unless it is wrong by this much, so that their times stay in order. */
const sameShiftMs = 1000

/** The receiving side of `StateTransfer`. */
export class BatchReceiver {
  readonly #parts: TransferParts
  readonly #calls: NodeCalls
  readonly #kinds: ReadonlyMap<number, MovableState>
  /** By sender. */
  readonly #receipts: Table<BatchReceipt>
  /** Has the held batches, by `heldKey`. */
  readonly #batches: Table<TransferBatch>
  readonly #timer = new Timer(() => this.#askSenders())

  constructor(
    parts: TransferParts,
    calls: NodeCalls,
    kinds: ReadonlyMap<number, MovableState>,
    batches: Table<TransferBatch>,
  ) {
    this.#batches = batches
    this.#parts = parts
    this.#calls = calls
    this.#kinds = kinds
    this.#receipts = parts.store.table('transfer-receipts', jsonCodec<BatchReceipt>())
    if (this.#receipts.size > 0) this.askSoon()
  }

  /** Nodes that would take their batch back if this one left the cluster. */
  openSenders(): string[] {
    const { cluster } = this.#parts
    return [...this.#receipts].flatMap(([node, { isOpen }]) => (isOpen && cluster.isMember(node) ? [node] : []))
  }

  askSoon(): void {
    const { wheel, clock } = this.#parts
    if (this.#timer.dueMs === Infinity) wheel.schedule(this.#timer, clock.now() + askMs)
  }

  /** Handles an offer or a delivery. @throws CorruptRecordError */
  receive({ type, id, from, kind, storeMs, items: bytes }: BatchCall, answer: (code: number) => void): void {
    const { store, cluster, clock } = this.#parts
    const movable = this.#kinds.get(kind)
    const receipt = this.#receipts.get(from)
    // It includes the latency, so it is never too small.
    const measuredMs = clock.now() + store.offsetMs - storeMs
    const shiftMs = Math.max(steadyShift(measuredMs, receipt), movable?.hasDueTimes ? Math.ceil(measuredMs) : -Infinity)
    if (receipt?.id !== id) {
      // A sender has one batch at a time, and a delivery follows a sync.
      if (type === 'deliver' && receipt) this.closed(from, receipt.id)
      const reader = new RecordReader().over(bytes, 0, bytes.length)
      if (cluster.draining) return answer(TransferAnswer.draining)
      if (store.full) return answer(TransferAnswer.storeFull)
      // Reading fails if a topic is over the limits of this node.
      const items = movable && orRefusal(() => movable.read(reader, shiftMs))
      if (items === undefined || items instanceof MqttError) return answer(TransferAnswer.unreadable)
      if (!items.fit()) return answer(TransferAnswer.overLimit)
      if (type === 'offer') return answer(TransferAnswer.yes)
      store.atomically(() => {
        const { count = 0, keys } = items.unpublished ?? {}
        const held = { id, to: from, kind, count, keys: new Set(keys) }
        if (count === 0) items.add()
        else this.#batches.set(heldKey(from), { ...held, bytes: Buffer.from(bytes) })
        this.#receipts.set(from, { id, shiftMs, isOpen: true })
      })
      this.askSoon()
    }
    store.whenDurable(store.sync(), () => answer(TransferAnswer.yes))
  }

  /** The sender can no longer take the batch back. */
  closed(from: string, id: string): void {
    const receipt = this.#receipts.get(from)
    if (receipt?.id !== id || !receipt.isOpen) return
    const held = this.#batches.get(heldKey(from))
    this.#parts.store.atomically(() => {
      this.#receipts.set(from, { ...receipt, isOpen: false })
      if (held === undefined) return
      this.#batches.delete(heldKey(from))
      const reader = new RecordReader().over(held.bytes, 0, held.bytes.length)
      this.#kinds.get(held.kind)!.read(reader, receipt.shiftMs).add()
    })
  }

  #askSenders(): void {
    const { wheel, cluster } = this.#parts
    wheel.cancel(this.#timer)
    if (!cluster.ready) return this.askSoon()
    // Without its cluster, this node cannot know what the senders do.
    for (const [node, { id }] of cluster.alone ? [] : [...this.#receipts])
      if (!cluster.isMember(node)) this.closed(node, id)
    for (const node of this.openSenders()) {
      const receipt = this.#receipts.get(node)!
      this.askSoon()
      this.#calls.call(node, 10 * askMs, writing(transferCall, { type: 'isOpen', id: receipt.id }), (code) => {
        if (code === TransferAnswer.no) this.closed(node, receipt.id)
      })
    }
  }
}

function heldKey(sender: string): string {
  return `from ${sender}`
}

function steadyShift(measuredMs: number, last: BatchReceipt | undefined): number {
  if (last !== undefined && Math.abs(measuredMs - last.shiftMs) < sameShiftMs) return last.shiftMs
  return Math.abs(measuredMs) < latencyMs ? 0 : Math.round(measuredMs)
}
