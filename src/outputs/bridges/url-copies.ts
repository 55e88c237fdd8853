import type { SinkContext } from '../definition.ts'
import type { OutputState } from '../states.ts'
import { payloadChecksum } from './retained-memory.ts'
import { type BridgeSettings, isTwoWay } from './settings.ts'
import { BridgeKey, type CopyBasis } from './state.ts'
import { TopicBudget } from './topic-budget.ts'

/** The checksums of a URL and of the payload there. */
type UrlCopy = readonly [url: number, payload: number]

/** In place of a checksum. A topic of `out` needs none, so its updates write nothing. */
const Payload = { none: -1, any: -2 } as const
const rowCount = 1024

/**
 * The retained messages that a bridge with several URLs has last exchanged with each. The URLs may be separate brokers, and then each
 * misses the changes that pass while another one is in use. All topics are local ones.
 */
export class UrlCopies {
  readonly #settings: BridgeSettings
  readonly #state: OutputState
  readonly #budget: TopicBudget
  /** By row of the state, and by topic. The first copy is the newest. */
  readonly #rows = new Map<number, Map<string, readonly UrlCopy[]>>()
  readonly #changedRows = new Set<number>()
  /** The last URL of the run before, and that of the last connection. */
  readonly #startUrl: number
  #url: number

  constructor(settings: BridgeSettings, context: SinkContext) {
    const { state } = context.buffer!
    this.#settings = settings
    this.#state = state
    this.#budget = new TopicBudget(context, 'its other URLs can miss changes to retained messages')
    this.#url = this.#startUrl = textChecksum(state.get<CopyBasis>(BridgeKey.copyBasis)?.url ?? settings.urls[0]!)
    const urls = settings.urls.map(textChecksum)
    for (const [row, topics] of state.under<[string, UrlCopy[]][]>(BridgeKey.copies)) {
      this.#rows.set(Number(row), new Map(topics))
      for (const [topic] of topics) this.#budget.take(topic)
      for (const [topic, copies] of topics)
        this.#set(
          topic,
          copies.filter(([url], at) => at === 0 || urls.includes(url)),
        )
    }
  }

  connected(url: string): void {
    this.#url = textChecksum(url)
  }

  /** The connected broker has this retained message, or none if it is empty. */
  exchanged(topic: string, payload: Uint8Array): void {
    if (this.#settings.urls.length > 1 || this.#of(topic).length > 0)
      this.#set(topic, [[this.#url, this.#sumOf(topic, payload)], ...this.#elsewhere(topic)])
  }

  /** A local message at the start. It may have passed without a record. */
  existing(topic: string, payload: Uint8Array): void {
    if (this.#settings.urls.length > 1 && this.#of(topic).length === 0)
      this.#set(topic, [[this.#startUrl, this.#sumOf(topic, payload)]])
  }

  /** What the connected broker has missed, if it still has the message that it had when the bridge left it. */
  missed(topic: string, payload: Uint8Array): 'deletion' | 'update' | undefined {
    const [newest, ...older] = this.#of(topic)
    const own = older.find(([url]) => url === this.#url)?.[1]
    if (own === undefined || own === newest![1] || own !== this.#sumOf(topic, payload)) return undefined
    return newest![1] === Payload.none ? 'deletion' : 'update'
  }

  *topics(): Generator<string> {
    for (const topics of this.#rows.values()) yield* topics.keys()
  }

  isThere(topic: string): boolean {
    return this.#of(topic).some(([url, payload]) => url === this.#url && payload !== Payload.none)
  }

  /** Drops what is known of the connected broker. */
  forget(topic: string): void {
    if (this.isThere(topic)) this.#set(topic, this.#elsewhere(topic))
  }

  save(): void {
    for (const row of this.#changedRows) {
      const topics = [...this.#rows.get(row)!]
      this.#state.set(BridgeKey.copies + row, topics.length === 0 ? undefined : topics)
    }
    this.#changedRows.clear()
  }

  #sumOf(topic: string, payload: Uint8Array): number {
    if (payload.length === 0) return Payload.none
    return isTwoWay(this.#settings, topic) ? payloadChecksum(payload) >>> 0 : Payload.any
  }

  #of(topic: string): readonly UrlCopy[] {
    return this.#rows.size === 0 ? [] : (this.#rows.get(textChecksum(topic) % rowCount)?.get(topic) ?? [])
  }

  #elsewhere(topic: string): UrlCopy[] {
    return this.#of(topic).filter(([url]) => url !== this.#url)
  }

  #set(topic: string, copies: readonly UrlCopy[]): void {
    if (String(copies) === String(this.#of(topic))) return
    const row = textChecksum(topic) % rowCount
    const topics = this.#rows.get(row) ?? new Map<string, readonly UrlCopy[]>()
    if (copies.every(([, payload]) => payload === Payload.none)) {
      if (topics.delete(topic)) this.#budget.release(topic)
    } else if (topics.has(topic) || this.#budget.admit(topic)) topics.set(topic, copies)
    else return
    this.#rows.set(row, topics)
    this.#changedRows.add(row)
  }
}

function textChecksum(text: string): number {
  return payloadChecksum(Buffer.from(text)) >>> 0
}
