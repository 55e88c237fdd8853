import { isLoopbackAddress, addressKey } from '../../connections/address.ts'
import { TokenBucket } from './token-bucket.ts'

export interface ConnectionRateLimits {
  /** Most simultaneous connections from one address. */
  readonly atOnce: number
  /** Most of these that have not sent CONNECT yet; default: no separate limit. */
  readonly beforeConnect?: number
  /** Most new connections per second. */
  readonly perSecond: number
  /** Most new connections at once; default: `perSecond`. */
  readonly burst?: number
  /** Number of addresses above which idle ones are forgotten early. */
  readonly neighbours: number
}

/**
 * Thousands of devices can share one address (NAT, container gateway, load balancer) and reconnect at once after a
 * power failure. So only connections before CONNECT and new connections are limited by default.
 */
export const defaultConnectionRates: ConnectionRateLimits = {
  atOnce: Infinity,
  beforeConnect: 8192,
  perSecond: 500,
  burst: 20_000,
  neighbours: 65_536,
}

/** Why a connection was refused. */
export type ConnectionRefusal = 'too-many-at-once' | 'too-many-before-connect' | 'too-fast'

/** The configuration key of each limit. */
const settings: Partial<Record<string, string>> = {
  'too-many-at-once': 'rates.connections.atOnce',
  'too-many-before-connect': 'rates.connections.beforeConnect',
  'too-fast': 'rates.connections.perSecond',
} satisfies Partial<Record<ConnectionRefusal, string>>

interface AddressState {
  open: number
  /** Open connections that have not sent CONNECT yet. */
  waiting: number
  bucket: TokenBucket
}

/** Idle addresses that are checked for removal with each new connection. */
const checksPerConnection = 2

/**
 * Limits connections by IPv4 address or IPv6 /64 network. Loopback addresses are not limited.
 *
 *   busy (has connections) ⇄ idle, oldest first ─▶ removed when its token bucket is full, or when space is needed
 *
 * Only idle addresses are removed. The busy ones are as many as the connections at most, which have their own limits.
 */
export class ConnectionRates {
  /** Number of refused connections by reason. */
  readonly refused: Record<ConnectionRefusal, number> = {
    'too-many-at-once': 0,
    'too-many-before-connect': 0,
    'too-fast': 0,
  }
  readonly settings = settings
  #limits: ConnectionRateLimits
  readonly #busy = new Map<string, AddressState>()
  readonly #idle = new Map<string, AddressState>()

  constructor(limits = defaultConnectionRates) {
    this.#limits = limits
  }

  /** Number of addresses in the table. */
  get size(): number {
    return this.#busy.size + this.#idle.size
  }

  /**
   * Registers a new connection.
   * @param address without the port
   * @param isProxied the address was reported by a proxy, so a loopback address is not exempt
   * @returns why the connection is refused. If undefined, call `identified` after its CONNECT or its end, and `close`
   * after its end.
   */
  open(address: string, nowMs: number, isProxied = false): ConnectionRefusal | undefined {
    if (!isProxied && isLoopbackAddress(address)) return undefined
    this.#forgetSome(nowMs)
    const key = addressKey(address)
    const state = this.#busy.get(key) ?? this.#idle.get(key) ?? this.#add(key, nowMs)
    if (state.open >= this.#limits.atOnce) return this.#refuse('too-many-at-once')
    if (state.waiting >= (this.#limits.beforeConnect ?? Infinity)) return this.#refuse('too-many-before-connect')
    if (!state.bucket.take(1, nowMs)) return this.#refuse('too-fast')
    state.waiting++
    if (state.open++ === 0) {
      this.#idle.delete(key)
      this.#busy.set(key, state)
    }
    return undefined
  }

  /** An accepted connection has sent CONNECT, or has ended before. */
  identified(address: string, isProxied = false): void {
    if (!isProxied && isLoopbackAddress(address)) return
    const state = this.#busy.get(addressKey(address))
    if (state) state.waiting--
  }

  /** An accepted connection has ended. */
  close(address: string, isProxied = false): void {
    if (!isProxied && isLoopbackAddress(address)) return
    const key = addressKey(address)
    const state = this.#busy.get(key)
    if (state === undefined || --state.open > 0) return
    this.#busy.delete(key)
    this.#idle.set(key, state)
  }

  /** Changes the limits. Existing connections stay open, and all token buckets are full again. */
  relimit(limits: ConnectionRateLimits, nowMs: number): void {
    this.#limits = limits
    for (const known of [this.#busy, this.#idle])
      for (const state of known.values()) state.bucket = bucketOf(limits, nowMs)
  }

  #add(key: string, nowMs: number): AddressState {
    if (this.size >= this.#limits.neighbours) {
      const [oldest] = this.#idle.keys()
      if (oldest !== undefined) this.#idle.delete(oldest)
    }
    const state = { open: 0, waiting: 0, bucket: bucketOf(this.#limits, nowMs) }
    this.#idle.set(key, state)
    return state
  }

  /** All buckets take the same time to fill, so the first entry is the first that can be removed. */
  #forgetSome(nowMs: number): void {
    let checked = 0
    for (const [key, { bucket }] of this.#idle) {
      if (checked++ === checksPerConnection || !bucket.full(nowMs)) return
      this.#idle.delete(key)
    }
  }

  #refuse(why: ConnectionRefusal): ConnectionRefusal {
    this.refused[why]++
    return why
  }
}

function bucketOf({ perSecond, burst = perSecond }: ConnectionRateLimits, nowMs: number): TokenBucket {
  return new TokenBucket({ perSecond, burst }, nowMs)
}
