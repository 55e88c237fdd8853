import type { Lsn, Store } from '../../../store/port.ts'
import type { Codec, Table } from '../../../store/tables/table.ts'
import type { NodeCalls } from '../../../coordination/port/node-calls.ts'
import { f64, struct, text, varint } from '../../../coordination/port/wire/fields.ts'
import { type AcceptedOffset, type OffsetFrame, writerOf } from './frames.ts'

interface ProducerPosition {
  readonly offset: number
  readonly atMs: number
}

const maxOffsets = 100_000
/** Longest time for which the first message of a connection waits for the offsets of other nodes. */
const askMs = 2000

/**
 * The accepted offset of each producer that numbers its messages. It is stored atomically with each message, and sent to other nodes
 * when both are durable. An offset that is missing or behind causes repeats, but no loss.
 */
export class ProducerOffsets {
  readonly #store: Store
  readonly #calls: NodeCalls
  readonly #offsets: Table<AcceptedOffset>
  readonly #capacity: () => number
  /** The keys of each scope, the least recently used first. */
  readonly #scopes = new Map<string, Set<string>>()
  #lastKey = ''
  /** Offsets that other nodes will get, in the order of the log. */
  readonly #pending: { readonly key: string; readonly accepted: AcceptedOffset; readonly lsn: Lsn }[] = []

  constructor(store: Store, calls: NodeCalls, limits: { readonly deduplicationIds: number }) {
    this.#store = store
    this.#calls = calls
    this.#capacity = () => Math.min(maxOffsets, limits.deduplicationIds)
    this.#offsets = store.table('producer-marks', offsetCodec)
    for (const [key, { scope }] of [...this.#offsets].sort((a, b) => a[1].toMs - b[1].toMs)) this.#use(key, scope)
    store.onProgress(() => {
      if (this.#pending.length > 0) this.#shareDurable()
    })
  }

  covers(keys: readonly string[], { offset, atMs }: ProducerPosition): boolean {
    for (const key of keys) {
      const accepted = this.#offsets.get(key)
      if (accepted !== undefined && offset <= accepted.offset && atMs >= accepted.fromMs && atMs <= accepted.toMs)
        return true
    }
    return false
  }

  /** @param publish records the message, to be synced, and returns the lsn; 0: it needs no record */
  advance(key: string, scope: string, { offset, atMs }: ProducerPosition, publish: () => Lsn): Lsn {
    const store = this.#store
    const before = this.#offsets.get(key) ?? { offset: -1, fromMs: atMs, toMs: atMs, restores: 0 }
    const restores = before.restores + (offset <= before.offset ? 1 : 0)
    const accepted = {
      offset,
      fromMs: Math.min(before.fromMs, atMs),
      toMs: Math.max(before.toMs, atMs),
      restores,
      scope,
    }
    const lsn = store.atomically(() => {
      this.#set(key, accepted)
      return publish() || store.sync()
    })
    if (this.#calls.channel.self === '') return lsn
    this.#pending.push({ key, accepted, lsn })
    if (lsn < store.durable) this.#shareDurable()
    else store.requestSync(lsn)
    return lsn
  }

  /** Gets offsets from the other nodes, where the last messages of an earlier connection may still wait for the disk. */
  fetch(keys: readonly string[], then: () => void): void {
    const { channel } = this.#calls
    let left = keys.length
    const done = (): void => void (--left === 0 && then())
    for (const key of keys) {
      const write = writerOf({ type: 'offsetRequest', key, by: channel.self })
      this.#calls.callAll(channel.nodes(), askMs, write, done)
    }
  }

  /** Handles a call of another node. */
  called(call: OffsetFrame, answer: () => void): void {
    if (call.type === 'offset') {
      if (isLater(call.accepted, this.#offsets.get(call.key))) this.#set(call.key, call.accepted)
      return answer()
    }
    const accepted = this.#offsets.get(call.key)
    if (accepted === undefined) return answer()
    this.#store.whenDurable(this.#store.sync(), () => {
      this.#calls.call(call.by, 0, writerOf({ type: 'offset', key: call.key, accepted }), () => {})
      answer()
    })
  }

  #shareDurable(): void {
    const { durable } = this.#store
    const waiting = this.#pending.findIndex(({ lsn }) => lsn >= durable)
    if (waiting === 0) return
    const offsets = new Map<string, AcceptedOffset>()
    for (const { key, accepted } of this.#pending.splice(0, waiting < 0 ? Infinity : waiting))
      offsets.set(key, accepted)
    for (const [key, accepted] of offsets) {
      const write = writerOf({ type: 'offset', key, accepted })
      for (const node of this.#calls.linked()) this.#calls.call(node, 0, write, () => {})
    }
  }

  #set(key: string, accepted: AcceptedOffset): void {
    this.#offsets.set(key, accepted)
    if (key === this.#lastKey) return
    const own = this.#use(key, accepted.scope)
    if (this.#offsets.size > this.#capacity()) this.#forgetOne(accepted.scope, own.size)
  }

  #use(key: string, scope: string): Set<string> {
    const keys = this.#scopes.get(scope) ?? new Set()
    keys.delete(key)
    this.#scopes.set(scope, keys.add(key))
    this.#lastKey = key
    return keys
  }

  /** Only a scope with at least the average number of offsets loses one. */
  #forgetOne(adding: string, ownOffsets: number): void {
    const average = this.#offsets.size / this.#scopes.size
    let scope = adding
    if (ownOffsets === 1 || ownOffsets < average)
      for (const [other, { size }] of this.#scopes) {
        if (size < average) continue
        scope = other
        break
      }
    const keys = this.#scopes.get(scope)!
    const oldest = keys.values().next().value!
    keys.delete(oldest)
    if (keys.size === 0) this.#scopes.delete(scope)
    this.#offsets.delete(oldest)
  }
}

function isLater(accepted: AcceptedOffset, than: AcceptedOffset | undefined): boolean {
  return (
    than === undefined ||
    (accepted.toMs - than.toMs || accepted.restores - than.restores || accepted.offset - than.offset) > 0
  )
}

const offsetCodec: Codec<AcceptedOffset> = struct({
  offset: varint,
  fromMs: f64,
  toMs: f64,
  restores: varint,
  scope: text,
})
