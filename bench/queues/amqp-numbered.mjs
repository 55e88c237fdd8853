// An AMQP client that sends numbered messages for the queue `backlog`, and checks them when they return.
import { once } from 'node:events'
import net from 'node:net'
import { frame, frames, handshake, long, method, methods, short } from './amqp.mjs'
import { join, u16, u32 } from './wire.mjs'

const mib = 2 ** 20
const silenceMs = 60_000
const idOf = (number) => String(number).padStart(10, '0')

/** `listener` gets the type and the payload of each frame after the handshake. `ended` rejects if the connection fails. */
export async function connect(port) {
  const socket = net.connect({ port, host: '127.0.0.1', noDelay: true, timeout: silenceMs })
  const peer = { socket, listener() {}, ended: once(socket, 'error').then(([error]) => Promise.reject(error)) }
  socket.on('timeout', () => socket.destroy(new Error('the broker does not answer')))
  socket.on('end', () => socket.destroy(new Error('the broker has closed the connection')))
  let rest = Buffer.alloc(0)
  socket.on('data', (chunk) => {
    rest = Buffer.concat([rest, chunk])
    for (let end; !socket.destroyed && rest.length >= 7 && (end = 7 + rest.readUInt32BE(3)) < rest.length;) {
      peer.listener(rest[0], rest.subarray(7, end))
      rest = rest.subarray(end + 1)
    }
  })
  peer.until = (isDone) =>
    Promise.race([peer.ended, new Promise((resolve) => (peer.listener = (...one) => isDone(...one) && resolve()))])
  peer.ask = (bytes) => {
    socket.write(bytes)
    return peer.until(() => true)
  }
  await handshake({ ask: peer.ask, write: (bytes) => socket.write(bytes) })
  return peer
}

export function check(isTrue, text) {
  if (!isTrue) throw new Error(text)
}

export const declareQueue = (peer) => peer.ask(method(1, 'declare', u16(0), short('backlog'), [2], long('')))

/** @param headers an encoded table */
export async function fill(peer, count, bytes, exchange = '', headers) {
  // Delivery mode 2, and a message id of 10 digits at the end.
  const properties = join(headers ? join(u16(0x3080), long(headers)) : u16(0x1080), [2], short(idOf(0)))
  await peer.ask(method(1, 'confirm', [0]))
  const head = join(
    method(1, 'publish', u16(0), short(exchange), short('backlog'), [0]),
    frame(frames.header, 1, join(u16(60), u16(0), u32(0), u32(bytes), properties)),
  )
  const one = join(head, frame(frames.body, 1, Buffer.alloc(bytes, 'x')))
  const batch = Math.min(500, Math.ceil(mib / bytes))
  let [sent, confirmed] = [0, 0]
  const send = () => {
    while (sent < count && sent - confirmed < 2 * batch) {
      const all = Buffer.alloc(Math.min(batch, count - sent) * one.length, one)
      for (let at = 0; at < all.length; at += one.length, sent++) {
        all.write(idOf(sent), at + head.length - 11)
        all.write(idOf(sent), at + head.length + 7)
      }
      peer.socket.write(all)
    }
  }
  send()
  await peer.until((_, payload) => {
    check(
      payload.readUInt32BE(0) === methods.ack,
      `message ${confirmed} is not confirmed: ${payload.toString('latin1')}`,
    )
    confirmed = payload.readUInt32BE(8)
    send()
    return confirmed === count
  })
}

/**
 * Checks the messages [from, to). With `acks`, it also waits until the broker has handled the acknowledgements.
 * @returns when the first has arrived, in Unix milliseconds
 */
export async function take(peer, from, to, bytes, acks) {
  let next = from
  let firstMs
  peer.socket.write(method(1, 'consume', u16(0), short('backlog'), short('c'), [acks ? 0 : 2], long('')))
  await peer.until((type, payload) => {
    if (next === to) return type === frames.method && payload.readUInt32BE(0) === methods.qos + 1
    if (type === frames.method) return false
    const id = type === frames.header ? payload.subarray(-10) : payload.subarray(0, 10)
    check(id.toString() === idOf(next), `got message ${id.toString()} in place of ${next}`)
    if (type === frames.header) return false
    check(payload.length === bytes, `message ${next} has ${payload.length} bytes`)
    firstMs ??= Date.now()
    next++
    if (acks && (next % 100 === 0 || next === to)) peer.socket.write(method(1, 'ack', u32(0), u32(next - from), [1]))
    if (next === to) peer.socket.write(method(1, 'qos', u32(0), u16(1), [0]))
    return false
  })
  return firstMs
}
