import { createServer as createHttp, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createHttps } from 'node:https'
import type { AddressInfo } from 'node:net'
import tls from 'node:tls'
import { afterEach, describe, expect, test } from 'vitest'
import { HttpClient, type HttpClientOptions } from '../../../../src/base/platform/http/client.ts'
import { makeCertificates } from '../../../support/certificates.ts'

const servers: Server[] = []
const clients: HttpClient[] = []
afterEach(async () => {
  for (const client of clients.splice(0)) client.close()
  for (const server of servers.splice(0)) {
    server.closeAllConnections()
    await new Promise((done) => server.close(done))
  }
})

async function serve(server: Server, scheme = 'http'): Promise<string> {
  servers.push(server)
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done))
  return `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}/auth?x=1`
}

function clientOf(url: string, more: Partial<HttpClientOptions> = {}): HttpClient {
  const client = new HttpClient({ url, timeoutMs: 10_000, sockets: 2, ...more })
  clients.push(client)
  return client
}

async function read(request: IncomingMessage): Promise<string> {
  let text = ''
  for await (const chunk of request as AsyncIterable<Buffer>) text += chunk.toString()
  return text
}

const answering = (answer: (request: IncomingMessage, response: ServerResponse) => void) => createHttp(answer)

test('accepts a response that follows an unrequested 100 Continue', async () => {
  const url = await serve(
    answering((_, response) => {
      response.writeContinue()
      response.end('{}')
    }),
  )
  expect(await clientOf(url).post('{}')).toMatchObject({ status: 200 })
})

test('posts JSON with its token on a persistent connection', async () => {
  const seen: unknown[] = []
  const sockets = new Set<unknown>()
  const url = await serve(
    createHttp((request, response) => {
      sockets.add(request.socket)
      const { method, url, headers } = request
      void read(request).then((body) => {
        seen.push([method, url, headers['content-type'], headers.authorization, headers['content-length'], body])
        response.writeHead(200).end('{"result":"allow"}')
      })
    }),
  )
  const client = clientOf(url, { token: 't0ken' })
  for (let i = 0; i < 3; i++) {
    const { status, body } = await client.post('{"user":"ü"}')
    expect([status, Buffer.from(body).toString()]).toEqual([200, '{"result":"allow"}'])
  }
  expect(seen[0]).toEqual(['POST', '/auth?x=1', 'application/json', 'Bearer t0ken', '13', '{"user":"ü"}'])
  expect([seen.length, sockets.size]).toEqual([3, 1])
})

describe('reports an invalid response', () => {
  for (const [name, answer, wanted] of [
    ['none', () => {}, 'no response within 100 ms'],
    [
      'one that never ends',
      (_: IncomingMessage, response: ServerResponse) => void response.writeHead(200).write('{'),
      'no response within 100 ms',
    ],
    [
      'too much',
      (_: IncomingMessage, response: ServerResponse) => void response.writeHead(200).end('x'.repeat(70_000)),
      'a response of more than 65536 bytes',
    ],
    ['a connection that closes', (request: IncomingMessage) => void request.socket.destroy(), 'socket hang up'],
    [
      'half of one',
      (_: IncomingMessage, response: ServerResponse) => {
        response.writeHead(200, { 'content-length': 100 }).write('{', () => response.socket!.destroy())
      },
      /aborted|closed/,
    ],
  ] as const)
    test(name, async () => {
      const client = clientOf(await serve(answering(answer)), {
        timeoutMs: name.startsWith('none') || name.startsWith('one') ? 100 : 10_000,
      })
      await expect(client.post('{}')).rejects.toThrow(wanted)
    })

  test('reports an unreachable server', async () => {
    const url = await serve(createHttp())
    await new Promise((done) => servers.pop()!.close(done))
    await expect(clientOf(url, { token: 'planted' }).post('{"password":"planted"}')).rejects.toThrow(
      /^connect ECONNREFUSED/,
    )
  })
})

describe('a server that closes persistent connections', () => {
  /** Answers the first request of each connection, and closes the connection at the next one. Counts all requests. */
  function closingServer(answers = Infinity): { server: Server; asked: () => number } {
    const known = new Set<unknown>()
    let asked = 0
    const server = createHttp((request, response) => {
      if (++asked > answers || known.has(request.socket)) return void request.socket.destroy()
      known.add(request.socket)
      response.end('{}')
    })
    return { server, asked: () => asked }
  }

  test('answers each request', async () => {
    const { server, asked } = closingServer()
    const client = clientOf(await serve(server))
    for (let i = 0; i < 6; i++) expect((await client.post('{}')).status).toBe(200)
    await Promise.all([client.post('{}'), client.post('{}'), client.post('{}')])
    expect(asked()).toBeGreaterThan(9)
  })

  test('gets a failed request a second time, and no more', async () => {
    const { server, asked } = closingServer(1)
    const client = clientOf(await serve(server))
    await client.post('{}')
    await expect(client.post('{}')).rejects.toThrow('socket hang up')
    expect(asked()).toBe(3)
  })

  test('sends no requests after the client was closed', async () => {
    let asked = 0
    const client = clientOf(
      await serve(answering((_, response) => void (++asked === 1 ? response.end('{}') : client.close()))),
    )
    await client.post('{}')
    await expect(client.post('{}')).rejects.toThrow('socket hang up')
    expect(asked).toBe(2)
  })
})

test('does not follow redirects', async () => {
  const url = await serve(
    answering((_, response) => void response.writeHead(302, { location: 'http://127.0.0.1:1/' }).end()),
  )
  expect((await clientOf(url).post('{}')).status).toBe(302)
})

test('https: accepts only certificates of the configured authority', async () => {
  const { cert, key } = await makeCertificates()
  const url = await serve(
    createHttps({ cert, key }, (_, response) => void response.end('{}')),
    'https',
  )
  await expect(clientOf(url).post('{}')).rejects.toThrow(/self.signed/)
  expect((await clientOf(url, { ca: cert }).post('{}')).status).toBe(200)
})

test('https: requires TLS 1.2, whatever the settings of the process', async () => {
  const { cert, key } = await makeCertificates()
  const old = { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' } as const
  const url = await serve(
    createHttps({ cert, key, ...old }, (_, response) => void response.end('{}')),
    'https',
  )
  const { DEFAULT_MIN_VERSION, DEFAULT_CIPHERS } = tls
  Object.assign(tls, { DEFAULT_MIN_VERSION: 'TLSv1', DEFAULT_CIPHERS: old.ciphers })
  try {
    // A client without a minimum TLS version can connect.
    const port = Number(new URL(url).port)
    const protocol = await new Promise<string | null>((resolve, reject) => {
      const socket = tls.connect({ port, host: '127.0.0.1', ca: cert }, () => {
        resolve(socket.getProtocol())
        socket.destroy()
      })
      socket.once('error', reject)
    })
    expect(protocol).toBe('TLSv1.1')
    await expect(clientOf(url, { ca: cert }).post('{}')).rejects.toThrow(/protocol version|unsupported protocol/)
  } finally {
    Object.assign(tls, { DEFAULT_MIN_VERSION, DEFAULT_CIPHERS })
  }
})

test('fails if the server switches to another protocol', async () => {
  const upgrade = { connection: 'upgrade', upgrade: 'websocket' }
  const url = await serve(answering((_, response) => response.writeHead(101, upgrade).end()))
  await expect(clientOf(url).post('{}')).rejects.toThrow('HTTP 101')
})
