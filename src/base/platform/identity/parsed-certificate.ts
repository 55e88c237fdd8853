import { hash, X509Certificate } from 'node:crypto'
import type { Bytes, TlsCertificate } from '../../host.ts'

// Parsing takes about half a millisecond, and a log-in reads the certificate several times in a row. So the last one is kept.
let last: { readonly parsed: X509Certificate; verified?: TlsCertificate } | undefined

function entryOf(der: Bytes): NonNullable<typeof last> {
  return last?.parsed.raw.equals(der) ? last : (last = { parsed: new X509Certificate(der) })
}

export function parsedCertificate(der: Bytes): X509Certificate {
  return entryOf(der).parsed
}

/** @param der a certificate that TLS has verified */
export function verifiedCertificate(der: Bytes): TlsCertificate {
  const entry = entryOf(der)
  return (entry.verified ??= { ...entry.parsed.toLegacyObject(), authorized: true })
}

/** The SHA-256 of a certificate, in lower case. */
export function fingerprintOf(der: Bytes): string {
  return hash('sha256', der, 'hex')
}
