import type { ByteStream, PeerCertificate } from '../../base/host.ts'
import { fingerprintOf, parsedCertificate } from '../../base/platform/identity/parsed-certificate.ts'
import { signatureTwin } from '../../base/platform/identity/signature-twin.ts'
import { attempt } from '../../base/util/attempt.ts'
import { commonNameText, distinguishedName } from '../../base/platform/identity/subject.ts'

/** The verified certificate of a client. If a proxy has ended TLS and passed on the common name, there is only `subject`. */
export interface ClientCertificate {
  /** By RFC 2253, such as `CN=meter-7,O=Example`. */
  readonly subject: string
  /** By RFC 2253. */
  readonly issuer?: string
  /** Hexadecimal in upper case, as OpenSSL prints it. */
  readonly serialNumber?: string
  /** The SHA-256 of the certificate: 64 hexadecimal digits in lower case. */
  readonly fingerprint?: string
  /** Unix seconds. */
  readonly expiresAt?: number
}

/** Undefined: there is no certificate, or it has failed its check. */
export function certificateFacts(certificate: PeerCertificate | undefined): ClientCertificate | undefined {
  if (!certificate?.authorized) return undefined
  const { raw } = certificate
  if (!raw) return { subject: commonNameText(String(certificate.subject?.['CN'] ?? '')) }
  const { subject, issuer, serialNumber, validTo } = parsedCertificate(raw)
  return {
    subject: distinguishedName(subject),
    issuer: distinguishedName(issuer),
    serialNumber,
    fingerprint: fingerprintOf(raw),
    expiresAt: Math.floor(Date.parse(validTo) / 1000),
  }
}

/** Unix milliseconds. */
export interface Validity {
  readonly fromMs: number
  readonly expiresMs: number
}

interface ParsedCertificate {
  readonly facts: ClientCertificate | undefined
  readonly validity: Validity | undefined
  readonly twinFingerprint: string | undefined
}

/** Hooks get the facts with each message, and parsing is expensive. A connection without a certificate has no entry. */
const parsed = new WeakMap<object, ParsedCertificate>()

/** As `certificateFacts`, but parses only once for a connection. */
export function certificateOf(transport: Pick<ByteStream, 'certificate'>): ClientCertificate | undefined {
  return parsedOnce(transport)?.facts
}

/** Undefined: the connection has no verified certificate, or only a proxy has seen it. */
export function validityOf(transport: Pick<ByteStream, 'certificate'>): Validity | undefined {
  return parsedOnce(transport)?.validity
}

/** The fingerprint of the `signatureTwin` of the certificate. */
export function twinFingerprintOf(transport: Pick<ByteStream, 'certificate'>): string | undefined {
  return parsedOnce(transport)?.twinFingerprint
}

function parsedOnce(transport: Pick<ByteStream, 'certificate'>): ParsedCertificate | undefined {
  if (parsed.has(transport)) return parsed.get(transport)
  const { certificate } = transport
  if (!certificate) return undefined
  const validity =
    certificate.authorized && !certificate.isProxied
      ? { fromMs: Date.parse(certificate.valid_from), expiresMs: Date.parse(certificate.valid_to) }
      : undefined
  const { raw, authorized } = certificate
  const twin = raw && authorized ? attempt(() => signatureTwin(raw)) : undefined
  const twinFingerprint = twin && fingerprintOf(twin)
  const result = { facts: Object.freeze(certificateFacts(certificate)), validity, twinFingerprint }
  parsed.set(transport, result)
  return result
}
