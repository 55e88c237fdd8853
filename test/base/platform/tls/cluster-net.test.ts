// @run slow
import { once } from 'node:events'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import {
  type AddressInfo,
  connect as connectTcp,
  createServer as createTcpServer,
  type Server,
  type Socket,
} from 'node:net'
import { join } from 'node:path'
import { connect, type ConnectionOptions, createServer as createTlsServer } from 'node:tls'
import { describe, expect, onTestFinished, test } from 'vitest'
import { issue, makeAuthority, newKey } from '../../../../src/base/platform/identity/certificates.ts'
import { ClusterDirectory, writeAuthority } from '../../../../src/base/platform/identity/cluster-directory.ts'
import { makeCertificates } from '../../../support/certificates.ts'
import { cluster, folder, identity, RecordedLog, TestNode, publicKey } from '../identity/test-cluster.ts'

async function two() {
  const { directory, pair } = await cluster()
  const a = await new TestNode(await identity({ node: 'a', directory })).listen()
  const b = new TestNode(await identity({ node: 'b', directory }))
  return { directory, pair, a, b }
}

/** `once` of Node would reject at an earlier error event. */
function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) => void socket.once('close', () => resolve()))
}

/** A TLS server that is not a cluster node. */
async function serve(server: Server): Promise<string> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

describe('a connection between two nodes', () => {
  test('gives both nodes the name of the other, and transfers data in both directions', async () => {
    const { a, b } = await two()
    const near = await b.dial(a.address)
    const far = await a.acceptedStream()
    expect([near.peer, far.peer]).toEqual(['a', 'b'])
    near.say('hello')
    near.say(', a')
    await far.heard('hello, a')
    far.say('hello, b')
    await near.heard('hello, b')
    near.stream.end()
    await Promise.all([far.gone(), near.gone()])
  })

  test('closes when one end destroys it, and when its node closes', async () => {
    const { a, b } = await two()
    const first = await b.dial(a.address)
    const far = await a.acceptedStream()
    first.stream.destroy()
    await far.gone()
    const second = await b.dial(a.address)
    await a.net.close()
    await second.gone()
  })

  test('a renewed certificate applies to new connections, and existing ones stay', async () => {
    const { directory, pair, a, b } = await two()
    const near = await b.dial(a.address)
    const shown = async (): Promise<string> => {
      const socket = connect({
        port: a.port,
        host: '127.0.0.1',
        rejectUnauthorized: false,
        ALPNProtocols: ['godwit-join'],
      })
      await once(socket, 'secureConnect')
      const { fingerprint256 } = socket.getPeerX509Certificate()!
      socket.destroy()
      return fingerprint256
    }
    const before = await shown()
    const key = newKey()
    const certificate = await issue(pair, directory.clusterId, 'a', publicKey(key), Date.now())
    a.net.renew({ ...(await identity({ node: 'a', directory })), certificate, key })
    expect(await shown()).not.toBe(before)
    near.say('still here')
    await (await a.acceptedStream()).heard('still here')
    expect((await b.dial(a.address)).peer).toBe('a')
  })
})

describe('abuse 29: refuses peers that are not nodes of the cluster', () => {
  const cases: [string, () => Promise<ConnectionOptions>][] = [
    ['without a certificate', () => Promise.resolve({ ALPNProtocols: ['godwit/1'] })],
    [
      "with another cluster's certificate of the same name",
      async () => {
        const { directory } = await cluster()
        const { certificate: cert, key } = await identity({ node: 'b', directory })
        return { cert, key, ALPNProtocols: ['godwit/1'] }
      },
    ],
    [
      'with a certificate that no authority has signed',
      async () => {
        const { cert, key } = await makeCertificates()
        return { cert, key, ALPNProtocols: ['godwit/1'] }
      },
    ],
    ['with no protocol', () => Promise.resolve({})],
    ['with another protocol', () => Promise.resolve({ ALPNProtocols: ['mqtt'] })],
    ['with TLS 1.2', () => Promise.resolve({ maxVersion: 'TLSv1.2', ALPNProtocols: ['godwit/1'] })],
  ]
  for (const [what, options] of cases)
    test(what, async () => {
      const { a } = await two()
      const socket = connect({ port: a.port, host: '127.0.0.1', rejectUnauthorized: false, ...(await options()) })
      socket.on('error', () => {})
      socket.write('let me in')
      await closed(socket)
      expect(a.accepted).toEqual([])
      expect(a.log.all.filter(({ level }) => level === 'warn').length).toBe(1)
    })

  test('with a certificate of the cluster authority without a node name', async () => {
    const { a, pair } = await two()
    const socket = connect({
      port: a.port,
      host: '127.0.0.1',
      rejectUnauthorized: false,
      ALPNProtocols: ['godwit/1'],
      cert: pair.certificate,
      key: pair.key,
    })
    socket.on('error', () => {})
    await closed(socket)
    expect(a.accepted).toEqual([])
  })

  test('with an expired certificate', async () => {
    const { directory, pair, a } = await two()
    const key = newKey()
    const old = await issue(pair, directory.clusterId, 'b', publicKey(key), Date.now() - 400 * 86_400_000)
    const b = new TestNode({ ...(await identity({ node: 'b', directory })), certificate: old, key })
    const recorder = await b.dial(a.address)
    await recorder.gone()
    expect(a.accepted).toEqual([])
    expect(a.log.all[0]).toMatchObject({ why: 'CERT_HAS_EXPIRED' })
  })

  test('with data other than TLS', async () => {
    const { a } = await two()
    const socket = connectTcp(a.port, '127.0.0.1')
    socket.on('error', () => {})
    socket.write('GET / HTTP/1.1\r\n\r\n')
    await closed(socket)
    await a.log.until('a TLS handshake on the cluster port failed')
    expect(a.log.all).toMatchObject([{ level: 'warn' }])
    expect(a.accepted).toEqual([])
  })

  test('repeatedly: logs a line with the address', async () => {
    const { a, b } = await two()
    for (let i = 0; i < 20; i++) {
      const socket = connectTcp(a.port, '127.0.0.1').on('error', () => {})
      await once(socket, 'connect')
      if (i % 2 === 0) socket.resetAndDestroy()
      else socket.write('GET / HTTP/1.1\r\n\r\n')
      await closed(socket.resume())
    }
    // Behind all of them.
    expect((await b.dial(a.address)).peer).toBe('a')
    const lines = a.log.all.filter(({ message }) => message === 'a TLS handshake on the cluster port failed')
    expect(lines.length).toBeLessThanOrEqual(3)
    expect(new Set(lines.map(({ remote }) => remote))).toEqual(new Set(['127.0.0.1']))
  })

  test('without sending data: closes them after a timeout, limits their number, and accepts nodes again', async () => {
    const { directory, b } = await two()
    const a = await new TestNode(await identity({ node: 'a', directory }), { handshakeMs: 1500 }).listen()
    const sockets = Array.from({ length: 300 }, () => connectTcp(a.port, '127.0.0.1').on('error', () => {}))
    await Promise.all(sockets.map((socket) => closed(socket.resume())))
    expect(a.accepted).toEqual([])
    expect((await b.dial(a.address)).peer).toBe('a')
  })
})

test('a connection that is closed during its handshake is no warning', async () => {
  const { a } = await two()
  connectTcp(a.port, '127.0.0.1').end().resume()
  await a.log.until('a TLS handshake on the cluster port failed')
  expect(a.log.all).toMatchObject([{ level: 'debug' }])
})

test.for(['dialled', 'accepted'])('the last data of a link that a node has %s arrives when it stops', async (side) => {
  const { a, b } = await two()
  const dialled = await b.dial(a.address)
  const accepted = await a.acceptedStream()
  const [node, near, far] = side === 'dialled' ? [b, dialled, accepted] : [a, accepted, dialled]
  // The second write waits in Node.js until the first one is complete.
  near.say('frames, ')
  near.say('goodbye')
  near.stream.end()
  await node.net.close()
  await far.gone()
  expect(far.bytes).toBe('frames, goodbye')
})

describe('dialling', () => {
  test('a port without a listener: ECONNREFUSED', async () => {
    const { b } = await two()
    const server = createTcpServer()
    const address = await serve(server)
    server.close()
    await once(server, 'close')
    await expect(b.dial(address)).rejects.toMatchObject({ code: 'ECONNREFUSED', message: 'connection refused' })
  })

  test('a node of another cluster', async () => {
    const { b } = await two()
    const { a } = await two()
    await expect(b.dial(a.address)).rejects.toMatchObject({
      message: expect.stringContaining('not a node of this cluster') as string,
      fault: { reason: 'other-cluster' },
    })
    expect(a.accepted).toEqual([])
  })

  test.each([
    ['different cluster key', 'other-key', 0],
    ['different cluster key', 'other-key', -400],
    ['has expired', 'certificate-dates', -400],
    ['is not valid yet', 'certificate-dates', 3],
  ])('a node whose certificate is rejected: %s (%s, issued on day %i)', async (text, reason, day) => {
    const { directory, pair, b } = await two()
    const { clusterId } = directory
    const issuer = reason === 'other-key' ? await makeAuthority(clusterId, Date.now(), ' rotated') : pair
    const valid = await identity({ node: 'c', directory })
    const certificate = await issue(issuer, clusterId, 'c', publicKey(valid.key), Date.now() + day * 86_400_000)
    const c = await new TestNode({ ...valid, certificate, authority: issuer.certificate }).listen()
    await expect(b.dial(c.address)).rejects.toMatchObject({
      fault: { reason, text: expect.stringContaining(text) as string },
    })
  })

  test('a TLS server with another certificate', async () => {
    const { b } = await two()
    const { cert, key } = await makeCertificates()
    const address = await serve(createTlsServer({ cert, key, ALPNProtocols: ['godwit/1'] }))
    await expect(b.dial(address)).rejects.toThrow('not a node of this cluster')
  })

  test('a server without TLS', async () => {
    const { b } = await two()
    const address = await serve(createTcpServer((socket) => socket.on('error', () => {}).write('220 mail ready\r\n')))
    await expect(b.dial(address)).rejects.toThrow('not a node of this cluster')
  })

  test('a server that closes immediately', async () => {
    const { b } = await two()
    const address = await serve(createTcpServer((socket) => socket.on('error', () => {}).destroy()))
    await expect(b.dial(address)).rejects.toThrow('is this a cluster port?')
  })

  test('a server that does not answer: ETIMEDOUT', async () => {
    const { directory } = await cluster()
    const b = new TestNode(await identity({ node: 'b', directory }), { handshakeMs: 300 })
    const address = await serve(createTcpServer((socket) => socket.on('error', () => {}).resume()))
    await expect(b.dial(address)).rejects.toMatchObject({ code: 'ETIMEDOUT' })
  })

  test('an unknown host name', async () => {
    const { b } = await two()
    await expect(b.dial('nobody.invalid:7001')).rejects.toBeInstanceOf(Error)
  })
})

describe('joining with a token', () => {
  const hourMs = 3_600_000
  const inAnHour = () => Date.now() + hourMs

  async function issuer() {
    const { path, directory, pair } = await cluster()
    const a = await new TestNode(await identity({ node: 'a', directory }), { directory }).listen()
    return { path, directory, pair, a }
  }
  const join_ = (address: string, joinToken: string, rest: Partial<Parameters<typeof identity>[0]> = {}) =>
    identity({ node: 'd', joinToken, join: [address], data: folder(), ...rest })

  describe('at the start of a node that has a certificate', () => {
    /** Node d has joined at `a`. Node `b` has a newer key of the same cluster. */
    async function rotated() {
      const { path, directory, a } = await issuer()
      const copy = join(folder(), 'copy')
      cpSync(path, copy, { recursive: true })
      writeAuthority(copy, await makeAuthority(directory.clusterId, Date.now() + 60_000, ' rotated'))
      const newer = new ClusterDirectory(copy)
      const b = await new TestNode(await identity({ node: 'b', directory: newer }), { directory: newer }).listen()
      const [data, log, oldToken] = [folder(), new RecordedLog(), directory.token(inAnHour())]
      const first = await join_(a.address, oldToken, { data })
      const start = (at: TestNode, token: string) => join_(at.address, token, { data, log })
      return { a, b, newer, oldToken, first, start, log }
    }

    test('a token for a newer key replaces it, and a token for an older key does not', async () => {
      const { a, b, newer, oldToken, first, start, log } = await rotated()
      expect(await start(a, oldToken)).toEqual(first)
      const token = newer.token(inAnHour())
      const fresh = await start(b, token)
      expect((await new TestNode(fresh).dial(b.address)).peer).toBe('b')
      expect(await start(b, token)).toEqual(fresh)
      expect(log.all).toEqual([])
      for (const node of [a, b]) expect(await start(node, oldToken)).toEqual(fresh)
    })

    test('a token that cannot be checked is reported', async () => {
      const { a, b, newer, first, start, log } = await rotated()
      expect(await start(a, newer.token(inAnHour()))).toEqual(first)
      expect(await start(b, newer.token(Date.now() - hourMs))).toEqual(first)
      expect(await start(b, 'incomplete')).toEqual(first)
      expect(log.all.map(({ level }) => level)).toEqual(['warn', 'warn', 'warn'])
    })

    test('the start fails if a token for a newer key is rejected, or the token is for another cluster', async () => {
      const { b, newer, start } = await rotated()
      const token = newer.token(inAnHour())
      await join_(b.address, token, { node: 'e' })
      await expect(start(b, token)).rejects.toThrow('no certificate')
      const other = await issuer()
      await expect(start(other.a, other.directory.token(inAnHour()))).rejects.toThrow('belongs to another cluster')
    })
  })

  test('returns a certificate for links; the private key stays on the node', async () => {
    const { directory, a } = await issuer()
    const data = folder()
    const got = await join_(a.address, directory.token(inAnHour()), { data })
    expect([got.node, got.clusterId]).toEqual(['d', directory.clusterId])
    expect(got.key).toBe(readFileSync(join(data, 'cluster', 'node-key.pem'), 'utf8'))
    const d = new TestNode(got)
    expect((await d.dial(a.address)).peer).toBe('a')
    expect((await a.acceptedStream()).peer).toBe('d')
    // From now on, it starts without the token and without other nodes.
    expect(await identity({ node: 'd', data })).toEqual(got)
    await a.log.until('a certificate was issued to a node')
  })

  test('asks one node after the other', async () => {
    const { directory, a } = await issuer()
    const plain = await new TestNode(await identity({ node: 'c', directory })).listen()
    const server = createTcpServer()
    const foreignServer = await serve(server)
    server.close()
    const got = await join_('', directory.token(inAnHour()), { join: [foreignServer, plain.address, a.address] })
    expect(got.node).toBe('d')
  })

  const refusals: [string, (context: Awaited<ReturnType<typeof issuer>>) => Promise<string>, RegExp][] = [
    ['that is invalid', () => Promise.resolve('hello'), /^the join token is invalid/],
    [
      'that was cut short',
      ({ directory }) => Promise.resolve(directory.token(inAnHour()).slice(0, -1)),
      /^the join token is invalid/,
    ],
    [
      'that has expired',
      ({ directory }) => Promise.resolve(directory.token(Date.now() - 1000)),
      /^the join token expired/,
    ],
    [
      'of another cluster',
      async () => (await cluster()).directory.token(inAnHour()),
      /: the token is for a different cluster, or the key was rotated/,
    ],
    [
      'that has been used',
      async ({ directory }) => {
        const token = directory.token(inAnHour())
        await directory.redeem(token, 'e', publicKey())
        return token
      },
      /: the token has already been used: each is valid for one node$/,
    ],
    [
      'that was made up, with the right fingerprint',
      ({ directory }) => {
        const token = directory.token(inAnHour())
        const end = token.slice(-20)
        return Promise.resolve(token.slice(0, -20) + [...end].reverse().join('').replace(/.$/, 'A'))
      },
      /: the token is incomplete or from another cluster, or the key was rotated|invalid or incomplete/,
    ],
  ]
  for (const [what, token, message] of refusals)
    test(`${what}: gives one clear error`, async () => {
      const context = await issuer()
      const failure = join_(context.a.address, await token(context))
      await expect(failure).rejects.toMatchObject({ name: 'JoinError' })
      await expect(failure).rejects.toThrow(message)
      const { message: line } = (await failure.catch((fault: unknown) => fault)) as Error
      expect(line).not.toContain('\n')
    })

  test('with the name of another node', async () => {
    const { directory, a } = await issuer()
    await expect(join_(a.address, directory.token(inAnHour()), { node: 'a' })).rejects.toThrow(
      'another node is named a',
    )
  })

  test('at a node without the directory', async () => {
    const { directory } = await issuer()
    const c = await new TestNode(await identity({ node: 'c', directory })).listen()
    await expect(join_(c.address, directory.token(inAnHour()))).rejects.toThrow('cannot issue certificates')
  })

  test('at a server that is not a node', async () => {
    const { directory } = await issuer()
    const token = directory.token(inAnHour())
    const tcp = await serve(createTcpServer((socket) => socket.on('error', () => {}).write('220 mail ready\r\n')))
    await expect(join_(tcp, token)).rejects.toThrow('not a cluster node')
    const { cert, key } = await makeCertificates()
    const tls = await serve(
      createTlsServer({ cert, key, ALPNProtocols: ['godwit-join'] }, (socket) => socket.on('error', () => {})),
    )
    await expect(join_(tls, token)).rejects.toThrow('the token is for a different cluster')
  })

  test('does not send the token to a server that has only the fingerprint, and not the key', async () => {
    const { directory, pair } = await issuer()
    const token = directory.token(inAnHour())
    // The certificate of the authority is public, so anyone can append it to their own.
    const { cert, key } = await makeCertificates()
    let heard = ''
    const address = await serve(
      createTlsServer({ cert: `${cert.trim()}\n${pair.certificate}`, key, ALPNProtocols: ['godwit-join'] }, (socket) =>
        socket.on('error', () => {}).on('data', (chunk: Buffer) => (heard += chunk.toString())),
      ),
    )
    await expect(join_(address, token)).rejects.toMatchObject({ name: 'JoinError' })
    expect(heard).toBe('')
  })

  test('ignores requests that are too long or invalid', async () => {
    const { a } = await issuer()
    for (const said of ['x'.repeat(40_000), 'hello\n', '[]\n', '{"node":7}\n', '{"token":"x","node":"d"}\n']) {
      const socket = connect({
        port: a.port,
        host: '127.0.0.1',
        rejectUnauthorized: false,
        ALPNProtocols: ['godwit-join'],
      })
      let answer = ''
      socket.on('error', () => {}).on('data', (chunk: Buffer) => (answer += chunk.toString()))
      socket.write(said)
      await closed(socket)
      expect(answer).not.toContain('CERTIFICATE')
    }
  })

  test('renews a certificate with the current one as proof, without a token', async () => {
    const { directory, pair, a } = await issuer()
    const data = folder()
    const got = await join_(a.address, directory.token(inAnHour()), { data })
    const age = async (days: number) => {
      const old = await issue(pair, directory.clusterId, 'd', publicKey(got.key), Date.now() - days * 86_400_000)
      writeFileSync(join(data, 'cluster', 'node.pem'), old, { mode: 0o600 })
      return old
    }
    const old = await age(300)
    // No other node is reachable: it keeps its certificate, and logs a warning.
    const log = new RecordedLog()
    expect((await identity({ node: 'd', data, log })).certificate).toBe(old)
    expect(log.all[0]).toMatchObject({
      level: 'warn',
      message: expect.stringContaining('could not renew') as string,
    })
    const fresh = await identity({ node: 'd', data, join: [a.address] })
    expect(fresh.certificate).not.toBe(old)
    expect(fresh.key).toBe(got.key)
    await age(400)
    await expect(identity({ node: 'd', data, join: [a.address] })).rejects.toThrow('no valid certificate')
    // Then it needs a token, but keeps the right to its name.
    const again = await join_(a.address, directory.token(inAnHour()), { data })
    expect(again.key).toBe(got.key)
  })

  test('refuses to renew the certificate of another node', async () => {
    const { directory, a } = await issuer()
    const { certificate: cert, key } = await join_(a.address, directory.token(inAnHour()))
    const socket = connect({
      port: a.port,
      host: '127.0.0.1',
      rejectUnauthorized: false,
      ALPNProtocols: ['godwit-join'],
      cert,
      key,
    })
    let answer = ''
    socket.on('data', (chunk: Buffer) => (answer += chunk.toString()))
    const spki = publicKey().export({ type: 'spki', format: 'der' }).toString('base64')
    socket.write(`${JSON.stringify({ node: 'a', publicKey: spki })}\n`)
    await closed(socket)
    expect(answer).toContain('a token is required')
  })
})
