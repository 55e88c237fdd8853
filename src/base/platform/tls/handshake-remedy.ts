import { remedies } from '../../message/remedies.ts'

/** Parts of the reasons of OpenSSL, and of the names that Node.js has for the results of a verification. The first match applies. */
const causes: readonly (readonly [remedy: string, reasons: readonly string[]])[] = [
  [remedies.proxyCertificate, ['the proxy reports', 'the PROXY header']],
  [remedies.tlsVersion, ['unsupported protocol', 'version too low', 'alert protocol version']],
  [remedies.tlsCipher, ['no shared cipher', 'no shared signature algorithms', 'no suitable signature algorithm']],
  [remedies.psk, ['psk identity not found', 'binder does not verify']],
  [remedies.tlsNotUsed, ['wrong version number', 'http request', 'https proxy request', 'packet length too long']],
  // With these alerts the client rejects the broker's certificate. The remaining reasons are about that of the client.
  [
    remedies.tlsTrust,
    ['alert unknown ca', 'alert bad certificate', 'alert unsupported certificate', 'alert certificate'],
  ],
  [remedies.tlsNoClientCertificate, ['peer did not return a certificate']],
  [remedies.revoked, ['CERT_REVOKED']],
  [remedies.tlsRevocationList, ['CRL']],
  [remedies.tlsClientCertificate, ['CERT', 'certificate', 'LEAF_SIGNATURE', 'INVALID_PURPOSE']],
]

/** What would let a client complete a TLS handshake that has failed for this reason. */
export function handshakeRemedy(reason: string): string {
  return causes.find(([, parts]) => parts.some((part) => reason.includes(part)))?.[0] ?? remedies.tls
}
