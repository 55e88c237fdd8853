import { asBuffer, copyBytes } from './bytes.ts'
import { malformed, protocolError, type ByteReader } from './reader.ts'
import { MqttError, Reason } from './reason.ts'
import { remedies } from './remedies.ts'

// The properties of MQTT 5.0 (table 2-4): identifier, name, type, and the packets that may have them.

/** The packet that a property block belongs to. A will has a block of its own. */
export const PropertyPlace = {
  connect: 0x2,
  connack: 0x4,
  publish: 0x8,
  puback: 0x10,
  pubrec: 0x20,
  pubrel: 0x40,
  pubcomp: 0x80,
  subscribe: 0x100,
  suback: 0x200,
  unsubscribe: 0x400,
  unsuback: 0x800,
  disconnect: 0x4000,
  auth: 0x8000,
  will: 0x10000,
  /** A PUBLISH from another broker, which may also have subscription identifiers. */
  delivery: 0x20008,
} as const
export type PropertyPlace = (typeof PropertyPlace)[keyof typeof PropertyPlace]

type PropertyType = 'flag' | 'u16' | 'u32' | 'varint' | 'text' | 'binary' | 'pair'

const p = PropertyPlace
const message = p.publish | p.will
const withReasonCode =
  p.connack | p.puback | p.pubrec | p.pubrel | p.pubcomp | p.suback | p.unsuback | p.disconnect | p.auth
const everywhere = withReasonCode | p.connect | p.publish | p.subscribe | p.unsubscribe | p.will

const table: readonly (readonly [id: number, name: string, kind: PropertyType, places: number])[] = [
  [0x01, 'payloadFormatIndicator', 'flag', message],
  [0x02, 'messageExpiryInterval', 'u32', message],
  [0x03, 'contentType', 'text', message],
  [0x08, 'responseTopic', 'text', message],
  [0x09, 'correlationData', 'binary', message],
  [0x0b, 'subscriptionIdentifier', 'varint', p.publish | p.subscribe],
  [0x11, 'sessionExpiryInterval', 'u32', p.connect | p.connack | p.disconnect],
  [0x12, 'assignedClientIdentifier', 'text', p.connack],
  [0x13, 'serverKeepAlive', 'u16', p.connack],
  [0x15, 'authenticationMethod', 'text', p.connect | p.connack | p.auth],
  [0x16, 'authenticationData', 'binary', p.connect | p.connack | p.auth],
  [0x17, 'requestProblemInformation', 'flag', p.connect],
  [0x18, 'willDelayInterval', 'u32', p.will],
  [0x19, 'requestResponseInformation', 'flag', p.connect],
  [0x1a, 'responseInformation', 'text', p.connack],
  [0x1c, 'serverReference', 'text', p.connack | p.disconnect],
  [0x1f, 'reasonString', 'text', withReasonCode],
  [0x21, 'receiveMaximum', 'u16', p.connect | p.connack],
  [0x22, 'topicAliasMaximum', 'u16', p.connect | p.connack],
  [0x23, 'topicAlias', 'u16', p.publish],
  [0x24, 'maximumQoS', 'flag', p.connack],
  [0x25, 'retainAvailable', 'flag', p.connack],
  [0x26, 'userProperties', 'pair', everywhere],
  [0x27, 'maximumPacketSize', 'u32', p.connect | p.connack],
  [0x28, 'wildcardSubscriptionAvailable', 'flag', p.connack],
  [0x29, 'subscriptionIdentifiersAvailable', 'flag', p.connack],
  [0x2a, 'sharedSubscriptionAvailable', 'flag', p.connack],
]

const names: (string | undefined)[] = []
const kinds: (PropertyType | undefined)[] = []
const places: (number | undefined)[] = []
for (const [id, name, kind, where] of table) {
  names[id] = name
  kinds[id] = kind
  places[id] = where
}

/** Limits of user properties in one packet. */
export interface PropertyLimits {
  readonly userProperties: number
  readonly userPropertyBytes: number
}

/** The properties of a checked block that the broker itself uses. */
export class CheckedProperties {
  /** The content of the block is `bytes[start, end)`, without its length. */
  start = 0
  end = 0
  /** -1: absent. */
  messageExpirySeconds = -1
  /** 0: absent. */
  topicAlias = 0
  /** 0: absent. -1: there are several. */
  subscriptionId = 0
  payloadIsText = false
  /** Where the Reason String begins, with its length. 0: absent. */
  reasonStringAt = 0
  /** Whether the whole block is forwarded to subscribers unchanged. */
  forwardWhole = true

  clear(): void {
    this.start = this.end = 0
    this.messageExpirySeconds = -1
    this.topicAlias = 0
    this.subscriptionId = 0
    this.payloadIsText = false
    this.reasonStringAt = 0
    this.forwardWhole = true
  }
}

/** Bridges of other releases recognise this reason string. */
export const tooManyProperties = 'too many user properties'

/**
 * Checks the property block at the reader's position.
 * @throws MqttError 0x81 for an unknown, misplaced or incomplete property, 0x82 for a repeated one or an invalid value,
 * 0x94 for topic alias 0, 0x97 above the limits
 */
export function checkProperties(
  reader: ByteReader,
  place: PropertyPlace,
  limits: PropertyLimits,
  into: CheckedProperties,
): CheckedProperties {
  into.clear()
  const length = reader.varint()
  const outerEnd = reader.end
  if (length > reader.left) throw malformed('MQTT-2.2.2-1', 'the property length is larger than the packet')
  into.start = reader.at
  into.end = reader.end = reader.at + length
  let seenBelow32 = 0
  let seenFrom32 = 0
  let pairs = 0
  let pairBytes = 0
  while (reader.left > 0) {
    const at = reader.at
    const id = reader.varint()
    const kind = kinds[id]
    if (kind === undefined) throw malformed('MQTT-2.2.2.2', `unknown property 0x${id.toString(16)}`)
    if (!(places[id]! & place)) throw malformed('MQTT-2.2.2.2', `${names[id]} is not allowed in this packet`)
    if (kind === 'pair') {
      reader.skipText()
      reader.skipText()
      pairBytes += reader.at - at
      if (++pairs > limits.userProperties || pairBytes > limits.userPropertyBytes)
        throw new MqttError(Reason.quotaExceeded, 'MQTT-2.2.2.2', tooManyProperties, {
          remedy: remedies.userProperties,
        })
      continue
    }
    const bit = id === 0x0b && place === PropertyPlace.delivery ? 0 : 1 << (id & 31)
    if ((id < 32 ? seenBelow32 : seenFrom32) & bit) throw protocolError('MQTT-2.2.2.2', `${names[id]} stands twice`)
    if (id < 32) seenBelow32 |= bit
    else seenFrom32 |= bit
    readValue(reader, id, kind, place, into)
  }
  reader.end = outerEnd
  return into
}

function readValue(
  reader: ByteReader,
  id: number,
  kind: PropertyType,
  place: PropertyPlace,
  into: CheckedProperties,
): void {
  switch (kind) {
    case 'flag': {
      const value = reader.u8()
      if (value > 1) throw protocolError('MQTT-2.2.2.2', `${names[id]} must be 0 or 1, not ${value}`)
      if (id === 0x01) into.payloadIsText = value === 1
      return
    }
    case 'u16': {
      const value = reader.u16()
      if (id === 0x23) {
        // 0 is not a valid alias [MQTT-3.3.2-8].
        if (value === 0) throw new MqttError(Reason.topicAliasInvalid, 'MQTT-3.3.2-8', 'topic alias 0')
        into.topicAlias = value
        into.forwardWhole = false
      } else if (id === 0x21 && value === 0) throw protocolError('MQTT-3.1.2.11.3', 'receive maximum 0')
      return
    }
    case 'u32': {
      const value = reader.u32()
      if (id === 0x02) {
        into.messageExpirySeconds = value
        into.forwardWhole = false
      } else if (id === 0x18) into.forwardWhole = false
      else if (id === 0x27 && value === 0) throw protocolError('MQTT-3.1.2.11.4', 'maximum packet size 0')
      return
    }
    case 'varint': {
      if (place === PropertyPlace.publish)
        throw protocolError('MQTT-3.3.4-6', 'a client must not send a subscription identifier in PUBLISH')
      const value = reader.varint()
      if (value === 0) throw protocolError('MQTT-3.8.2.1.2', 'subscription identifier 0')
      into.subscriptionId = into.subscriptionId === 0 ? value : -1
      into.forwardWhole = false
      return
    }
    case 'text': {
      if (id === 0x1f) into.reasonStringAt = reader.at
      if (id !== 0x08 && id !== 0x15) return reader.skipText()
      const value = reader.text()
      if (id === 0x08 && (value === '' || value.includes('+') || value.includes('#')))
        throw protocolError('MQTT-3.3.2-14', `response topic "${value}" is not a valid topic name`)
      return
    }
    case 'binary': {
      reader.skipPrefixed()
      return
    }
    case 'pair':
      return
  }
}

/**
 * Copies the properties of a PUBLISH or will that are forwarded unchanged and in order [MQTT-3.3.2-4, -15, -16, -17,
 * -18, -20]. These are all except message expiry, topic alias, will delay and subscription identifiers.
 * Undefined when there are none.
 */
export function forwardedProperties(bytes: Uint8Array, block: CheckedProperties): Uint8Array | undefined {
  if (block.start === block.end) return undefined
  if (block.forwardWhole) return copyBytes(bytes, block.start, block.end)
  const kept: number[] = []
  for (let at = block.start; at < block.end;) {
    const id = bytes[at]!
    const next = at + 1 + valueLength(bytes, at + 1, kinds[id]!)
    if (id !== 0x02 && id !== 0x23 && id !== 0x18 && id !== 0x0b) for (let i = at; i < next; i++) kept.push(bytes[i]!)
    at = next
  }
  return kept.length === 0 ? undefined : Uint8Array.from(kept)
}

/** The user properties of a checked block, in their original order. */
export function userPropertyPairs(bytes: Uint8Array, block: CheckedProperties): [name: string, value: string][] {
  const buffer = asBuffer(bytes)
  const pairs: [string, string][] = []
  for (let at = block.start; at < block.end;) {
    const kind = kinds[bytes[at++]!]!
    const next = at + valueLength(bytes, at, kind)
    if (kind === 'pair') {
      const nameEnd = at + valueLength(bytes, at, 'text')
      pairs.push([buffer.toString('utf8', at + 2, nameEnd), buffer.toString('utf8', nameEnd + 2, next)])
    }
    at = next
  }
  return pairs
}

/** Length of a value that has been checked. */
function valueLength(bytes: Uint8Array, at: number, kind: PropertyType): number {
  const prefixed = (start: number) => 2 + ((bytes[start]! << 8) | bytes[start + 1]!)
  switch (kind) {
    case 'flag':
      return 1
    case 'u16':
      return 2
    case 'u32':
      return 4
    case 'text':
    case 'binary':
      return prefixed(at)
    case 'pair': {
      const name = prefixed(at)
      return name + prefixed(at + name)
    }
    case 'varint': {
      let length = 1
      while (bytes[at + length - 1]! >= 0x80) length++
      return length
    }
  }
}
