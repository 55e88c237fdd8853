import { hash, createPrivateKey, createPublicKey, type KeyObject, randomBytes, X509Certificate } from 'node:crypto'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSystemEntry } from '../files/system-entries.ts'
import { isWriteDenied } from '../files/write-access.ts'
import { attempt } from '../../util/attempt.ts'
import { signAuthorities } from './authorities.ts'
import { type CertificatePair, issue, makeAuthority, newKey } from './certificates.ts'
import { certificateOwner, isNodeName } from './cluster-names.ts'
import { isSignedBy, makeToken, parseToken } from './join-token.ts'
import { ClusterIdentityError, claimFile, makeSecretFolder, readSecret, writeSecret } from './secret-files.ts'
import { withSuccessor } from './succession.ts'

export const fileNames = {
  certificate: 'ca.pem',
  key: 'ca-key.pem',
  secret: 'join-secret',
  rotation: 'rotation.json',
  excluded: 'excluded',
  nodes: 'nodes',
  addresses: 'addresses',
} as const

/** A key rotation in progress: the new authority, and the last step that was taken. */
export interface Rotation extends CertificatePair {
  readonly step: 'prepare' | 'switch'
  /** The certificate of the old authority. */
  readonly previous: string
}

/** Creates the directory of a new cluster. @returns its id @throws ClusterIdentityError when it is not empty */
export async function initCluster(path: string): Promise<string> {
  const root = resolve(path)
  makeSecretFolder(root)
  const found = readdirSync(root).filter((name) => !isSystemEntry(name))
  if (found.some((name) => name === fileNames.certificate))
    throw new ClusterIdentityError(`${root} already contains a cluster, which was not changed`)
  if (found.length > 0) throw new ClusterIdentityError(`${root} is not empty: specify a new directory`)
  const clusterId = randomBytes(10).toString('hex')
  const authority = await makeAuthority(clusterId, Date.now())
  writeJoinSecret(root)
  writeAuthority(root, authority)
  return clusterId
}

/** Creates or replaces the secret that signs tokens. @throws ClusterIdentityError */
export function writeJoinSecret(root: string): void {
  writeSecret(join(root, fileNames.secret), `${randomBytes(32).toString('base64url')}\n`)
}

/** @throws ClusterIdentityError */
export function writeAuthority(root: string, { certificate, key }: CertificatePair): void {
  writeSecret(join(root, fileNames.key), key)
  // The certificate last: it marks a complete directory.
  writeSecret(join(root, fileNames.certificate), certificate)
}

/** A refused certificate request. The message is sent to the other node. */
export class JoinRefusal extends Error {
  override readonly name = 'JoinRefusal'
}

/**
 * The identity of a cluster. A node that is started with this directory can issue certificates:
 *
 *   ca.pem, ca-key.pem   the authority that signs the nodes' certificates
 *   join-secret          signs tokens
 *   nodes/<name>         hash of the node's public key
 *   used/<number>        used tokens: their expiry, and the node and key that used them
 *   rotation.json        the key rotation in progress
 *   excluded             names of the nodes that the latest key rotation leaves out
 *   addresses/<name>     cluster address of a node that was started with this directory
 */
export class ClusterDirectory {
  readonly clusterId: string
  /** The certificate of the authority that issues certificates, as PEM. */
  readonly certificate: string
  /** The authorities that nodes trust, as PEM: `certificate`, and a second one during a key rotation. */
  readonly authorities: string
  readonly rotation: Rotation | undefined
  readonly excluded: readonly string[]
  readonly root: string
  readonly #key: string
  readonly #secret: string

  /** @throws ClusterIdentityError */
  constructor(path: string) {
    const root = resolve(path)
    const part = (name: string): string => {
      const text = readSecret(join(root, name))
      if (text !== undefined) return text.trim()
      throw new ClusterIdentityError(
        `${root} contains no cluster (${name} is missing): create one with godwit cluster init`,
      )
    }
    this.root = root
    const stored = { certificate: `${part(fileNames.certificate)}\n`, key: part(fileNames.key) }
    const found = readRotation(join(root, fileNames.rotation))
    // Copying a finished rotation over a directory leaves its rotation.json behind, which must not keep the old key trusted.
    const rotation = (this.rotation = found?.previous === stored.certificate ? found : undefined)
    this.excluded = (readSecret(join(root, fileNames.excluded)) ?? '').split(/\s+/).filter(isNodeName)
    const isSwitched = rotation?.step === 'switch'
    const issuer = isSwitched ? rotation : stored
    this.certificate = issuer.certificate
    this.authorities = issuer.certificate + (isSwitched ? rotation.previous : (rotation?.certificate ?? ''))
    this.#key = issuer.key
    this.#secret = part(fileNames.secret)
    this.clusterId = authorityOf(this.certificate, join(root, fileNames.certificate))
    if (!attempt(() => new X509Certificate(issuer.certificate).checkPrivateKey(createPrivateKey(issuer.key))))
      throw new ClusterIdentityError(
        `${join(root, fileNames.key)} does not match ${fileNames.certificate}: copy both files from the same cluster directory`,
      )
  }

  /** Equal for two directories if they trust, issue and admit the same. */
  digest(): string {
    return hash('sha256', JSON.stringify([this.authorities, this.#secret, this.rotation ? this.excluded : []]))
  }

  /** The files that a copy of this directory needs. The others are records that each copy keeps for itself. */
  sharedFiles(): string[] {
    const { certificate, key, secret, rotation, excluded } = fileNames
    return [certificate, key, secret, rotation, excluded].filter((name) => existsSync(join(this.root, name)))
  }

  /** The signature of `authorities`. */
  signature(): string {
    return signAuthorities(this.authorities, this.#key)
  }

  /** Creates the authority that a key rotation changes to. */
  async makeSuccessor(): Promise<CertificatePair> {
    const key = newKey()
    const succession = await withSuccessor({ certificate: this.certificate, key: this.#key }, createPublicKey(key))
    const nowMs = Date.now()
    // TLS finds an issuer by its name, so the two authorities need different ones.
    return makeAuthority(this.clusterId, nowMs, ` ${nowMs}`, { key, succession })
  }

  /** The nodes that got a certificate, by name. */
  nodes(): string[] {
    return this.#namesIn(fileNames.nodes)
  }

  /** The last known cluster address of each node that was started with this directory. */
  addresses(): Map<string, string> {
    const addressOf = (node: string): string => readSecret(join(this.root, fileNames.addresses, node))?.trim() ?? ''
    return new Map(this.#namesIn(fileNames.addresses).map((node) => [node, addressOf(node)]))
  }

  /** Tells a key rotation where to find the cluster. @throws ClusterIdentityError */
  recordAddress(node: string, address: string): void {
    const file = this.#file(fileNames.addresses, node)
    if (readSecret(file)?.trim() !== address) writeSecret(file, `${address}\n`)
  }

  /** A certificate (PEM) with which a command authenticates to the nodes. It is not recorded. */
  issueForCommand(publicKey: KeyObject): Promise<string> {
    return this.#sign('rotate-key', publicKey)
  }

  /** A certificate (PEM) for a node on this machine. Readers of the directory may use any node name. */
  issue(node: string, publicKey: KeyObject): Promise<string> {
    try {
      const file = this.#file(fileNames.nodes, node)
      if (readSecret(file)?.trim() !== keyHash(publicKey)) writeSecret(file, `${keyHash(publicKey)}\n`)
    } catch (error) {
      // A service cannot write below /etc. The record reserves the name against join tokens, which it then cannot redeem either.
      if (!(error instanceof ClusterIdentityError && isWriteDenied(error.cause ?? error))) throw error
    }
    return this.#sign(node, publicKey)
  }

  /** A token with which one node on another machine can fetch its certificate, once. */
  token(expiresMs: number): string {
    return makeToken(this.#secret, fingerprintOf(this.certificate), expiresMs)
  }

  /**
   * A certificate (PEM) for a node on another machine. A node that lost the answer can repeat the request with the same key.
   * @throws JoinRefusal
   */
  async redeem(text: string, node: string, publicKey: KeyObject): Promise<string> {
    this.#checkCurrent()
    const token = parseToken(text)
    if (token === undefined || !isSignedBy(token, this.#secret))
      throw new JoinRefusal(
        'the token is incomplete or from another cluster, or the key was rotated since it was created',
      )
    if (token.expiresMs <= Date.now())
      throw new JoinRefusal(`the token expired at ${new Date(token.expiresMs).toISOString()}`)
    const holder = `${node} ${keyHash(publicKey)}`
    this.#sweep()
    this.#checkName(node, publicKey)
    if (!this.#claim('used', token.number, `${token.expiresMs} ${holder}`, ([, ...by]) => by.join(' ') === holder))
      throw new JoinRefusal('the token has already been used: each is valid for one node')
    this.#takeName(node, publicKey)
    return this.#sign(node, publicKey)
  }

  /** A new certificate for a node that has authenticated with its current one. @throws JoinRefusal */
  async renew(node: string, publicKey: KeyObject): Promise<string> {
    this.#checkCurrent()
    // Otherwise an excluded node, or anyone with the old key, could get a certificate of the new one.
    if (this.rotation && (this.excluded.includes(node) || !this.nodes().includes(node)))
      throw new JoinRefusal(`${node} is not part of the key rotation and needs a new token`)
    this.#takeName(node, publicKey)
    return this.#sign(node, publicKey)
  }

  #sign(node: string, publicKey: KeyObject): Promise<string> {
    return issue({ certificate: this.certificate, key: this.#key }, this.clusterId, node, publicKey, Date.now())
  }

  #namesIn(name: string): string[] {
    const folder = join(this.root, name)
    return existsSync(folder) ? readdirSync(folder).filter(isNodeName).sort() : []
  }

  /** Each step of a key rotation replaces the secret. @throws JoinRefusal when that happened since the directory was read */
  #checkCurrent(): void {
    if (readSecret(join(this.root, fileNames.secret))?.trim() !== this.#secret)
      throw new JoinRefusal('it has not applied the last step of the key rotation: repeat that step first')
  }

  #checkName(node: string, publicKey: KeyObject): void {
    const file = this.#file(fileNames.nodes, node)
    const known = readSecret(file)?.trim()
    if (known !== undefined && known !== keyHash(publicKey))
      throw new JoinRefusal(
        `another node is named ${node}: choose another name or, if that node will not return, remove ${file} on the machine with this address`,
      )
  }

  #takeName(node: string, publicKey: KeyObject): void {
    this.#checkName(node, publicKey)
    this.#claim(fileNames.nodes, node, keyHash(publicKey), ([known]) => known === keyHash(publicKey))
  }

  /** Creates a file. @returns false when it exists with other content, as `same` decides */
  #claim(folder: string, name: string, text: string, same: (fields: readonly string[]) => boolean): boolean {
    const file = this.#file(folder, name)
    if (claimFile(file, `${text}\n`)) return true
    return same((readSecret(file) ?? '').trim().split(' '))
  }

  /** Removes the records of used tokens that have expired. */
  #sweep(): void {
    for (const name of readdirSync(this.#folder('used')).filter((one) => !isSystemEntry(one)))
      if (Number((readSecret(this.#file('used', name)) ?? '').split(' ')[0]) < Date.now() - sweepMs)
        rmSync(this.#file('used', name), { force: true })
  }

  #file(folder: string, name: string): string {
    return join(this.#folder(folder), name)
  }

  #folder(name: string): string {
    const folder = join(this.root, name)
    makeSecretFolder(folder)
    return folder
  }
}

/** Records of expired tokens are kept for another day, so that a clock that is set back does not make a used token valid. */
const sweepMs = 86_400_000

/** @throws ClusterIdentityError */
function readRotation(file: string): Rotation | undefined {
  const text = readSecret(file)
  if (text === undefined) return undefined
  try {
    const rotation = JSON.parse(text.trim()) as Rotation
    const { step, certificate, key, previous } = rotation
    const isPair = new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key))
    if (isPair && new X509Certificate(previous).ca && ['prepare', 'switch'].includes(step)) return rotation
  } catch {
    // Not JSON, a certificate or a key.
  }
  throw new ClusterIdentityError(`${file} is corrupt: restore it from a backup`)
}

/** The id of the cluster that a certificate is the authority of. @throws ClusterIdentityError */
export function authorityOf(pem: string, source: string): string {
  const certificate = attempt(() => new X509Certificate(pem))
  const owner = certificate?.ca ? certificateOwner(certificate) : undefined
  if (owner && owner.node === undefined) return owner.clusterId
  throw new ClusterIdentityError(`${source} is not a cluster CA certificate, or is corrupt: restore it from a backup`)
}

/** SHA-256 of a certificate. */
export function fingerprintOf(pem: string): Buffer {
  return hash('sha256', new X509Certificate(pem).raw, 'buffer')
}

export function keyHash(publicKey: KeyObject): string {
  return hash('sha256', publicKey.export({ type: 'spki', format: 'der' }))
}

/** A name and a public key as they came over the wire. @throws JoinRefusal */
export function parseJoinRequest(node: unknown, publicKey: unknown): { node: string; publicKey: KeyObject } {
  if (typeof node !== 'string' || !isNodeName(node)) throw new JoinRefusal('the node name is invalid')
  const der = Buffer.from(typeof publicKey === 'string' && publicKey.length <= 500 ? publicKey : '', 'base64')
  const key = attempt(() => createPublicKey({ key: der, type: 'spki', format: 'der' }))
  if (key?.asymmetricKeyDetails?.namedCurve === 'prime256v1') return { node, publicKey: key }
  throw new JoinRefusal("the node's public key is not a P-256 key")
}
