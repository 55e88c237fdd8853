import { banKey, type BanTarget } from './bans.ts'
import { shortKey } from '../../../base/platform/fingerprint.ts'

export interface ReconnectLoopSettings {
  /** So many connections that end within `seconds` are a loop. */
  readonly connections: number
  readonly seconds: number
  /** Absent: loops are only listed. */
  readonly banSeconds?: number | undefined
}

export const defaultReconnectLoops: ReconnectLoopSettings = { connections: 15, seconds: 60 }

interface ReconnectLoop {
  readonly target: BanTarget
  /** Since the loop began. */
  connections: number
  lastMs: number
  /** The address of the last connection. */
  remote: string
  reason: string
}

/** The connections of one client since `sinceMs`. */
interface ConnectionSeries {
  readonly sinceMs: number
  count: number
  /** Those whose end nobody else can have caused. */
  own: number
}

const generationClients = 10_000
const maxListed = 1000
const listedMs = 600_000

/**
 * Finds clients that connect again and again. The counts are in two generations, of which the older is dropped when the
 * younger is full or `seconds` old. So memory is bounded, and clients that connect once do not displace those that return.
 */
export class ReconnectLoops {
  settings = defaultReconnectLoops
  #young = new Map<string, ConnectionSeries>()
  #old = new Map<string, ConnectionSeries>()
  #youngSinceMs = 0
  /** In the order of their last connection. */
  readonly #listed = new Map<string, ReconnectLoop>()

  /** Clients that are counted or listed. */
  get size(): number {
    return this.#young.size + this.#old.size + this.#listed.size
  }

  /** The loops of the last ten minutes. */
  list(nowMs: number): ReconnectLoop[] {
    return [...this.#listed.values()].filter(({ lastMs }) => nowMs - lastMs < listedMs)
  }

  /** Counts a connection that has ended. @returns whether the client has caused a whole loop itself */
  ended(target: BanTarget, end: { remote: string; reason: string; isOwn: boolean }, nowMs: number): boolean {
    const { connections, seconds } = this.settings
    const key = shortKey(banKey(target))
    const known = this.#young.get(key) ?? this.#old.get(key)
    const series = known && nowMs - known.sinceMs < seconds * 1000 ? known : { sinceMs: nowMs, count: 0, own: 0 }
    if (this.#young.size >= generationClients || nowMs - this.#youngSinceMs >= seconds * 1000) {
      this.#old = this.#young
      this.#young = new Map()
      this.#youngSinceMs = nowMs
    }
    this.#young.set(key, series)
    if (end.isOwn) series.own++
    if (++series.count < connections) return false
    const listed = this.#listed.get(key)
    const before = listed && nowMs - listed.lastMs < listedMs ? listed.connections : 0
    const total = before + (before > 0 && series.count > connections ? 1 : series.count)
    this.#listed.delete(key)
    this.#listed.set(key, { target, connections: total, lastMs: nowMs, remote: end.remote, reason: end.reason })
    if (this.#listed.size > maxListed) this.#listed.delete(this.#listed.keys().next().value!)
    if (series.own < connections) return false
    series.own = 0
    return true
  }
}
