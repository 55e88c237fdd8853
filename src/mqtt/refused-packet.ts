import { ByteReader } from '../base/message/reader.ts'
import { MqttError, orRefusal, Reason } from '../base/message/reason.ts'
import { remedies } from '../base/message/remedies.ts'
import { shownText } from '../base/message/text.ts'

/** @param length the remaining length in the packet's header */
export function packetTooLarge(length: number, limit: number, isConnected: boolean): MqttError {
  const remedy = isConnected ? remedies.packetBytes : remedies.connectBytes
  const why = `the packet is ${length} bytes long; the limit is ${limit}`
  return new MqttError(Reason.packetTooLarge, 'MQTT-3.2.2-15', why, { remedy })
}

/** The client cannot do without a packet that exceeds its maximum packet size. */
export function answerTooLarge(type: string): MqttError {
  const why = `${type} is larger than the client accepts`
  return new MqttError(Reason.implementationError, 'MQTT-3.1.2-24', why, { remedy: remedies.faultyClient })
}

/**
 * Adds the topic of a PUBLISH, or the client id of a CONNECT, to the error that the packet has caused.
 * @param bytes has from `body` to `end` what has arrived after the fixed header, which may be incomplete or invalid
 */
export function withPacketFacts(error: unknown, first: number, bytes: Uint8Array, body: number, end: number): unknown {
  const type = first >> 4
  if (!(error instanceof MqttError) || (type !== publishType && type !== connectType)) return error
  const reader = new ByteReader().over(bytes, body, end)
  const text = orRefusal(() => (type === publishType ? uncheckedText(reader) : clientIdOf(reader)))
  if (text instanceof MqttError || text === '') return error
  return error.with(type === publishType ? { topic: text } : { client: text })
}

const connectType = 1
const publishType = 3

/** Empty: the packet is of another protocol, in which these bytes could be a password. */
function clientIdOf(reader: ByteReader): string {
  if (!['MQTT', 'MQIsdp'].includes(uncheckedText(reader))) return ''
  const level = reader.u8()
  // The connect flags and the keep alive.
  reader.u8()
  reader.u16()
  const propertyBytes = level === 5 ? reader.varint() : 0
  reader.at += propertyBytes
  return uncheckedText(reader)
}

function uncheckedText(reader: ByteReader): string {
  return shownText(reader.binary())
}
