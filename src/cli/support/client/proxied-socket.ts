import { once } from 'node:events'
import { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import type { HostPort } from '../../../base/util/host-port.ts'
import type { Proxy } from './endpoint.ts'
import { causeOf } from './fault.ts'
import type { ConnectionRoute } from './stream.ts'

/** A connection through a SOCKS5 proxy (RFC 1928), which also resolves the host name. */
export class ProxiedSocket extends Duplex {
  readonly #target: HostPort
  readonly #proxy: Proxy
  readonly #socket: Socket
  readonly #localAddress: string | undefined

  constructor(
    target: HostPort,
    proxy: Proxy,
    { localAddress, noDelay }: Pick<ConnectionRoute, 'localAddress' | 'noDelay'>,
  ) {
    super()
    this.#target = target
    this.#proxy = proxy
    this.#localAddress = localAddress
    this.#socket = new Socket().setNoDelay(noDelay)
    // `#open` and the listener for 'close' report errors.
    this.#socket.on('error', () => {})
  }

  /** Node holds reads and writes back until `done`. */
  override _construct(done: (error?: Error) => void): void {
    this.#open().then(
      () => done(),
      (error: Error) => done(new Error(`the proxy ${this.#proxy.host}:${this.#proxy.port}: ${causeOf(error)}`)),
    )
  }

  override _read(): void {
    this.#socket.resume()
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#socket.write(chunk, done)
  }

  override _final(done: () => void): void {
    this.#socket.end(done)
  }

  /** Node calls `_destroy` only after `_construct`, which may be waiting for the proxy. */
  override destroy(error?: Error): this {
    this.#socket.destroy(error ?? new Error('closed'))
    return super.destroy(error)
  }

  async #open(): Promise<void> {
    const socket = this.#socket
    const { host, port, username, password } = this.#proxy
    const localAddress = this.#localAddress
    const { SocksClient } = await import('./socks.ts')
    if (socket.errored) throw socket.errored
    await once(socket.connect({ host, port, ...(localAddress && { localAddress }) }), 'connect')
    await SocksClient.createConnection({
      proxy: { host, port, type: 5, ...(username !== undefined && { userId: username, password: password ?? '' }) },
      command: 'connect',
      destination: this.#target,
      existing_socket: socket,
    })
    socket.on('data', (chunk) => {
      if (!this.push(chunk)) socket.pause()
    })
    socket.on('end', () => this.push(null))
    socket.on('close', () => this.destroy(socket.errored ?? undefined))
  }
}
