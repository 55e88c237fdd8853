import { isUtf8 } from 'node:buffer'
import type { IPublishPacket } from 'mqtt'

/** A message as it arrived. */
export interface ReceivedMessage {
  readonly topic: string
  readonly payload: Buffer
  readonly packet: IPublishPacket
  readonly at: Date
}

/** User properties, grouped by name as the codec returns them. */
export function userProperties({ packet }: ReceivedMessage): readonly (readonly [name: string, value: string])[] {
  return Object.entries(packet.properties?.userProperties ?? {}).flatMap(([name, values]) =>
    (Array.isArray(values) ? values : [values]).map((value) => [name, value] as const),
  )
}

/** One line of `sub --json`. Payloads that are not UTF-8 are encoded in base64. */
export function jsonLine(message: ReceivedMessage): string {
  const { topic, payload, packet, at } = message
  const encoding = isUtf8(payload) ? 'utf8' : 'base64'
  const { userProperties: _grouped, correlationData, ...properties } = packet.properties ?? {}
  const user = userProperties(message)
  const record = {
    schemaVersion: 1,
    time: at.toISOString(),
    topic,
    qos: packet.qos,
    retain: packet.retain,
    ...(packet.dup && { dup: true }),
    ...(packet.messageId && { messageId: packet.messageId }),
    payload: payload.toString(encoding),
    encoding,
    ...(packet.properties && {
      properties: {
        ...properties,
        ...(correlationData && { correlationData: correlationData.toString('base64') }),
        ...(user.length > 0 && { userProperties: user }),
      },
    }),
  }
  return JSON.stringify(record)
}
