import { createHash, createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto'
import { join, resolve } from 'node:path'
import type { Log } from '../../host.ts'
import { expiriesIn, type Expiry, lastExpiryIn } from '../tls/expiry.ts'
import { isIssuedBy, isTrustedBy } from './authorities.ts'
import { needsRenewal, hasExpired, newKey } from './certificates.ts'
import { authorityOf, type ClusterDirectory } from './cluster-directory.ts'
import { certificateOwner } from './cluster-names.ts'
import { fetchCertificate, findAuthority, JoinError } from './join-client.ts'
import { parseToken } from './join-token.ts'
import { ClusterIdentityError, makeSecretFolder, readSecret, writeSecret } from './secret-files.ts'
import { issuerIdOf, KeyReplacedError } from './succession.ts'

/** Name and certificate of a node. Texts are PEM. */
export interface NodeIdentity {
  readonly clusterId: string
  readonly node: string
  readonly certificate: string
  readonly key: string
  /** The authority's certificate, followed by a second trusted one during a key rotation. */
  readonly authority: string
}

export interface IdentityOptions {
  readonly node: string
  /** Undefined when the cluster directory is on another machine. */
  readonly directory: ClusterDirectory | undefined
  readonly joinToken: string | undefined
  /** Addresses of nodes that may issue a certificate. */
  readonly join: readonly string[]
  /** Data directory; undefined: nothing is stored. */
  readonly data: string | undefined
  readonly log: Log
}

/**
 * Opens the identity of a node. Gets a new certificate when there is none, when it expires soon, when the directory has
 * other authorities, or when the token is for a newer key. Files in the data directory:
 *
 *   cluster/node-key.pem    private key, created here and never sent
 *   cluster/node.pem        certificate of the node
 *   cluster/ca.pem          certificate of the authority
 *   cluster/replaced-key    names an authority that a rotation has replaced
 *
 * @param current the identity in use; it is returned unless it needs a renewal
 * @throws ClusterIdentityError, JoinError
 */
export async function openNodeIdentity(options: IdentityOptions, current?: NodeIdentity): Promise<NodeIdentity> {
  const { directory, node, data } = options
  const stored = current ?? (data === undefined ? undefined : readIdentity(data))
  if (stored) checkOwner(stored, data, node, directory?.clusterId)
  const certificate = stored && new X509Certificate(stored.certificate)
  const nowMs = Date.now()
  const isUnexpired = stored && !hasExpired(certificate!, nowMs)
  const valid = isUnexpired && (current || !(await hasMissedRotation(stored, options))) ? stored : undefined
  if (valid && !needsRenewal(certificate!, nowMs) && (!directory || isCurrent(valid, directory))) return valid
  try {
    const fresh = directory
      ? await issueIdentity(directory, node, stored?.key)
      : await fetchIdentity(options, stored?.key, valid)
    if (data !== undefined) writeIdentity(data, fresh)
    return fresh
  } catch (error) {
    if (!(error instanceof JoinError) || !valid) throw error
    const until = certificate!.validTo
    options.log.warn({ err: error.message, until }, "could not renew this node's certificate; retrying")
    return valid
  }
}

/**
 * Whether the token is for a newer key than the stored certificate. The token of the first start often stays in the configuration,
 * and must not take the node back to an old key that some server still has.
 * @throws ClusterIdentityError when the token is for another cluster
 */
async function hasMissedRotation(stored: NodeIdentity, options: IdentityOptions): Promise<boolean> {
  const { joinToken, join, data, node, log } = options
  const token = joinToken === undefined ? undefined : parseToken(joinToken)
  const own = new X509Certificate(stored.authority)
  if (joinToken === undefined || token?.fingerprint.equals(createHash('sha256').update(own.raw).digest())) return false
  const isUsable = token !== undefined && token.expiresMs > Date.now()
  const found = isUsable ? await findAuthority(join, token.fingerprint) : undefined
  if (found !== undefined) {
    checkOwner(stored, data, node, authorityOf(found, 'the answer'))
    if (Date.parse(new X509Certificate(found).validFrom) > Date.parse(own.validFrom)) return true
  }
  log.warn(
    { why: isUsable ? 'no node in cluster.join has shown that its key is newer' : 'it is invalid or has expired' },
    'the join token was not used, and this node keeps its certificate: if it has missed a key rotation, restart it with a new token while the other nodes are running; otherwise remove the token',
  )
  return false
}

/** Fails as `openNodeIdentity` would, but writes nothing and contacts no node. @throws ClusterIdentityError */
export function checkNodeIdentity({ directory, node, data, joinToken }: Omit<IdentityOptions, 'join' | 'log'>): void {
  const stored = data === undefined ? undefined : readIdentity(data)
  if (stored) checkOwner(stored, data, node, directory?.clusterId)
  const isValid = stored !== undefined && !hasExpired(new X509Certificate(stored.certificate), Date.now())
  if (!isValid && !directory && joinToken === undefined) throw noCertificate(data)
}

function noCertificate(data: string | undefined): ClusterIdentityError {
  return new ClusterIdentityError(
    `${data ?? 'this node'} has no valid certificate: use --cluster DIR on the machine with the cluster directory, or --join-token TOKEN on another`,
  )
}

interface JoinOptions {
  readonly address: string
  /** Undefined: the node authenticates with its stored certificate. */
  readonly joinToken: string | undefined
  /** Undefined: the name in the stored certificate. */
  readonly node: string | undefined
  readonly data: string
}

/** Gets and stores a new certificate and the current authorities, even if the node has valid ones. @throws ClusterIdentityError, JoinError */
export async function joinCluster({ address, joinToken, node: name, data }: JoinOptions): Promise<NodeIdentity> {
  const stored = readIdentity(data)
  const node = name ?? stored?.node
  if (node === undefined)
    throw new ClusterIdentityError(`${data} has not joined a cluster yet: use --join-token TOKEN and --node NAME`)
  if (stored) checkOwner(stored, data, node)
  const proof = joinToken === undefined ? stored : undefined
  const fresh = await fetchIdentity({ joinToken, join: [address], node, data }, stored?.key, proof)
  if (stored) checkOwner(stored, data, node, fresh.clusterId)
  writeIdentity(data, fresh)
  return fresh
}

/** When the certificate of the node expires, in Unix milliseconds. */
export function expiryOf({ certificate }: NodeIdentity): number {
  return Date.parse(new X509Certificate(certificate).validTo)
}

/** The expiry of the certificate of the node and of its authority. @param data undefined: they are only in memory */
export function identityExpiries({ certificate, authority }: NodeIdentity, data: string | undefined): Expiry[] {
  const place = (name: string): string => (data === undefined ? `${name} (in memory)` : join(folderOf(data), name))
  return [
    ...expiriesIn({ file: place(files.certificate), pem: certificate }),
    ...lastExpiryIn({ file: place(files.authority), pem: authority }),
  ]
}

/** @throws ClusterIdentityError when the stored identity is that of another node or cluster */
function checkOwner(stored: NodeIdentity, data: string | undefined, node: string, clusterId = stored.clusterId): void {
  if (stored.node !== node)
    throw new ClusterIdentityError(`${data} belongs to node ${stored.node}: use this name, or another data directory`)
  if (stored.clusterId !== clusterId)
    throw new ClusterIdentityError(
      `${data} belongs to another cluster (${stored.clusterId}): use another data directory`,
    )
}

function isCurrent({ certificate, authority }: NodeIdentity, { authorities }: ClusterDirectory): boolean {
  return authority === authorities && isIssuedBy(new X509Certificate(certificate), authorities)
}

async function issueIdentity(directory: ClusterDirectory, node: string, key = newKey()): Promise<NodeIdentity> {
  const { clusterId, authorities: authority } = directory
  const certificate = await directory.issue(node, createPublicKey(createPrivateKey(key)))
  return { clusterId, node, certificate, key, authority }
}

/** @param valid the current identity, if its certificate is still valid */
async function fetchIdentity(
  { joinToken, join, node, data }: Omit<IdentityOptions, 'directory' | 'log'>,
  known: string | undefined,
  valid: NodeIdentity | undefined,
): Promise<NodeIdentity> {
  if (joinToken === undefined && !valid) throw noCertificate(data)
  // Always the same key, so that the request can be repeated with the same token when the answer was lost.
  const key = known ?? (data === undefined ? newKey() : openKey(data))
  const proof = valid ?? joinToken!
  const { certificate, authority } = await fetchCertificate({ join, node, key, proof })
  return { clusterId: authorityOf(authority, 'the answer'), node, certificate, key, authority }
}

/** Keeps later starts with this key from serving clients, even if no other node is reachable then. @throws ClusterIdentityError */
export function recordReplacedKey(data: string, { authority }: NodeIdentity): void {
  writeSecret(join(folderOf(data), files.replaced), `${issuerIdOf(authority)}\n`)
}

/** @throws KeyReplacedError */
export function checkReplacedKey(data: string, { authority }: NodeIdentity): void {
  const file = join(folderOf(data), files.replaced)
  if (readSecret(file)?.trim() === issuerIdOf(authority))
    throw new KeyReplacedError(`. If the whole cluster has returned to the old key, remove ${file}`)
}

const files = { key: 'node-key.pem', certificate: 'node.pem', authority: 'ca.pem', replaced: 'replaced-key' } as const

function folderOf(data: string): string {
  return join(resolve(data), 'cluster')
}

/** @throws ClusterIdentityError */
export function readIdentity(data: string): NodeIdentity | undefined {
  const folder = folderOf(data)
  const key = readSecret(join(folder, files.key))
  const certificate = readSecret(join(folder, files.certificate))
  const authority = readSecret(join(folder, files.authority))
  if (key === undefined || certificate === undefined || authority === undefined) return undefined
  const clusterId = authorityOf(authority, join(folder, files.authority))
  try {
    const parsed = new X509Certificate(certificate)
    const owner = certificateOwner(parsed)
    // Any of them, because a crash during a key rotation may leave the new authorities with the previous certificate.
    const fits = parsed.checkPrivateKey(createPrivateKey(key)) && isTrustedBy(parsed, authority)
    if (fits && owner?.node !== undefined && owner.clusterId === clusterId)
      return { clusterId, node: owner.node, certificate, key, authority }
  } catch {
    // Not a certificate or key.
  }
  throw new ClusterIdentityError(`${folder} is corrupt: remove it, and start with --cluster DIR or --join-token TOKEN`)
}

/** @throws ClusterIdentityError */
export function writeIdentity(data: string, { key, certificate, authority }: NodeIdentity): void {
  const folder = folderOf(data)
  makeSecretFolder(folder)
  writeSecret(join(folder, files.key), key)
  writeSecret(join(folder, files.authority), authority)
  writeSecret(join(folder, files.certificate), certificate)
}

/** The private key in the data directory; created if it does not exist. */
function openKey(data: string): string {
  const folder = folderOf(data)
  makeSecretFolder(folder)
  const file = join(folder, files.key)
  const found = readSecret(file)
  const key = found ?? newKey()
  if (found === undefined) writeSecret(file, key)
  return key
}
