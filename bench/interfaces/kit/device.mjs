// An MQTT 3.1.1 client that only counts messages and acknowledgements. With support/client.mjs, which decodes each packet and writes
// each on its own, the load would need more CPU time than the broker.
import assert from 'node:assert/strict'
import net from 'node:net'
import { generate } from 'mqtt-packet'
import { until } from './work.mjs'

const PacketType = { publish: 3, puback: 4 }
const inFlightWindow = 100

export class Device {
  #socket
  #unread = Buffer.alloc(0)
  #closed = Promise.withResolvers()
  /** Takes the body of the next CONNACK or SUBACK. */
  #onResponse
  /** Runs after each chunk of bytes. */
  #onProgress
  #received = 0
  #acknowledged = 0

  constructor(port, clientId) {
    this.clientId = clientId
    this.#socket = net.connect({ port, host: '127.0.0.1', noDelay: true })
    this.#socket.on('data', (chunk) => this.#read(chunk))
    this.#socket.on('error', this.#closed.resolve)
    this.#socket.on('close', () => this.#closed.resolve())
  }

  /** Sets `sessionPresent`. With a password, the client ID is also the user name. */
  async connect({ password, clean = true } = {}) {
    const { clientId } = this
    const username = password && clientId
    const [flags, code] = await this.#request({ cmd: 'connect', clientId, clean, keepalive: 0, username, password })
    assert.equal(code, 0, `the broker has rejected ${clientId}`)
    this.sessionPresent = flags === 1
  }

  async subscribe(topic, qos) {
    const body = await this.#request({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] })
    assert.equal(body[2], qos, `${this.clientId} may not subscribe to ${topic}`)
  }

  /**
   * Publishes with QoS 1, and waits for all acknowledgements.
   * @param messageOf takes a number below `count`, and returns a topic and a payload in ASCII
   */
  publish(count, messageOf) {
    let sent = 0
    this.#acknowledged = 0
    return this.#whileOpen((resolve) => {
      this.#onProgress = () => {
        let packets = ''
        for (const end = Math.min(count, this.#acknowledged + inFlightWindow); sent < end; sent++)
          packets += publishPacket((sent % 0xffff) + 1, ...messageOf(sent))
        if (packets !== '') this.#socket.write(packets, 'latin1')
        if (this.#acknowledged === count) resolve()
      }
      this.#onProgress()
    })
  }

  /** Waits for `count` messages since the last call, and throws if there are more. */
  async expect(count) {
    await until(`${count} messages for ${this.clientId}`, () => this.#received >= count, 1)
    assert.equal(this.#received, count, `${this.clientId} has received ${this.#received} of ${count} messages`)
    this.#received = 0
  }

  /** Lets the broker close the connection, so that the client's port is free at once. */
  async disconnect() {
    this.#socket.write(generate({ cmd: 'disconnect' }))
    await this.#closed.promise
  }

  destroy() {
    this.#socket.destroy()
  }

  #request(packet) {
    this.#socket.write(generate(packet))
    return this.#whileOpen((resolve) => (this.#onResponse = resolve))
  }

  #whileOpen(start) {
    return new Promise((resolve, reject) => {
      start(resolve)
      void this.#closed.promise.then((cause) => reject(new Error(`${this.clientId} was disconnected`, { cause })))
    })
  }

  #read(chunk) {
    const bytes = this.#unread.length > 0 ? Buffer.concat([this.#unread, chunk]) : chunk
    let at = 0
    for (let body; (body = bodyOf(bytes, at)); at = body.end) {
      const type = bytes[at] >> 4
      if (type === PacketType.puback) this.#acknowledged++
      else if (type === PacketType.publish) this.#receive(bytes, body.start, (bytes[at] >> 1) & 3)
      else this.#onResponse(bytes.subarray(body.start, body.end))
    }
    this.#unread = bytes.subarray(at)
    this.#onProgress?.()
  }

  #receive(bytes, start, qos) {
    this.#received++
    if (qos === 0) return
    const messageId = bytes.readUInt16BE(start + 2 + bytes.readUInt16BE(start))
    this.#socket.write(generate({ cmd: 'puback', messageId }))
  }
}

/** @returns where the body of the packet at `at` starts and ends; undefined: the packet is incomplete */
function bodyOf(bytes, at) {
  let length = 0
  for (let start = at + 1, shift = 0; start < bytes.length; shift += 7) {
    const digit = bytes[start++]
    length |= (digit & 0x7f) << shift
    if (digit < 0x80) return start + length <= bytes.length ? { start, end: start + length } : undefined
  }
  return undefined
}

/** @returns the bytes as a Latin-1 string */
function publishPacket(packetId, topic, payload) {
  let head = '\x32'
  for (let rest = 4 + topic.length + payload.length; rest > 0; rest >>= 7)
    head += String.fromCharCode(rest < 0x80 ? rest : (rest & 0x7f) | 0x80)
  return head + twoBytes(topic.length) + topic + twoBytes(packetId) + payload
}

function twoBytes(number) {
  return String.fromCharCode(number >> 8, number & 0xff)
}
