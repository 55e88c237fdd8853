import { X509Certificate } from 'node:crypto'
import { attempt } from '../../util/attempt.ts'
import type { PemFile, TlsSettings } from './contexts.ts'
import { keyPairsOf } from './key-pairs.ts'
import { overdueAheadMs } from './overdue.ts'

/** The end of a certificate in use. Times are in Unix milliseconds. */
export interface Expiry {
  readonly file: string
  readonly subject: string
  /** From then on, its renewal is overdue. */
  readonly overdueMs: number
  readonly expiresMs: number
}

/** The expiry of the certificates of a listener with their chains, and of the authorities for its clients. */
export function expiriesOf(settings: TlsSettings): Expiry[] {
  const { ca, requestCert } = settings
  const own = keyPairsOf(settings).flatMap(({ cert }) => expiriesIn(cert))
  return ca && requestCert ? [...own, ...lastExpiryIn(ca)] : own
}

/** For a list of authorities, which may keep expired ones. Empty: the file has no certificate. */
export function lastExpiryIn(authorities: PemFile): Expiry[] {
  return expiriesIn(authorities)
    .sort((a, b) => b.expiresMs - a.expiresMs)
    .slice(0, 1)
}

export function expiriesIn(file: PemFile): Expiry[] {
  return certificatesIn(file).flatMap((certificate) => attempt(() => expiryOf(file.file, certificate)) ?? [])
}

/** Skips those that cannot be read. */
export function certificatesIn({ pem }: PemFile): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
  return blocks.flatMap((block) => attempt(() => new X509Certificate(block)) ?? [])
}

function expiryOf(file: string, certificate: X509Certificate): Expiry {
  // A certificate with alternative names may have an empty subject, which Node.js gives as undefined.
  const { subject = certificate.subjectAltName ?? '', issuer, ca, validFrom, validTo } = certificate
  const expiresMs = Date.parse(validTo)
  const lifetimeMs = expiresMs - Date.parse(validFrom)
  const issuedKind = ca ? 'authority' : 'leaf'
  const aheadMs = overdueAheadMs(lifetimeMs, subject === issuer ? 'self-signed' : issuedKind)
  return { file, subject: subject.replaceAll('\n', ', '), overdueMs: expiresMs - aheadMs, expiresMs }
}
