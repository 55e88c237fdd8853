import type { BrokerServices } from '../clients/broker-services.ts'
import type { Message } from '../base/message/message.ts'
import { topicMatches } from '../base/message/topic.ts'
import type { Channel } from '../coordination/port/channel.ts'
import { FilterIndex } from '../routing/filter-index.ts'
import { filtersOf } from './address.ts'
import type { HostedDestination } from './hosted-destination.ts'
import type { Part } from './life/codec.ts'
import type { FormerFilter } from './tables.ts'

/** From when to when messages of a node have entered through a former filter. Unix times. */
export interface LateArrival {
  readonly filter: string
  readonly node: string
  readonly fromMs: number
  readonly toMs: number
}

/** After this time another attempt begins, because a link may have ended. */
const attemptMs = 1000

/**
 * Other nodes acknowledge messages for the filters that they know, and may send them much later. So a filter that a destination has
 * given up still applies to the messages of each other node, until that knows of the change and has sent what it had queued.
 */
export class FormerFilters {
  /** For the address of a buffer: the source from which its output takes new messages, if that is on this node. */
  sourceInUse = (_address: string): HostedDestination | undefined => undefined
  /** The destinations of this node that have former filters. */
  readonly #holders: FilterIndex<HostedDestination, HostedDestination>
  readonly #arrivals = new WeakMap<HostedDestination, Map<string, LateArrival>>()
  readonly #channel: Channel
  readonly #parts: Pick<BrokerServices, 'cluster' | 'clock'>
  #attemptEndMs = 0

  constructor(channel: Channel, parts: Pick<BrokerServices, 'cluster' | 'clock' | 'tree'>) {
    this.#holders = new FilterIndex(parts.tree.hashKey)
    this.#channel = channel
    this.#parts = parts
  }

  /** The former filters that a destination has when its subscriptions change to `current`. */
  after(address: string, { state, life }: Part, current: readonly string[]): readonly FormerFilter[] | undefined {
    if (this.#parts.cluster.alone || !life.allows('subscribe')) return state.formerFilters
    const before = filtersOf(address, state.definition).map((filter) => ({ filter, done: [] }))
    const former = [...(state.formerFilters ?? []), ...before].filter(({ filter }) => !current.includes(filter))
    return former.length > 0 ? former : undefined
  }

  /** Call it after each change of a destination's state. */
  changed(hosted: HostedDestination): void {
    const filters = hosted.state.formerFilters?.map(({ filter }) => filter)
    if (filters === undefined) return this.forget(hosted)
    const isKnown = this.#holders.get(hosted) !== undefined
    this.#holders.set(hosted, hosted, filters)
    if (isKnown) return
    this.#arrivals.delete(hosted)
    this.#attemptEndMs = 0
    this.#parts.clock.endOfTurn(() => this.tick())
  }

  /** Call it when a destination is deleted. */
  forget(hosted: HostedDestination): void {
    this.#holders.delete(hosted)
  }

  /**
   * Gives a forwarded message to the destinations that take it only by a former filter.
   * @param awaited as in `ForwardedMessage`
   * @returns true when the message was added to the store's record
   */
  deliver(message: Message, awaited: boolean | undefined): boolean {
    if (this.#holders.size === 0) return false
    let isRecorded = false
    for (const { value: hosted } of this.#holders.matching(message.topic)) {
      const { address, definition } = hosted.destination
      if (awaited === (definition.kind === 'queue')) continue
      const filter = formerMatch(hosted, message)
      if (filter === undefined || isSubscribed(hosted, message)) continue
      const source = this.sourceInUse(address) ?? hosted
      if (source === hosted) this.#recordArrival(hosted, filter, message.firstNode!)
      else if (isSubscribed(source, message) || formerMatch(source, message) !== undefined) continue
      if (hosted.deliver(message)) isRecorded = true
    }
    return isRecorded
  }

  /** Since its former filters last began, or since the start. */
  arrivalsOf(hosted: HostedDestination): LateArrival[] {
    return [...(this.#arrivals.get(hosted)?.values() ?? [])]
  }

  tick(): void {
    if (this.#holders.size === 0 || !this.#parts.cluster.ready || this.#parts.clock.now() < this.#attemptEndMs) return
    this.#attemptEndMs = this.#parts.clock.now() + attemptMs
    const asked = new Set([...this.#holders.keys()].flatMap(({ state }) => state.formerFilters!))
    const informed = this.#reachable()
    if ([...asked].every(({ done }) => informed.every((node) => done.includes(node)))) return this.#end(asked, [])
    this.#channel.whenKnown((isKnown) => {
      const nodes = this.#reachable().filter((node) => informed.includes(node))
      if (isKnown) this.#channel.whenForwarded(() => this.#end(asked, nodes))
    })
  }

  #end(asked: ReadonlySet<FormerFilter>, nodes: readonly string[]): void {
    const members = this.#channel.members()
    for (const hosted of this.#holders.keys()) {
      const before = hosted.state.formerFilters!
      const left = before
        .map((one) => (asked.has(one) ? { ...one, done: [...new Set([...one.done, ...nodes])] } : one))
        .filter(({ done }) => members.some(({ node }) => !done.includes(node)))
      if (JSON.stringify(left) !== JSON.stringify(before))
        hosted.update({ formerFilters: left.length > 0 ? left : undefined })
    }
  }

  #reachable(): string[] {
    return this.#channel.members().flatMap(({ node, isReachable }) => (isReachable ? [node] : []))
  }

  #recordArrival(hosted: HostedDestination, filter: string, node: string): void {
    const arrivals = this.#arrivals.get(hosted) ?? new Map<string, LateArrival>()
    const key = `${node}\0${filter}`
    const toMs = Math.floor(this.#parts.clock.wall())
    this.#arrivals.set(hosted, arrivals.set(key, { filter, node, fromMs: arrivals.get(key)?.fromMs ?? toMs, toMs }))
  }
}

function formerMatch({ state }: HostedDestination, { firstNode, topic }: Message): string | undefined {
  return state.formerFilters?.find(({ filter, done }) => !done.includes(firstNode!) && topicMatches(filter, topic.name))
    ?.filter
}

function isSubscribed({ subscriptions }: HostedDestination, { topic }: Message): boolean {
  for (const filter of subscriptions.keys()) if (topicMatches(filter, topic.name)) return true
  return false
}
