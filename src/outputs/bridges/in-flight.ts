import { formatProducerOffset } from '../../base/message/producer-offset.ts'
import { Reason } from '../../base/message/reason.ts'
import { type OutgoingMessage, writePublish } from './batch.ts'
import type { AcceptedLink } from './connector.ts'
import { type BridgeLink, First, maxMessageId } from './link.ts'
import type { RemotePacketIds } from './packet-ids.ts'
import type { BridgeSettings } from './settings.ts'

/** Mosquitto drops QoS 2 messages above its `max_inflight_messages`, and MQTT 3.1.1 cannot tell that number. */
const qos2WindowOf311 = 20
const defaultWindow = 4096
const maxFreedAhead = 1024
const maxPacketBytes = 268_435_460
/** QoS 0 messages are confirmed after this many bytes, so that a slow link shows its progress. */
const confirmedBytes = 16 * 1024

export const noQos2 = 'the remote broker does not support QoS 2: set `qos: 1`'

/** The messages that are sent on one connection and not answered, within the limits of the remote broker. */
export class InFlightMessages {
  readonly link: BridgeLink
  /** The remote broker is a godwit, which removes repeats. */
  readonly hasOffsets: boolean
  warning: string | undefined = undefined
  count = 0
  /** The size of the largest message since none was in flight. */
  largestBytes = 0
  readonly maxPacketBytes: number
  readonly #answered: (message: OutgoingMessage, reason: number) => void
  readonly #ids: RemotePacketIds
  readonly #maxQos: number
  readonly #retains: boolean
  readonly #receiveMaximum: number
  readonly #qos2Maximum: number
  /** So many unknown packet ids are freed before they are needed, which saves a round trip for each window. */
  readonly #freedAhead: number
  readonly #byId = new Array<OutgoingMessage | undefined>(maxMessageId + 1).fill(undefined)
  /** QoS 0 messages, with the number of the PINGREQ whose answer confirms them. */
  readonly #unconfirmed: { readonly message: OutgoingMessage; readonly ping: number }[] = []
  #unconfirmedBytes = 0
  #producer = ''

  constructor(
    { link, connack, isGodwit }: AcceptedLink,
    settings: BridgeSettings,
    ids: RemotePacketIds,
    answered: (message: OutgoingMessage, reason: number) => void,
  ) {
    const remote = connack.properties ?? {}
    const window = settings.maxInflight ?? defaultWindow
    this.link = link
    this.hasOffsets = isGodwit
    this.maxPacketBytes = Math.min(remote.maximumPacketSize ?? maxPacketBytes, settings.maxPacketBytes ?? Infinity)
    this.#answered = answered
    this.#ids = ids
    this.#maxQos = remote.maximumQoS ?? (ids.lacksQos2 ? 1 : 2)
    this.#retains = settings.retain && remote.retainAvailable !== false
    this.#receiveMaximum = Math.min(remote.receiveMaximum ?? Infinity, window)
    this.#qos2Maximum = link.version === 5 ? this.#receiveMaximum : (settings.maxInflight ?? qos2WindowOf311)
    this.#freedAhead = Math.min(this.#qos2Maximum, maxFreedAhead)
  }

  /** If the packet id of the message is not known to be free, this frees it for a later call. */
  hasCapacityFor(message: OutgoingMessage): boolean {
    const qos = Math.min(message.qos, this.#maxQos)
    if (qos === 0) return this.count < defaultWindow
    const maximum = qos === 2 ? this.#qos2Maximum : this.#receiveMaximum
    const packetId = this.#ids.idOf(message)
    if (this.count - this.#unconfirmed.length >= maximum || this.#byId[packetId] !== undefined) return false
    if (this.#ids.isUsable(packetId, qos) || (qos === 2 && this.#ids.stepOf(message, packetId))) return true
    this.#ids.freeFrom(packetId, qos === 2 ? this.#freedAhead : 1)
    return false
  }

  /**
   * @param producer undefined: the message is sent out of order, so its offset must not count
   * @returns false: it is too large
   */
  send(message: OutgoingMessage, producer: string | undefined, nowMs: number): boolean {
    const { link } = this
    const { offset, atMs, expiresAtMs } = message
    const qos = Math.min(message.qos, this.#maxQos)
    const packetId = qos === 0 ? 0 : this.#ids.idOf(message)
    if (message.qos === 2 && qos < 2) this.warning = noQos2
    const held = qos === 2 ? this.#ids.stepOf(message, packetId) : undefined
    // A probe does not wait for a free packet id.
    if (qos > 0 && held === undefined && !this.#ids.isUsable(packetId, qos)) this.#ids.free(packetId)
    if (held === 'released') this.#ids.release(message, packetId)
    else {
      const isNumbered = this.hasOffsets && qos === 1 && producer !== undefined
      const named = producer === this.#producer ? undefined : producer
      const form = {
        first: 0x30 | (held ? 8 : 0) | (qos << 1) | (message.retain && this.#retains ? 1 : 0),
        packetId,
        expirySeconds: expiresAtMs === Infinity ? -1 : Math.min(0xffff_ffff, Math.ceil((expiresAtMs - nowMs) / 1000)),
        producerOffset: isNumbered ? formatProducerOffset(offset, atMs, named) : undefined,
      }
      if (writePublish(link, message, form, this.maxPacketBytes) > this.maxPacketBytes) return false
      if (isNumbered) this.#producer = producer
      if (qos === 2) this.#ids.published(message, packetId)
    }
    if (qos === 2) this.#ids.freeUnknown(packetId + this.#freedAhead)
    if (qos === 0) this.#unconfirmed.push({ message, ping: link.pings + 1 })
    else this.#byId[packetId] = message
    const bytes = message.topic.length + message.end - message.start
    this.largestBytes = this.count++ === 0 ? bytes : Math.max(this.largestBytes, bytes)
    if (qos === 0 && (this.#unconfirmedBytes += bytes) >= confirmedBytes) this.requestConfirmation()
    return true
  }

  /** Call it after a series of `send`. */
  requestConfirmation(): void {
    this.#unconfirmedBytes = 0
    if ((this.#unconfirmed.at(-1)?.ping ?? 0) > this.link.pings) this.link.ping()
  }

  /** A broker without QoS 2 neither grants it in a SUBACK, nor sends a message with it. */
  remoteUses(qos: number): void {
    if (qos === 2) this.#ids.recordQos2(true)
  }

  acknowledged(first: number, packetId: number, reason: number): void {
    const message = this.#byId[packetId]
    if (first !== First.puback) this.#ids.recordQos2(true)
    if ((first === First.pubcomp && !this.#ids.completed(packetId)) || message === undefined) return
    if (first === First.pubrec) {
      if (this.#ids.stepOf(message, packetId) === undefined) return
      if (reason < 0x80) return this.#ids.release(message, packetId)
      this.#ids.refused(packetId)
    } else if (first === First.puback && this.#ids.stepOf(message, packetId) !== undefined) {
      // RabbitMQ lowers the QoS.
      this.warning = noQos2
      this.#ids.recordQos2(false)
      this.#ids.refused(packetId)
    }
    this.#byId[packetId] = undefined
    this.count--
    this.#answered(message, first === First.pubcomp ? Reason.success : reason)
  }

  pinged(count: number): void {
    const later = this.#unconfirmed.findIndex(({ ping }) => ping > count)
    for (const { message } of this.#unconfirmed.splice(0, later < 0 ? Infinity : later)) {
      this.count--
      this.#answered(message, Reason.success)
    }
  }

  /** Call it regularly. */
  trim(): void {
    this.#ids.trim((packetId) => this.#byId[packetId] !== undefined)
  }
}
