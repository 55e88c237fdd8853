import type { Message } from '../../../base/message/message.ts'
import { userPropertyOf } from '../../../base/message/user-properties.ts'
import { fingerprint } from '../../../base/platform/fingerprint.ts'
import type { Lsn } from '../../../store/port.ts'
import { ChannelKind } from '../../../coordination/port/channel.ts'
import type { StoredContext } from '../../../sessions/stored/stored-messages.ts'
import { convertMessageIds } from '../older-formats/message-ids-and-transactions.ts'
import { NodeCalls, type NodeCallsContext, type WriteCall } from '../../../coordination/port/node-calls.ts'
import { MovableKeys } from './movable-keys.ts'
import type { BridgeMesh, MeshKey } from './bridge-mesh.ts'
import { type DeduplicationFrame, readFrame, type SharedId, writerOf } from './frames.ts'
import { ProducerOffsets } from './producer-offsets.ts'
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
 */
export class Deduplication {
  readonly movable: MovableKeys
  readonly offsets: ProducerOffsets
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
      called: (reader, answer) => this.#receive(readFrame(reader), () => answer(0)),
      linked: (node) => this.#sendAll(node, this.#known.all(), this.#known.size),
      announced: (_node, key, value) => {
        if (key !== memberKey || value !== 0) return
        for (const node of this.#calls.linked()) this.#sendAll(node, this.#known.all(), this.#known.size)
      },
    })
    this.#calls.channel.announce(memberKey, 1)
    this.offsets = new ProducerOffsets(context.store, this.#calls, context.limits)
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
    else store.requestSync(lsn)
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
    if (ids.length > 0) this.#calls.tellAll(confirmMs, this.#writerOfIds(ids), then)
  }

  #shareMeshKeys(keys: readonly MeshKey[]): void {
    const write = writerOf({ type: 'meshKeys', keys })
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
    this.#calls.call(node, Infinity, this.#writerOfIds(ids), (code) => {
      if (code !== undefined) this.#sendAll(node, all, left - ids.length)
    })
  }

  #writerOfIds(keys: readonly RecentKey[]): WriteCall {
    const { nowSeconds } = this.#known
    const ids = keys.map(([key, expirySeconds, scope]): SharedId => [key, expirySeconds - nowSeconds, scope])
    return writerOf({ type: 'messageIds', ids })
  }

  #receive(frame: DeduplicationFrame, answer: () => void): void {
    switch (frame.type) {
      case 'offset':
      case 'offsetRequest':
        return this.offsets.called(frame, answer)
      case 'meshKeys':
        this.#context.mesh.learn(frame.keys)
        break
      case 'messageIds':
        this.#learn(frame.ids)
    }
    answer()
  }

  #learn(ids: readonly SharedId[]): void {
    const { nowSeconds } = this.#known
    for (const [key, secondsLeft, scope] of ids) {
      const seconds = Math.min(secondsLeft, this.#context.limits.deduplicationSeconds)
      if (seconds > 0 && !this.#known.includes(key)) this.#known.add(key, nowSeconds + seconds, scope)
    }
  }
}
