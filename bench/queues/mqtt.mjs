// MQTT 5 client for godwit. See wire.mjs for the interface.
import mqttPacket from 'mqtt-packet'
import { payloadBytes, Wire } from './wire.mjs'

const types = { publish: 3, puback: 4, disconnect: 14 }
const encode = (packet) => mqttPacket.generate(packet, { protocolVersion: 5 })

/** The configuration file has created the queue and the stream. */
export function create() {}

export async function producer(target, confirmed) {
  const wire = await connect(target, types.puback, (bytes, start, end) => {
    if (end > start + 2 && bytes[start + 2] >= 0x80) throw new Error(`PUBACK 0x${bytes[start + 2].toString(16)}`)
    confirmed(1)
  })
  const publish = { cmd: 'publish', topic: target.name, qos: 1, messageId: 1, payload: Buffer.alloc(payloadBytes) }
  const head = encode(publish).subarray(0, -payloadBytes)
  let packetId = 0
  return (firstId, count) => {
    for (let i = 0; i < count; i++) {
      packetId = (packetId % 65_535) + 1
      head.writeUInt16BE(packetId, head.length - 3)
      wire.write(head)
      wire.writePayload(firstId + i)
    }
  }
}

export async function consumer(target, received) {
  const { kind, name, qos = 1 } = target
  const puback = Buffer.from([0x40, 2, 0, 0])
  const wire = await connect(target, types.publish, (bytes, start, end) => {
    const afterTopic = start + 2 + bytes.readUInt16BE(start)
    const properties = afterTopic + 2 * qos
    received(bytes, properties + 1 + bytes[properties], end)
    if (qos === 0) return
    puback.writeUInt16BE(bytes.readUInt16BE(afterTopic), 2)
    wire.write(puback)
  })
  const properties = kind === 'stream' ? { userProperties: { 'stream-offset': 'earliest' } } : {}
  const subscriptions = [{ topic: `$${kind}/${name}`, qos }]
  const suback = await wire.ask(encode({ cmd: 'subscribe', messageId: 1, subscriptions, properties }))
  if (suback.at(-1) !== qos) throw new Error(`SUBACK 0x${suback.at(-1).toString(16)}`)
}

/** Calls `handle` with the body of each packet of one type. */
async function connect({ port, prefetch }, type, handle) {
  const wire = new Wire(port, (bytes, at) => {
    // No packet of this benchmark needs more than two bytes for its length.
    const long = bytes[at + 1] >= 128
    const start = at + (long ? 3 : 2)
    if (start > bytes.length) return 0
    const end = start + (bytes[at + 1] & 127) + (long ? bytes[at + 2] << 7 : 0)
    if (end > bytes.length) return 0
    if (bytes[at] >> 4 === type) handle(bytes, start, end)
    else if (bytes[at] >> 4 === types.disconnect) throw new Error(`DISCONNECT 0x${bytes[start].toString(16)}`)
    else wire.answer(bytes.subarray(start, end))
    return end
  })
  const properties = { receiveMaximum: prefetch }
  const connack = await wire.ask(encode({ cmd: 'connect', protocolVersion: 5, clientId: '', clean: true, properties }))
  if (connack[1] !== 0) throw new Error(`CONNACK 0x${connack[1].toString(16)}`)
  return wire
}
