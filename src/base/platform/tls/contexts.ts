import { constants, createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { createSecureContext, type SecureContext, type SecureContextOptions, type TLSSocket } from 'node:tls'
import type { Bytes, ByteStream, RejectedCertificate } from '../../host.ts'
import { type RevocationList, revocationLists } from '../identity/certificates.ts'
import { chainWarnings } from './chains.ts'
import { tlsErrorText } from './error-text.ts'
import { certificatesIn, type Expiry, listExpiriesOf, type ListInFile } from './expiry.ts'
import { keyPairsOf } from './key-pairs.ts'
import { pskCiphers, type PskSettings, pskSuites } from './psk.ts'
import { mayBeSigned, rejectedCertificate } from './rejected.ts'

/** A file of the TLS settings: its path, for messages, and its text when the configuration was loaded. */
export interface PemFile {
  readonly file: string
  readonly pem: string
}

export interface KeyPair {
  readonly cert: PemFile
  readonly key: PemFile
  /** Passphrase of the key. */
  readonly passphrase?: string
}

/** Whether a private key needs a passphrase: PKCS #8, or the older PEM format with a Proc-Type header. */
export function isEncrypted({ pem }: PemFile): boolean {
  return /^-----BEGIN ENCRYPTED PRIVATE KEY-----|^Proc-Type: 4,ENCRYPTED/m.test(pem)
}

/** Certificates of a listener, and whether clients need one. */
export interface TlsSettings extends Partial<KeyPair> {
  /** With it, the listener needs no certificate. Only the sockets of Node.js serve it. */
  readonly psk?: PskSettings
  /** Authorities that client certificates are checked against. */
  readonly ca?: PemFile
  /** With `optional`, a client whose certificate fails its check goes on as one without a certificate. */
  readonly requestCert: boolean | 'optional'
  /** Default: TLS 1.2. */
  readonly minVersion?: 'TLSv1.3'
  /** For TLS 1.2. Default: `defaultCiphers`. */
  readonly ciphers?: string
  /** Revocation lists. If there is one, each authority of a chain needs one that has not expired. */
  readonly crl?: readonly PemFile[]
  /** With `client`, only the issuer of the client's certificate needs a list. Default: `chain`. */
  readonly crlScope?: 'chain' | 'client'
  /** Certificates for host names that clients ask for: a name, or `*.` and the rest of one. */
  readonly sni?: readonly (KeyPair & { readonly hosts: readonly string[] })[]
}

/** An invalid certificate, key or revocation list; the message names the file. */
export class TlsFileError extends Error {
  override readonly name = 'TlsFileError'
}

/**
 * TLS contexts of a listener. A reload creates new ones; open connections keep theirs.
 *
 *   host name from the client (SNI) ─▶ exact match ─▶ match of *.domain ─▶ default certificate
 */
export class TlsContexts {
  /** The default certificate, for clients without SNI or with another host name. */
  readonly options: SecureContextOptions
  readonly settings: TlsSettings
  /** Clients are asked for a certificate, which may be optional. */
  readonly requestCert: boolean
  /** Problems that do not prevent the use of the files, such as expired certificates. */
  readonly warnings: readonly string[]
  /** When the first of the certificates expires, in Unix time. Infinity: there is none. */
  readonly expiresMs: number
  readonly listExpiries: readonly Expiry[]
  readonly #hosts: ReadonlyMap<string, SecureContext>
  readonly #lists: readonly RevocationList[]
  #authorities: readonly X509Certificate[] | undefined
  readonly #listsByIssuer = new Map<string, RevocationList[]>()

  private constructor(settings: TlsSettings, warnings: readonly string[], lists: readonly ListInFile[]) {
    this.#lists = lists
    this.listExpiries = listExpiriesOf(lists)
    const checks = verificationOptions(settings)
    this.options = { ...identityOptions(settings), ...checks }
    this.settings = settings
    this.requestCert = settings.requestCert !== false
    this.warnings = warnings
    const certificates = keyPairsOf(settings).map(({ cert }) => new X509Certificate(cert.pem))
    this.expiresMs = Math.min(...certificates.map(({ validTo }) => Date.parse(validTo)))
    this.#hosts = new Map(
      (settings.sni ?? []).flatMap(({ hosts, ...pair }) => {
        const context = createSecureContext({ ...identityOptions(pair), ...checks })
        return hosts.map((host) => [host, context] as const)
      }),
    )
  }

  /** @throws TlsFileError when a file cannot be used */
  static async open(settings: TlsSettings, nowMs: number): Promise<TlsContexts> {
    checkCiphers(settings)
    const pairs = keyPairsOf(settings)
    const warnings = pairs.flatMap((pair) => [...checkPair(pair, nowMs), ...chainWarnings(pair, settings)])
    return new TlsContexts(settings, warnings, await checkLists(settings, nowMs, warnings))
  }

  /** Whether a revocation list names the certificate of the peer, or its pre-shared key is removed or changed. */
  revokes(peer: Pick<ByteStream, 'certificate' | 'psk'>): boolean {
    if (peer.psk) return !this.settings.psk?.keys.accepts(peer.psk)
    const certificate = this.#lists.some(({ isEmpty }) => !isEmpty) ? peer.certificate : undefined
    return certificate !== undefined && this.#lists.some((list) => list.has(certificate))
  }

  /**
   * The check of `crlScope: client` for the Node.js engine, which can only give lists to OpenSSL for the whole chain.
   * @returns why the certificate fails, by the name that OpenSSL has for it
   */
  revocationFault(socket: TLSSocket, nowMs: number): string | undefined {
    if (this.settings.crlScope !== 'client' || !this.settings.crl) return undefined
    const { raw, serialNumber } = socket.getPeerCertificate() ?? {}
    return this.#faultIn(raw ? this.#listsFor(raw) : [], { raw, serialNumber }, nowMs)
  }

  /** As `revocationFault`, for any certificate of a verified chain. */
  listFault(certificate: X509Certificate, nowMs: number): string | undefined {
    if (!this.settings.crl) return undefined
    const { issuer, raw } = certificate
    const lists = this.#listsByIssuer.getOrInsertComputed(issuer, () => this.#listsFor(raw))
    return this.#faultIn(lists, certificate, nowMs)
  }

  #listsFor(certificate: Buffer): RevocationList[] {
    return this.#lists.filter((list) => !list.hasWrongSignature && list.isFor(certificate))
  }

  #faultIn(
    lists: RevocationList[],
    { raw, serialNumber }: Pick<X509Certificate, 'raw' | 'serialNumber'>,
    nowMs: number,
  ): string | undefined {
    if (lists.length === 0) return 'UNABLE_TO_GET_CRL'
    const started = lists.filter(({ startsMs }) => startsMs <= nowMs)
    if (started.length === 0) return 'CRL_NOT_YET_VALID'
    if (started.every(({ endsMs = Infinity }) => endsMs <= nowMs)) return 'CRL_HAS_EXPIRED'
    return lists.some((list) => list.has({ raw, serialNumber })) ? 'CERT_REVOKED' : undefined
  }

  /** Undefined: the fault shows that no CA of the listener has signed the certificate. */
  rejected(fault: string, chain: () => readonly Bytes[]): RejectedCertificate | undefined {
    const { ca } = this.settings
    if (!ca || !mayBeSigned(fault)) return undefined
    return rejectedCertificate(fault, chain(), (this.#authorities ??= certificatesIn(ca)))
  }

  /** @param host from the client @returns undefined for the default certificate */
  contextFor(host: string): SecureContext | undefined {
    return forHost(this.#hosts, host)
  }
}

/** The entry for a host name, or else the one for `*.` and its domain. */
export function forHost<T>(hosts: ReadonlyMap<string, T>, host: string): T | undefined {
  const name = host.toLowerCase()
  return hosts.get(name) ?? hosts.get(`*${name.slice(name.indexOf('.'))}`)
}

/**
 * For TLS 1.2, in the order of preference. Clients get forward secrecy and authenticated encryption if they can. Old modems have
 * only CBC or RSA key exchange, which Mosquitto accepts too.
 */
export const defaultCiphers =
  'ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:DHE+AESGCM:DHE+CHACHA20:DHE+AES:kRSA+AESGCM:kRSA+AES:-AESCCM:!aDSS'

/** A resumed session would skip the check of a certificate or key that was revoked meanwhile, and has no identity of a key. */
export function resumesSessions({ requestCert, psk }: Pick<TlsSettings, 'requestCert' | 'psk'>): boolean {
  return !requestCert && !psk
}

export function secureOptions(settings: Pick<TlsSettings, 'requestCert' | 'psk'>): number {
  const tickets = resumesSessions(settings) ? 0 : constants.SSL_OP_NO_TICKET
  return constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_CIPHER_SERVER_PREFERENCE | tickets
}

function identityOptions({ cert, key, passphrase }: Partial<KeyPair>): SecureContextOptions {
  if (!cert || !key) return {}
  return { cert: cert.pem, key: key.pem, ...(passphrase !== undefined && { passphrase }) }
}

function ciphersOf({ ciphers, psk }: TlsSettings): string {
  if (!psk) return ciphers ?? defaultCiphers
  // "+" moves the suites with a certificate to the end.
  const byDefault = `${defaultCiphers}:${pskCiphers}:+kECDHE:+kDHE:+kRSA`
  return `${pskSuites}:${ciphers ?? byDefault}`
}

function verificationOptions(settings: TlsSettings): SecureContextOptions {
  const { ca, crl, crlScope, minVersion } = settings
  return {
    ...(ca && { ca: ca.pem }),
    ...(crl && crlScope !== 'client' && { crl: crl.flatMap(({ pem }) => listsIn(pem)) }),
    minVersion: minVersion ?? 'TLSv1.2',
    ciphers: ciphersOf(settings),
    // Without parameters, OpenSSL skips the suites with DHE.
    dhparam: 'auto',
    secureOptions: secureOptions(settings),
  }
}

function checkCiphers({ ciphers }: TlsSettings): void {
  if (ciphers === undefined) return
  // Node.js would take such names as suites of TLS 1.3, and the epoll engine would not.
  if (/(^|:)!?TLS_/.test(ciphers)) throw new TlsFileError('tls.ciphers cannot list TLS 1.3 suites (TLS_…)')
  checked({ file: 'tls.ciphers', pem: '' }, () => createSecureContext({ ciphers }))
}

function checkPair(pair: KeyPair, nowMs: number): string[] {
  const { cert, key, passphrase } = pair
  const certificate = checked(cert, (pem) => new X509Certificate(pem))
  const privateKey = isEncrypted(key) ? decrypted(key, passphrase) : checked(key, (pem) => createPrivateKey(pem))
  if (!certificate.checkPrivateKey(privateKey))
    throw new TlsFileError(`${key.file} is not the private key for ${cert.file}`)
  checked(cert, () => createSecureContext(identityOptions(pair)))
  const end = certificate.validTo
  return Date.parse(end) > nowMs ? [] : [`${cert.file} has expired (${end}): clients will reject it`]
}

function decrypted({ file, pem }: PemFile, passphrase: string | undefined): KeyObject {
  if (passphrase === undefined) throw new TlsFileError(`${file} is encrypted: it needs a passphraseFile`)
  try {
    return createPrivateKey({ key: pem, passphrase })
  } catch (error) {
    throw new TlsFileError(`${file} cannot be decrypted with the passphrase in its passphraseFile`, { cause: error })
  }
}

/** Adds to `warnings`. */
async function checkLists({ ca, crl }: TlsSettings, nowMs: number, warnings: string[]): Promise<ListInFile[]> {
  if (ca) checked(ca, (pem) => new X509Certificate(pem))
  if (!crl) return []
  const all: ListInFile[] = []
  for (const file of crl) {
    const lists = listsIn(file.pem)
    // An empty file would turn the check off.
    if (lists.length === 0) throw new TlsFileError(`${file.file} contains no revocation list`)
    checked(file, () => createSecureContext({ crl: lists }))
    const parsed = await revocationLists(lists, ca?.pem).catch((cause: unknown) => {
      throw new TlsFileError(`${file.file} cannot be used: ${(cause as Error).message}`, { cause })
    })
    for (const list of parsed) {
      all.push({ ...list, file: file.file })
      const { issuer, endsMs, hasWrongSignature } = list
      if (hasWrongSignature)
        warnings.push(`${file.file}: the revocation list of ${issuer} is not signed by that CA in ca`)
      if (endsMs !== undefined && endsMs <= nowMs)
        warnings.push(
          `${file.file}: the revocation list of ${issuer} has expired (${new Date(endsMs).toISOString()}): ` +
            'clients with certificates from this CA are rejected until the list is replaced',
        )
    }
  }
  return all
}

function checked<T>({ file, pem }: PemFile, use: (pem: string) => T): T {
  try {
    return use(pem)
  } catch (error) {
    throw new TlsFileError(`${file} cannot be used: ${tlsErrorText(error as Error)}`, { cause: error })
  }
}

/** Splits a PEM text, because Node reads only its first list. */
export function listsIn(pem: string): string[] {
  return pem.match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g) ?? []
}

/** The TCP socket of a TLS socket. Node has no public way to it, and after a failed handshake only it knows the address. */
export function underlyingSocket(socket: Duplex): Socket {
  return (socket as unknown as { _parent: Socket })._parent
}
