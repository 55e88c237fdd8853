import { copyBytes, sameBytes } from '../base/message/bytes.ts'
import { CheckedProperties, checkProperties, PropertyPlace, type PropertyLimits } from '../base/message/properties.ts'
import { ByteReader, malformed, protocolError } from '../base/message/reader.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import { remedies } from '../base/message/remedies.ts'
import { readText } from '../base/message/text.ts'
import { parseTopicName } from '../base/message/topic.ts'

export interface PacketLimits extends PropertyLimits {
  /** Most filters in a SUBSCRIBE or UNSUBSCRIBE; at least 1000 are allowed. */
  readonly subscriptionsPerSession: number
}

/**
 * Validates a packet before mqtt-packet decodes it. The library accepts invalid UTF-8, repeated or misplaced
 * properties and trailing bytes, and its errors carry no reason code.
 *
 * In each method, `frame` is the whole packet and its content starts at `body`. The first fault throws an `MqttError`.
 */
export class PacketChecker {
  /** The property block of the last packet that had one. After a CONNECT with a will, this is the will's block. */
  readonly block = new CheckedProperties()
  readonly #limits: PacketLimits
  readonly #reader = new ByteReader()

  constructor(limits: PacketLimits) {
    this.#limits = limits
  }

  /** @returns `frame`, or a copy without the MQTT 3.1 quirks that mqtt-packet rejects */
  connect(frame: Uint8Array, body: number): Uint8Array {
    const reader = this.#reader.over(frame, body, frame.length)
    const version = checkProtocol(reader)
    const flagsAt = reader.at
    const flags = reader.u8()
    checkConnectFlags(flags, version)
    // MQTT 3.1 does not use the low bits of the first byte and of the connect flags, and some clients set them.
    if (version !== 3 && frame[0] !== 0x10) throw malformed('MQTT-2.1.3-1', 'bad flags in CONNECT')
    let usedFlags = flags & ~0x01
    // The keep alive.
    reader.u16()
    if (version === 5) this.#properties(PropertyPlace.connect)
    reader.skipName()
    if (flags & 0x04) this.#will(version)
    // In MQTT 3.1, user name and password may be missing although their flags are set. The remaining length decides.
    if (version === 3 && reader.left === 0) usedFlags &= ~0x80
    if (usedFlags & 0x80) reader.skipName()
    if (version === 3 && reader.left === 0) usedFlags &= ~0x40
    if (usedFlags & 0x40) reader.skipPrefixed()
    if (reader.left > 0) throw malformed('MQTT-3.1.4-1', 'unexpected bytes after the last field of CONNECT')
    if (frame[0] === 0x10 && usedFlags === flags) return frame
    const copy = copyBytes(frame, 0, frame.length)
    copy[0] = 0x10
    copy[flagsAt] = usedFlags
    return copy
  }

  /** The syntax of filters is checked later, because each invalid one gets its own reason code in SUBACK. */
  subscribe(frame: Uint8Array, body: number, version: number): void {
    const reader = this.#reader.over(frame, body, frame.length)
    checkPacketId(reader)
    if (version === 5) this.#properties(PropertyPlace.subscribe)
    if (reader.left === 0) throw protocolError('MQTT-3.8.3-2', 'SUBSCRIBE without a topic filter')
    for (let filters = 1; reader.left > 0; filters++) {
      this.#checkFilters(filters)
      const start = reader.skipTopic()
      const end = reader.at
      const options = reader.u8()
      if ((options & 3) === 3) throw malformed('MQTT-3.8.3-5', 'subscription QoS 3')
      if (options & (version === 5 ? 0xc0 : 0xfc)) throw malformed('MQTT-3.8.3-5', 'reserved subscription options')
      if ((options & 0x30) === 0x30) throw protocolError('MQTT-3.8.3.1', 'retain handling 3')
      if (options & 4 && sameBytes(sharePrefix, frame, start, Math.min(end, start + sharePrefix.length)))
        throw protocolError('MQTT-3.8.3-4', 'no local on a shared subscription')
    }
  }

  unsubscribe(frame: Uint8Array, body: number, version: number): void {
    const reader = this.#reader.over(frame, body, frame.length)
    checkPacketId(reader)
    if (version === 5) this.#properties(PropertyPlace.unsubscribe)
    if (reader.left === 0) throw protocolError('MQTT-3.10.3-2', 'UNSUBSCRIBE without a topic filter')
    for (let filters = 1; reader.left > 0; filters++) {
      this.#checkFilters(filters)
      reader.skipTopic()
    }
  }

  disconnect(frame: Uint8Array, body: number, version: number): void {
    const reader = this.#reader.over(frame, body, frame.length)
    if (reader.left === 0) return
    if (version !== 5) throw malformed('MQTT-3.14.1-1', 'DISCONNECT with content')
    const reason = reader.u8()
    if (!clientDisconnectReasons.includes(reason))
      throw protocolError('MQTT-3.14.2-1', `a client may not disconnect with 0x${reason.toString(16)}`)
    if (reader.left > 0) this.#properties(PropertyPlace.disconnect)
    if (reader.left > 0) throw malformed('MQTT-3.14.2', 'unexpected bytes at the end of DISCONNECT')
  }

  auth(frame: Uint8Array, body: number): void {
    const reader = this.#reader.over(frame, body, frame.length)
    const reason = reader.left === 0 ? Reason.success : reader.u8()
    if (reason !== Reason.continueAuthentication && reason !== Reason.reauthenticate)
      throw protocolError('MQTT-3.15.2-1', `a client may not send AUTH with 0x${reason.toString(16)}`)
    if (reader.left > 0) this.#properties(PropertyPlace.auth)
    if (reader.left > 0) throw malformed('MQTT-3.15.2', 'unexpected bytes at the end of AUTH')
  }

  #will(version: number): void {
    if (version === 5) this.#properties(PropertyPlace.will)
    parseTopicName(this.#reader.topic())
    this.#reader.skipPrefixed()
  }

  // A packet within the size limit could have millions of filters, which are all decoded at once.
  #checkFilters(count: number): void {
    const maxFilters = Math.min(Math.max(1000, this.#limits.subscriptionsPerSession), 50_000)
    if (count > maxFilters)
      throw new MqttError(
        Reason.quotaExceeded,
        'MQTT-3.8.3',
        `a packet may contain at most ${maxFilters} topic filters`,
        {
          remedy: remedies.subscriptions,
        },
      )
  }

  #properties(place: PropertyPlace): void {
    checkProperties(this.#reader, place, this.#limits, this.block)
  }
}

/** Mosquitto sets this bit in the protocol version of a 3.x bridge. */
const bridgeBit = 0x80

const sharePrefix = Buffer.from('$share/')

/** @returns the protocol version, without the bridge bit */
function checkProtocol(reader: ByteReader): number {
  const start = reader.skipPrefixed()
  // Decoding a text takes longer than comparing four bytes.
  const name = sameBytes(protocolName, reader.bytes, start, reader.at)
    ? 'MQTT'
    : readText(reader.bytes, start, reader.at)
  const level = reader.u8()
  const version = level & ~bridgeBit
  if (name === 'MQTT' ? version === 4 || level === 5 : name === 'MQIsdp' && version === 3) return version
  if (name !== 'MQTT' && name !== 'MQIsdp')
    throw malformed('MQTT-3.1.2-1', `the protocol name is "${name}": ${protocols}`)
  throw new MqttError(
    Reason.unsupportedProtocolVersion,
    'MQTT-3.1.2-2',
    `the protocol name is ${name} and the level ${level}: ${protocols}`,
  )
}

const protocolName = Buffer.from('MQTT')
const protocols = 'MQTT 3.1 has the name MQIsdp and level 3, MQTT 3.1.1 has MQTT and 4, MQTT 5.0 has MQTT and 5'

function checkConnectFlags(flags: number, version: number): void {
  if (flags & 0x01 && version !== 3) throw malformed('MQTT-3.1.2-3', 'the reserved connect flag is set')
  const willQos = (flags >> 3) & 3
  if (willQos === 3) throw malformed('MQTT-3.1.2-12', 'will QoS 3')
  if (!(flags & 0x04)) {
    if (willQos !== 0) throw malformed('MQTT-3.1.2-11', 'a will QoS without a will')
    if (flags & 0x20) throw malformed('MQTT-3.1.2-13', 'will retain without a will')
  }
  if (version !== 5 && (flags & 0xc0) === 0x40) throw malformed('MQTT-3.1.2-22', 'a password without a user name')
}

function checkPacketId(reader: ByteReader): void {
  if (reader.u16() === 0) throw protocolError('MQTT-2.2.1-3', 'packet ID 0 is not allowed')
}

const clientDisconnectReasons: readonly number[] = [
  0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97, 0x98, 0x99,
]
