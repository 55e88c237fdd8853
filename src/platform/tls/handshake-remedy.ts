import { remedies } from '../../message/remedies.ts'

/** By the reason of OpenSSL, or by the name that Node.js has for the result of a verification. The first match applies. */
const causes: readonly (readonly [reason: RegExp, remedy: string])[] = [
  [/unsupported protocol|version too low|alert protocol version/, remedies.tlsVersion],
  [/no (shared|suitable) (cipher|signature algorithm)/, remedies.tlsCipher],
  [/wrong version number|https? (proxy )?request|packet length too long/, remedies.tlsNotUsed],
  // An alert is the client's opinion of the broker's certificate. The remaining reasons are about that of the client.
  [/alert .*(unknown ca|certificate)/, remedies.tlsTrust],
  [/did not return a certificate/, remedies.tlsNoClientCertificate],
  [/CERT_REVOKED/, remedies.revoked],
  [/CRL/, remedies.tlsRevocationList],
  [/CERT|certificate|LEAF_SIGNATURE|INVALID_PURPOSE/, remedies.tlsClientCertificate],
]

/** What would let a client complete a TLS handshake that has failed for this reason. */
export function handshakeRemedy(reason: string): string {
  return causes.find(([pattern]) => pattern.test(reason))?.[1] ?? remedies.tls
}
