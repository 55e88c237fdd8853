import { checksum } from '../../base/platform/files/checksum.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { OutputState } from '../states.ts'
import type { IdleCheck } from './idle-check.ts'
import { BridgeKey } from './state.ts'

/** Least time for which an echo is expected after the last acknowledgement: of a broker whose echoes come with it, and of others. */
const waitMs = { prompt: 100, other: 1000 }
/** An echo within this time counts as prompt. */
const promptMs = 50
/** While the remote broker is never idle, an echo is expected for one or two such periods of being connected. */
const periodMs = 60_000
const maxEchoes = 500_000
const maxSilentTopics = 100_000
/** Stored for an unconfirmed message whose echo has come, so that a restart does not expect a second one. */
const arrived = ''

/** The offsets of messages by `keyOf`. Undefined: the echo has QoS 0, and is not stored. */
type ExpectedEchoes = Map<string, (number | undefined)[]>

/**
 * The messages that the remote broker will send back, because MQTT 3.1.1 has no No Local. Each one that was sent removes one incoming
 * message with its topic and payload. If another client has published that one, the echo takes its place. If no echo follows, it is
 * lost, so an uncertain echo is not expected. That causes no loop: the bridge does not send what it has received.
 */
export class Echoes {
  readonly #state: OutputState
  #older: ExpectedEchoes = new Map()
  #newer: ExpectedEchoes = new Map()
  /** The echoes with QoS 0, which end with their connection. */
  readonly #unqueued: ExpectedEchoes = new Map()
  /** The offsets of the unconfirmed messages that are counted. One that is sent again may or may not have arrived before. */
  readonly #offsets = new Set<number>()
  /** Remote topics whose last echo has not come, as if an ACL denies them. */
  readonly #silent = new Set<string>()
  /** An echo may be missing because of a limit of the remote session, which says nothing about its topic. */
  #spansOutage = false
  /** Undefined: no echo has come yet. */
  #isPrompt: boolean | undefined = undefined
  #sentMs = 0
  #tickMs = 0
  #periodEndMs = 0

  constructor(state: OutputState, confirmedOffset: number) {
    this.#state = state
    for (const [offset, key] of state.under<string>(BridgeKey.echo)) {
      if (key !== arrived) this.#add(key.replace(/(?<= ).*/s, topicKey), Number(offset))
      if (Number(offset) >= confirmedOffset) this.#offsets.add(Number(offset))
      else this.#settle(Number(offset))
    }
  }

  /** Echoes wait in the remote session while the bridge is disconnected. */
  connected(hasSession: boolean, nowMs: number): void {
    if (!hasSession) this.#clear()
    this.#unqueued.clear()
    this.#spansOutage = !this.#isEmpty
    this.#sentMs = nowMs
    this.#periodEndMs = nowMs + periodMs
  }

  /** @param offset undefined: the echo has QoS 0 */
  expect(topic: string, payload: Uint8Array, offset: number | undefined, nowMs: number): void {
    this.#sentMs = nowMs
    if (offset !== undefined && this.#offsets.has(offset)) return
    if (offset !== undefined) this.#offsets.add(offset)
    if (this.#newer.size >= maxEchoes) this.#nextPeriod(nowMs)
    if (this.#unqueued.size >= maxEchoes) this.#unqueued.clear()
    const key = keyOf(topic, payload)
    this.#add(key, offset)
    this.#store(offset, key)
  }

  /** These messages are not sent again. */
  settled(messages: readonly { readonly offset: number }[]): void {
    if (this.#offsets.size > 0) for (const { offset } of messages) this.#settle(offset)
  }

  /** Whether an incoming message is an echo. It is not expected again. */
  take(topic: string, payload: Uint8Array): boolean {
    if (this.#isEmpty) return false
    const key = keyOf(topic, payload)
    const counts = this.#older.has(key) ? this.#older : this.#newer.has(key) ? this.#newer : this.#unqueued
    const offsets = counts.get(key)
    if (offsets === undefined) return false
    const offset = offsets.shift()
    this.#store(offset, offset !== undefined && this.#offsets.has(offset) ? arrived : undefined)
    if (offsets.length === 0) counts.delete(key)
    // The echo that was missed may have been late.
    const wasSilent = this.#silent.delete(topicKey(topic))
    this.#isPrompt = this.#isPrompt !== false && !wasSilent && this.#tickMs - this.#sentMs < promptMs
    return !wasSilent
  }

  /** Forgets the echoes that will not come, as those of denied messages. @param isSending messages are in flight */
  tick(nowMs: number, idleCheck: IdleCheck, isSending: boolean): void {
    this.#tickMs = nowMs
    if (nowMs >= this.#periodEndMs) this.#nextPeriod(nowMs)
    if (this.#isEmpty) this.#spansOutage = false
    else if (isSending) this.#sentMs = nowMs
    else if (idleCheck.reached(this.#sentMs + (this.#isPrompt === true ? waitMs.prompt : waitMs.other), nowMs)) {
      if (!this.#spansOutage) for (const counts of [this.#older, this.#newer, this.#unqueued]) this.#missed(counts)
      this.#clear()
    }
  }

  get #isEmpty(): boolean {
    return this.#older.size + this.#newer.size + this.#unqueued.size === 0
  }

  #add(key: string, offset: number | undefined): void {
    const expected = offset === undefined ? this.#unqueued : this.#newer
    expected.getOrInsert(key, []).push(offset)
  }

  #store(offset: number | undefined, key: string | undefined): void {
    if (offset !== undefined) this.#state.set(BridgeKey.echo + offset, key)
  }

  #settle(offset: number): void {
    this.#offsets.delete(offset)
    if (this.#state.get(BridgeKey.echo + offset) === arrived) this.#store(offset, undefined)
  }

  #forget(expected: ExpectedEchoes): void {
    for (const offsets of expected.values()) for (const offset of offsets) this.#store(offset, undefined)
    expected.clear()
  }

  #missed(counts: ExpectedEchoes): void {
    for (const key of counts.keys())
      if (this.#silent.size < maxSilentTopics) this.#silent.add(key.slice(key.indexOf(' ') + 1))
  }

  #nextPeriod(nowMs: number): void {
    if (!this.#spansOutage) this.#missed(this.#older)
    this.#forget(this.#older)
    this.#older = this.#newer
    this.#newer = new Map()
    this.#periodEndMs = nowMs + periodMs
  }

  #clear(): void {
    for (const known of [this.#older, this.#newer, this.#unqueued]) this.#forget(known)
    for (const offset of this.#offsets) this.#settle(offset)
  }
}

function keyOf(topic: string, payload: Uint8Array): string {
  return `${checksum(payload, 0, payload.length, 0)}-${payload.length} ${topicKey(topic)}`
}

/** No topic has a "#", so the key of a long topic equals no topic. */
function topicKey(topic: string): string {
  return topic.length <= 128 ? topic : `#${fingerprint(topic)}`
}
