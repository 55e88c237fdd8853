import { Duplex } from 'node:stream'
import { connect, type DetailedPeerCertificate, type TLSSocket } from 'node:tls'
import type { PeerHandshake } from '../../host.ts'

const maxShared = 64
const shared = new Map<string, PeerHandshake>()

/** A fleet has few different handshakes, so its connections share the objects. */
export function sharedHandshake(handshake: PeerHandshake): PeerHandshake {
  const key = JSON.stringify(handshake)
  if (shared.size === maxShared && !shared.has(key)) shared.clear()
  return shared.getOrInsert(key, handshake)
}

/** For the Node.js engine. @param peer the result of `getPeerCertificate(true)` */
export function handshakeOf(socket: TLSSocket, peer: DetailedPeerCertificate | undefined): PeerHandshake | undefined {
  const suite = socket.getProtocol() === 'TLSv1.2' ? socket.getCipher().name : undefined
  const chain = new Set<DetailedPeerCertificate>()
  // A root is its own issuer.
  for (let at = socket.authorized ? peer : undefined; at?.raw && !chain.has(at); at = at.issuerCertificate)
    chain.add(at)
  const issuers = [...chain].slice(1).map(({ raw }) => raw.toString('base64'))
  return suite || issuers.length > 0 ? sharedHandshake({ suite, issuers, includesOwnCas: true }) : undefined
}

/** The ids of the TLS 1.2 suites in a cipher list. Node.js has no function that expands a list, so they are read from a ClientHello. */
export function suiteIdsOf(ciphers: string): number[] {
  let hello: Buffer | undefined
  const socket = new Duplex({ read() {}, write: (chunk: Buffer) => void (hello ??= Buffer.from(chunk)) })
  const client = connect({ socket, ciphers, ca: [], maxVersion: 'TLSv1.2', pskCallback: () => null })
  client.on('error', () => {}).destroy()
  // Without a usable suite, the client sends at most an alert.
  if (hello?.[0] !== handshakeRecord) return []
  const start = sessionIdOffset + 1 + hello[sessionIdOffset]!
  const ids = Array.from({ length: hello.readUInt16BE(start) / 2 }, (_, at) => hello!.readUInt16BE(start + 2 + 2 * at))
  return ids.filter((id) => id !== renegotiationSignal)
}

// RFC 5246, 6.2.1 and 7.4.1.2, and RFC 5746, 3.3.
const handshakeRecord = 22
const sessionIdOffset = 43
const renegotiationSignal = 0xff
