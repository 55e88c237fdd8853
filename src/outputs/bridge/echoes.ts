import { checksum } from '../../platform/files/checksum.ts'
import type { Lull } from './lull.ts'

/** Least time for which an echo is expected. */
const minWaitMs = 1000
/** Without a lull, an echo is expected for one or two such periods of being connected. */
const periodMs = 60_000
const maxEchoes = 500_000

/**
 * The messages that the remote broker will send back, because MQTT 3.1.1 has no No Local. Each one that was sent removes one incoming
 * message with its topic and payload. If another client has published that one, the echo takes its place.
 */
export class Echoes {
  /** Counts by `keyOf`. */
  #older = new Map<string, number>()
  #newer = new Map<string, number>()
  #sentMs = 0
  #periodEndMs = 0

  /** Echoes wait in the remote session while the bridge is disconnected. */
  connected(hasSession: boolean, nowMs: number): void {
    if (!hasSession) this.#clear()
    this.#sentMs = nowMs
    this.#periodEndMs = nowMs + periodMs
  }

  expect(topic: string, payload: Uint8Array, nowMs: number): void {
    const key = keyOf(topic, payload)
    if (this.#newer.size >= maxEchoes) this.#nextPeriod(nowMs)
    this.#newer.set(key, (this.#newer.get(key) ?? 0) + 1)
    this.#sentMs = nowMs
  }

  /** Whether an incoming message is an echo. It is not expected again. */
  take(topic: string, payload: Uint8Array): boolean {
    if (this.#older.size + this.#newer.size === 0) return false
    const key = keyOf(topic, payload)
    const counts = this.#older.has(key) ? this.#older : this.#newer
    const count = counts.get(key)
    if (count === undefined) return false
    if (count === 1) counts.delete(key)
    else counts.set(key, count - 1)
    return true
  }

  /** Forgets the echoes that will not come, as those of denied messages. @param isSending messages are in flight */
  tick(nowMs: number, lull: Lull, isSending: boolean): void {
    if (nowMs >= this.#periodEndMs) this.#nextPeriod(nowMs)
    if (this.#older.size + this.#newer.size === 0) return
    if (isSending) this.#sentMs = nowMs
    else if (lull.reached(this.#sentMs + minWaitMs, nowMs)) this.#clear()
  }

  #nextPeriod(nowMs: number): void {
    this.#older = this.#newer
    this.#newer = new Map()
    this.#periodEndMs = nowMs + periodMs
  }

  #clear(): void {
    this.#older.clear()
    this.#newer.clear()
  }
}

function keyOf(topic: string, payload: Uint8Array): string {
  return `${checksum(payload, 0, payload.length, 0)} ${payload.length} ${topic}`
}
