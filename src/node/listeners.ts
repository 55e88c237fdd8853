import { type Link, LinkedQueue } from '../base/util/linked-queue.ts'
import { LogThrottle } from '../base/util/log-throttle.ts'
import { inSlices } from '../base/util/steps.ts'
import type { Broker } from '../broker/broker.ts'
import type { ConnectionShares } from '../broker/connect/connection-shares.ts'
import type { Config } from './config/config.ts'
import { addressUrl, type Listener, schemeOf } from './config/listener.ts'
import { isOriginAllowed } from './config/origins.ts'
import { hasPacketBoundaries, protocolNameOf } from './config/protocols.ts'
import { type ByteStream, destroyed, type Host, type StreamEvents } from '../base/host.ts'
import { defaultListenerRules, type ListenerRules } from '../mqtt/listener-rules.ts'
import { extraStoreFiles } from '../base/platform/process/descriptors.ts'
import { timeText } from '../base/platform/host.ts'
import { EndedSockets } from '../base/platform/net/ended-sockets.ts'
import {
  type GivenRequest,
  type GivenStream,
  type GivenStreamOptions,
  serveGivenStream,
} from '../base/platform/net/given-streams.ts'
import { isHttp, isSecure, type ListenSettings, type OpenListener } from '../base/platform/net/listen-options.ts'
import { openListener } from '../base/platform/net/listener.ts'
import { minWaitMs } from '../base/platform/net/handshake-queue.ts'
import type { PendingConnections } from '../base/platform/net/pending-connections.ts'
import { IoThreads } from '../base/platform/net/threads/io-threads.ts'
import { TrustedProxies } from '../base/platform/net/trusted-proxies.ts'
import { maxSockets } from '../base/platform/process/process.ts'
import { ServedChains } from '../base/platform/tls/chains.ts'
import { TlsContexts } from '../base/platform/tls/contexts.ts'
import { expiriesOf, type Expiry } from '../base/platform/tls/expiry.ts'
import { handshakeRemedy } from '../base/platform/tls/handshake-remedy.ts'
import { watchRenewal } from '../base/platform/tls/renewal.ts'
import type { Client } from '../clients/connections/client.ts'
import type { ProtocolServer } from '../clients/connections/protocol-server.ts'
import { denialOf, type GivenStreamRules } from './given-streams.ts'
import { ListenError } from './listen-error.ts'
import { disconnectRejected, type ListenerReview, listenerReview } from './listener-review.ts'

export interface ClientListenersOptions {
  /** `Broker.protocols` must have a server for each listener. */
  readonly broker: Broker
  readonly host: Host
  readonly pending: PendingConnections
  readonly config: Pick<Config, 'threads' | 'listeners' | 'maxConnections'> & Partial<Pick<Config, 'memory'>>
}

/** Closing sockets that a listener may have in addition to its `maxConnections`, so that a small limit leaves time for refusals. */
const extraClosingSockets = 64

/** The clients of a listener. */
interface Clients {
  readonly protocol: ProtocolServer
  /** See `ProtocolListener.name`. */
  readonly name: string
  readonly scheme: string
  readonly rules: ListenerRules
  /** The streams that the broker has ended and their peers have not closed yet, oldest first. */
  readonly closing: Set<ByteStream>
  tls: TlsContexts | undefined
  /** The last change of the settings, and its check for connections that were still in a handshake. */
  changed?: { readonly atMs: number; readonly review: ListenerReview }
  /** The listener with the changes of reloads. Undefined: the host program accepts the streams. */
  listener: Listener | undefined
}

/** A stream whose client has not logged in yet. */
interface Arriving {
  readonly stream: ByteStream
  readonly client: Client
  readonly sinceMs: number
}

interface ClientListener {
  readonly clients: Clients
  readonly listener: Listener
  readonly url: string
  readonly server: OpenListener
  readonly chains: ServedChains
  settings: ListenSettings
  stopWatching?: () => void
  expiries?: readonly Expiry[]
  /** Why the changed TLS files of the listener cannot be loaded. */
  renewalFault?: string | undefined
}

/** The listeners for clients, and the streams that they have accepted. */
export class ClientListeners {
  readonly #options: ClientListenersOptions
  readonly #endedSockets: EndedSockets
  readonly #threads: IoThreads
  readonly #throttle: LogThrottle
  readonly #servers: ClientListener[] = []
  /** The clients of all listeners, also of closed ones. */
  readonly #clients: Clients[] = []
  /** All open streams, each with its place in `#arriving` if it has one. */
  readonly #streams = new Map<ByteStream, Link<Arriving> | undefined>()
  /** Why the last reload could not load TLS files, which may be others than those in use. */
  #reloadFault: string | undefined
  readonly #shares: ConnectionShares
  readonly #arriving = new LinkedQueue<Arriving>()
  /** The limits on connections and sockets, which the broker divides into shares. */
  readonly #limits: ConnectionShares['limits']
  /** Callers of `empty` that still wait. */
  readonly #whenEmpty = new Set<() => void>()
  #givenStreams: GivenStreamOptions | undefined
  #isClosed = false

  constructor(options: ClientListenersOptions) {
    this.#options = options
    this.#shares = options.broker.parts.connectionShares
    this.#shares.onClosed = ({ listener, transport }) => this.#closing(listener, transport as ByteStream)
    this.#shares.onConnected = ({ transport }) => this.#endArrival(transport as ByteStream)
    options.pending.otherFiles = extraStoreFiles
    options.pending.freeSocket = () => this.#freeSocket()
    this.#limits = this.#shares.limits
    this.#limits.maxConnections = options.config.maxConnections ?? Infinity
    this.#endedSockets = new EndedSockets(options.host.clock)
    this.#throttle = new LogThrottle(options.host.clock)
    const { threads = 'auto', listeners, memory } = options.config
    const needs = { hasTls: listeners.some(isSecure), hasWebSockets: listeners.some(isHttp) }
    this.#threads = new IoThreads({ ...options.host, threads, memoryLimitBytes: memory?.limitBytes, ...needs })
  }

  get urls(): readonly string[] {
    return this.#servers.map(({ url }) => url)
  }

  /** The listeners of the start, with the changes of reloads. */
  get inUse(): readonly Listener[] {
    return this.#clients.flatMap(({ listener }) => listener ?? [])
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
      const url = addressUrl({ ...listener, port: opened.server.port })
      this.#servers.push({ listener, url, chains: new ServedChains(), ...opened })
      this.#watchCertificates(this.#servers.at(-1)!)
    }
  }

  /** When the certificate of each listener expires, in Unix time. */
  *certificateExpiries(): Generator<readonly [url: string, expiresMs: number]> {
    for (const { url, settings } of this.#servers) if (settings.tls?.settings.cert) yield [url, settings.tls.expiresMs]
  }

  /** The expiry of all certificates in use, also of chains and authorities, and of the revocation lists. */
  get expiries(): readonly Expiry[] {
    return this.#servers.flatMap(({ expiries = [] }) => expiries)
  }

  /** Why changed TLS files cannot be loaded. */
  get renewalFaults(): readonly string[] {
    return [this.#reloadFault, ...this.#servers.map(({ renewalFault }) => renewalFault)].filter(
      (why) => why !== undefined,
    )
  }

  /** A text for each certificate file in use that has lost its chain. */
  get lostChains(): readonly string[] {
    return this.#servers.flatMap(({ chains }) => chains.lost)
  }

  /** Notes that a reload has failed because of TLS files, until one succeeds or the files in use are repaired. */
  reloadFailed(why: string): void {
    this.#reloadFault = why
    // Only a change from now on is a repair.
    for (const open of this.#servers) this.#watchCertificates(open)
  }

  async #open(listener: Listener): Promise<Pick<ClientListener, 'server' | 'settings' | 'clients'>> {
    const { broker, host, pending } = this.#options
    const { probeSeconds } = broker.parts.limits
    const settings = await settingsOf(listener, host)
    const scheme = schemeOf(listener)
    const clients: Clients = {
      protocol: broker.protocols.get(protocolNameOf(listener))!,
      name: `${scheme}-${this.inUse.filter((other) => schemeOf(other) === scheme).length}`,
      scheme,
      rules: rulesOf(listener),
      closing: new Set(),
      tls: settings.tls,
      listener,
    }
    this.#clients.push(clients)
    const forStomp = (): Clients => ({
      ...clients,
      protocol: broker.protocols.get('stomp')!,
      scheme: isSecure(listener) ? 'stomps' : 'stomp',
    })
    const server = await openListener({
      ...listener,
      probeSeconds,
      settings,
      pending,
      endedSockets: this.#endedSockets,
      threads: this.#threads,
      accept: (stream, isStomp) => this.#accept(stream, isStomp ? forStomp() : clients, listener),
      certificateRejected: (remote, rejected) => {
        if (protocolNameOf(listener) === 'mqtt') broker.parts.refusals.certificate(remote, clients.rules, rejected)
      },
      closed: (stream) => this.#ended(stream, clients),
    })
    const advertised = listener.advertise ?? listener
    clients.protocol.brokers?.advertise(clients.name, advertised.host, advertised.port || server.port)
    return { server, settings, clients }
  }

  /** Serves an MQTT client that the host program has accepted. @param rules the same in each call */
  handle(stream: GivenStream, request: GivenRequest | undefined, rules: GivenStreamRules): void {
    if (this.#isClosed) stream.on('error', () => {}).destroy()
    else serveGivenStream(stream, request, (this.#givenStreams ??= this.#givenStreamOptions(rules)))
  }

  #givenStreamOptions(rules: GivenStreamRules): GivenStreamOptions {
    const clients: Clients = {
      protocol: this.#options.broker.protocols.get('mqtt')!,
      name: 'handle',
      scheme: 'tcp',
      rules: { ...defaultListenerRules },
      closing: new Set(),
      tls: undefined,
      listener: undefined,
    }
    this.#clients.push(clients)
    return {
      pending: this.#options.pending,
      endedSockets: this.#endedSockets,
      proxies: new TrustedProxies(rules.proxy ?? []),
      denialOf: (source) => denialOf(rules, source),
      accept: (stream) => this.#accept(stream, clients, {}),
      closed: (stream) => this.#ended(stream, clients),
    }
  }

  #accept(
    stream: ByteStream,
    { protocol, name, scheme, rules, tls, changed, listener }: Clients,
    { url, durability }: Partial<Listener>,
  ): StreamEvents {
    const maxConnections = listener?.maxConnections
    // The stream's handshake has begun before the current revocation lists or keys were loaded.
    if (tls?.revokes(stream)) return destroyed(stream)
    if (changed && (stream.openedMs ?? Infinity) <= changed.atMs && changed.review(stream, true))
      return destroyed(stream)
    if (stream.certificateFault !== undefined) this.#logIgnoredCertificate(stream.remote, stream.certificateFault)
    if (this.#shares.countOf(rules) >= (maxConnections ?? Infinity))
      return this.#refuse(stream, 'listeners.maxConnections', `${url} allows at most ${maxConnections} connections`)
    if (this.#shares.count >= this.#limits.maxConnections)
      return this.#refuse(
        stream,
        'maxConnections',
        `the broker allows at most ${this.#limits.maxConnections} connections`,
      )
    this.#limits.maxSockets = maxSockets() - extraStoreFiles()
    const client = protocol.accept(stream, { name, scheme, rules, durability })
    this.#streams.set(stream, this.#arriving.add({ stream, client, sinceMs: client.lastSeenMs }))
    return client
  }

  #logIgnoredCertificate(remote: string, fault: string): void {
    const fields = { remote, remedy: handshakeRemedy(fault) }
    this.#throttle.log(fault, (more) =>
      this.#options.host.log.warn({ ...fields, ...more }, `ignored a client certificate: ${fault}`),
    )
  }

  /** Destroys a socket that is closing, or else one that has stalled before CONNECT or in an AUTH exchange. A password check waits for the broker. */
  #freeSocket(): boolean {
    if (this.#clients.some(({ closing }) => destroyOldest(closing))) return true
    const latestMs = this.#options.host.clock.now() - minWaitMs
    while (this.#arriving.oldest && this.#arriving.oldest.sinceMs <= latestMs) {
      const { stream, client } = this.#arriving.oldest
      // Each stream is examined once.
      this.#endArrival(stream)
      if (client.state === 'connecting' && client.authenticationMethod === undefined) continue
      stream.destroy()
      return true
    }
    return false
  }

  #endArrival(stream: ByteStream): void {
    const link = this.#streams.get(stream)
    if (link === undefined) return
    this.#arriving.remove(link)
    this.#streams.set(stream, undefined)
  }

  #refuse(stream: ByteStream, setting: string, why: string): StreamEvents {
    this.#options.pending.aboveMaximum(stream.remote, setting, why)
    return destroyed(stream)
  }

  #closing(rules: ListenerRules, stream: ByteStream): void {
    this.#endArrival(stream)
    const clients = this.#clients.find((one) => one.rules === rules)
    if (!clients || !this.#streams.has(stream)) return
    const most = Math.min(rules.maxConnections ?? Infinity, this.#limits.maxConnections) + extraClosingSockets
    if (clients.closing.add(stream).size > most) destroyOldest(clients.closing)
  }

  #ended(stream: ByteStream, { closing }: Clients): void {
    closing.delete(stream)
    this.#endArrival(stream)
    if (this.#streams.delete(stream) && this.#streams.size === 0) for (const end of this.#whenEmpty) end()
  }

  /** The rules that each listener would have with a new configuration, by its current ones. */
  nextRules({ listeners }: Config): ReadonlyMap<ListenerRules, ListenerRules> {
    return new Map(
      this.#servers.map((open) => {
        const next = this.#entryOf(open, listeners)
        return [open.clients.rules, next ? rulesOf(next) : open.clients.rules]
      }),
    )
  }

  /** Tells which connected clients the listeners would reject with a new configuration. @throws TlsFileError */
  async nextRejections({ listeners }: Config): Promise<(client: Client) => boolean> {
    const { clock } = this.#options.host
    const reviews = new Map<ListenerRules, ListenerReview>()
    for (const open of this.#servers) {
      const next = this.#entryOf(open, listeners)
      if (next)
        reviews.set(open.clients.rules, listenerReview(open.settings, await settingsOf(next, { clock }), clock.wall()))
    }
    return (client) => reviews.get(client.listener)?.(client.transport, this.#needsCertificate(client)) !== undefined
  }

  /** The HTTP service and the hooks get the certificate too, and what they make of it is not known. */
  #needsCertificate(client: Client): boolean {
    const { identities, hooks } = this.#options.broker.parts
    const source = identities.get(client)?.identity.source
    if (client.state !== 'connected' || source === 'certificate' || source === 'http') return true
    return (['authenticate', 'exchange', 'authorizePublish', 'authorizeSubscribe'] as const).some(
      (name) => hooks[name] !== undefined,
    )
  }

  /** Listeners with port 0 can have the same URL; their order tells them apart. */
  #entryOf(open: ClientListener, listeners: readonly Listener[]): Listener | undefined {
    const isSame = ({ url, authName }: Listener): boolean =>
      url === open.listener.url && authName === open.listener.authName
    return listeners.filter(isSame)[this.#servers.filter(({ listener }) => isSame(listener)).indexOf(open)]
  }

  /**
   * Reads the certificates, trusted proxies, origins, rules and limits of a new configuration. A new set of listeners needs a restart.
   * @returns applies them. @throws TlsFileError
   */
  async prepareReload({ listeners, maxConnections }: Config): Promise<() => void> {
    const { host } = this.#options
    const changes = await Promise.all(
      this.#servers.map(async (open) => {
        const next = this.#entryOf(open, listeners)
        return { open, next, settings: next && (await settingsOf(next, host)) }
      }),
    )
    return () => {
      this.#reloadFault = undefined
      this.#limits.maxConnections = maxConnections ?? Infinity
      for (const { open, next, settings } of changes) {
        if (!next || !settings) continue
        const { maxQos, retainAvailable } = open.clients.rules
        Object.assign(open.clients.rules, rulesOf(next), { maxQos, retainAvailable })
        open.clients.listener = next
        this.#change(open, settings)
      }
    }
  }

  #change(open: ClientListener, settings: ListenSettings): void {
    const { broker, host } = this.#options
    const review = listenerReview(open.settings, settings, host.clock.wall())
    open.clients.changed = { atMs: host.clock.now(), review: listenerReview(undefined, settings, host.clock.wall()) }
    open.server.change(settings)
    open.settings = settings
    open.clients.tls = settings.tls
    open.renewalFault = undefined
    this.#watchCertificates(open)
    const clients = [...broker.parts.watchdogs.keys()].filter(({ listener }) => listener === open.clients.rules)
    const rejectionOf = (client: Client) => review(client.transport, this.#needsCertificate(client))
    void inSlices(disconnectRejected(clients, rejectionOf, host.log), host.clock)
  }

  #watchCertificates(open: ClientListener): void {
    const { clock, log } = this.#options.host
    const { url, settings } = open
    open.stopWatching?.()
    // A reload may end after `close`.
    if (!settings.tls || !this.#servers.includes(open)) return
    open.expiries = [...expiriesOf(settings.tls.settings), ...settings.tls.listExpiries]
    open.chains.use(settings.tls.settings)
    const repaired = (): void => (open.renewalFault = this.#reloadFault = undefined)
    open.stopWatching = watchRenewal(settings.tls.settings, clock, {
      stuck: (why) => (open.renewalFault = why),
      restored: repaired,
      renewed: (tls) => {
        repaired()
        this.#change(open, { ...settings, tls })
        log.info({ url, expires: timeText(tls.expiresMs) }, 'reloaded the TLS files')
        for (const warning of tls.warnings) log.error({ url }, warning)
      },
      failed: (why) => log.warn({ url, why }, 'cannot reload the TLS files; the previous ones remain in use'),
    })
  }

  /** Accepts no more connections. Open ones stay. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const { stopWatching } of this.#servers) stopWatching?.()
    const closed = this.#servers.splice(0).map(({ server }) => server.close())
    this.#options.pending.close()
    await Promise.all(closed)
  }

  disconnectAll(): void {
    for (const stream of this.#streams.keys()) stream.destroy()
  }

  /** Ends the I/O threads. Call it after `close`, when the clients are disconnected. */
  stopThreads(): Promise<void> {
    return this.#threads.close()
  }

  /** Resolves when no stream is open, or after `maxMs`. */
  async empty(maxMs: number): Promise<void> {
    if (this.#streams.size === 0) return
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    const stopTimer = this.#options.host.clock.every(maxMs, end)
    this.#whenEmpty.add(end)
    await ended
    stopTimer()
    this.#whenEmpty.delete(end)
  }
}

/** @returns false if there is no stream to destroy */
function destroyOldest(streams: Set<ByteStream>): boolean {
  const [oldest] = streams
  if (oldest === undefined) return false
  streams.delete(oldest)
  oldest.destroy()
  return true
}

function rulesOf(listener: Listener): ListenerRules {
  return {
    authName: listener.authName,
    allowAnonymous: listener.allowAnonymous,
    trustUserNames: listener.trustUserNames ?? false,
    userNameAsClientId: listener.userNameAsClientId ?? false,
    requireClientId: listener.requireClientId ?? false,
    acceptDeniedWills: listener.acceptDeniedWills ?? false,
    rejectControlCharacters: listener.rejectControlCharacters ?? false,
    autoCreateTopics: Boolean(listener.autoCreateTopics),
    topicPartitions: typeof listener.autoCreateTopics === 'number' ? listener.autoCreateTopics : 1,
    maxConnections: listener.maxConnections,
    maxQos: listener.maxQos ?? 2,
    retainAvailable: listener.retainAvailable ?? true,
  }
}

/** @throws TlsFileError */
async function settingsOf(
  listener: Listener,
  { clock, log }: Pick<Host, 'clock'> & Partial<Host>,
): Promise<ListenSettings> {
  const tls = listener.tls && (await TlsContexts.open(listener.tls, clock.wall()))
  for (const warning of tls?.warnings ?? []) log?.error({ url: listener.url }, warning)
  return {
    tls,
    proxies: new TrustedProxies(listener.proxy ?? [], listener.proxyCertificates),
    separatesPackets: hasPacketBoundaries(listener) && !listener.joinPackets,
    onlyPath: listener.anyPath ? undefined : listener.path,
    isOriginAllowed: (origin, host) => isOriginAllowed(listener, origin, host),
  }
}
