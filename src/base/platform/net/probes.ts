// TCP keepalive probes keep an idle flow known to a load balancer, and free the sockets of clients without a keep alive. A modem
// that sleeps answers none, so they must not end a connection before its keep alive does.
//
// `setKeepAlive` is not enough: the epoll engine has no Node.js sockets, and Node.js cannot set TCP_USER_TIMEOUT. Without it, the
// longest keep alive needs probes that are 13 minutes apart, and load balancers forget a flow sooner.

import type { Socket } from 'node:net'
import { loadSystemCalls, type SystemCalls } from './epoll/system-calls.ts'
import { descriptorOf } from './sockets.ts'

/** The most that Linux allows for TCP_KEEPCNT. */
const maxProbes = 127
const maxIntervalSeconds = 7200
/** The broker ends a connection after 1.5 times its keep alive [MQTT-3.1.2-22]. */
const graceFactor = 1.5
const longestSilenceSeconds = 65_535 * graceFactor

const Level = { socket: 1, tcp: 6 } as const
const Option = { keepAlive: 9, idle: 4, interval: 5, count: 6, userTimeout: 18 } as const

/** The times of the probes in seconds, and the silence after which the kernel ends a connection. */
function scheduleOf(idle: number): { interval: number; count: number; end: number } {
  // The kernel waits for the interval also after a probe that was answered, so it must not be longer than the idle time.
  const interval = Math.min(idle, maxIntervalSeconds)
  const count = Math.min(maxProbes, Math.ceil((longestSilenceSeconds - idle) / interval))
  return { interval, count, end: idle + count * interval }
}

/** The probes of file descriptors on Linux. */
export class Probes {
  /** Level, name and value for a listening socket. Accepted sockets inherit them, which saves system calls for each client. */
  readonly socketOptions: readonly (readonly [number, number, number])[]
  readonly #calls: Pick<SystemCalls, 'setsockopt'>
  readonly #endSeconds: number

  constructor(calls: Pick<SystemCalls, 'setsockopt'>, idleSeconds: number) {
    const { interval, count, end } = scheduleOf(idleSeconds)
    this.#calls = calls
    this.#endSeconds = end
    this.socketOptions = [
      [Level.socket, Option.keepAlive, 1],
      [Level.tcp, Option.idle, idleSeconds],
      [Level.tcp, Option.interval, interval],
      [Level.tcp, Option.count, count],
    ]
  }

  /**
   * Replaces the count of probes with a time, if they would end too early for this client. The listener does not set that time for
   * all, because the kernel also retransmits for so long, even after the socket is closed.
   * @param fd -1: closed
   */
  outlast(fd: number, keepAliveSeconds: number): void {
    const silenceSeconds = keepAliveSeconds * graceFactor
    if (silenceSeconds < this.#endSeconds || fd < 0) return
    this.#calls.setsockopt(fd, Level.tcp, Option.userTimeout, Int32Array.of((silenceSeconds + 1) * 1000), 4)
  }
}

/** The probes of a listener that uses the sockets of Node.js. */
export interface SocketProbes {
  start(socket: Socket): void
  outlast(socket: Socket, keepAliveSeconds: number): void
}

/** System calls are loaded only if the probes can end too early. @param mayLoadCalls false: koffi must not be used */
export async function socketProbes(seconds: number, mayLoadCalls: boolean): Promise<SocketProbes> {
  const { interval, count, end } = scheduleOf(seconds)
  const calls = end <= longestSilenceSeconds && mayLoadCalls ? await loadSystemCalls() : undefined
  const probes = calls && new Probes(calls, seconds)
  return {
    start: (socket) => void socket.setKeepAlive(true, seconds * 1000, interval * 1000, count),
    outlast(socket, keepAliveSeconds) {
      const silenceSeconds = keepAliveSeconds * graceFactor
      if (probes) probes.outlast(descriptorOf(socket), keepAliveSeconds)
      else if (silenceSeconds >= end)
        socket.setKeepAlive(true, seconds * 1000, Math.ceil(silenceSeconds / maxProbes) * 1000, maxProbes)
    },
  }
}
