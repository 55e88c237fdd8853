import { skipsWaiting } from '../../store/port.ts'
import type { SinkContext } from '../definition.ts'
import type { OutputState } from '../states.ts'
import type { OutgoingMessage } from './batch.ts'
import type { AcceptedLink } from './connector.ts'
import { type BridgeLink, First, maxMessageId } from './link.ts'
import { BridgeKey } from './state.ts'

/** A QoS 2 message that the remote session may hold. `isReleased`: its PUBREC has come, so it is never published again. */
type RemoteMessage = readonly [offset: number, atMs: number, isReleased: boolean]

interface HeldSession {
  readonly remote: string
  /** The offsets are those of this buffer, until a rewind. */
  readonly source: string
}

/**
 * What the remote session holds for the packet ids of outgoing QoS 2 messages, as one connection knows it. Each step is durable
 * before its packet is written, so any node can continue the exchange [MQTT-4.3.3].
 *
 *   unknown ─ PUBREL, PUBCOMP ─▶ free ─ PUBLISH ─▶ held ─ PUBREC, PUBREL ─▶ released ─ the position has passed it ─▶ free
 *
 * An unknown id may be held for a message that is not recorded here, and the remote broker would drop a new one as its repetition.
 */
export class RemotePacketIds {
  readonly #link: BridgeLink
  readonly #buffer: NonNullable<SinkContext['buffer']>
  readonly #state: OutputState
  readonly #whenStored: (then: () => void) => void
  readonly #held = new Map<number, RemoteMessage>()
  /** 1: the remote session does not hold the id. */
  readonly #isFree: Uint8Array
  /** Unknown ids whose PUBREL is sent. */
  readonly #freeing = new Set<number>()
  #trimmedTo = -1

  /** @param isFree is kept from one connection to the next, which saves packets */
  constructor({ link, connack, url, clientId }: AcceptedLink, { broker, buffer }: SinkContext, isFree: Uint8Array) {
    const { store } = broker!.parts
    const { state, progress } = (this.#buffer = buffer!)
    this.#link = link
    this.#state = state
    this.#isFree = isFree
    this.#whenStored = (then) => (skipsWaiting(store) ? then() : store.whenDurable(store.sync(), then))
    const session = { remote: `${url} ${clientId}`, source: `${progress.stream}/${progress.generation}` }
    const before = state.get<HeldSession>(BridgeKey.session)
    const isResumed = connack.sessionPresent && before?.remote === session.remote
    if (!isResumed) isFree.fill(connack.sessionPresent ? 0 : 1)
    for (const [key, held] of state.under<RemoteMessage>(BridgeKey.outgoing)) this.#held.set(Number(key), held)
    if (isResumed && before.source === session.source) return
    for (const packetId of [...this.#held.keys()])
      if (isResumed) this.free(packetId)
      else this.#record(packetId, undefined)
    state.set(BridgeKey.session, session)
  }

  /** What an earlier attempt has left of this message. */
  stepOf({ offset, atMs }: OutgoingMessage, packetId: number): 'held' | 'released' | undefined {
    const held = this.#held.size === 0 ? undefined : this.#held.get(packetId)
    return held?.[0] !== offset || held[1] !== atMs ? undefined : held[2] ? 'released' : 'held'
  }

  /** Whether a new message with this QoS can have the id. */
  isUsable(packetId: number, qos: number): boolean {
    return this.#isFree[packetId] === 1 || (qos === 1 && !this.#held.has(packetId))
  }

  /** Frees an id, and the unknown ones of the next `count`. `completed` tells when. */
  freeFrom(packetId: number, count: number): void {
    if (this.#freeing.has(packetId)) return
    this.free(packetId)
    for (let next = packetId + 1; next < packetId + count; next++) this.freeUnknown(next)
  }

  freeUnknown(packetId: number): void {
    if (packetId <= maxMessageId && this.#isFree[packetId] === 0 && !this.#held.has(packetId)) this.free(packetId)
  }

  free(packetId: number): void {
    this.#record(packetId, undefined)
    if (this.#freeing.has(packetId)) return
    this.#freeing.add(packetId)
    this.#link.acknowledge(First.pubrel, packetId)
  }

  /** Call it after the PUBLISH was given to the link. */
  published({ offset, atMs }: OutgoingMessage, packetId: number): void {
    this.#isFree[packetId] = 0
    this.#record(packetId, [offset, atMs, false])
    this.#link.delayOutput(this.#whenStored)
  }

  /** Sends PUBREL. */
  release({ offset, atMs }: OutgoingMessage, packetId: number): void {
    this.#isFree[packetId] = 0
    this.#link.acknowledge(First.pubrel, packetId)
    this.#record(packetId, [offset, atMs, true])
    this.#link.delayOutput(this.#whenStored)
  }

  /** A PUBREC has refused the message, or a PUBACK its QoS. */
  refused(packetId: number): void {
    this.#record(packetId, undefined)
    this.#isFree[packetId] = 1
  }

  /** A PUBCOMP has come. True: it ends the exchange of a message; otherwise an unknown id is free now. */
  completed(packetId: number): boolean {
    const wasUnknown = this.#freeing.delete(packetId)
    const held = this.#held.get(packetId)
    const isOfMessage = !wasUnknown && held?.[2] === true
    if (isOfMessage || held === undefined) this.#isFree[packetId] = 1
    return isOfMessage
  }

  /** Forgets the messages that are never sent again. Those that have expired or were dropped may still be held. */
  trim(isInFlight: (packetId: number) => boolean): void {
    if (this.#held.size === 0) return
    const { offset: end } = this.#buffer.progress
    if (end === this.#trimmedTo) return
    this.#trimmedTo = end
    for (const [packetId, [offset]] of this.#held) {
      if (offset >= end || isInFlight(packetId)) continue
      if (this.#isFree[packetId] === 1) this.#record(packetId, undefined)
      else this.free(packetId)
    }
  }

  #record(packetId: number, held: RemoteMessage | undefined): void {
    if (held !== undefined) this.#held.set(packetId, held)
    else if (!this.#held.delete(packetId)) return
    this.#state.set(BridgeKey.outgoing + packetId, held)
  }
}
