import type { PeerCertificate, ProxiedCertificate, TlsCertificate } from '../../../base/host.ts'
import { parseJson } from '../../../base/util/attempt.ts'
import { subjectOf } from '../../../base/platform/identity/subject.ts'
import { type AuthenticationResult, type Authenticator, type Credentials, isName } from '../identity.ts'

/** The field of a certificate that contains the user name: the common name, the whole subject, or a kind of subject alternative name. */
export const certificateNames = ['cn', 'dns', 'email', 'uri', 'subject'] as const
export type CertificateName = (typeof certificateNames)[number]

/**
 * Authenticates clients by a TLS certificate that the listener's authority has signed. A certificate with several names
 * of the configured kind is refused.
 */
export class CertificateAuthenticator implements Authenticator {
  readonly source = 'certificate'
  readonly #name: CertificateName
  readonly #now: () => number

  /** @param now returns Unix milliseconds */
  constructor(name: CertificateName, now: () => number) {
    this.#name = name
    this.#now = now
  }

  authenticate({ certificate }: Credentials): AuthenticationResult {
    if (!certificate) return 'not-mine'
    const fault = certificate.isProxied ? proxyFault(certificate) : tlsFault(certificate, this.#now())
    if (fault !== undefined) return { denied: `certificate: ${fault}` }
    const names = namesOf(certificate, this.#name)
    if (names === undefined) return { denied: 'certificate: its names cannot be read' }
    if (names.length !== 1) return { denied: `certificate: ${names.length} names of type ${this.#name}` }
    const [user] = names
    if (!isName(user)) return { denied: `certificate: its ${this.#name} is not a valid user name` }
    const expiry = certificate.isProxied ? {} : { expiresAt: Math.floor(Date.parse(certificate.valid_to) / 1000) }
    return { identity: { user, source: 'certificate', ...expiry } }
  }
}

/** The user that a certificate names, whether or not it is valid. */
export function certificateUser(certificate: PeerCertificate, kind: CertificateName): string | undefined {
  const [user, ...others] = namesOf(certificate, kind) ?? []
  return others.length === 0 && isName(user) ? user : undefined
}

function tlsFault({ authorized, valid_from, valid_to }: TlsCertificate, nowMs: number): string | undefined {
  if (!authorized) return 'TLS verification has failed'
  // A resumed TLS session does not check the dates again.
  const isValid = Date.parse(valid_from) <= nowMs && nowMs < Date.parse(valid_to)
  return isValid ? undefined : 'it has expired, or is not valid yet'
}

function proxyFault({ subject }: ProxiedCertificate): string | undefined {
  return subject.CN === undefined ? 'the PROXY header has no common name (HAProxy: send-proxy-v2-ssl-cn)' : undefined
}

function namesOf(certificate: PeerCertificate, kind: CertificateName): readonly string[] | undefined {
  if (kind === 'subject') return certificate.raw && [subjectOf(certificate.raw)]
  return kind === 'cn' ? commonNames(certificate) : alternativeNames(certificate, kind)
}

function commonNames({ subject }: PeerCertificate): readonly string[] {
  const name = subject && Object.hasOwn(subject, 'CN') ? subject['CN'] : undefined
  return name === undefined ? [] : [name].flat()
}

const labels = { dns: 'DNS', email: 'email', uri: 'URI' } as const

/**
 * One entry of a list such as `DNS:a.example, URI:urn:b, DNS:"c\u0000, DNS:d"`. Node.js writes a value as a JSON string when
 * it would be ambiguous otherwise (CVE-2021-44532).
 */
const entry = /([^:]*):(?:("(?:[^"\\]|\\.)*")|(?!")(.*?))(?:, |$)/gsy

/** @returns undefined when the list does not have the format of Node.js */
function alternativeNames({ subjectaltname = '' }: PeerCertificate, kind: keyof typeof labels) {
  const names: string[] = []
  let end = 0
  for (const [whole, label, quoted, plain] of subjectaltname.matchAll(entry)) {
    const value = plain ?? (parseJson(quoted!) as string | undefined)
    if (value === undefined) return undefined
    if (label === labels[kind]) names.push(value)
    end += whole.length
  }
  return end === subjectaltname.length ? names : undefined
}
