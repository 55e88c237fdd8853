import { createPublicKey, hash, type KeyObject, sign, verify, X509Certificate } from 'node:crypto'
import { attempt } from '../../util/attempt.ts'
import { isIssuedBy, isTrustedBy } from './authorities.ts'
import { type CertificatePair, successionOf, type Successor } from './certificates.ts'
import { ClusterIdentityError } from './secret-files.ts'

// A rotation signs the new authority's key with the old one. The new certificate lists this signature after those of earlier
// rotations, so every TLS handshake carries the proof, also for a node that has missed several:
//
//   key 0 ─signs─▶ key 1 ─signs─▶ key 2
//
// A node follows the list from its own authority only. So neither a stranger nor the holder of an older key can stop it.

/** Two authorities must fit into one line of the join protocol. */
const maxSuccessors = 16

/** This node has missed a key rotation, so it cannot learn of removed users and must not serve clients. */
export class KeyReplacedError extends ClusterIdentityError {
  constructor(more = '') {
    super(
      'this node has missed a key rotation: copy the current cluster directory to it, or start it with a new --join-token' +
        more,
    )
  }
}

/** The list for the certificate of the authority that replaces `previous`. */
export async function withSuccessor(previous: CertificatePair, key: KeyObject): Promise<Successor[]> {
  const publicKey = spkiOf(key)
  const signature = sign('sha256', statementFor(publicKey), previous.key).toString('base64')
  return [...(await successionOf(previous.certificate)), [publicKey, signature] as const].slice(-maxSuccessors)
}

/**
 * Whether a peer uses a key that has replaced the one of this node, so that the two cannot link.
 * @param chain what the peer has presented in a completed handshake: its certificate, and then the authorities that it trusts
 * @param authorities those of this node
 */
export async function provesReplacement(chain: readonly X509Certificate[], authorities: string): Promise<boolean> {
  const [certificate, issuer] = chain
  if (!certificate || !issuer || isIssuedBy(certificate, authorities)) return false
  const own = new X509Certificate(authorities).publicKey
  const isRotating = isTrustedBy(certificate, authorities) && chain.some(({ publicKey }) => publicKey.equals(own))
  if (isRotating || !certificate.verify(issuer.publicKey)) return false
  let latest = own
  for (const successor of (await successionOf(issuer.toString())).slice(-maxSuccessors))
    latest = attempt(() => signedKey(successor, latest)) ?? latest
  return latest.equals(issuer.publicKey)
}

/** Names the authority that issues the certificate of a node. */
export function issuerIdOf(authorities: string): string {
  return hash('sha256', spkiOf(new X509Certificate(authorities).publicKey))
}

function signedKey([publicKey, signature]: Successor, by: KeyObject): KeyObject | undefined {
  if (!verify('sha256', statementFor(publicKey), by, Buffer.from(signature, 'base64'))) return undefined
  return createPublicKey({ key: Buffer.from(publicKey, 'base64'), type: 'spki', format: 'der' })
}

/** The prefix keeps anything else that an authority signs from being a statement. */
function statementFor(publicKey: string): Buffer {
  return Buffer.from(`godwit cluster key replaced by ${publicKey}`)
}

function spkiOf(key: KeyObject): string {
  return key.export({ type: 'spki', format: 'der' }).toString('base64')
}
