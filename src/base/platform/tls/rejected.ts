import { X509Certificate } from 'node:crypto'
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls'
import type { Bytes, RejectedCertificate, TlsCertificate } from '../../host.ts'
import { attempt } from '../../util/attempt.ts'

// OpenSSL reports one error of a verification, although there may be several (SSL_get_verify_result). A self-signed certificate
// that has also expired can be reported as CERT_HAS_EXPIRED. So the error never proves who has signed a certificate.

/** With `maxCertificateBytes`, this bounds the work and the memory that a stranger can cause. */
export const maxChainLength = 4
export const maxCertificateBytes = 16 * 1024

/** The other errors say that the chain is not trusted, which needs no second check. */
export function mayBeSigned(fault: string): boolean {
  return /EXPIRED|NOT_YET_VALID|REVOKED|CRL|PURPOSE/.test(fault)
}

/** @param chain as the client has sent it, its own certificate first */
export function rejectedCertificate(
  fault: string,
  chain: readonly Bytes[],
  authorities: readonly X509Certificate[],
): RejectedCertificate {
  const ifSigned = (): TlsCertificate | undefined => {
    const [own, ...intermediates] = chain.map((der) => new X509Certificate(der))
    if (!own || !isSignedBy(own, intermediates, authorities)) return undefined
    return { ...own.toLegacyObject(), authorized: false }
  }
  return { fault, ifSigned: () => attempt(ifSigned) }
}

/** Whether signatures lead from a certificate to one of the CAs. Dates, revocation and constraints are not checked. */
export function isSignedBy(
  certificate: X509Certificate,
  intermediates: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  // `checkIssued` compares names and key identifiers, which anybody can copy.
  if (authorities.some((ca) => certificate.checkIssued(ca) && certificate.verify(ca.publicKey))) return true
  const issuer = intermediates.find((one) => one.ca && certificate.checkIssued(one))
  const others = intermediates.filter((one) => one !== issuer)
  // The issuer comes first, so that nothing is computed with a key that a stranger has chosen.
  return issuer !== undefined && isSignedBy(issuer, others, authorities) && certificate.verify(issuer.publicKey)
}

/** The start of the peer's chain, as DER. */
export function chainOf(socket: TLSSocket): Bytes[] {
  const chain: Bytes[] = []
  let next: Partial<DetailedPeerCertificate> | undefined = socket.getPeerCertificate(true)
  while (next?.raw && next.raw.length <= maxCertificateBytes && chain.length < maxChainLength) {
    chain.push(next.raw)
    // A root is its own issuer.
    next = next.issuerCertificate === next ? undefined : next.issuerCertificate
  }
  return chain
}
