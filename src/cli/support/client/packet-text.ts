import type { IPublishPacket, Packet } from 'mqtt-packet'

// The lines of `--debug`, which are those of Mosquitto's clients.

/** A line for each topic filter; one line for other packets. */
export function sentText(packet: Packet): readonly string[] {
  const { messageId: id = 0 } = packet
  switch (packet.cmd) {
    case 'publish':
      return [publishText(packet)]
    case 'subscribe':
      return packet.subscriptions.map(({ topic, qos, nl, rap, rh = 0 }) => {
        // Bits of the subscription options (MQTT 5.0, 3.8.3.1).
        const options = (nl ? 4 : 0) | (rap ? 8 : 0) | (rh << 4)
        return `SUBSCRIBE (Mid: ${id}, Topic: ${topic}, QoS: ${qos}, Options: 0x${hex(options)})`
      })
    case 'unsubscribe':
      return packet.unsubscriptions.map((topic) => `UNSUBSCRIBE (Mid: ${id}, Topic: ${topic})`)
    case 'puback':
    case 'pubrec':
      return [`${packet.cmd.toUpperCase()} (m${id}, rc${packet.reasonCode ?? 0})`]
    case 'pubrel':
    case 'pubcomp':
      return [`${packet.cmd.toUpperCase()} (m${id})`]
    default:
      return [packet.cmd.toUpperCase()]
  }
}

export function receivedText(packet: Packet): string {
  const { messageId: id = 0 } = packet
  switch (packet.cmd) {
    case 'publish':
      return publishText(packet)
    case 'connack':
      return `CONNACK (${packet.reasonCode ?? packet.returnCode})`
    case 'puback':
    case 'pubcomp':
      return `${packet.cmd.toUpperCase()} (Mid: ${id}, RC:${packet.reasonCode ?? 0})`
    case 'pubrec':
    case 'pubrel':
      return `${packet.cmd.toUpperCase()} (Mid: ${id})`
    case 'disconnect':
      return `DISCONNECT (${packet.reasonCode ?? 0})`
    default:
      return packet.cmd.toUpperCase()
  }
}

function publishText({ dup, qos, retain, messageId = 0, topic, payload }: IPublishPacket): string {
  const flags = `d${dup ? 1 : 0}, q${qos}, r${retain ? 1 : 0}, m${messageId}`
  return `PUBLISH (${flags}, '${topic}', ... (${Buffer.byteLength(payload)} bytes))`
}

function hex(byte: number): string {
  return byte.toString(16).padStart(2, '0')
}
