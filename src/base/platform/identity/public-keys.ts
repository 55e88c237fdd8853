import { createPublicKey } from 'node:crypto'

/**
 * A public key, or the one in a certificate, as a JWK (RFC 7517).
 * @param pem PEM text, or a JWK
 * @throws Error whose message contains nothing of the key
 */
export function publicJwk(pem: string | Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  // Node would derive the public key, and the user would not notice that a private key is in the wrong place.
  if (typeof pem === 'string' && pem.includes('PRIVATE KEY-----'))
    throw new Error('contains a private key: use the public key')
  try {
    const key = typeof pem === 'string' ? createPublicKey(pem) : createPublicKey({ key: pem, format: 'jwk' })
    return { ...key.export({ format: 'jwk' }) }
  } catch {
    throw new Error('contains no public key')
  }
}
