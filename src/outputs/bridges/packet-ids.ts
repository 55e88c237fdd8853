import type { SinkContext } from '../definition.ts'
import type { OutputState } from '../states.ts'
import type { OutgoingMessage } from './batch.ts'
import type { AcceptedLink } from './connector.ts'
import { type BridgeLink, First, maxMessageId } from './link.ts'
import { abandonedMessage, type RemoteMessage, type RemoteSession, resumeSession } from './remote-session.ts'
import { BridgeKey } from './state.ts'

/** RabbitMQ has no QoS 2, and ends the connection or stops answering at a PUBREL. */
const maxUnanswered = 3
/** More than the largest window, and coprime to the number of ids, so that its steps reach each of them. */
const spareDistance = 8193

/** Kept from one connection to the next. */
export class PacketIdMemory {
  /** 1: the remote session does not hold the id. */
  readonly isFree = new Uint8Array(maxMessageId + 1)
  /** Connections in a row whose PUBREL for an unknown id was not answered. */
  freeingConnections = 0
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
  /** An MQTT 3.1.1 broker has shown it before this connection. */
  readonly lacksQos2: boolean
  readonly #link: BridgeLink
  readonly #buffer: NonNullable<SinkContext['buffer']>
  readonly #state: OutputState
  readonly #whenStored: (then: () => void) => void
  readonly #held = new Map<number, RemoteMessage>()
  /** By offset, from earlier connections. */
  readonly #resumedIds: ReadonlyMap<number, number>
  /** The broker at another URL may hold them for earlier messages. */
  readonly #left: ReadonlySet<number>
  readonly #memory: PacketIdMemory
  readonly #isFree: Uint8Array
  /** Unknown ids whose PUBREL is sent. */
  readonly #freeing = new Set<number>()
  #trimmedTo = -1
  #session: RemoteSession

  constructor(
    accepted: AcceptedLink,
    { broker, buffer }: SinkContext,
    urls: readonly string[],
    memory: PacketIdMemory,
  ) {
    const { link, connack } = accepted
    const { store } = broker!.parts
    const { state, progress } = (this.#buffer = buffer!)
    this.#link = link
    this.#state = state
    this.#memory = memory
    this.#isFree = memory.isFree
    this.#whenStored = (then) => store.whenDurable(store.sync(), then)
    const before = state.get<RemoteSession>(BridgeKey.session)
    this.#session = store.atomically(() =>
      resumeSession(accepted, state, `${progress.stream}/${progress.generation}`, urls),
    )
    const { remote, hasQos2, left = [] } = this.#session
    if (!connack.sessionPresent || before?.remote !== remote) this.#isFree.fill(connack.sessionPresent ? 0 : 1)
    this.#left = new Set(left.flatMap(({ outgoing }) => outgoing))
    this.lacksQos2 = link.version === 4 && !(hasQos2 ?? memory.freeingConnections < maxUnanswered)
    for (const [key, held] of state.under<RemoteMessage>(BridgeKey.outgoing))
      if (this.lacksQos2) state.set(BridgeKey.outgoing + key, undefined)
      else this.#held.set(Number(key), held)
    this.#resumedIds = new Map([...this.#held].map(([packetId, [offset]]) => [offset, packetId]))
  }

  /** The packet id is the same in each attempt, so that the remote broker recognises a repeated QoS 2 message. */
  idOf(message: OutgoingMessage): number {
    const resumed = this.#resumedIds.get(message.offset)
    if (resumed !== undefined && this.stepOf(message, resumed)) return resumed
    let index = message.offset % maxMessageId
    for (let tries = this.#left.size; tries > 0 && this.#left.has(1 + index); tries--)
      index = (index + spareDistance) % maxMessageId
    return 1 + index
  }

  /** A packet of the remote broker has shown whether it has QoS 2. */
  recordQos2(hasQos2: boolean): void {
    if (hasQos2) this.#memory.freeingConnections = 0
    if (hasQos2 !== this.#session.hasQos2)
      this.#state.set(BridgeKey.session, (this.#session = { ...this.#session, hasQos2 }))
  }

  /** What an earlier attempt has left of this message. */
  stepOf({ offset, atMs }: OutgoingMessage, packetId: number): 'held' | 'released' | undefined {
    const held = this.#held.size === 0 ? undefined : this.#held.get(packetId)
    if (held === undefined) return undefined
    const [heldOffset, heldAtMs, isReleased] = held
    if (heldOffset !== offset || heldAtMs !== atMs) return undefined
    return isReleased ? 'released' : 'held'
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
    if (this.#session.hasQos2 !== true) return
    if (packetId <= maxMessageId && this.#isFree[packetId] === 0 && !this.#held.has(packetId)) this.free(packetId)
  }

  free(packetId: number): void {
    if (this.#freeing.has(packetId)) return
    if (this.#held.has(packetId)) this.#record(packetId, abandonedMessage)
    if (this.#freeing.size === 0) this.#memory.freeingConnections++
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
    if (this.#held.get(packetId) === abandonedMessage) this.#record(packetId, undefined)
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
