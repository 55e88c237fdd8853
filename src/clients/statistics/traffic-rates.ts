import { Traffic } from '../../mqtt/traffic.ts'
import type { BrokerServices } from '../broker-services.ts'

type TrafficParts = Pick<BrokerServices, 'now' | 'turn' | 'tenants'>

/** Per second. */
export interface TrafficPerSecond {
  readonly messagesIn: number
  readonly messagesOut: number
  readonly bytesIn: number
  readonly bytesOut: number
}

/** Since the start of the node. */
export interface TrafficTotals extends TrafficPerSecond {
  readonly atMs: number
}

const intervalMs = 5000
const samples = 12

/** The traffic of the last minute. */
export class TrafficRates {
  readonly #parts: TrafficParts
  /** Totals at earlier times, oldest first. */
  readonly #samples: TrafficTotals[]

  constructor(parts: TrafficParts) {
    this.#parts = parts
    this.#samples = [this.totals()]
  }

  tick(nowMs: number): void {
    if (nowMs - this.#samples.at(-1)!.atMs < intervalMs) return
    this.#samples.push(this.totals())
    if (this.#samples.length > samples) this.#samples.shift()
  }

  read(): TrafficPerSecond {
    return ratesBetween(this.#samples[0]!, this.totals())
  }

  totals(): TrafficTotals {
    const { messagesIn, messagesOut, bytesIn, bytesOut } = totalTraffic(this.#parts)
    return { atMs: this.#parts.now(), messagesIn, messagesOut, bytesIn, bytesOut }
  }
}

/** Since the start of the node. Clients of a tenant count in its own `Traffic`. */
export function totalTraffic({ turn, tenants }: Pick<TrafficParts, 'turn' | 'tenants'>): Traffic {
  const total = new Traffic()
  total.add(turn.traffic)
  tenants.addTraffic(total)
  return total
}

export function ratesBetween(before: TrafficTotals, now: TrafficTotals): TrafficPerSecond {
  const seconds = (now.atMs - before.atMs) / 1000
  const rate = (total: keyof TrafficPerSecond): number => (seconds > 0 ? (now[total] - before[total]) / seconds : 0)
  return {
    messagesIn: rate('messagesIn'),
    messagesOut: rate('messagesOut'),
    bytesIn: rate('bytesIn'),
    bytesOut: rate('bytesOut'),
  }
}
