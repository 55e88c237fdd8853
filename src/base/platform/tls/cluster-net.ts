import type { X509Certificate } from 'node:crypto'
import type { AddressInfo, Socket } from 'node:net'
import { connect, createServer, type Server, type TLSSocket } from 'node:tls'
import type { Log, Net, ByteStream, StreamEvents } from '../../host.ts'
import { isTrustedBy } from '../identity/authorities.ts'
import type { ClusterDirectory } from '../identity/cluster-directory.ts'
import { certificateOwner } from '../identity/cluster-names.ts'
import { answerJoin, type KeyReporter } from '../identity/join-server.ts'
import { alpn } from '../identity/join-wire.ts'
import type { NodeIdentity } from '../identity/node-identity.ts'
import { provesReplacement } from '../identity/succession.ts'
import { linkFault, LinkFaultError } from '../../util/link-fault.ts'
import { LogThrottle } from '../../util/log-throttle.ts'
import { SocketStream } from '../net/socket-stream.ts'
import { listening, splitAddress } from '../net/sockets.ts'
import { underlyingSocket } from './contexts.ts'
import { guardTls } from './guard.ts'

export interface TlsNetOptions {
  readonly identity: NodeIdentity
  /** If set, this node also issues certificates to nodes on other machines. */
  readonly directory: ClusterDirectory | undefined
  /** Responds to `godwit cluster rotate-key`. */
  readonly reportKeys?: KeyReporter
  /** A peer has proved that a key rotation has replaced the authority of this node. May be repeated. */
  readonly keyReplaced?: () => void
  readonly log: Log
  /** Time limit for the TLS handshake. */
  readonly handshakeMs?: number
}

/** The authenticated other end of a socket. */
interface Peer {
  readonly node: string
  readonly certificate: X509Certificate
}

/** Time limit for the TCP connection. It allows one retransmission of the SYN. */
const connectMs = 1500
/** Most handshakes and certificate requests at the same time; further connections are closed. */
const maxHandshakes = 256
/** The certificate of a node, and the two authorities of a key rotation. */
const maxChain = 3

/**
 * Links between nodes as TLS 1.3 streams. Both ends must have a certificate of the cluster's authority, which contains the
 * name of the node. No data is processed before this is verified.
 */
export class TlsNet implements Net {
  readonly #reportKeys: KeyReporter | undefined
  readonly #keyReplaced: (() => void) | undefined
  readonly #log: Log
  readonly #handshakeMs: number
  readonly #sockets = new Set<Socket>()
  /** The sockets that have become links. */
  readonly #links = new Map<TLSSocket, Peer>()
  readonly #throttle = new LogThrottle({ now: () => performance.now() })
  #identity: NodeIdentity
  #directory: ClusterDirectory | undefined
  #server: Server | undefined = undefined

  constructor({ identity, directory, reportKeys, keyReplaced, log, handshakeMs = 5000 }: TlsNetOptions) {
    this.#identity = identity
    this.#directory = directory
    this.#reportKeys = reportKeys
    this.#keyReplaced = keyReplaced
    this.#log = log
    this.#handshakeMs = handshakeMs
  }

  dial(
    address: string,
    opened: (stream: ByteStream, node: string) => StreamEvents,
    failed: (fault: Error & { readonly code?: string }) => void,
  ): void {
    const socket = connect({
      ...splitAddress(address),
      ...this.#credentials(),
      ALPNProtocols: [alpn.link],
      // The node name comes from the certificate; the address does not matter.
      checkServerIdentity: () => undefined,
      // `#peerOf` checks the result before any data is exchanged. Node would discard the certificate, which shows what is wrong.
      rejectUnauthorized: false,
    })
    this.#track(guardTls(socket))
    let fault: Error | undefined
    const late = (what: string) => () =>
      socket.destroy(Object.assign(new Error(`${what} in time`), { code: 'ETIMEDOUT' }))
    let timer = setTimeout(late('no answer'), connectMs)
    const fail = (): void => {
      clearTimeout(timer)
      failed(fault ?? new Error('it closed the connection'))
    }
    socket.on('error', (error: Error) => (fault = withPlainCause(error)))
    socket.once('close', fail)
    socket.once('connect', () => {
      clearTimeout(timer)
      timer = setTimeout(late('no TLS handshake'), this.#handshakeMs)
    })
    socket.once('secureConnect', () => {
      const certificate = this.#certificateOf(socket)
      const peer = this.#peerOf(socket, certificate)
      if (peer === undefined || socket.alpnProtocol !== alpn.link)
        return void socket.destroy(this.#rejectionOf(socket, certificate))
      clearTimeout(timer)
      socket.off('close', fail)
      this.#open(socket, peer, opened)
    })
  }

  /**
   * Listens for the links of other nodes, and for nodes that want to join.
   * @returns the port
   * @throws the system's error, with `code`, when it cannot listen
   */
  async listen(
    { host, port }: { readonly host: string; readonly port: number },
    accept: (stream: ByteStream, node: string) => StreamEvents,
  ): Promise<number> {
    const server = createServer({
      ...this.#credentials(),
      requestCert: true,
      // Nodes that join have no certificate yet. `#accept` checks all others before any data is read.
      rejectUnauthorized: false,
      handshakeTimeout: this.#handshakeMs,
      ALPNProtocols: [alpn.link, alpn.join],
    })
    // Each connection ends in exactly one of the events `secureConnection` and `tlsClientError`.
    let handshakes = 0
    server.on('connection', (socket: Socket) => {
      this.#track(socket)
      // Node caches the address on the first read, so that it is known after the socket is closed.
      void socket.remoteAddress
      if (++handshakes > maxHandshakes) socket.destroy()
    })
    server.on('secureConnection', (socket) => {
      // A request needs no certificate, so strangers could take all file descriptors with them.
      if (socket.alpnProtocol === alpn.join) socket.once('close', () => handshakes--)
      else handshakes--
      this.#accept(guardTls(socket), accept)
    })
    server.on('tlsClientError', (error: Error & { readonly code?: string }, socket) => {
      handshakes--
      // A node closes a connection that it no longer needs, as does a health check. A node that refuses ours logs that itself.
      const level = error.code === 'ECONNRESET' || error.code === 'EPIPE' ? 'debug' : 'warn'
      this.#logFailure(socket, 'a TLS handshake on the cluster port failed', error.message, level)
      // Node does not close the socket after a handshake timeout.
      socket.destroy()
    })
    await listening(server, { host, port, backlog: 1024 })
    server.on('error', (err: Error) =>
      this.#throttle.log(err.message, (more) =>
        this.#log.error({ err, ...more }, 'the cluster port could not accept a connection'),
      ),
    )
    this.#server = server
    return (server.address() as AddressInfo).port
  }

  /** Uses a new certificate for new links. Open links are kept, unless their peer's authority is no longer trusted. */
  renew(identity: NodeIdentity, directory = this.#directory): void {
    this.#identity = identity
    this.#directory = directory
    this.#server?.setSecureContext(this.#credentials())
    for (const [socket, { certificate }] of this.#links)
      if (!isTrustedBy(certificate, identity.authority)) socket.destroy()
  }

  /** Stops listening, and closes all links. Those that are ending get `lingerMs` to deliver their last frames. */
  async close(): Promise<void> {
    const server = this.#server
    const closed = server && new Promise<void>((resolve) => server.close(() => resolve()))
    const ending = [...this.#links.keys()].filter((socket) => socket.writableEnded)
    await Promise.all(ending.map((socket) => new Promise((resolve) => socket.once('close', resolve))))
    for (const socket of this.#sockets) socket.destroy()
    await closed
  }

  #accept(socket: TLSSocket, accept: (stream: ByteStream, node: string) => StreamEvents): void {
    const peer = this.#peerOf(socket, this.#certificateOf(socket))
    if (socket.alpnProtocol === alpn.join) {
      const context = { peer: peer?.node, directory: this.#directory, reportKeys: this.#reportKeys, log: this.#log }
      return void answerJoin(socket, context)
    }
    if (peer !== undefined && socket.alpnProtocol === alpn.link) return this.#open(socket, peer, accept)
    const why: unknown = socket.authorizationError ?? 'its certificate does not identify a node of this cluster'
    this.#logFailure(socket, 'a connection to the cluster port was rejected', String(why))
    socket.destroy()
  }

  #open(socket: TLSSocket, peer: Peer, take: (stream: ByteStream, node: string) => StreamEvents): void {
    this.#links.set(socket, peer)
    socket.once('close', () => this.#links.delete(socket))
    const stream = new SocketStream(socket)
    stream.feed(take(stream, peer.node))
  }

  /** Repeated failures of one address are combined into one line. */
  #logFailure(socket: TLSSocket, message: string, why: string, level: keyof Log = 'warn'): void {
    const remote = underlyingSocket(socket).remoteAddress
    this.#throttle.log(`${remote} ${why}`, (more) => this.#log[level]({ remote, why, ...more }, message))
  }

  /** The peer's certificate, not verified yet. Also checks whether it shows that this node has missed a key rotation. */
  #certificateOf(socket: TLSSocket): X509Certificate | undefined {
    const chain: X509Certificate[] = []
    for (let at = socket.getPeerX509Certificate(); at && chain.length < maxChain; at = at.issuerCertificate)
      chain.push(at)
    // Only a link presents all authorities that its node trusts. `rotate-key` presents the new one alone before nodes have switched.
    if (socket.alpnProtocol !== alpn.link) return chain[0]
    const { authority } = this.#identity
    provesReplacement(chain, authority).then(
      // This node may have applied a step of the rotation meanwhile.
      (isProved) => isProved && this.#identity.authority === authority && this.#keyReplaced?.(),
      (error: Error) => this.#logFailure(socket, "a peer's certificate could not be read", error.message),
    )
    return chain[0]
  }

  /** Undefined when the peer is not a node of this cluster. */
  #peerOf(socket: TLSSocket, certificate: X509Certificate | undefined): Peer | undefined {
    // The handshake may have begun before a key rotation withdrew an authority.
    if (!socket.authorized || !certificate || !isTrustedBy(certificate, this.#identity.authority)) return undefined
    const { clusterId, node } = certificateOwner(certificate) ?? {}
    return clusterId === this.#identity.clusterId && node !== undefined ? { node, certificate } : undefined
  }

  /** Why a dialled server is not accepted. The names in its certificate are not verified. */
  #rejectionOf(socket: TLSSocket, certificate: X509Certificate | undefined): Error {
    const owner = certificate && certificateOwner(certificate)
    if (!certificate || owner?.node === undefined) return new Error(foreignServer)
    if (owner.clusterId !== this.#identity.clusterId)
      return new LinkFaultError(
        linkFault('other-cluster', `${foreignServer}: it belongs to cluster ${owner.clusterId}`),
      )
    if (!isTrustedBy(certificate, this.#identity.authority))
      return new LinkFaultError(linkFault('other-key', 'it responds, but uses a different cluster key than this node'))
    const dates = dateFaults.get(String(socket.authorizationError))
    if (dates === undefined) return new Error(foreignServer)
    return new LinkFaultError(linkFault('certificate-dates', `it responds, but its certificate ${dates}`))
  }

  #credentials() {
    const { certificate, key, authority } = this.#identity
    // Includes the authority, because a joining node knows only its fingerprint.
    return { cert: certificate + authority, key, ca: authority, minVersion: 'TLSv1.3' } as const
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket)
    socket.setNoDelay(true)
    socket.once('close', () => this.#sockets.delete(socket))
  }
}

const foreignServer = 'the server at that address is not a node of this cluster'

const dateFaults = new Map([
  ['CERT_HAS_EXPIRED', 'has expired'],
  ['CERT_NOT_YET_VALID', 'is not valid yet'],
])

/** Clearer messages for some error codes of Node. */
const plainCauses = new Map([
  ['ECONNREFUSED', 'connection refused'],
  ['ECONNRESET', 'it closed the connection during the TLS handshake; is this a cluster port?'],
])

function withPlainCause(error: Error & { code?: string }): Error & { readonly code?: string } {
  const { code = '', message } = error
  const text = plainCauses.get(code)
  if (text !== undefined) return Object.assign(new Error(text, { cause: error }), { code })
  const foreign = code.startsWith('ERR_SSL') || code.includes('CERT') || code.includes('SIGNATURE') || code === 'EPROTO'
  if (!foreign) return error
  return Object.assign(new Error(`${foreignServer}: ${message}`, { cause: error }), { code })
}
