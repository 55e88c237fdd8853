import { readdirSync } from 'node:fs'
import type { Socket } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { needsRestart } from '../../../../src/node/config/settings.ts'
import { loadSystemCalls } from '../../../../src/base/platform/net/epoll/system-calls.ts'
import { Probes, socketProbes } from '../../../../src/base/platform/net/probes.ts'
import { startBroker } from '../../../support/broker.ts'
import { listenerTls, makeCertificates } from '../../../support/certificates.ts'
import { dialed, introduced, transports } from './kit.ts'

const maxProbeSeconds = 32_767
const calls = await loadSystemCalls()

test.for([1, 20, 120, 767, 768, 769, 7200, 20_000, maxProbeSeconds])(
  'probes after %i s are within the limits of Linux, and outlast every keep alive',
  (seconds) => {
    let timeoutMs: number | undefined
    const probes = new Probes({ setsockopt: (_fd, _level, _name, [value]) => (timeoutMs = value!) }, seconds)
    const [, idle = 0, interval = 0, count = 0] = probes.socketOptions.map(([, , value]) => value)
    expect([idle, interval <= seconds, count <= 127]).toEqual([seconds, true, true])
    const tooShort = Array.from({ length: 65_536 }, (_, keepAlive) => keepAlive).filter((keepAlive) => {
      timeoutMs = undefined
      probes.outlast(3, keepAlive)
      return (timeoutMs ?? (idle + interval * count) * 1000) <= keepAlive * 1500
    })
    expect(tooShort).toEqual([])
  },
)

test.for([
  [maxProbeSeconds, 65_535, 3],
  [120, 3600, 3],
  [120, 0, 3],
  [120, 65_535, -1],
] as const)(
  'probes after %i s need no system call for the keep alive %i on descriptor %i',
  ([seconds, keepAlive, fd]) => {
    const setsockopt = vi.fn<() => number>()
    new Probes({ setsockopt }, seconds).outlast(fd, keepAlive)
    expect(setsockopt).not.toHaveBeenCalled()
  },
)

test.for([1, 20, 768, 7200, maxProbeSeconds])(
  'without system calls, probes after %i s outlast every keep alive',
  async (seconds) => {
    const probes = await socketProbes(seconds, false)
    let [idleMs, intervalMs, count] = [0, 0, 0]
    const setKeepAlive = (_: boolean, ...values: [number, number, number]) => ([idleMs, intervalMs, count] = values)
    const socket = { setKeepAlive } as unknown as Socket
    const wrong = Array.from({ length: 65_536 }, (_, keepAlive) => keepAlive).filter((keepAlive) => {
      probes.start(socket)
      probes.outlast(socket, keepAlive)
      return idleMs !== seconds * 1000 || count > 127 || idleMs + intervalMs * count <= keepAlive * 1500
    })
    expect(wrong).toEqual([])
  },
)

test('a change of the time needs a restart', () => {
  expect(['limits.probeSeconds', 'limits.stallSeconds'].map(needsRestart)).toEqual([true, false])
})

/** SO_KEEPALIVE, TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT and TCP_USER_TIMEOUT of our socket whose peer has this port. */
async function optionsOf(peerPort: number): Promise<number[]> {
  const libc = (await import('koffi')).default.load(null)
  const getPeer = libc.func('int getpeername(int, void*, void*)')
  const getOption = libc.func('int getsockopt(int, int, int, void*, void*)')
  const [address, value] = [Buffer.alloc(128), new Int32Array(1)]
  const fd = readdirSync('/proc/self/fd')
    .map(Number)
    .find((one) => getPeer(one, address, Int32Array.of(128)) === 0 && address.readUInt16BE(2) === peerPort)
  return [9, 4, 5, 6, 18].map((name, at) => (getOption(fd, at === 0 ? 1 : 6, name, value, Int32Array.of(4)), value[0]!))
}

test.skipIf(!calls).for([
  ['auto', 0, 20, [1, 20, 20, 127, 98_303_500]],
  ['auto', 1, 20, [1, 20, 20, 127, 98_303_500]],
  ['node', 0, 20, [1, 20, 20, 127, 98_303_500]],
  ['auto', 0, maxProbeSeconds, [1, maxProbeSeconds, 7200, 10, 0]],
  ['node', 0, maxProbeSeconds, [1, maxProbeSeconds, 7200, 10, 0]],
] as const)(
  'engine %s with %i threads applies probes after %i s to a client with the longest keep alive',
  { tags: ['slow'] },
  async ([engine, threads, probeSeconds, expected]) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
    onTestFinished(() => void vi.unstubAllEnvs())
    const broker = await startBroker({
      tls: listenerTls(await makeCertificates()),
      config: { threads },
      limits: { probeSeconds },
    })
    for (const transport of transports) {
      const socket = await dialed(broker, transport)
      const { localPort } = socket
      // A client of MQTT 5 that asks for no keep alive gets the longest.
      const close = await introduced(socket, transport)
      expect(await optionsOf(localPort!), transport).toEqual(expected)
      close!()
    }
  },
)
