// @run slow
import { connect } from 'node:net'
import { constants, networkInterfaces } from 'node:os'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { EpollListener } from '../../../../src/base/platform/net/epoll/epoll-listener.ts'
import { EINTR, loadSystemCalls, type SystemCalls } from '../../../../src/base/platform/net/epoll/system-calls.ts'
import { openListener } from '../../../../src/base/platform/net/listener.ts'
import { TlsContexts } from '../../../../src/base/platform/tls/contexts.ts'
import { loadOpenSsl } from '../../../../src/base/platform/tls/openssl.ts'
import { Authority } from '../../../support/authority.ts'
import { SeededRandom } from '../../../support/random.ts'
import { listen, readAll, type Setup, textOf } from './listen-kit.ts'

const [calls, openSsl] = [await loadSystemCalls(), await loadOpenSsl()]
const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'))
const large = Buffer.from(new SeededRandom(1).bytes(1000)).toString('hex').repeat(6000)
const keyPair = await (await Authority.make('ours')).issue('CN=server')
const tls = await TlsContexts.open({ ...keyPair, requestCert: false }, Date.now())

type Open = NonNullable<Setup['open']>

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
    recv: sometimes(real.recv),
    send: sometimes((fd, bytes, length, flags) => real.send(fd, bytes, Math.min(length, 50_001), flags)),
    writev: sometimes((fd, [first]) => real.writev(fd, [first!.subarray(0, 50_001)])),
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
const withEpoll =
  (used: SystemCalls): Open =>
  (options) =>
    EpollListener.open(used, options, 16, options.settings.tls && openSsl)
const engines: [string, Setup][] = [['node', { open: withNode }]]
if (calls)
  engines.push(
    ['epoll', { open: withEpoll(calls) }],
    ['epoll with interrupted calls', { open: withEpoll(interrupted(calls)) }],
    ['epoll in a thread', { open: withEpoll(calls), threads: 1 }],
  )
const setups = [...engines, ...engines.map(([name, setup]): [string, Setup] => [`${name}, TLS`, { ...setup, tls }])]

test('epoll and OpenSSL are available on Linux with 64 bits', () =>
  expect(calls !== undefined && openSsl !== undefined).toBe(
    process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch),
  ))

describe.each(setups)('%s', (_, setup) => {
  test('delivers chunks that do not change afterwards', async () => {
    const [socket, { chunks, closed }] = await (await listen(setup)).pair('small')
    socket.end(large)
    expect(await closed).toBeUndefined()
    expect(textOf(chunks) === `small${large}`).toBe(true)
  })

  test.each(['the broker', 'the client'])(
    'sends all that waits, in order, after %s has ended its side',
    async (who) => {
      const [socket, { stream, closed }] = await (await listen(setup)).pair()
      const confirmed: string[] = []
      for (const text of ['first', large, 'last']) stream.write(Buffer.from(text), () => confirmed.push(text))
      expect([confirmed.length, stream.tryWrite!(Buffer.from('early'), 5)]).toEqual([0, 0])
      // A busy machine needs longer for the transfer than an ended socket lingers.
      vi.useFakeTimers({ toFake: ['setTimeout'] })
      onTestFinished(() => void vi.useRealTimers())
      if (who === 'the broker') stream.end()
      else socket.end()
      expect((await readAll(socket)) === `first${large}last`).toBe(true)
      socket.end()
      await closed
      expect(confirmed.map(({ length }) => length)).toEqual([5, large.length, 4])
    },
  )

  test('reads nothing while it is paused', async () => {
    const { pair } = await listen(setup)
    const [[socket, paused], [other, running]] = [await pair(), await pair()]
    paused.stream.pause(true)
    // A thread has paused when it has done a later write.
    await new Promise<void>((resolve) => paused.stream.write(Buffer.from('.'), resolve))
    socket.write('later')
    other.write('now')
    await expect.poll(() => textOf(running.chunks)).toBe('now')
    expect(paused.chunks).toEqual([])
    paused.stream.pause(false)
    await expect.poll(() => textOf(paused.chunks)).toBe('later')
  })

  test.each([false, true])('reports a reset and confirms the waiting writes; paused: %s', async (isPaused) => {
    const [, { stream, closed }, plain] = await (await listen(setup)).pair()
    const written = new Promise<void>((resolve) => stream.write(Buffer.from(large), resolve))
    stream.pause(isPaused)
    plain.resetAndDestroy()
    await Promise.all([written, closed])
    expect(stream.tryWrite!(Buffer.from('late'), 4)).toBe(0)
  })

  test('names the cause of each reset', async () => {
    const { pair } = await listen(setup)
    for (let count = 0; count < 2; count++) {
      const [, { closed, chunks }, plain] = await pair('first')
      await expect.poll(() => textOf(chunks)).toBe('first')
      plain.resetAndDestroy()
      expect(await closed).toMatchObject({ code: 'ECONNRESET', message: 'read ECONNRESET' })
    }
  })

  test('takes the address from a PROXY header, and passes on what follows it', async () => {
    const { pair } = await listen({ ...setup, proxies: ['127.0.0.1'] })
    const [, { stream, chunks }] = await pair('rest', 'PROXY TCP4 192.0.2.1 192.0.2.2 5000 1883\r\n')
    await expect.poll(() => [stream.remote, textOf(chunks)]).toEqual(['192.0.2.1:5000', 'rest'])
  })

  test('sends the answer to a client that has ended its side with its request', async () => {
    const { pair } = await listen({ ...setup, answer: Buffer.from('answer') })
    const [socket] = await pair()
    socket.end('request')
    expect(await readAll(socket)).toBe('answer')
  })

  test('keeps the bytes of interleaved connections apart', async () => {
    const { pair } = await listen(setup)
    const random = new SeededRandom(2)
    const pairs = [await pair(), await pair(), await pair()]
    const sent = pairs.map((): string[] => [])
    const received = pairs.map(([socket]) => readAll(socket))
    for (let count = 0; count < 600; count++) {
      const at = random.below(pairs.length)
      const text = `${at} ${count} ${large.slice(0, random.below(2 ** random.below(19)))}`
      const [socket, { stream }] = pairs[at]!
      const bytes = Buffer.from(text)
      sent[at]!.push(text)
      socket.write(text)
      const taken = stream.tryWrite!(bytes, bytes.length)
      if (taken < bytes.length) stream.write(bytes.subarray(taken), () => {}, count % 2 === 0)
      if (count % 10 === 0) await new Promise(setImmediate)
    }
    for (const [at, [, { stream, chunks }]] of pairs.entries()) {
      await new Promise<void>((resolve) => stream.write(Buffer.from('end'), resolve))
      await expect.poll(() => textOf(chunks) === sent[at]!.join('')).toBe(true)
      stream.end()
      expect((await received[at]) === `${sent[at]!.join('')}end`).toBe(true)
    }
  })

  test.runIf(hasIpv6)('listens on IPv6', async () => {
    const [, { stream }, socket] = await (await listen({ ...setup, host: '::1' })).pair()
    expect(stream.remote).toBe(`::1:${socket.localPort}`)
  })

  test('names the error of a port that is in use', async () => {
    const { port } = (await listen(setup)).server
    const message = `listen EADDRINUSE: address already in use 127.0.0.1:${port}`
    await expect(listen({ ...setup, port })).rejects.toMatchObject({ code: 'EADDRINUSE', message })
  })
})

test.each(engines)('%s: bytes that are not TLS end only their connection', async (_, setup) => {
  const { pair, server, pending } = await listen({ ...setup, tls })
  const [socket, { chunks }] = await pair()
  const wrong = connect(server.port, '127.0.0.1').on('error', () => {})
  wrong.resume().write('not TLS '.repeat(100))
  await new Promise((resolve) => wrong.once('close', resolve))
  socket.write('intact')
  await expect.poll(() => [textOf(chunks), pending.refused['bad-tls']]).toEqual(['intact', 1])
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
  const { pair, pending } = await listen({ open: withEpoll(limited) })
  await pair()
  expect(pending.refused['not-accepted']).toBe(2)
})
