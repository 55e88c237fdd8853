import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { constants, networkInterfaces } from 'node:os'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Stream } from '../../../src/host.ts'
import { clock } from '../../../src/platform/host.ts'
import { EndedSockets } from '../../../src/platform/net/ended-sockets.ts'
import { EpollListener } from '../../../src/platform/net/epoll/epoll-listener.ts'
import { EINTR, loadSystemCalls, type SystemCalls } from '../../../src/platform/net/epoll/system-calls.ts'
import type { ListenOptions, OpenListener } from '../../../src/platform/net/listen-options.ts'
import { openListener } from '../../../src/platform/net/listener.ts'
import { PendingConnections } from '../../../src/platform/net/pending-connections.ts'
import { TrustedProxies } from '../../../src/platform/net/trusted-proxies.ts'
import { SeededRandom } from '../../support/random.ts'

const calls = await loadSystemCalls()
const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'))
const log = { debug() {}, info() {}, warn() {}, error() {} }
const large = Buffer.from(new SeededRandom(1).bytes(1000)).toString('hex').repeat(6000)

interface Accepted {
  readonly stream: Stream
  readonly chunks: Uint8Array[]
  readonly closed: Promise<Error | undefined>
}

type Open = (options: ListenOptions) => Promise<OpenListener>

async function listen(open: Open, { host = '127.0.0.1', port = 0, proxies = [] as string[] } = {}) {
  const accepted: Accepted[] = []
  const admission = { open: () => undefined, identified() {}, close() {}, settings: {} }
  const limits = { connectSeconds: 60, packetBytesBeforeConnect: 1000, bytesBeforeConnectTotal: 1e9 }
  const pending = new PendingConnections({ clock, log, admission, limits, maxSockets: 100 })
  const server = await open({
    ...{ transport: 'tcp', host, port, path: '', messageBytes: () => 1000, pending },
    settings: { tls: undefined, proxies: new TrustedProxies(proxies), isOriginAllowed: () => true },
    endedSockets: new EndedSockets(clock),
    accept(stream) {
      const chunks: Uint8Array[] = []
      let closed!: (fault?: Error) => void
      accepted.push({ stream, chunks, closed: new Promise((resolve) => (closed = resolve)) })
      stream.identified?.()
      return { data: (chunk) => void chunks.push(chunk), closed }
    },
  })
  onTestFinished(async () => {
    for (const { stream } of accepted) stream.destroy()
    await server.close()
  })
  async function pair(first = '', to = host): Promise<[Socket, Accepted]> {
    const count = accepted.length
    const socket = connect({ port: server.port, host: to, allowHalfOpen: true }).on('error', () => {})
    onTestFinished(() => void socket.destroy())
    socket.write(first)
    await once(socket, 'connect')
    await expect.poll(() => accepted.length, { interval: 1 }).toBe(count + 1)
    return [socket, accepted[count]!]
  }
  return { server, pending, pair }
}

const textOf = (chunks: readonly Uint8Array[]): string => Buffer.concat(chunks).toString()

async function readAll(socket: Socket): Promise<string> {
  return textOf((await socket.toArray()) as Buffer[])
}

/** Interrupts every third read, write and accept, and shortens the other writes. */
function interrupted(real: SystemCalls): SystemCalls {
  let errno: number | undefined
  function sometimes<A extends unknown[]>(call: (...args: A) => number): (...args: A) => number {
    let count = 0
    return (...args) => {
      errno = count++ % 3 === 0 ? EINTR : undefined
      return errno ? -1 : call(...args)
    }
  }
  return {
    ...real,
    read: sometimes(real.read),
    write: sometimes((fd, bytes, length) => real.write(fd, bytes, Math.min(length, 50_001))),
    accept4: sometimes(real.accept4),
    errno: () => errno ?? real.errno(),
  }
}

const withNode: Open = async (options) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', 'node')
  const server = await openListener(options).finally(() => vi.unstubAllEnvs())
  expect(server.engine).toBe('node')
  return server
}
const engines: [string, Open][] = [['node', withNode]]
if (calls)
  engines.push(
    ['epoll', (options) => EpollListener.open(calls, options, 16)],
    ['epoll with interrupted calls', (options) => EpollListener.open(interrupted(calls), options, 16)],
  )

test('epoll is available on Linux with 64 bits', () =>
  expect(calls !== undefined).toBe(process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch)))

describe.each(engines)('%s', (_, open) => {
  test('delivers chunks that do not change afterwards', async () => {
    const [socket, { chunks, closed }] = await (await listen(open)).pair('small')
    socket.end(large)
    expect(await closed).toBeUndefined()
    expect(textOf(chunks) === `small${large}`).toBe(true)
  })

  test.each(['the broker', 'the client'])(
    'sends all that waits, in order, after %s has ended its side',
    async (who) => {
      const [socket, { stream, closed }] = await (await listen(open)).pair()
      const confirmed: string[] = []
      for (const text of ['first', large, 'last']) stream.write(Buffer.from(text), () => confirmed.push(text))
      expect([confirmed.length, stream.tryWrite!(Buffer.from('early'), 5)]).toEqual([0, 0])
      if (who === 'the broker') stream.end()
      else socket.end()
      expect((await readAll(socket)) === `first${large}last`).toBe(true)
      socket.end()
      await closed
      expect(confirmed.map(({ length }) => length)).toEqual([5, large.length, 4])
    },
  )

  test('reads nothing while it is paused', async () => {
    const { pair } = await listen(open)
    const [[socket, paused], [other, running]] = [await pair(), await pair()]
    paused.stream.pause(true)
    socket.write('later')
    other.write('now')
    await expect.poll(() => textOf(running.chunks)).toBe('now')
    expect(paused.chunks).toEqual([])
    paused.stream.pause(false)
    await expect.poll(() => textOf(paused.chunks)).toBe('later')
  })

  test.each([false, true])('reports a reset and confirms the waiting writes; paused: %s', async (isPaused) => {
    const [socket, { stream, closed }] = await (await listen(open)).pair()
    const written = new Promise<void>((resolve) => stream.write(Buffer.from(large), resolve))
    stream.pause(isPaused)
    socket.resetAndDestroy()
    await Promise.all([written, closed])
    expect(stream.tryWrite!(Buffer.from('late'), 4)).toBe(0)
  })

  test('takes the address from a PROXY header, and passes on what follows it', async () => {
    const { pair } = await listen(open, { proxies: ['127.0.0.1'] })
    const [, { stream, chunks }] = await pair('PROXY TCP4 192.0.2.1 192.0.2.2 5000 1883\r\nrest')
    await expect.poll(() => [stream.remote, textOf(chunks)]).toEqual(['192.0.2.1:5000', 'rest'])
  })

  test.runIf(hasIpv6)('listens on IPv6', async () => {
    const [socket, { stream }] = await (await listen(open, { host: '::1' })).pair()
    expect(stream.remote).toBe(`::1:${socket.localPort}`)
  })

  test('names the error of a port that is in use', async () => {
    const { port } = (await listen(open)).server
    const message = `listen EADDRINUSE: address already in use 127.0.0.1:${port}`
    await expect(listen(open, { port })).rejects.toMatchObject({ code: 'EADDRINUSE', message })
  })
})

test.runIf(calls)('epoll accepts a waiting connection when the system has memory again', async () => {
  let failures = 2
  let errno: number | undefined
  const limited: SystemCalls = {
    ...calls!,
    accept4: (...args) => {
      errno = failures-- > 0 ? constants.errno.ENOMEM : undefined
      return errno ? -1 : calls!.accept4(...args)
    },
    errno: () => errno ?? calls!.errno(),
  }
  const { pair, pending } = await listen((options) => EpollListener.open(limited, options, 16))
  await pair()
  expect(pending.refused['not-accepted']).toBe(2)
})
