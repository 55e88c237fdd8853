import { copyBytes } from '../base/message/bytes.ts'
import type { Connection, ConnectionContext } from './connection.ts'
import { type AckPlace, type PacketDecoder, withoutUnusedFlags } from './packets.ts'
import { PropertyPlace } from '../base/message/properties.ts'
import { malformed, protocolError } from '../base/message/reader.ts'
import { type MqttError, Reason } from '../base/message/reason.ts'

/**
 * Handles a packet other than PUBLISH from a connected client: `chunk[start, end)`, with its content from `body`.
 * @throws MqttError
 */
export function handleControlPacket<S>(
  from: Connection<S>,
  context: ConnectionContext<S>,
  chunk: Uint8Array,
  start: number,
  body: number,
  end: number,
): void {
  const { decoder, events } = context
  const first = from.version === 3 ? withoutUnusedFlags(chunk[start]!) : chunk[start]!
  switch (first >> 4) {
    case 4: {
      const packetId = ackPacketId(chunk, body, end, first & 15)
      const reason = ackReason(from, decoder, chunk, body, end, PropertyPlace.puback)
      const why = reason < 0x80 ? undefined : decoder.ackReasonString(chunk, body + 2, end, PropertyPlace.puback)
      return events.puback(from, packetId, reason, why)
    }
    case 5: {
      const packetId = ackPacketId(chunk, body, end, first & 15)
      const reason = ackReason(from, decoder, chunk, body, end, PropertyPlace.pubrec)
      const why = reason < 0x80 ? undefined : decoder.ackReasonString(chunk, body + 2, end, PropertyPlace.pubrec)
      return events.pubrec(from, packetId, reason, why)
    }
    case 6: {
      if ((first & 15) !== 2) throw malformed('MQTT-3.6.1-1', 'bad flags in PUBREL')
      const packetId = ackPacketId(chunk, body, end, 0)
      ackReason(from, decoder, chunk, body, end, PropertyPlace.pubrel)
      return events.pubrel(from, packetId)
    }
    case 7: {
      const packetId = ackPacketId(chunk, body, end, first & 15)
      ackReason(from, decoder, chunk, body, end, PropertyPlace.pubcomp)
      return events.pubcomp(from, packetId)
    }
    case 12:
      if (first !== 0xc0 || body !== end) throw malformed('MQTT-2.1.3-1', 'bad PINGREQ')
      return from.output.shortPacket(0xd0, 0)
    default:
      return handleRarePacket(from, context, chunk, start, body, end)
  }
}

function ackPacketId(chunk: Uint8Array, body: number, end: number, flags: number): number {
  if (flags !== 0) throw malformed('MQTT-2.1.3-1', 'reserved flags in an acknowledgement')
  if (end - body < 2) throw malformed('MQTT-2.2.1-5', 'an acknowledgement without a packet ID')
  const packetId = (chunk[body]! << 8) | chunk[body + 1]!
  if (packetId === 0) throw protocolError('MQTT-2.2.1-3', 'packet ID 0 is not allowed')
  return packetId
}

function ackReason<S>(
  from: Connection<S>,
  decoder: PacketDecoder,
  chunk: Uint8Array,
  body: number,
  end: number,
  place: AckPlace,
): number {
  if (end - body === 2) return Reason.success
  if (from.version !== 5) throw malformed('MQTT-2.3.1-6', 'an acknowledgement with more than a packet ID')
  return decoder.ackReason(chunk, body + 2, end, place)
}

function handleRarePacket<S>(
  from: Connection<S>,
  context: ConnectionContext<S>,
  chunk: Uint8Array,
  start: number,
  body: number,
  end: number,
): void {
  const { decoder, events } = context
  const { version } = from
  const first = chunk[start]!
  // mqtt-packet rejects flags that MQTT 3.1 does not use.
  if (version === 3 && first !== withoutUnusedFlags(first)) {
    const packet = copyBytes(chunk, start, end)
    packet[0] = withoutUnusedFlags(first)
    return handleRarePacket(from, context, packet, 0, body - start, packet.length)
  }
  const frame = chunk.subarray(start, end)
  switch (first) {
    case 0x82:
      return events.subscribe(from, decoder.subscribe(frame, body - start, version, from.bridge))
    case 0xa2:
      return events.unsubscribe(from, decoder.unsubscribe(frame, body - start, version))
    case 0xe0: {
      const packet = decoder.disconnect(frame, body - start, version)
      events.disconnect(from, packet)
      return from.disconnected(packet.reason)
    }
    case 0xf0:
      return handleAuth(from, context, chunk, start, body, end)
    default:
      throw unexpectedPacket(first >> 4)
  }
}

/** Handles AUTH, which a client may also send before CONNACK. */
export function handleAuth<S>(
  from: Connection<S>,
  { decoder, events }: ConnectionContext<S>,
  chunk: Uint8Array,
  start: number,
  body: number,
  end: number,
): void {
  if (chunk[start] !== 0xf0) throw malformed('MQTT-3.15.1-1', 'bad flags in AUTH')
  if (from.version !== 5 || from.authenticationMethod === undefined)
    throw protocolError('MQTT-4.12.0-7', 'AUTH without an authentication method in CONNECT')
  const packet = decoder.auth(chunk.subarray(start, end), body - start)
  if (packet.method !== from.authenticationMethod)
    throw protocolError('MQTT-4.12.0-5', 'AUTH with a different authentication method than CONNECT')
  events.auth(from, packet)
}

/** The error for a packet type that a client may not send, or whose flags are wrong. */
function unexpectedPacket(type: number): MqttError {
  switch (type) {
    case 1:
      return protocolError('MQTT-3.1.0-2', 'a second CONNECT')
    case 8:
      return malformed('MQTT-3.8.1-1', 'bad flags in SUBSCRIBE')
    case 10:
      return malformed('MQTT-3.10.1-1', 'bad flags in UNSUBSCRIBE')
    case 14:
      return malformed('MQTT-3.14.1-1', 'bad flags in DISCONNECT')
    case 15:
      return malformed('MQTT-3.15.1-1', 'bad flags in AUTH')
    default:
      return protocolError('MQTT-4.13.1-1', `a client may not send packet type ${type}`)
  }
}
