import { X509Certificate } from 'node:crypto'
import { attempt } from '../../util/attempt.ts'
import type { RevocationList } from '../identity/certificates.ts'
import type { PemFile, TlsSettings } from './contexts.ts'
import { keyPairsOf } from './key-pairs.ts'
import { overdueAheadMs } from './overdue.ts'

/** The end of a certificate or revocation list in use. Times are in Unix milliseconds. */
export interface Expiry {
  readonly file: string
  /** For a revocation list, its issuer. */
  readonly subject: string
  readonly isList?: true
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

export interface ListInFile extends RevocationList {
  readonly file: string
}

/** The last list of each authority, because TLS ignores an expired list beside a current one. */
export function listExpiriesOf(lists: readonly ListInFile[]): Expiry[] {
  const last = new Map<string, Expiry>()
  for (const { file, issuer, startsMs, endsMs: expiresMs = Infinity, hasWrongSignature } of lists) {
    if (hasWrongSignature || expiresMs <= (last.get(issuer)?.expiresMs ?? -Infinity)) continue
    const overdueMs = expiresMs - overdueAheadMs(expiresMs - startsMs, 'list')
    last.set(issuer, { file, subject: issuer, isList: true, overdueMs, expiresMs })
  }
  return [...last.values()]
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
