// AMQP 0-9-1 client for a quorum queue of RabbitMQ. See wire.mjs for the interface.
import { join, payloadBytes, u16, u32, Wire } from './wire.mjs'

const frames = { method: 1, header: 2, body: 3 }
/** The class id and the method id, with 16 bits each. */
const methods = {
  startOk: 0x0a000b,
  tuneOk: 0x0a001f,
  open: 0x0a0028,
  close: 0x0a0032,
  openChannel: 0x14000a,
  closeChannel: 0x140028,
  declare: 0x32000a,
  qos: 0x3c000a,
  consume: 0x3c0014,
  publish: 0x3c0028,
  deliver: 0x3c003c,
  ack: 0x3c0050,
  nack: 0x3c0078,
  confirm: 0x55000a,
}
const failures = [methods.close, methods.closeChannel, methods.nack]
const frameEnd = Buffer.from([0xce])
const short = (text) => join([text.length], text)
const long = (text) => join(u32(text.length), text)
const frame = (type, channel, body) => join([type], u16(channel), long(body), frameEnd)
const method = (channel, name, ...fields) => frame(frames.method, channel, join(u32(methods[name]), ...fields))

export async function create({ port, name }) {
  const wire = await connect(port, {})
  const durable = 2
  await wire.ask(
    method(1, 'declare', u16(0), short(name), [durable], long(join(short('x-queue-type'), 'S', long('quorum')))),
  )
}

export async function producer({ port, name }, confirmed) {
  let lastTag = 0
  // One quorum queue confirms in order, so a tag also covers all earlier ones.
  const ack = (tag) => {
    confirmed(tag - lastTag)
    lastTag = tag
  }
  const wire = await connect(port, { ack })
  await wire.ask(method(1, 'confirm', [0]))
  const [basicClass, persistent] = [u16(60), [0x10, 0, 2]]
  const head = join(
    method(1, 'publish', u16(0), short(''), short(name), [0]),
    frame(frames.header, 1, join(basicClass, u16(0), u32(0), u32(payloadBytes), persistent)),
    join([frames.body], u16(1), u32(payloadBytes)),
  )
  return (firstId, count) => {
    for (let i = 0; i < count; i++) {
      wire.write(head)
      wire.writePayload(firstId + i)
      wire.write(frameEnd)
    }
  }
}

export async function consumer({ port, name, prefetch }, received) {
  const ack = method(1, 'ack', u32(0), u32(0), [0])
  let tag = 0
  const body = (bytes, start, end) => {
    received(bytes, start, end)
    ack.writeUInt32BE(++tag, ack.length - 6)
    wire.write(ack)
  }
  const wire = await connect(port, { body })
  await wire.ask(method(1, 'qos', u32(0), u16(prefetch), [0]))
  await wire.ask(method(1, 'consume', u16(0), short(name), short('c'), [0], long('')))
}

async function connect(port, { ack, body }) {
  const wire = new Wire(port, (bytes, at) => {
    const start = at + 7
    if (start > bytes.length) return 0
    const end = start + bytes.readUInt32BE(at + 3)
    if (end >= bytes.length) return 0
    if (bytes[at] === frames.body) body(bytes, start, end)
    if (bytes[at] !== frames.method) return end + 1
    const id = bytes.readUInt32BE(start)
    if (failures.includes(id)) throw new Error(`refused: ${JSON.stringify(bytes.toString('latin1', start, end))}`)
    if (id === methods.ack) ack(bytes.readUInt32BE(start + 8))
    else if (id !== methods.deliver) wire.answer()
    return end + 1
  })
  await handshake(wire)
  return wire
}

/** Logs in, and opens channel 1. */
async function handshake(wire) {
  await wire.ask(join('AMQP', [0, 0, 9, 1]))
  await wire.ask(method(0, 'startOk', long(''), short('PLAIN'), long('\0guest\0guest'), short('en_US')))
  wire.write(method(0, 'tuneOk', u16(1), u32(131_072), u16(0)))
  await wire.ask(method(0, 'open', short('/'), short(''), [0]))
  await wire.ask(method(1, 'openChannel', short('')))
}
