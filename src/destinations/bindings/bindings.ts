import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { type JsonCall, NodeCalls, servingJson } from '../../coordination/port/node-calls.ts'
import {
  boolean,
  object,
  objectWith,
  oneOf,
  optional,
  string,
  tuple,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { Message } from '../../base/message/message.ts'
import { replicaUnreachable, whyFull } from '../../store/port.ts'
import { unlessOutage } from '../../store/replica-outage.ts'
import type { Table } from '../../store/tables/table.ts'
import { prefixOfAddress, topicOfAddress } from '../address.ts'
import type { DestinationParts } from '../context.ts'
import type { Destinations } from '../destinations.ts'
import { Fullness } from '../full-queues.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { announcedJson } from '../shapes.ts'
import { addressOfKey } from '../tables.ts'
import { BindingIndex } from './binding-index.ts'
import { bindingShape, type ExchangeBinding, hashType } from './binding.ts'
import { DottedTopics } from './dotted-topics.ts'
import { type ExchangeLink, ExchangeTable } from './exchange-table.ts'
import { FullTemporaryQueues, keyOfFullQueue } from './full-temporary-queues.ts'
import { type BindingContext, isRefusable } from './queue-bindings.ts'

export type BindingChange = TypeOf<typeof changeShape>
const changeShape = objectWith({
  address: string,
  binding: bindingShape,
  isRemoval: boolean,
  /** The client may not receive all that the binding brings. */
  hasHiddenTopics: boolean,
  /** The client is not known to have the permission to publish to the destination. */
  isOfReader: optional(boolean),
  /** The client may not create the binding, so it must exist. */
  isRepetition: optional(boolean),
})

const outcomes = ['done', 'elsewhere', 'locked', 'revealing', 'foreign', 'absent', 'outage', 'refused'] as const

export type BindingResult = TypeOf<typeof resultShape>
const resultShape = objectWith({
  /**
   * `elsewhere`: this node does not have the queue, is moving it, or has not reached the other nodes yet.
   * `revealing`: the dead-letter exchange of the queue would pass on hidden topics.
   * `foreign`: the stream belongs to somebody else, so the client needs the permission to publish to it.
   * `absent`: the binding of a repetition does not exist.
   */
  outcome: oneOf(...outcomes),
  why: optional(string),
})

/** Without a change, the node answers when the exchanges that it has got are in effect. */
export const bindingCall: JsonCall<{ readonly change?: BindingChange | undefined }, BindingResult> = {
  request: object({ change: optional(changeShape) }),
  response: resultShape,
}

const outage: BindingResult = { outcome: 'outage', why: replicaUnreachable.message }

type BoundDestinations = Pick<Destinations, 'hosted' | 'directory' | 'moves' | 'whenEffective'>

/** What a node announces for each binding of its queues. */
const announcement = tuple<[address: string, binding: ExchangeBinding]>(string, bindingShape)

/**
 * The exchanges of AMQP and their bindings. A binding belongs to its queue, whose node announces it, so each node knows which
 * queues take a message. All nodes do this, also those without an AMQP listener, because they can get a queue in a move.
 */
export class Bindings {
  readonly exchanges: ExchangeTable
  readonly index: BindingIndex
  readonly dotted: DottedTopics
  readonly calls: NodeCalls
  readonly context: BindingContext
  readonly #parts: DestinationParts
  readonly #destinations: BoundDestinations
  /** For the bindings of temporary queues, and their `Fullness`. */
  readonly #temporary: Channel
  readonly #fullTemporary: FullTemporaryQueues
  /** The destinations of this node that have bindings, including those that are arriving. By address. */
  readonly #bound = new Map<string, HostedDestination>()

  constructor(parts: DestinationParts, destinations: BoundDestinations) {
    this.#parts = parts
    this.#destinations = destinations
    this.index = new BindingIndex(parts.topics, parts.tree.hashKey)
    this.dotted = new DottedTopics(parts, (address) => destinations.hosted.get(address))
    this.exchanges = new ExchangeTable(parts)
    const announced = (node: string, key: string, value: number): void => {
      const fields = announcedJson(announcement, key)
      if (fields) this.#record(node, ...fields, value !== 0)
    }
    this.calls = new NodeCalls(ChannelKind.bindings, parts, {
      called: servingJson(bindingCall, ({ change }, answer, from) =>
        change ? this.#change(change, from, answer) : this.#whenEffective(undefined, answer),
      ),
      announced,
    })
    const isLinked = (node: string): boolean =>
      node === this.calls.channel.self || this.calls.channel.wireVersion(node) !== 0
    const full = (this.#fullTemporary = new FullTemporaryQueues(parts.fullQueues, isLinked))
    this.#temporary = parts.cluster.channel(ChannelKind.temporaryBindings, {
      linked: (node) => full.linkChanged(node, true),
      unlinked: (node) => full.linkChanged(node, false),
      announced(node, key, value) {
        announced(node, key, value)
        full.announced(node, key, value)
      },
    })
    const counts = parts.sessions.quotas.unlisted('bindings', () => Infinity)
    this.context = { parts, index: this.index, counts, changed: (...change) => this.#changedHere(...change) }
    this.exchanges.follow({
      deleted: (prefix, name) => this.#exchangeDeleted(prefix, name),
      linkChanged: (key, prefix, link) => this.#linkChanged(key, prefix, link),
    })
    parts.fullQueues.boundTo = (message) => this.#fullQueueFor(message)
  }

  /** Gives the destinations their stored bindings after a start. */
  restore(rows: Table<ExchangeBinding>, restored: ReadonlyMap<string, HostedDestination | undefined>): void {
    for (const [key, binding] of [...rows]) {
      const hosted = restored.get(addressOfKey(key))
      if (hosted === undefined || this.#hasEnded(prefixOfAddress(addressOfKey(key)), binding)) rows.delete(key)
      else hosted.bindings.add(binding)
    }
  }

  /** Gives an arriving destination the bindings that it has on its old node. */
  adopt(hosted: HostedDestination, bindings: readonly ExchangeBinding[]): void {
    const prefix = prefixOfAddress(hosted.destination.address)
    for (const binding of bindings) if (!this.#hasEnded(prefix, binding)) hosted.bindings.add(binding)
  }

  /** Tells all nodes the `Fullness` of a temporary queue of this one. */
  publishFull(topic: string, fullness: number): void {
    const key = keyOfFullQueue(topic)
    this.#temporary.announce(key, fullness)
    this.#fullTemporary.announced(this.#temporary.self, key, fullness)
  }

  deleteExchange(prefix: string, name: string): void {
    const sources = Array.from(this.index.into(prefix, name).values(), ({ binding }) => binding.exchange)
    this.exchanges.delete(prefix, name)
    for (const source of sources) this.unbound(prefix, source)
  }

  /** The bindings of a temporary queue are still known when it has ended with its node, and do not count. */
  isUsed(prefix: string, name: string): boolean {
    for (const { address } of this.index.from(prefix, name).values())
      if (address === undefined || this.#destinations.directory.has(address)) return true
    return false
  }

  /** Call it when this node has ended a binding of the exchange. */
  unbound(prefix: string, name: string): void {
    const exchange = this.exchanges.find(prefix, name)
    if (exchange?.isAutoDelete !== true) return
    const deleteIfUnused = (): void => {
      if (this.exchanges.find(prefix, name) === exchange && !this.isUsed(prefix, name))
        this.deleteExchange(prefix, name)
    }
    // A node that is starting does not know the bindings of the others.
    this.#parts.cluster.whenReady(() => {
      deleteIfUnused()
      // Another node may be ending the only other binding.
      this.calls.channel.whenKnown(deleteIfUnused)
    })
  }

  #change(change: BindingChange, from: string, answer: (result: BindingResult) => void, isFlushed = false): void {
    const { address, binding, isRemoval } = change
    const { channel } = this.calls
    const { store, cluster } = this.#parts
    const hosted = this.#destinations.hosted.get(address)
    if (hosted === undefined || this.#destinations.moves.isOffered(address) || !cluster.ready)
      return answer({ outcome: 'elsewhere' })
    const { bindings, state } = hosted
    if (state.definition.kind === 'buffer' || (state.definition.declared?.isExclusive && from !== channel.self))
      return answer({ outcome: 'locked' })
    if (state.definition.partitions !== undefined && !isRemoval && !bindings.has(binding))
      return answer({ outcome: 'refused', why: 'it has partitions, so only the operator can give it filters' })
    if (bindings.has(binding) !== isRemoval || this.#hasEnded(prefixOfAddress(address), binding))
      return bindings.unconfirmed === 0 ? answer({ outcome: 'done' }) : this.#whenEffective(hosted, answer)
    if (change.isRepetition) return answer({ outcome: 'absent' })
    if (change.hasHiddenTopics && state.definition.kind === 'queue' && state.definition.deadLetterExchange)
      return answer({ outcome: 'revealing' })
    if (change.isOfReader && isForeignStream(hosted, change)) return answer({ outcome: 'foreign' })
    // Messages that other nodes have accepted for the binding must arrive before it ends.
    if (isRemoval && !isFlushed) return channel.whenForwarded(() => this.#change(change, from, answer, true))
    if (!isRemoval && !hosted.isTemporary && store.replica?.refuses) return answer(outage)
    const why = isRemoval ? undefined : store.full && !hosted.isTemporary ? whyFull(store) : bindings.refusal(binding)
    if (why !== undefined) return answer({ outcome: 'refused', why })
    if (isRemoval) bindings.remove(binding)
    else bindings.add(binding)
    bindings.unconfirmed++
    this.#whenEffective(hosted, (result) => {
      bindings.unconfirmed--
      answer(result)
    })
  }

  #whenEffective(hosted: HostedDestination | undefined, answer: (result: BindingResult) => void): void {
    const giveUp = (): void => answer(outage)
    const done = unlessOutage(this.#parts.store, () => answer({ outcome: 'done' }), giveUp)
    this.#destinations.whenEffective(hosted, done)
  }

  #changedHere(hosted: HostedDestination, binding: ExchangeBinding, isPresent: boolean): void {
    const channel = hosted.isTemporary ? this.#temporary : this.calls.channel
    const { address } = hosted.destination
    if (hosted.bindings.size > 0) this.#bound.set(address, hosted)
    else this.#bound.delete(address)
    channel.announce(JSON.stringify([address, binding]), isPresent ? 1 : 0)
    this.#record(channel.self, address, binding, isPresent)
    if (!isPresent && !this.#hasEnded(prefixOfAddress(address), binding))
      this.unbound(prefixOfAddress(address), binding.exchange)
  }

  #record(node: string, address: string, binding: ExchangeBinding, isPresent: boolean): void {
    const key = JSON.stringify([node, address, binding])
    const prefix = prefixOfAddress(address)
    this.#parts.furtherCopies.hasIndirectRoutes ||= binding.type === hashType
    if (isPresent && !this.#hasEnded(prefix, binding)) this.index.add(key, { prefix, binding, node, address })
    else this.index.remove(key)
  }

  #exchangeDeleted(prefix: string, name: string): void {
    for (const [key, known] of [...this.index.from(prefix, name), ...this.index.into(prefix, name)]) {
      if (known.address === undefined) {
        if (this.#hasLinkEnded(prefix, known.binding)) this.exchanges.removeEnded(key)
      } else if (!this.#hasEnded(prefix, known.binding)) continue
      else if (known.node === this.calls.channel.self) this.#bound.get(known.address)?.bindings.remove(known.binding)
      else this.index.remove(key)
    }
  }

  #linkChanged(key: string, prefix: string, link: ExchangeLink | undefined): void {
    if (link && this.#hasLinkEnded(prefix, link)) return this.exchanges.removeEnded(key)
    const before = this.index.remove(key)
    this.#parts.furtherCopies.hasIndirectRoutes ||= link !== undefined
    if (link) this.index.add(key, { prefix, binding: link })
    const destination = link?.destination ?? (before?.address === undefined ? before?.binding.destination : undefined)
    if (destination === undefined) return
    const followed = new Set<string>()
    for (const { node, address, binding } of this.index.queuesBehind(prefix, destination)) {
      const pair = `${address} ${binding.exchange}`
      if (node !== this.calls.channel.self || followed.has(pair)) continue
      followed.add(pair)
      this.#bound.get(address)?.bindings.linksChanged(binding.exchange)
    }
  }

  #hasEnded(prefix: string, { exchange, declaredMs }: ExchangeBinding): boolean {
    return this.exchanges.hasEnded(prefix, exchange, declaredMs)
  }

  #hasLinkEnded(prefix: string, link: ExchangeLink): boolean {
    return this.#hasEnded(prefix, link) || this.exchanges.hasEnded(prefix, link.destination, link.destinationDeclaredMs)
  }

  #fullQueueFor(message: Message): string | undefined {
    const { origin } = message
    if (this.index.size === 0 || !isRefusable(message.topic)) return undefined
    for (const address of this.index.addressesFor(message)) {
      const topic = topicOfAddress(address)
      if (this.#parts.fullQueues.fullnessOf(topic) === Fullness.none || origin.partitioned.includes(address)) continue
      // A stuck temporary queue must not stop the other queues, and only AMQP and STOMP have `skipFullQueues`.
      if (origin.amqp?.properties !== undefined || this.#destinations.directory.temporary.nodesOf(address).length === 0)
        return topic
    }
    return undefined
  }
}

/** An imported stream is its own owner. The import lets its consumers bind without `publish`, so each can also remove its own bindings. */
function isForeignStream(
  { state, destination, bindings }: HostedDestination,
  { binding, isRemoval }: BindingChange,
): boolean {
  if (state.definition.kind !== 'stream' || state.owner === binding.owner) return false
  const isImported = state.owner === destination.address
  return !isImported || (isRemoval && bindings.ownerOf(binding) !== binding.owner)
}
