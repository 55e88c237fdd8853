// NATS client for JetStream. See wire.mjs for the interface.
import { randomBytes } from 'node:crypto'
import { join, payloadBytes, Wire } from './wire.mjs'

const [pub, noBody, lineEnd, errorField] = ['PUB ', ' 0\r\n\r\n', '\r\n', '{"error"'].map((text) => Buffer.from(text))
const [space, newline, zero, letterM, letterH] = Buffer.from(' \n0MH')

export async function create({ port, kind, name }) {
  const retention = kind === 'queue' ? 'workqueue' : 'limits'
  await request(port, `STREAM.CREATE.${name}`, { name, subjects: [name], storage: 'file', retention })
  if (kind === 'stream') return
  // The pull requests of the consumers limit the unacknowledged messages.
  const config = { durable_name: 'all', ack_policy: 'explicit', max_ack_pending: -1 }
  await request(port, `CONSUMER.DURABLE.CREATE.${name}.all`, { stream_name: name, config })
}

export async function producer({ port, name }, confirmed) {
  const { wire, inbox } = await connect(port, (bytes, start, end) => {
    if (errorField.every((byte, i) => bytes[start + i] === byte)) throw new Error(bytes.toString('utf8', start, end))
    confirmed(1)
  })
  const head = join(`PUB ${name} ${inbox} ${payloadBytes}\r\n`)
  return (firstId, count) => {
    for (let i = 0; i < count; i++) {
      wire.write(head)
      wire.writePayload(firstId + i)
      wire.write(lineEnd)
    }
  }
}

export function consumer(target, received) {
  return target.kind === 'queue' ? pull(target, received) : replay(target, received)
}

/** Asks for more when half of the prefetch has arrived, like the official clients. */
async function pull({ port, name, prefetch }, received) {
  let count = 0
  const { wire, inbox } = await connect(port, (bytes, start, end) => {
    received(bytes, start, end)
    reply(wire, bytes, start)
    if (++count % (prefetch / 2) === 0) next(prefetch / 2)
  })
  const next = (batch) => wire.write(apiCall(`CONSUMER.MSG.NEXT.${name}.all`, inbox, { batch }))
  next(prefetch)
}

/** The settings of an ordered consumer: flow control instead of acknowledgements. */
async function replay({ port, name }, received) {
  const { inbox } = await connect(port, received)
  const config = {
    deliver_subject: inbox,
    ack_policy: 'none',
    flow_control: true,
    idle_heartbeat: 5e9,
    mem_storage: true,
  }
  await request(port, `CONSUMER.CREATE.${name}`, { stream_name: name, config })
}

/** Sends an empty message to the reply subject, which precedes the size in the line before the payload. */
function reply(wire, bytes, payloadStart) {
  const end = spaceBefore(bytes, payloadStart)
  wire.write(pub)
  wire.write(bytes.subarray(spaceBefore(bytes, end) + 1, end))
  wire.write(noBody)
}

function spaceBefore(bytes, end) {
  let at = end - 1
  while (bytes[at] !== space) at--
  return at
}

function apiCall(subject, inbox, body) {
  const text = JSON.stringify(body)
  return join(`PUB $JS.API.${subject} ${inbox} ${text.length}\r\n${text}\r\n`)
}

async function request(port, subject, body) {
  const { wire, inbox } = await connect(port, (bytes, start, end) => wire.answer(bytes.toString('utf8', start, end)))
  const { error } = JSON.parse(await wire.ask(apiCall(subject, inbox, body)))
  if (error) throw new Error(`${subject}: ${error.description}`)
}

/** Calls `handle` with the payload of each message to the inbox. */
async function connect(port, handle) {
  const wire = new Wire(port, (bytes, at) => {
    const start = bytes.indexOf(newline, at) + 1
    if (start === 0) return 0
    const end = bytes[at] === letterM || bytes[at] === letterH ? start + sizeBefore(bytes, start) + 2 : start
    if (end > bytes.length) return 0
    if (bytes[at] === letterM) handle(bytes, start, end - 2)
    else control(wire, bytes.toString('utf8', at, end))
    return end
  })
  const inbox = randomBytes(4).toString('hex')
  await wire.ask(join(`CONNECT {"verbose":false,"pedantic":false,"headers":true}\r\nSUB ${inbox} 1\r\nPING\r\n`))
  return { wire, inbox }
}

function sizeBefore(bytes, start) {
  let size = 0
  for (let at = spaceBefore(bytes, start) + 1; at < start - 2; at++) size = size * 10 + bytes[at] - zero
  return size
}

function control(wire, text) {
  if (text.startsWith('PING')) wire.write(join('PONG\r\n'))
  else if (text.startsWith('PONG')) wire.answer()
  else if (text.includes('100 FlowControl')) wire.write(join(pub, text.split(' ')[3], noBody))
  else if (!/^INFO|100 Idle Heartbeat/.test(text)) throw new Error(JSON.stringify(text))
}
