// Client for the stream protocol of RabbitMQ, which delivers stored chunks of many messages. See wire.mjs for the interface.
import { join, payloadBytes, u16, u32, Wire } from './wire.mjs'

const keys = {
  declarePublisher: 1,
  publish: 2,
  confirm: 3,
  subscribe: 7,
  deliver: 8,
  credit: 9,
  create: 13,
  properties: 17,
  handshake: 18,
  authenticate: 19,
  tune: 20,
  open: 21,
}
const responseFlag = 0x8000
const chunkHeaderBytes = 48
/** The protocol limits chunks in flight, not messages. */
const creditChunks = 10
/** The id of the only publisher or subscription of a connection. */
const id = [0]
const emptyMap = u32(0)
const string = (text) => join(u16(text.length), text)
const sized = (bytes) => join(u32(bytes.length), bytes)
const frame = (name, ...fields) => sized(join(u16(keys[name]), u16(1), ...fields))
const request = (name, ...fields) => frame(name, u32(1), ...fields)

export async function create({ port, name }) {
  const wire = await connect(port)
  await wire.ask(request('create', string(name), emptyMap))
}

export async function producer({ port, name }, confirmed) {
  const wire = await connect(port, keys.confirm, (bytes, start) => confirmed(bytes.readUInt32BE(start)))
  await wire.ask(request('declarePublisher', id, string(''), string(name)))
  const entry = join(u32(0), u32(0), u32(payloadBytes))
  return (firstId, count) => {
    const head = frame('publish', id, u32(count))
    head.writeUInt32BE(head.length - 4 + count * (entry.length + payloadBytes))
    wire.write(head)
    for (let i = 0; i < count; i++) {
      entry.writeUInt32BE(firstId + i, 4)
      wire.write(entry)
      wire.writePayload(firstId + i)
    }
  }
}

export async function consumer({ port, name }, received) {
  const credit = frame('credit', id, u16(1))
  const wire = await connect(port, keys.deliver, (bytes, start) => {
    wire.write(credit)
    let at = start + chunkHeaderBytes
    for (let entries = bytes.readUInt16BE(start + 2); entries > 0; entries--) {
      const end = at + 4 + bytes.readUInt32BE(at)
      received(bytes, at + 4, end)
      at = end
    }
  })
  const firstOffset = u16(1)
  await wire.ask(request('subscribe', id, string(name), firstOffset, u16(creditChunks), emptyMap))
}

/** Calls `handle` with what follows the id in each frame with one key. */
async function connect(port, handledKey, handle) {
  const wire = new Wire(port, (bytes, at) => {
    if (at + 4 > bytes.length) return 0
    const end = at + 4 + bytes.readUInt32BE(at)
    if (end > bytes.length) return 0
    const key = bytes.readUInt16BE(at + 4)
    if (key === handledKey) handle(bytes, at + 9)
    else if (key === keys.tune) wire.answer()
    else if (key < responseFlag || bytes.readUInt16BE(at + 12) !== 1)
      throw new Error(`refused: ${bytes.toString('hex', at, at + 20)}`)
    // Authentication is complete only with the tune frame that follows its response.
    else if (key !== responseFlag + keys.authenticate) wire.answer()
    return end
  })
  await wire.ask(request('properties', emptyMap))
  await wire.ask(request('handshake'))
  await wire.ask(request('authenticate', string('PLAIN'), sized('\0guest\0guest')))
  wire.write(frame('tune', u32(1 << 20), u32(0)))
  await wire.ask(request('open', string('/')))
  return wire
}
