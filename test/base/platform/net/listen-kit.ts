import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { expect, onTestFinished } from 'vitest'
import type { ByteStream } from '../../../../src/base/host.ts'
import { defaultLimits } from '../../../../src/clients/limits/limits.ts'
import { clock } from '../../../../src/base/platform/host.ts'
import { EndedSockets } from '../../../../src/base/platform/net/ended-sockets.ts'
import type { ListenOptions, OpenListener } from '../../../../src/base/platform/net/listen-options.ts'
import { openListener } from '../../../../src/base/platform/net/listener.ts'
import { PendingConnections } from '../../../../src/base/platform/net/pending-connections.ts'
import { IoThreads, type IoThreadsOptions } from '../../../../src/base/platform/net/threads/io-threads.ts'
import { TrustedProxies } from '../../../../src/base/platform/net/trusted-proxies.ts'
import type { TlsContexts } from '../../../../src/base/platform/tls/contexts.ts'
import type { Refusal } from '../../../../src/base/message/reason.ts'

export interface Setup extends Partial<IoThreadsOptions> {
  readonly open?: (options: ListenOptions) => Promise<OpenListener>
  readonly host?: string
  readonly port?: number
  readonly proxies?: string[]
  /** Sent at the end of a turn in which bytes have arrived, as the broker does. */
  readonly answer?: Buffer
  readonly separatesPackets?: boolean
  readonly tls?: TlsContexts | undefined
}

export interface Accepted {
  readonly stream: ByteStream
  readonly chunks: Uint8Array[]
  readonly closed: Promise<Error | undefined>
}

const silent = { debug() {}, info() {}, warn() {}, error() {} }

export function listenOptions(setup: Setup = {}): Omit<ListenOptions, 'accept'> {
  const { host = '127.0.0.1', port = 0, proxies = [], tls, log = silent } = setup
  const report = (remote: string, { message }: Refusal): void => log.warn({ remote }, message)
  const admission = { open: () => undefined, identified() {}, close() {}, settings: {} }
  const limits = { connectSeconds: 60, packetBytesBeforeConnect: 1000, bytesBeforeConnectTotal: 1e9 }
  return {
    transport: setup.hasWebSockets ? (tls ? 'wss' : 'ws') : tls ? 'tls' : 'tcp',
    host,
    port,
    path: '',
    probeSeconds: defaultLimits.probeSeconds,
    closed() {},
    settings: {
      tls,
      proxies: new TrustedProxies(proxies),
      separatesPackets: setup.separatesPackets ?? false,
      isOriginAllowed: () => true,
    },
    pending: new PendingConnections({ clock, log, report, admission, limits, maxSockets: 10_000 }),
    endedSockets: new EndedSockets(clock),
    threads: new IoThreads({ threads: 0, clock, log, hasTls: tls !== undefined, hasWebSockets: false, ...setup }),
  }
}

/** A listener without a broker, which records what its streams get. */
export async function listen(setup: Setup = {}) {
  const accepted: Accepted[] = []
  const options = listenOptions(setup)
  const server = await (setup.open ?? openListener)({
    ...options,
    accept(stream) {
      const chunks: Uint8Array[] = []
      let closed!: (fault?: Error) => void
      accepted.push({ stream, chunks, closed: new Promise((resolve) => (closed = resolve)) })
      stream.identified?.()
      const data = (chunk: Uint8Array): void => {
        chunks.push(chunk)
        if (setup.answer) clock.endOfTurn(() => stream.write(setup.answer!, () => {}))
      }
      return { data, closed }
    },
  })
  onTestFinished(async () => {
    for (const { stream } of accepted) stream.destroy()
    await server.close()
    await options.threads.close()
  })
  /** @param header sent before TLS @returns the client's socket, the server's side, and the client's TCP socket */
  async function pair(first = '', header = ''): Promise<[Socket, Accepted, Socket]> {
    const count = accepted.length
    const plain = connect({ port: server.port, host: options.host, allowHalfOpen: true }).on('error', () => {})
    onTestFinished(() => void plain.destroy())
    await once(plain, 'connect')
    await new Promise((resolve) => plain.write(setup.tls ? header : header + first, resolve))
    const socket = setup.tls ? connectTls({ socket: plain, rejectUnauthorized: false }).on('error', () => {}) : plain
    if (setup.tls) socket.write(first)
    await expect.poll(() => accepted.length, { interval: 1 }).toBe(count + 1)
    return [socket, accepted[count]!, plain]
  }
  return { server, accepted, pending: options.pending, threads: options.threads, pair }
}

export const textOf = (chunks: readonly Uint8Array[]): string => Buffer.concat(chunks).toString()

export async function readAll(socket: Socket): Promise<string> {
  return textOf((await socket.toArray()) as Buffer[])
}
