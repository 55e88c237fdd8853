// Requests to a REST API, which is given as { url, token }.
import assert from 'node:assert/strict'
import net from 'node:net'
import { inLanes } from './work.mjs'

const connections = 32

/** A GET, or with a body a POST. @returns the JSON of the response */
export async function call({ url, token }, path, body) {
  const headers = { authorization: `Bearer ${token}` }
  const post = body && {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  }
  const response = await fetch(url + path, post ?? { headers })
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`)
  return response.json()
}

/** The same request as bytes, for `sendAll`. */
export function encoded({ url, token }, path, body) {
  const json = body ? JSON.stringify(body) : ''
  const head = [`${body ? 'POST' : 'GET'} ${path} HTTP/1.1`, `host: ${url.slice('http://'.length)}`]
  head.push(`authorization: Bearer ${token}`)
  if (body) head.push('content-type: application/json', `content-length: ${Buffer.byteLength(json)}`)
  return Buffer.from(`${head.join('\r\n')}\r\n\r\n${json}`)
}

/**
 * Sends requests over 32 connections, with plain sockets, because Node's HTTP clients are slower than its server.
 * @param requestOf takes a number below `count`, and returns what `encoded` has made
 * @param check takes the JSON of each response
 */
export async function sendAll({ url }, count, requestOf, check = () => {}) {
  const port = Number(new URL(url).port)
  const lanes = Array.from({ length: Math.min(connections, count) }, () => new Connection(port))
  try {
    await inLanes(count, lanes.length, async (at, lane) => {
      const { head, body } = await lanes[lane].send(requestOf(at))
      assert(head.startsWith('HTTP/1.1 200'), `${head}\n${body}`)
      check(JSON.parse(body))
    })
  } finally {
    for (const lane of lanes) lane.close()
  }
}

/** Has one request in flight. */
class Connection {
  #socket
  #text = ''
  #response

  constructor(port) {
    this.#socket = net.connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1')
    this.#socket.on('data', (text) => this.#read(text))
    this.#socket.on('error', (error) => this.#response.reject(error))
    this.#socket.on('close', () => this.#response.reject(new Error('the server has closed a connection')))
  }

  send(request) {
    this.#response = Promise.withResolvers()
    this.#socket.write(request)
    return this.#response.promise
  }

  close() {
    this.#socket.destroy()
  }

  #read(text) {
    this.#text += text
    const headEnd = this.#text.indexOf('\r\n\r\n')
    if (headEnd < 0) return
    const [head, body] = [this.#text.slice(0, headEnd), this.#text.slice(headEnd + 4)]
    const length = /^content-length: (\d+)/im.exec(head)?.[1]
    if (length === undefined) return this.#response.reject(new Error(`the response has no length: ${head}`))
    if (body.length < Number(length)) return
    this.#text = ''
    this.#response.resolve({ head, body })
  }
}
