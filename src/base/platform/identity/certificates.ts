import {
  constants,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  getHashes,
  type KeyObject,
  randomBytes,
  verify,
  webcrypto,
  type X509Certificate,
} from 'node:crypto'
import type { Name } from '@peculiar/x509'
import type { PeerCertificate } from '../../host.ts'
import { dayMs } from '../../util/units.ts'
import { attempt, parseJson } from '../../util/attempt.ts'
import { lazyModule } from '../process/descriptors.ts'
import { parseAuthorities } from './authorities.ts'
import { authorityUri, nodeUri } from './cluster-names.ts'
import { contentOf, elementsOf, sequenceOf, sequenceTag } from './der.ts'

// The X.509 library is slow to load and rarely needed, so it is loaded on first use.

const authorityMs = 3650 * dayMs
const nodeMs = 365 * dayMs
/** Tolerance for clocks of other machines that are behind. */
const slackMs = dayMs

const curve = { name: 'ECDSA', namedCurve: 'P-256' }
const signing = { name: 'ECDSA', hash: 'SHA-256' }

export interface CertificatePair {
  /** PEM. */
  readonly certificate: string
  readonly key: string
}

/** A private key, as PEM. */
export function newKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return privateKey.export({ type: 'pkcs8', format: 'pem' })
}

/** An extension with a list of `Successor`, as JSON. The arc 2.25 is for UUIDs, and needs no registration. */
const successionOid = '2.25.28149281876593259956754327125190036050'

/** A public key (SPKI), and its signature by the key that it replaces. Both are in base64. See succession.ts. */
export type Successor = readonly [publicKey: string, signature: string]

/** Creates the certificate authority of a cluster, which can only sign certificates of nodes. */
export async function makeAuthority(
  clusterId: string,
  nowMs: number,
  nameSuffix = '',
  { key = newKey(), succession }: { readonly key?: string; readonly succession?: readonly Successor[] } = {},
): Promise<CertificatePair> {
  const x509 = await load()
  const privateKey = imported(key)
  const publicKey = createPublicKey(key).toCryptoKey(curve, true, ['verify'])
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: serial(),
    name: `CN=godwit cluster ${clusterId}${nameSuffix}`,
    keys: { privateKey, publicKey },
    signingAlgorithm: signing,
    notBefore: new Date(nowMs - slackMs),
    notAfter: new Date(nowMs + authorityMs),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      new x509.SubjectAlternativeNameExtension([{ type: 'url', value: authorityUri(clusterId) }]),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      ...(succession ? [new x509.Extension(successionOid, false, Buffer.from(JSON.stringify(succession)))] : []),
    ],
  })
  return { certificate: pem(certificate), key }
}

/** What the certificate (PEM) of an authority claims about the keys before it. A stranger's entries may have any form. */
export async function successionOf(certificate: string): Promise<readonly Successor[]> {
  const x509 = await load()
  const value = attempt(() => new x509.X509Certificate(certificate).getExtension(successionOid)?.value)
  const list = value && parseJson(Buffer.from(value).toString())
  return Array.isArray(list) ? (list as Successor[]) : []
}

/** Issues a certificate (PEM) for the node and its public key. */
export async function issue(
  authority: CertificatePair,
  clusterId: string,
  node: string,
  publicKey: KeyObject,
  nowMs: number,
): Promise<string> {
  const x509 = await load()
  const issuer = new x509.X509Certificate(authority.certificate)
  const notAfterMs = Math.min(nowMs + nodeMs, issuer.notAfter.getTime())
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serial(),
    subject: `CN=${node}`,
    issuer: issuer.subjectName,
    publicKey: publicKey.toCryptoKey(curve, true, ['verify']),
    signingKey: imported(authority.key),
    signingAlgorithm: signing,
    notBefore: new Date(nowMs - slackMs),
    notAfter: new Date(notAfterMs),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      // serverAuth and clientAuth: a node accepts links and opens them.
      new x509.ExtendedKeyUsageExtension(['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']),
      new x509.SubjectAlternativeNameExtension([
        { type: 'url', value: nodeUri(clusterId, node) },
        { type: 'dns', value: node },
      ]),
      await x509.AuthorityKeyIdentifierExtension.create(issuer),
    ],
  })
  return pem(certificate)
}

/** In the last third of its validity, or not valid yet. */
export function needsRenewal(certificate: X509Certificate, nowMs: number): boolean {
  const [fromMs, toMs] = [certificate.validFromDate.getTime(), certificate.validToDate.getTime()]
  return nowMs < fromMs || nowMs > toMs - (toMs - fromMs) / 3
}

export function hasExpired(certificate: X509Certificate, nowMs: number): boolean {
  return nowMs > certificate.validToDate.getTime()
}

export interface RevocationList {
  readonly issuer: string
  readonly startsMs: number
  readonly endsMs: number | undefined
  readonly isEmpty: boolean
  /** Authorities with the name of its issuer are known, but none has signed it. */
  readonly hasWrongSignature: boolean
  /** Whether it is a list of the issuer of this certificate (DER). */
  isFor(certificate: Uint8Array): boolean
  has(certificate: Pick<PeerCertificate, 'serialNumber' | 'raw'>): boolean
}

/** Parses revocation lists (PEM). @param authorities PEM */
export async function revocationLists(pems: readonly string[], authorities = ''): Promise<RevocationList[]> {
  const x509 = await load()
  const plain = (serial: string): string => serial.toLowerCase().replace(/^(-?)0+/, '$1')
  const parsed = (certificate: Uint8Array) => attempt(() => new x509.X509Certificate(new Uint8Array(certificate)))
  const known = (attempt(() => parseAuthorities(authorities)) ?? []).map((authority) => ({
    authority,
    name: canonical(parsed(authority.raw)?.subjectName),
  }))
  return pems.map((text): RevocationList => {
    const [body, algorithm, signature] = elementsOf(Buffer.from(text.replace(/-----[^-]+-----/g, ''), 'base64'))
    const fields = [...elementsOf(body!)]
    // The entries follow the algorithm and the issuer (RFC 5280, 5.1). The library would need too much time and memory for them.
    const entries = fields.filter((field) => field[0] === sequenceTag)[2]
    const rest = sequenceOf([sequenceOf(fields.filter((field) => field !== entries)), algorithm!, signature!])
    const { issuer, issuerName, thisUpdate, nextUpdate } = new x509.X509Crl(new Uint8Array(rest))
    const serials = new Set(Array.from(entries ? elementsOf(entries) : [], (entry) => plain(serialOf(entry))))
    const name = canonical(issuerName)
    const signers = known.filter((signer) => signer.name === name)
    const isFor = (certificate: Uint8Array): boolean => canonical(parsed(certificate)?.issuerName) === name
    return {
      issuer,
      startsMs: thisUpdate.getTime(),
      endsMs: nextUpdate?.getTime(),
      isEmpty: serials.size === 0,
      hasWrongSignature:
        signers.length > 0 && !signers.some(({ authority }) => hasSigned(authority, body!, signature!)),
      isFor,
      // The library is slow, so it reads a certificate only if its serial number is listed.
      has: ({ serialNumber = '', raw }) => serials.has(plain(serialNumber)) && isFor(raw!),
    }
  })
}

/** Hexadecimal with a sign, as Node.js gives that of a certificate. */
function serialOf(entry: Buffer): string {
  const bytes = contentOf(contentOf(entry))
  return BigInt.asIntN(bytes.length * 8, BigInt(`0x${bytes.toString('hex')}`)).toString(16)
}

/** OpenSSL compares names without the case of ASCII letters, and without repeated or outer white space. */
function canonical(name: Name | undefined): string | undefined {
  const fold = (text: string): string =>
    (text.match(/[^\t-\r ]+/g) ?? []).join(' ').replace(/[A-Z]/g, (letter) => letter.toLowerCase())
  return name && JSON.stringify(name, (_key, value: unknown) => (typeof value === 'string' ? fold(value) : value))
}

/** Tries each digest and padding, because Node.js cannot find them by the identifier of an algorithm. */
function hasSigned(authority: X509Certificate, body: Buffer, bitString: Buffer): boolean {
  // Null is for EdDSA.
  const digests = [null, ...getHashes().filter((name) => /^(sha[\d-]+|md5|ripemd160)$/.test(name))]
  const signature = contentOf(bitString).subarray(1)
  return [undefined, constants.RSA_PKCS1_PSS_PADDING].some((padding) =>
    digests.some((digest) => attempt(() => verify(digest, body, { key: authority.publicKey, padding }, signature))),
  )
}

const load = lazyModule(async () => {
  await import('reflect-metadata')
  const x509 = await import('@peculiar/x509')
  x509.cryptoProvider.set(webcrypto)
  return x509
})

function imported(key: string): webcrypto.CryptoKey {
  return createPrivateKey(key).toCryptoKey(curve, false, ['sign'])
}

/** A positive random number. */
function serial(): string {
  const bytes = randomBytes(16)
  bytes[0] = (bytes[0]! & 0x7f) | 0x40
  return bytes.toString('hex')
}

function pem(certificate: { toString(format: 'pem'): string }): string {
  return `${certificate.toString('pem').trim()}\n`
}
