import type { Broker } from '../broker/broker.ts'
import type { Config } from '../config/config.ts'
import { addressUrl, type Listener } from '../config/listener.ts'
import { isOriginAllowed } from '../config/origins.ts'
import type { Host, ByteStream, StreamEvents } from '../host.ts'
import { EndedSockets } from '../platform/net/ended-sockets.ts'
import { isHttp, isSecure, type ListenSettings, type OpenListener } from '../platform/net/listen-options.ts'
import { openListener } from '../platform/net/listener.ts'
import type { PendingConnections } from '../platform/net/pending-connections.ts'
import { IoThreads } from '../platform/net/threads/io-threads.ts'
import { TrustedProxies } from '../platform/net/trusted-proxies.ts'
import { TlsContexts } from '../platform/tls/contexts.ts'
import { ListenError } from './listen-error.ts'

export interface ClientListenersOptions {
  readonly broker: Broker
  readonly host: Host
  readonly pending: PendingConnections
  readonly config: Pick<Config, 'threads' | 'listeners'>
}

interface ClientListener {
  readonly listener: Listener
  readonly url: string
  readonly server: OpenListener
  settings: ListenSettings
}

/** The listeners for clients, and the streams that they have accepted. */
export class ClientListeners {
  readonly #options: ClientListenersOptions
  readonly #endedSockets: EndedSockets
  readonly #threads: IoThreads
  readonly #servers: ClientListener[] = []
  readonly #streams = new Set<ByteStream>()
  /** Callers of `empty` that still wait. */
  readonly #whenEmpty = new Set<() => void>()

  constructor(options: ClientListenersOptions) {
    this.#options = options
    this.#endedSockets = new EndedSockets(options.host.clock)
    const { threads = 'auto', listeners } = options.config
    const needs = { hasTls: listeners.some(isSecure), hasWebSockets: listeners.some(isHttp) }
    this.#threads = new IoThreads({ ...options.host, threads, ...needs })
  }

  get urls(): readonly string[] {
    return this.#servers.map(({ url }) => url)
  }

  /** What serves the sockets of each listener. */
  get engines(): { readonly url: string; readonly engine: OpenListener['engine'] }[] {
    return this.#servers.map(({ url, server }) => ({ url, engine: server.engine }))
  }

  /** The I/O threads that run. */
  get threads(): number {
    return this.#threads.running
  }

  /** @throws ListenError */
  async open(listeners: readonly Listener[]): Promise<void> {
    for (const listener of listeners) {
      const opened = await this.#open(listener).catch((error: unknown) => {
        throw new ListenError(listener.url, error)
      })
      this.#servers.push({ listener, url: addressUrl({ ...listener, port: opened.server.port }), ...opened })
    }
  }

  /** When the certificate of each listener expires, in Unix time. */
  *certificateExpiries(): Generator<readonly [url: string, expiresMs: number]> {
    for (const { url, settings } of this.#servers) if (settings.tls) yield [url, settings.tls.expiresMs]
  }

  async #open(listener: Listener): Promise<Pick<ClientListener, 'server' | 'settings'>> {
    const { broker, host, pending } = this.#options
    const settings = await settingsOf(listener, host)
    const server = await openListener({
      ...listener,
      settings,
      messageBytes: () => broker.parts.limits.packetBytes + 1024,
      pending,
      endedSockets: this.#endedSockets,
      threads: this.#threads,
      accept: (stream) => this.#accept(stream, listener),
      closed: this.#ended,
    })
    return { server, settings }
  }

  #accept(stream: ByteStream, { durability, allowAnonymous }: Listener): StreamEvents {
    this.#streams.add(stream)
    return this.#options.broker.accept(stream, durability, allowAnonymous)
  }

  readonly #ended = (stream: ByteStream): void => {
    this.#streams.delete(stream)
    if (this.#streams.size === 0) for (const end of this.#whenEmpty) end()
  }

  /**
   * Reads the certificates, trusted proxies and origins of a new configuration. A new set of listeners needs a restart.
   * @returns applies them. @throws TlsFileError
   */
  async prepareReload({ listeners }: Config): Promise<() => void> {
    const { host } = this.#options
    const changes = await Promise.all(
      this.#servers.map(async (open) => {
        const next = listeners.find(({ url }) => url === open.listener.url)
        return { open, settings: next && (await settingsOf(next, host)) }
      }),
    )
    return () => {
      for (const { open, settings } of changes) {
        if (!settings) continue
        open.settings = settings
        open.server.change(settings)
      }
    }
  }

  /** Accepts no more connections. Open ones stay. */
  async close(): Promise<void> {
    const closed = this.#servers.splice(0).map(({ server }) => server.close())
    this.#options.pending.close()
    await Promise.all(closed)
  }

  disconnectAll(): void {
    for (const stream of this.#streams) stream.destroy()
  }

  /** Call it after `close`, when the clients are disconnected. */
  stopThreads(): Promise<void> {
    return this.#threads.close()
  }

  /** Resolves when no stream is open, or after `maxMs`. */
  async empty(maxMs: number): Promise<void> {
    if (this.#streams.size === 0) return
    await new Promise<void>((resolve) => {
      const end = (): void => {
        stopTimer()
        this.#whenEmpty.delete(end)
        resolve()
      }
      const stopTimer = this.#options.host.clock.every(maxMs, end)
      this.#whenEmpty.add(end)
    })
  }
}

/** @throws TlsFileError */
async function settingsOf(listener: Listener, { clock, log }: Host): Promise<ListenSettings> {
  const tls = listener.tls && (await TlsContexts.open(listener.tls, clock.wall()))
  for (const warning of tls?.warnings ?? []) log.error({ url: listener.url }, warning)
  return {
    tls,
    proxies: new TrustedProxies(listener.proxy ?? []),
    onlyPath: listener.anyPath ? undefined : listener.path,
    isOriginAllowed: (origin, host) => isOriginAllowed(listener, origin, host),
  }
}
