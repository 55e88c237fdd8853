import { ChannelKind } from '../channel.ts'
import type { Drainable } from '../cluster-port.ts'
import type { Holding } from '../holdings.ts'
import { Timer } from '../../../sessions/wheel.ts'
import { RecordReader, RecordWriter } from '../../../store/records/codec.ts'
import type { Table } from '../../../store/tables/table.ts'
import { NodeCalls } from '../node-calls.ts'
import { type BatchCall, batchCodec, TransferAnswer, type TransferBatch, transferCall } from './batch.ts'
import { BatchReceiver, type TransferParts } from './batch-receiver.ts'
import { movableHoldings, MovableKind, type MovableState, type MovableItem } from './movable.ts'
import { writing } from '../wire/fields.ts'
import { plural } from '../../../base/util/quantities.ts'

/** Where one kind of state goes. */
interface TransferRoute {
  /** The target stays the same until it refuses, because items on different nodes have no order. */
  target: string | undefined
  retryMs: number
  /** Why each node has refused the last offer. */
  readonly refusals: Map<string, string>
}

/** A batch ends with the item that reaches one of these. */
const batchLimit = { items: 2000, bytes: 256 * 1024 }
const offerMs = 10_000
const retryMs = 500
/** A drain that has not ticked for this time is over. */
const drainTickMs = 1000
/** Longer than a search for a key takes, which may have asked the receiver before the item arrived there. */
const recentMs = 10_000
const openKey = 'open'

/**
 * Moves the state of features to other nodes during a drain, in one batch at a time. Each item is in exactly one place:
 * with its feature here, in the open batch, or with its feature on the receiver.
 *
 *   sender                                              receiver
 *   offer ────────────────────────────────────────────▶ checks its limits, and changes nothing
 *   atomically: remove the items, store the batch
 *   durable: deliver, repeated on each new link ──────▶ atomically: add the items, store a receipt
 *   delete the batch ◀───────────────────────────────── durable: yes, also for a repetition
 *   durable: closed ──────────────────────────────────▶ adds the items that it has held
 *   durable: no ◀────────────────────────────────────── is it still open? Asked if `closed` has not come
 *
 * The sender takes a batch back only if the receiver refuses it, or is no longer a member of the cluster. So the receiver holds
 * items that would be published, until the batch is closed or the sender is no longer a member.
 */
export class StateTransfer implements Drainable {
  readonly #parts: TransferParts
  readonly #calls: NodeCalls
  readonly #receiver: BatchReceiver
  readonly #kinds = new Map<number, MovableState>()
  readonly #routes = new Map<number, TransferRoute>()
  readonly #batches: Table<TransferBatch>
  /** Keys of delivered items, and when they are forgotten. */
  readonly #recent = new Map<string, number>()
  readonly #timer = new Timer(() => {
    this.#parts.wheel.cancel(this.#timer)
    this.#step()
  })
  #drain = { targets: [] as readonly string[], tickMs: -Infinity }
  /** The transfer waits for the store or for an answer. */
  #isBusy = false
  #isClosing = false
  #holdsDelayed = true
  #batchNumber = 0

  constructor(parts: TransferParts) {
    const { cluster, store } = (this.#parts = parts)
    this.#batches = store.table('transfer-batches', batchCodec)
    this.#calls = new NodeCalls(ChannelKind.transfers, parts, {
      called: (reader, answer) => this.#called(reader, answer),
    })
    this.#receiver = new BatchReceiver(parts, this.#calls, this.#kinds, this.#batches)
    cluster.onDrain(this)
    if (this.#open !== undefined && !cluster.alone) this.#stepLater()
  }

  /** @param kind a `MovableKind` */
  register(kind: number, movable: MovableState): void {
    this.#kinds.set(kind, movable)
    this.#routes.set(kind, { target: undefined, retryMs: 0, refusals: new Map() })
  }

  /** Whether the item with this key is on its way to another node, or has just arrived there. */
  isMoving(key: string): boolean {
    const isInBatch = this.#batches.size > 0 && [...this.#batches].some(([, { keys }]) => keys.has(key))
    return isInBatch || (this.#recent.get(key) ?? -Infinity) > this.#parts.clock.now()
  }

  left(): number {
    const here = [...this.#kinds.values()].reduce((sum, movable) => sum + movable.left(), 0)
    const inBatches = [...this.#batches].reduce((sum, [, { count }]) => sum + count, 0)
    return here + inBatches + this.#receiver.openSenders().length + (this.#isClosing ? 1 : 0)
  }

  holdings(): Holding[] {
    const batches = [...this.#batches].map(([, batch]) => batch)
    return Array.from(this.#kinds, ([kind, movable]) => ({
      kind: movableHoldings[kind]!,
      count: batches.reduce((sum, batch) => sum + (batch.kind === kind ? batch.count : 0), movable.left()),
    }))
  }

  handOver(targets: readonly string[]): void {
    this.#drain = { targets, tickMs: this.#parts.clock.now() }
    this.#receiver.askSoon()
    this.#step()
  }

  /**
   * Delayed messages move last, and are published here until then. No node publishes those of an open batch, and the receiver would
   * take the time that a batch waits behind other data for a difference of the clocks.
   */
  setBusy(isBusy: boolean): void {
    const isReleased = this.#holdsDelayed && !isBusy
    this.#holdsDelayed = isBusy
    if (isReleased) this.#step()
  }

  describe(): string[] {
    const open = this.#open
    const texts = [...this.#kinds].flatMap(([kind, movable]) =>
      movable.left() === 0 ? [] : [plural(movable.left(), ...movable.nouns) + this.#whyLeft(kind)],
    )
    if (open)
      texts.push(`${plural(open.count, ...this.#kinds.get(open.kind)!.nouns)} (node ${open.to} has not confirmed them)`)
    for (const node of this.#receiver.openSenders())
      texts.push(`a confirmation for node ${node}, which has moved state here (start that node, or evict it)`)
    return texts
  }

  get #open(): TransferBatch | undefined {
    return this.#batches.get(openKey)
  }

  /** The targets that can receive batches. */
  #targets(): string[] {
    const capable = this.#calls.channel.nodes()
    return this.#drain.targets.filter((node) => capable.includes(node)).sort()
  }

  #whyLeft(kind: number): string {
    if (this.#targets().length === 0) return ' (no other node can take over)'
    const refusals = [...this.#routes.get(kind)!.refusals].map(([node, why]) => `node ${node}: ${why}`)
    return refusals.length === 0 ? '' : ` (${refusals.join(', ')})`
  }

  #called(reader: RecordReader, answer: (code: number) => void): void {
    const { store } = this.#parts
    const call = transferCall.read(reader)
    if (call === undefined) answer(TransferAnswer.unreadable)
    else if (call.type === 'offer' || call.type === 'deliver') this.#receiver.receive(call, answer)
    else if (call.type === 'closed') {
      this.#receiver.closed(call.from, call.id)
      answer(TransferAnswer.yes)
    } else if (this.#open?.id === call.id) answer(TransferAnswer.yes)
    else store.whenDurable(store.sync(), () => answer(TransferAnswer.no))
  }

  #stepLater(): void {
    this.#parts.wheel.schedule(this.#timer, this.#parts.clock.now() + retryMs)
  }

  #step(): void {
    if (this.#isBusy || this.#isClosing) return
    const { clock, cluster } = this.#parts
    const open = this.#open
    if (open === undefined) {
      if (clock.now() - this.#drain.tickMs < drainTickMs) this.#offerNext()
    } else if (cluster.ready && !cluster.isMember(open.to)) this.#takeBack(open, 'it is no longer in the cluster')
    else if (this.#calls.channel.nodes().includes(open.to)) this.#deliver(open)
    else this.#stepLater()
  }

  #offerNext(): void {
    const targets = this.#targets()
    if (targets.length === 0) return
    for (const [kind, route] of [...this.#routes].sort(([a], [b]) => a - b)) {
      if (kind === MovableKind.delayed && this.#holdsDelayed) continue
      if (route.retryMs > this.#parts.clock.now() || this.#kinds.get(kind)!.left() === 0) continue
      if (route.target === undefined || !targets.includes(route.target)) route.target = targets[0]!
      const { batch } = this.#pack(kind, route.target)
      if (batch.count === 0) continue
      return this.#call('offer', batch, offerMs, (code) =>
        code === TransferAnswer.yes ? this.#begin(kind, batch.to) : this.#refused(batch, code),
      )
    }
  }

  #pack(kind: number, to: string): { batch: TransferBatch; items: MovableItem[] } {
    const writer = new RecordWriter()
    const items: MovableItem[] = []
    for (const item of this.#kinds.get(kind)!.next()) {
      item.write(writer)
      if (items.push(item) === batchLimit.items || writer.length >= batchLimit.bytes) break
    }
    const id = `${this.#storeMs()} ${++this.#batchNumber}`
    const keys = new Set(items.flatMap(({ key }) => key ?? []))
    return { batch: { id, to, kind, count: items.length, keys, bytes: writer.view() }, items }
  }

  /** Packs the items again, because they may have changed since the offer. */
  #begin(kind: number, to: string): void {
    const { store } = this.#parts
    const { batch, items } = this.#pack(kind, to)
    this.#routes.get(kind)!.refusals.delete(to)
    if (items.length === 0) return
    store.atomically(() => {
      for (const item of items) item.remove()
      this.#batches.set(openKey, batch)
      // Removed messages would otherwise be recorded with a later frame.
      store.sync()
    })
  }

  #deliver(batch: TransferBatch): void {
    const { store, clock } = this.#parts
    this.#isBusy = true
    // Without a timeout a link carries one copy at most, so none can be accepted after a refusal.
    store.whenDurable(store.sync(), () =>
      this.#call('deliver', batch, Infinity, (code) => {
        if (code === undefined) return
        if (code !== TransferAnswer.yes) return this.#takeBack(batch, this.#refused(batch, code))
        this.#batches.delete(openKey)
        for (const [key, untilMs] of this.#recent) if (untilMs <= clock.now()) this.#recent.delete(key)
        for (const key of batch.keys) this.#recent.set(key, clock.now() + recentMs)
        this.#close(batch)
      }),
    )
  }

  /** Without an answer, the receiver asks by itself. */
  #close({ id, to }: TransferBatch): void {
    const { store } = this.#parts
    const write = writing(transferCall, { type: 'closed', id, from: this.#calls.channel.self })
    this.#isClosing = true
    store.whenDurable(store.sync(), () =>
      this.#calls.call(to, offerMs, write, () => {
        this.#isClosing = false
        this.#step()
      }),
    )
  }

  #takeBack({ kind, bytes, to, count }: TransferBatch, why: string): void {
    const { store, host } = this.#parts
    const movable = this.#kinds.get(kind)!
    store.atomically(() => {
      this.#batches.delete(openKey)
      movable.read(new RecordReader().over(bytes, 0, bytes.length), 0).add()
    })
    host.log.warn(
      { node: to, why, state: plural(count, ...movable.nouns) },
      'took back state that was sent to another node',
    )
  }

  /** Selects the next target. @returns the reason */
  #refused({ kind, to }: TransferBatch, code: number | undefined): string {
    const route = this.#routes.get(kind)!
    const targets = this.#targets()
    const why = refusalText(code, this.#kinds.get(kind)!)
    route.refusals.set(to, why)
    route.target = targets[targets.indexOf(to) + 1]
    route.retryMs = this.#parts.clock.now() + retryMs
    return why
  }

  #call(
    type: BatchCall['type'],
    batch: TransferBatch,
    timeoutMs: number,
    then: (code: number | undefined) => void,
  ): void {
    const { id, kind, bytes: items } = batch
    const from = this.#calls.channel.self
    const write = writing(transferCall, { type, id, from, kind, storeMs: this.#storeMs(), items })
    this.#isBusy = true
    this.#calls.call(batch.to, timeoutMs, write, (code) => {
      this.#isBusy = false
      then(code)
      if (code === TransferAnswer.yes) this.#step()
      else this.#stepLater()
    })
  }

  #storeMs(): number {
    return this.#parts.clock.now() + this.#parts.store.offsetMs
  }
}

function refusalText(code: number | undefined, { limits }: MovableState): string {
  if (code === undefined) return 'it is not responding'
  if (code === TransferAnswer.draining) return 'it is being drained'
  if (code === TransferAnswer.storeFull) return 'its disk is full, or its replica is unreachable'
  if (code === TransferAnswer.overLimit) return `no room within ${limits}`
  return 'a topic is over its limits, or its release cannot read them'
}
