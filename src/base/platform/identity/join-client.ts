import { createHash, createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto'
import {
  connect,
  type ConnectionOptions,
  type DetailedPeerCertificate,
  type PeerCertificate,
  type TLSSocket,
} from 'node:tls'
import { attempt } from '../../util/attempt.ts'
import { splitAddress } from '../net/sockets.ts'
import { isIssuedBy, verifyAuthorities } from './authorities.ts'
import { certificateOwner } from './cluster-names.ts'
import { parseToken } from './join-token.ts'
import { alpn, type KeyAnswer, type KeyReport, readLine, type WantedKeys, writeLine } from './join-wire.ts'
import type { NodeIdentity } from './node-identity.ts'

/** No node issued a certificate. The message contains the reason of each. */
export class JoinError extends Error {
  override readonly name = 'JoinError'
}

type IssuedCertificate = Pick<NodeIdentity, 'certificate' | 'authority'>

export interface FetchOptions {
  /** Addresses of nodes, tried in order. */
  readonly join: readonly string[]
  readonly node: string
  /** PEM. */
  readonly key: string
  /** A token, or the certificate to renew. */
  readonly proof: string | IssuedCertificate
}

/** Time limit for the handshake, and for the answer. */
const timeoutMs = 10_000

/** Requests a certificate for `key` from a node with the cluster directory. All texts are PEM. @throws JoinError */
export async function fetchCertificate(options: FetchOptions): Promise<IssuedCertificate> {
  const { join, proof } = options
  const parsed = typeof proof === 'string' ? parseToken(proof) : undefined
  if (typeof proof === 'string' && !parsed)
    throw new JoinError('the join token is invalid or incomplete: create one with godwit cluster token')
  if (parsed && parsed.expiresMs <= Date.now())
    throw new JoinError(
      `the join token expired at ${new Date(parsed.expiresMs).toISOString()}: create another with godwit cluster token`,
    )
  const faults: string[] = []
  for (const address of join) {
    try {
      // The first connection only gets the authority with the right fingerprint; the second one verifies the node with it.
      const authority = typeof proof === 'string' ? await fetchAuthority(address, parsed!.fingerprint) : proof.authority
      return await fetchFrom(address, authority, options)
    } catch (error) {
      faults.push(`${address}: ${(error as Error).message}`)
    }
  }
  throw new JoinError(`no certificate: ${faults.length > 0 ? faults.join('; ') : 'specify a cluster node with --join'}`)
}

async function fetchFrom(
  address: string,
  trusted: string,
  { node, key, proof }: FetchOptions,
): Promise<IssuedCertificate> {
  const socket = await connectTls(address, {
    ...(typeof proof !== 'string' && { cert: proof.certificate, key }),
    ca: trusted,
    checkServerIdentity: checkIsNode,
  })
  try {
    const publicKey = createPublicKey(createPrivateKey(key))
    const token = typeof proof === 'string' ? proof : undefined
    writeLine(socket, { token, node, publicKey: publicKey.export({ type: 'spki', format: 'der' }).toString('base64') })
    const answer = (await readLine(socket, timeoutMs)) as UncheckedAnswer
    if (typeof answer.refused === 'string') throw new Error(printable(answer.refused))
    const { certificate } = answer
    const authority = authoritiesIn(answer, trusted)
    if (typeof certificate !== 'string' || !attempt(() => isFor(certificate, node, key, authority)))
      throw new Error('its response contains no certificate for this node')
    return { certificate, authority }
  } finally {
    socket.destroy()
  }
}

function checkIsNode(_host: string, { raw }: PeerCertificate): Error | undefined {
  const isNode = certificateOwner(new X509Certificate(raw))?.node !== undefined
  return isNode ? undefined : new Error('it is not a cluster node')
}

/** The outcome of asking an address about its keys. */
export type KeyProbe =
  | {
      readonly kind: 'report'
      readonly node: string
      readonly certificate: X509Certificate
      readonly report: KeyReport
    }
  /** One side does not trust the certificate of the other. */
  | { readonly kind: 'untrusted' }
  | { readonly kind: 'unreachable'; readonly why: string }

/** A node that joined with a token may have to ask several others for its certificate. */
const reportMs = 3 * timeoutMs
/** A report lists all members. */
const reportBytes = 1024 * 1024

/** Asks a node which keys it uses, after it has tried to apply the given ones. */
export async function probeKeys(
  address: string,
  { certificate: cert, key, authority: ca }: Pick<NodeIdentity, 'certificate' | 'key' | 'authority'>,
  apply?: WantedKeys,
): Promise<KeyProbe> {
  let socket: TLSSocket | undefined
  try {
    // Verified below, to tell a node with other keys from one that is down.
    socket = await connectTls(address, { cert, key, ca, checkServerIdentity: checkIsNode, rejectUnauthorized: false })
    if (!socket.authorized) return { kind: 'untrusted' }
    const certificate = new X509Certificate(socket.getPeerCertificate().raw)
    const node = certificateOwner(certificate)!.node!
    writeLine(socket, { keys: { apply } })
    const { report } = (await readLine(socket, apply ? reportMs : timeoutMs, reportBytes)) as Partial<KeyAnswer>
    if (report === undefined) return { kind: 'unreachable', why: 'it did not report its keys' }
    return report === null ? { kind: 'untrusted' } : { kind: 'report', node, certificate, report }
  } catch (error) {
    return { kind: 'unreachable', why: (error as Error).message }
  } finally {
    socket?.destroy()
  }
}

type UncheckedAnswer = Partial<Record<'refused' | 'certificate' | 'authority' | 'signature', unknown>>

/** The authorities to trust from now on. */
function authoritiesIn({ authority, signature }: UncheckedAnswer, trusted: string): string {
  const isComplete = typeof authority === 'string' && typeof signature === 'string'
  if (isComplete && verifyAuthorities(authority, signature, trusted)) return authority
  throw new Error('its response is not signed with the cluster key')
}

/** The authority with this fingerprint; undefined if no node at the addresses presents it. */
export function findAuthority(join: readonly string[], fingerprint: Buffer): Promise<string | undefined> {
  return Promise.any(join.map((address) => fetchAuthority(address, fingerprint))).catch(() => undefined)
}

/** Gets the authority's certificate from a node and checks its fingerprint. Sends no data to the node. */
async function fetchAuthority(address: string, fingerprint: Buffer): Promise<string> {
  const socket = await connectTls(address, { rejectUnauthorized: false })
  try {
    let at: DetailedPeerCertificate | undefined = socket.getPeerCertificate(true)
    for (const seen = new Set<object>(); at?.raw !== undefined && !seen.has(at); at = at.issuerCertificate) {
      seen.add(at)
      if (createHash('sha256').update(at.raw).digest().equals(fingerprint))
        return new X509Certificate(at.raw).toString()
    }
    throw new Error('the token is for a different cluster, or the key was rotated since the token was created')
  } finally {
    socket.destroy()
  }
}

function connectTls(address: string, options: ConnectionOptions): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ ...splitAddress(address), ALPNProtocols: [alpn.join], minVersion: 'TLSv1.3', ...options })
    const timer = setTimeout(() => socket.destroy(new Error('it did not respond in time')), timeoutMs)
    socket.on('error', (error: Error) => reject(new Error(reasonOf(error))))
    socket.once('close', () => {
      clearTimeout(timer)
      reject(new Error('it closed the connection: does it have the cluster directory (--cluster)?'))
    })
    socket.once('secureConnect', () => {
      clearTimeout(timer)
      resolve(socket)
    })
  })
}

function reasonOf({ message, code }: Error & { readonly code?: string }): string {
  if (code === 'ECONNREFUSED') return 'connection refused'
  if (code === 'ENOTFOUND') return 'no such host'
  if (code === 'ECONNRESET') return 'it closed the connection'
  if (code === 'SELF_SIGNED_CERT_IN_CHAIN')
    return 'it belongs to another cluster, or this node has missed a key rotation and needs a new token'
  if (code?.startsWith('ERR_SSL') || code === 'EPROTO') return 'the server at that address is not a cluster node'
  return message
}

function isFor(certificate: string, node: string, key: string, authority: string): boolean {
  const parsed = new X509Certificate(certificate)
  const isOwn = certificateOwner(parsed)?.node === node && parsed.checkPrivateKey(createPrivateKey(key))
  return isOwn && isIssuedBy(parsed, authority)
}

/** Replaces characters that could control a terminal. */
function printable(text: string): string {
  return text.slice(0, 500).replace(/[^\x20-\x7e]/g, '?')
}
