import type { Lsn, Store } from '../../store/port.ts'
import type { Codec, Table } from '../../store/tables/table.ts'
import type { RecordWriter } from '../../store/records/codec.ts'
import type { NodeCalls } from '../../cluster-port/node-calls.ts'

/** How far the messages of one producer were accepted. */
interface Mark {
  readonly offset: number
  /** The range of their times. After a restore from a backup, the producer has messages of other times at the same offsets. */
  readonly fromMs: number
  readonly toMs: number
  /** How often the offset has gone back for that reason. */
  readonly restores: number
  /** Tenant and user. */
  readonly scope: string
}

interface ProducerPosition {
  readonly offset: number
  readonly atMs: number
}

/** A mark for another node, or a request for one. */
type MarkCall = { readonly key: string; readonly mark: Mark } | { readonly key: string; readonly by: string }

const maxMarks = 100_000
/** Longest time for which the first message of a connection waits for the marks of other nodes. */
const askMs = 2000

/**
 * One mark for each producer that numbers its messages. It is stored atomically with each message, and sent to other nodes when both
 * are durable. A mark that is missing or behind causes repeats, but no loss.
 */
export class ProducerMarks {
  readonly #store: Store
  readonly #calls: NodeCalls
  readonly #marks: Table<Mark>
  readonly #capacity: () => number
  /** The keys of each scope, the least recently used first. */
  readonly #scopes = new Map<string, Set<string>>()
  #lastKey = ''
  /** Marks that other nodes will get, in the order of the log. */
  readonly #pending: { readonly key: string; readonly mark: Mark; readonly lsn: Lsn }[] = []

  constructor(store: Store, calls: NodeCalls, limits: { readonly deduplicationIds: number }) {
    this.#store = store
    this.#calls = calls
    this.#capacity = () => Math.min(maxMarks, limits.deduplicationIds)
    this.#marks = store.table('producer-marks', markCodec)
    for (const [key, { scope }] of [...this.#marks].sort((a, b) => a[1].toMs - b[1].toMs)) this.#use(key, scope)
    store.onProgress(() => {
      if (this.#pending.length > 0) this.#shareDurable()
    })
  }

  covers(keys: readonly string[], { offset, atMs }: ProducerPosition): boolean {
    for (const key of keys) {
      const mark = this.#marks.get(key)
      if (mark !== undefined && offset <= mark.offset && atMs >= mark.fromMs && atMs <= mark.toMs) return true
    }
    return false
  }

  /** @param publish records the message, to be synced, and returns the lsn; 0: it needs no record */
  advance(key: string, scope: string, { offset, atMs }: ProducerPosition, publish: () => Lsn): Lsn {
    const store = this.#store
    const before = this.#marks.get(key) ?? { offset: -1, fromMs: atMs, toMs: atMs, restores: 0 }
    const restores = before.restores + (offset <= before.offset ? 1 : 0)
    const mark = { offset, fromMs: Math.min(before.fromMs, atMs), toMs: Math.max(before.toMs, atMs), restores, scope }
    const lsn = store.atomically(() => {
      this.#set(key, mark)
      return publish() || store.sync()
    })
    if (this.#calls.channel.self === '') return lsn
    this.#pending.push({ key, mark, lsn })
    if (lsn < store.durable) this.#shareDurable()
    return lsn
  }

  /** Gets marks from the other nodes, where the last messages of an earlier connection may still wait for the disk. */
  fetch(keys: readonly string[], then: () => void): void {
    const { channel } = this.#calls
    let left = keys.length
    const done = (): void => void (--left === 0 && then())
    for (const key of keys) this.#calls.callAll(channel.nodes(), askMs, writerOf({ key, by: channel.self }), done)
  }

  /** Handles a call of another node. */
  called(text: string, answer: () => void): void {
    const call = JSON.parse(text) as MarkCall
    if ('mark' in call) {
      if (isLater(call.mark, this.#marks.get(call.key))) this.#set(call.key, call.mark)
      return answer()
    }
    const mark = this.#marks.get(call.key)
    if (mark === undefined) return answer()
    this.#store.whenDurable(this.#store.sync(), () => {
      this.#calls.call(call.by, 0, writerOf({ key: call.key, mark }), () => {})
      answer()
    })
  }

  #shareDurable(): void {
    const { durable } = this.#store
    const waiting = this.#pending.findIndex(({ lsn }) => lsn >= durable)
    if (waiting === 0) return
    const marks = new Map<string, Mark>()
    for (const { key, mark } of this.#pending.splice(0, waiting < 0 ? Infinity : waiting)) marks.set(key, mark)
    for (const [key, mark] of marks) {
      const write = writerOf({ key, mark })
      for (const node of this.#calls.linked()) this.#calls.call(node, 0, write, () => {})
    }
  }

  #set(key: string, mark: Mark): void {
    this.#marks.set(key, mark)
    if (key === this.#lastKey) return
    const own = this.#use(key, mark.scope)
    if (this.#marks.size > this.#capacity()) this.#forgetOne(mark.scope, own.size)
  }

  #use(key: string, scope: string): Set<string> {
    const keys = this.#scopes.get(scope) ?? new Set()
    keys.delete(key)
    this.#scopes.set(scope, keys.add(key))
    this.#lastKey = key
    return keys
  }

  /** Only a scope with at least the average number of marks loses one. */
  #forgetOne(adding: string, ownMarks: number): void {
    const average = this.#marks.size / this.#scopes.size
    let scope = adding
    if (ownMarks === 1 || ownMarks < average)
      for (const [other, { size }] of this.#scopes) {
        if (size < average) continue
        scope = other
        break
      }
    const keys = this.#scopes.get(scope)!
    const oldest = keys.values().next().value!
    keys.delete(oldest)
    if (keys.size === 0) this.#scopes.delete(scope)
    this.#marks.delete(oldest)
  }
}

function isLater(mark: Mark, than: Mark | undefined): boolean {
  return than === undefined || (mark.toMs - than.toMs || mark.restores - than.restores || mark.offset - than.offset) > 0
}

/** It has the form of a message id with NaN seconds, which earlier releases ignore. */
function writerOf(call: MarkCall): (writer: RecordWriter) => void {
  const text = JSON.stringify(call)
  return (writer) => {
    writer.text(text)
    writer.f64(Number.NaN)
  }
}

const markCodec: Codec<Mark> = {
  write(writer, { offset, fromMs, toMs, restores, scope }) {
    writer.varint(offset)
    writer.f64(fromMs)
    writer.f64(toMs)
    writer.varint(restores)
    writer.text(scope)
  },
  read: (reader) => ({
    offset: reader.varint(),
    fromMs: reader.f64(),
    toMs: reader.f64(),
    restores: reader.varint(),
    scope: reader.text(),
  }),
}
