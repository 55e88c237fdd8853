import type { Message } from '../../message/message.ts'
import { userPropertyOf } from '../../message/user-properties.ts'
import { fingerprint } from '../../platform/fingerprint.ts'
import type { Lsn } from '../../store/port.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { ChannelKind } from '../../cluster-port/channel.ts'
import type { StoredContext } from '../../sessions/stored/stored-messages.ts'
import { convertMessageIds } from '../format-4.ts'
import { NodeCalls, type NodeCallsContext } from '../../cluster-port/node-calls.ts'
import { MovableKeys } from './movable-keys.ts'
import type { BridgeMesh, MeshKey } from './bridge-mesh.ts'
import { ProducerMarks } from './producer-marks.ts'
import { type RecentKey, RecentKeys, type RecentKeysContext } from './recent-keys.ts'
import type { ScopeAliases } from './scopes.ts'

interface DeduplicationContext extends RecentKeysContext, NodeCallsContext, StoredContext {
  readonly mesh: BridgeMesh
  readonly aliases: ScopeAliases
  readonly limits: { readonly deduplicationSeconds: number; readonly deduplicationIds: number }
}

interface PendingId {
  readonly lsn: Lsn
  readonly expirySeconds: number
  readonly scope: string
  readonly shared: (() => void) | undefined
}

const producerId = Buffer.from('producer-id')
const messageId = Buffer.from('message-id')
/** Longest time for which an acknowledgement waits until the other nodes know its id. */
const confirmMs = 1000
const idsPerCall = 1000
const memberKey = 'member'

/**
 * The ids of recent messages. An id is stored atomically with its message, and is not sent to another node before both
 * are durable: the producer's next attempt would be dropped although the message is lost.
 *
 *   message and row of its id ─ synced ─▶ other nodes: ( key (text) · seconds left (f64) )…
 *
 * With -Infinity seconds, the text is the scope (tenant and user) of the following keys. With NaN, it is for `ProducerMarks`, or
 * a list for `BridgeMesh`. Earlier releases take that for a request without a key.
 */
export class Deduplication {
  readonly movable: MovableKeys
  readonly marks: ProducerMarks
  readonly #context: DeduplicationContext
  readonly #known: RecentKeys
  readonly #calls: NodeCalls
  /** Ids whose message is not durable yet, in the order of the log. */
  readonly #pending = new Map<string, PendingId>()

  constructor(context: DeduplicationContext) {
    this.#context = context
    this.#known = new RecentKeys('message-ids', context, () => context.limits.deduplicationIds)
    // A node that is drained or evicted may not have reached all others, so its ids are passed on.
    this.movable = new MovableKeys(['message id', 'message ids'], this.#known, { arrived: (ids) => this.#share(ids) })
    this.#calls = new NodeCalls(ChannelKind.deduplication, context, {
      called: (reader, answer) => this.#receive(reader, () => answer(0)),
      linked: (node) => this.#sendAll(node, this.#known.all(), this.#known.size),
      announced: (_node, key, value) => {
        if (key !== memberKey || value !== 0) return
        for (const node of this.#calls.linked()) this.#sendAll(node, this.#known.all(), this.#known.size)
      },
    })
    this.#calls.channel.announce(memberKey, 1)
    this.marks = new ProducerMarks(context.store, this.#calls, context.limits)
    if (this.#calls.channel.self !== '') context.mesh.share = (keys) => this.#shareMeshKeys(keys)
    context.stored.onRestore('\0dedup/', (sessions) => {
      this.#known.restore()
      convertMessageIds(sessions, context, this.#known)
    })
    context.store.onProgress(() => {
      if (this.#pending.size > 0) this.#shareDurable()
    })
  }

  /**
   * Undefined: the message is not deduplicated.
   * @param scopeOf gives the tenant and user of the producer
   */
  keyOf<T>({ properties, qos }: Message, producer: T, scopeOf: (producer: T) => string): string | undefined {
    if (this.#context.limits.deduplicationSeconds === 0 || qos === 0) return undefined
    const id = userPropertyOf(properties, messageId)
    const name = id && userPropertyOf(properties, producerId)
    if (!name) return undefined
    const scope = scopeOf(producer)
    // MQTT forbids U+0000 in texts.
    const rest = `\0${name}\0${id}`
    for (const alias of this.#context.aliases.of(scope)) {
      const key = fingerprint(alias + rest)
      if (this.original(key) !== undefined) return key
    }
    return fingerprint(scope + rest)
  }

  /** The lsn that must be durable before a duplicate is acknowledged. Undefined: the id is new. */
  original(key: string): Lsn | undefined {
    return this.#pending.get(key)?.lsn ?? (this.#known.includes(key) ? 0 : undefined)
  }

  /**
   * Remembers a new id.
   * @param publish records the message, to be synced, and returns the lsn; 0: it needs no record
   * @param shared called when the message is durable and the reachable nodes know the id
   */
  remember(key: string, scope: string, publish: () => Lsn, shared?: () => void): Lsn {
    const { store, limits } = this.#context
    const expirySeconds = Math.ceil(this.#known.nowSeconds) + limits.deduplicationSeconds
    const lsn = store.atomically(() => {
      this.#known.add(key, expirySeconds, scope)
      return publish() || store.sync()
    })
    this.movable.added([key, expirySeconds, scope])
    this.#pending.set(key, { lsn, expirySeconds, scope, shared })
    if (lsn < store.durable) this.#shareDurable()
    return lsn
  }

  #shareDurable(): void {
    const { durable } = this.#context.store
    const ids: RecentKey[] = []
    const waiting: (() => void)[] = []
    for (const [key, { lsn, expirySeconds, scope, shared }] of this.#pending) {
      if (lsn >= durable) break
      this.#pending.delete(key)
      ids.push([key, expirySeconds, scope])
      if (shared) waiting.push(shared)
    }
    this.#share(ids, () => waiting.forEach((shared) => shared()))
  }

  #share(ids: readonly RecentKey[], then = (): void => {}): void {
    if (ids.length > 0) this.#calls.tellAll(confirmMs, (writer) => this.#write(writer, ids), then)
  }

  #shareMeshKeys(keys: readonly MeshKey[]): void {
    const text = JSON.stringify(keys)
    const write = (writer: RecordWriter): void => (writer.text(text), writer.f64(Number.NaN))
    for (const node of this.#calls.linked()) this.#calls.call(node, 0, write, () => {})
  }

  /** Sends the ids that a node may have missed, each part after its answer to the one before. */
  #sendAll(node: string, all: Iterator<RecentKey, unknown>, left: number): void {
    const ids: RecentKey[] = []
    while (ids.length < Math.min(left, idsPerCall)) {
      const next = all.next()
      if (next.done) break
      // `#shareDurable` sends the others later.
      if (!this.#pending.has(next.value[0])) ids.push(next.value)
    }
    if (ids.length === 0) return
    const write = (writer: RecordWriter): void => this.#write(writer, ids)
    this.#calls.call(node, Infinity, write, (code) => {
      if (code !== undefined) this.#sendAll(node, all, left - ids.length)
    })
  }

  /** Times are relative, because the clocks of nodes differ. */
  #write(writer: RecordWriter, ids: readonly RecentKey[]): void {
    const { nowSeconds } = this.#known
    for (const [at, [key, expirySeconds, scope]] of ids.entries()) {
      if (scope !== ids[at - 1]?.[2]) {
        writer.text(scope)
        writer.f64(-Infinity)
      }
      writer.text(key)
      writer.f64(expirySeconds - nowSeconds)
    }
  }

  #receive(reader: RecordReader, answer: () => void): void {
    const { nowSeconds } = this.#known
    for (let scope = ''; reader.left > 0;) {
      const key = reader.text()
      const seconds = Math.min(reader.f64(), this.#context.limits.deduplicationSeconds)
      if (Number.isNaN(seconds) && !key.startsWith('[')) return this.marks.called(key, answer)
      if (Number.isNaN(seconds)) this.#context.mesh.learn(JSON.parse(key) as MeshKey[])
      else if (seconds === -Infinity) scope = key
      else if (seconds > 0 && !this.#known.includes(key)) this.#known.add(key, nowSeconds + seconds, scope)
    }
    answer()
  }
}
