import { once } from 'node:events'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Clock } from '../../../../src/base/host.ts'
import { defaultLimits } from '../../../../src/clients/limits/limits.ts'
import { handshakeBytes } from '../../../../src/base/platform/net/handshake-memory.ts'
import {
  type PendingConnection,
  PendingConnections,
  plainBytes,
} from '../../../../src/base/platform/net/pending-connections.ts'
import { MiB } from '../../../../src/base/util/units.ts'
import { startBroker } from '../../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../../support/certificates.ts'
import { SeededRandom } from '../../../support/random.ts'
import { dialed, gone, greeted, introduced } from './kit.ts'

const stepMs = 50
const hello = Buffer.from('1603010200010001fc0303', 'hex')
const usualBytes = handshakeBytes('epoll', hello, false)

interface Behaviour {
  /** From the start of the handshake to CONNECT. Undefined: it sends nothing. */
  readonly handshakeMs?: number
  readonly timeoutMs?: number
  readonly retries?: boolean
}

/** Clients on a simulated clock. */
class Network {
  readonly pending: PendingConnections
  nowMs = 0
  mostBytes = 0
  /** Handshakes that were started, and closed before CONNECT. */
  wasted = 0
  readonly ticks = new Set<() => void>()
  readonly #due = new Map<number, (() => void)[]>()
  readonly #random = new SeededRandom(1)

  constructor(bytesBeforeConnectTotal: number) {
    const clock: Clock = {
      now: () => this.nowMs,
      wall: () => 0,
      every: (_ms, tick) => (this.ticks.add(tick), () => void this.ticks.delete(tick)),
      endOfTurn: (run) => this.after(0, run),
    }
    this.pending = new PendingConnections({
      clock,
      log: { debug() {}, info() {}, warn() {}, error() {} },
      report() {},
      admission: { open: () => undefined, identified() {}, close() {}, settings: {} },
      limits: { ...defaultLimits, bytesBeforeConnectTotal },
      maxSockets: Infinity,
    })
  }

  after(ms: number, run: () => void): void {
    const step = Math.ceil((this.nowMs + ms) / stepMs)
    if (!this.#due.get(step)?.push(run)) this.#due.set(step, [run])
  }

  pass(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs += stepMs) {
      for (const tick of this.ticks) tick()
      for (const run of this.#due.get(this.nowMs / stepMs) ?? []) {
        run()
        this.mostBytes = Math.max(this.mostBytes, this.pending.bytes)
      }
    }
  }

  /** @returns a count of those that have sent CONNECT */
  arrive(count: number, withinMs: number, behaviour: Behaviour): { connected: number } {
    const result = { connected: 0 }
    for (let at = 0; at < count; at++) this.after((withinMs * at) / count, () => this.#dial(behaviour, result))
    return result
  }

  #dial(behaviour: Behaviour, result: { connected: number }): void {
    const { handshakeMs, timeoutMs = 120_000, retries } = behaviour
    let state: 'waiting' | 'started' | 'over' = 'waiting'
    const destroy = (): void => {
      if (state === 'over') return
      if (state === 'started') this.wasted++
      state = 'over'
      this.after(0, () => this.pending.closed(connection))
      if (retries) this.after(2500 + this.#random.below(5000), () => this.#dial(behaviour, result))
    }
    const connection: PendingConnection = this.pending.track({ destroy }, { address: '::1', port: 1 }, plainBytes)
    this.after(timeoutMs, destroy)
    if (handshakeMs === undefined) return
    const connect = (): void => {
      if (state === 'over') return
      state = 'over'
      connection.identified()
      result.connected++
    }
    const start = (): void => {
      if (state === 'waiting') state = 'started'
      this.after(handshakeMs, connect)
    }
    this.pending.awaitHandshake(connection, () => usualBytes, start)(hello)
  }
}

test.for([
  [5000, 8, 134, 120, 40],
  [5000, 20, 134, 120, 120],
  [5000, 8, 32, 30, 120],
  [1200, 8, 7.5, 120, 120],
  [1200, 15, 7.5, 120, 210],
] as const)(
  '%i modems with handshakes of %i s, %f MiB and a timeout of %i s connect within %i s',
  { tags: ['slow'] },
  ([count, seconds, mebibytes, timeout, limit]) => {
    const network = new Network(mebibytes * MiB)
    const fleet = network.arrive(count, 5000, { handshakeMs: seconds * 1000, timeoutMs: timeout * 1000, retries: true })
    network.pass(limit * 1000)
    expect([fleet.connected, network.pending.bytes, network.ticks.size]).toEqual([count, 0, 0])
    expect(network.mostBytes).toBeLessThanOrEqual(mebibytes * MiB)
  },
)

test('in a storm, nearly all handshakes that start are finished', () => {
  const network = new Network(134 * MiB)
  const fleet = network.arrive(5000, 5000, { handshakeMs: 8000, retries: true })
  network.pass(40_000)
  expect(fleet.connected).toBe(5000)
  expect(network.wasted).toBeLessThan(250)
})

test.for([
  ['sockets that send nothing', 134, 50_000, 1000, {}, 2000],
  ['sockets that send nothing', 7.5, 5000, 1000, {}, 2000],
  ['stalled handshakes', 134, 5000, 1000, { handshakeMs: Infinity }, 2000],
  ['stalled handshakes', 7.5, 5000, 1000, { handshakeMs: Infinity }, 2000],
  ['a flood of stalled handshakes', 134, 15_000, 30_000, { handshakeMs: Infinity }, 20_000],
  ['slow modems', 134, 5000, 1000, { handshakeMs: 8000 }, 2000],
] as const)('%s in %f MiB do not lock out fast clients', ([, mebibytes, count, withinMs, behaviour, laterMs]) => {
  const network = new Network(mebibytes * MiB)
  network.arrive(count, withinMs, behaviour)
  network.pass(laterMs)
  const fast = network.arrive(20, 2000, { handshakeMs: 100, timeoutMs: 1000 })
  network.pass(3000)
  expect(fast.connected).toBe(20)
  expect(network.mostBytes).toBeLessThanOrEqual(mebibytes * MiB)
})

test.for([2000, 20_000])('a slow modem connects %i ms after a burst of stalled handshakes', (laterMs) => {
  const network = new Network(7.5 * MiB)
  network.arrive(1000, 500, { handshakeMs: Infinity })
  network.pass(laterMs)
  const modem = network.arrive(1, 0, { handshakeMs: 8000 })
  network.pass(10_000)
  expect(modem.connected).toBe(1)
})

test('sockets that send nothing do not end a handshake of a minute', () => {
  const network = new Network(MiB)
  const modem = network.arrive(1, 0, { handshakeMs: 60_000 })
  network.arrive(5000, 50_000, {})
  network.pass(61_000)
  expect(modem.connected).toBe(1)
})

test('a handshake that receives much without a CONNECT gives way, and one that waits may receive little', () => {
  const network = new Network(300_000)
  const open = (bytes: number): [PendingConnection, (chunk: Uint8Array) => void] => {
    const connection = network.pending.track({ destroy() {} }, { address: '::1', port: 1 }, plainBytes)
    const take = network.pending.awaitHandshake(connection, () => bytes, vi.fn<() => void>())
    take(hello)
    return [connection, take]
  }
  const [[running], [waiting, take]] = [open(150_000), open(150_000)]
  take(new Uint8Array(128 * 1024))
  expect([waiting.refused, network.pending.refused['too-much']]).toEqual([true, 1])
  running.count(140_000)
  network.pass(1000)
  expect([open(usualBytes)[0].refused, running.refused]).toEqual([false, true])
})

test.for([
  ['a usual ClientHello', '1603010200010001fc', false, 48],
  ['a client certificate', '1603010200010001fc', true, 160],
  ['a long ClientHello', '160301020001020000', false, 220],
  ['an incomplete header', '1603010200', false, 220],
  ['a header in two records', '160301000101160301', false, 220],
] as const)('the memory of a handshake with %s', ([, first, requestsCertificate, kibibytes]) => {
  expect(handshakeBytes('epoll', Buffer.from(first, 'hex'), requestsCertificate)).toBe(kibibytes * 1024)
})

/** Sends a ClientHello, and nothing after it. */
function stall(socket: Socket): void {
  const write = (chunk: Buffer, _encoding: string, done: () => void): void => void socket.write(chunk, done)
  const tls = connectTls({ socket: new Duplex({ read() {}, write }) }).on('error', () => {})
  onTestFinished(() => void (tls.destroy(), socket.destroy()))
}

test.for([
  ['auto', 0, 'tls'],
  ['auto', 2, 'wss'],
  ['node', 0, 'tls'],
  ['node', 0, 'wss'],
] as const)(
  'engine %s with %i threads lets a client of %s pass stalled handshakes, and keeps the oldest',
  { tags: ['slow'] },
  async ([engine, threads, transport]) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    const tls = listenerTls(await makeCertificates())
    const broker = await startBroker({ tls, config: { threads }, limits: { bytesBeforeConnectTotal: MiB } })
    const [silent, oldest] = [await dialed(broker, transport), await dialed(broker, transport)]
    stall(oldest)
    await once(oldest, 'data')
    const others = await Promise.all(Array.from({ length: 16 }, () => dialed(broker, transport)))
    for (const socket of others) stall(socket)
    await Promise.any(others.map(gone))
    ;(await greeted(broker, transport))!()
    ;(await introduced(silent, transport))!()
    expect(oldest.closed).toBe(false)
  },
)
