import { sign, verify, X509Certificate } from 'node:crypto'

// The authorities that a node trusts are one PEM text: one certificate, or two during a key rotation. The first one issues the
// certificates of nodes.

export function parseAuthorities(authorities: string): X509Certificate[] {
  const blocks = authorities.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []
  return blocks.map((pem) => new X509Certificate(pem))
}

/** Whether the first of the authorities has issued the certificate. */
export function isIssuedBy(certificate: X509Certificate, authorities: string): boolean {
  return certificate.verify(new X509Certificate(authorities).publicKey)
}

/** Whether any of the authorities has issued the certificate. */
export function isTrustedBy(certificate: X509Certificate, authorities: string): boolean {
  return parseAuthorities(authorities).some(({ publicKey }) => certificate.verify(publicKey))
}

/** Signs the list, so that a node without the key of an authority cannot change what another node trusts. */
export function signAuthorities(authorities: string, key: string): string {
  return sign('sha256', Buffer.from(authorities), key).toString('base64')
}

/** Whether one of the `trusted` authorities has signed the list. */
export function verifyAuthorities(authorities: string, signature: string, trusted: string): boolean {
  return parseAuthorities(trusted).some(({ publicKey }) =>
    verify('sha256', Buffer.from(authorities), publicKey, Buffer.from(signature, 'base64')),
  )
}
