import { serial } from '../../util/steps.ts'
import { ClusterDirectory } from './cluster-directory.ts'
import { fetchCertificate, JoinError } from './join-client.ts'
import type { KeyReport, MemberAddress, WantedKeys } from './join-wire.ts'
import { type IdentityOptions, type NodeIdentity, openNodeIdentity, writeIdentity } from './node-identity.ts'

export interface KeyUser {
  /** The other members; undefined while the node has not reached its cluster. */
  members(): readonly MemberAddress[] | undefined
  /** From now on, the node must present and trust only this. */
  use(identity: NodeIdentity, directory: ClusterDirectory | undefined): void
}

/** The certificate and the trusted authorities of a running node, which change with a renewal or a step of a key rotation. */
export class NodeKeys {
  readonly #user: KeyUser
  #options: IdentityOptions
  #identity: NodeIdentity
  /** A slow renewal must not overwrite the result of a later change. */
  readonly #inTurn = serial()

  constructor(options: IdentityOptions, identity: NodeIdentity, user: KeyUser) {
    this.#options = options
    this.#identity = identity
    this.#user = user
  }

  get identity(): NodeIdentity {
    return this.#identity
  }

  /** Lets a key rotation find this node. A node that has its certificate also starts with a read-only directory. */
  recordAddress(address: string): void {
    const { directory, node, log } = this.#options
    try {
      directory?.recordAddress(node, address)
    } catch (error) {
      const err = (error as Error).message
      log.info({ err }, 'the cluster directory does not record the address of this node, so rotate-key may need --join')
    }
  }

  /** Replaces a certificate that expires soon. @throws ClusterIdentityError, JoinError */
  renew(): Promise<void> {
    return this.#inTurn(async () => {
      const fresh = await openNodeIdentity(this.#options, this.#identity)
      if (fresh !== this.#identity) this.#use(fresh, this.#options.directory)
    })
  }

  /**
   * The keys in use. A request cannot supply keys: they come from the node's own directory, or signed from another node.
   * @param apply the node first changes to these keys, if that is what its source has
   */
  report(apply: WantedKeys | undefined): Promise<KeyReport> {
    return this.#inTurn(async () => {
      let stored: ClusterDirectory | undefined
      let problem: string | undefined
      try {
        stored = this.#options.directory && new ClusterDirectory(this.#options.directory.root)
        if (apply) await (stored ? this.#load(stored, apply) : this.#fetch(apply))
      } catch (error) {
        problem = (error as Error).message
      }
      const used = this.#options.directory
      const storedDigest = stored?.digest()
      const directory = used && { path: used.root, step: used.rotation?.step, digest: used.digest(), storedDigest }
      return { authorities: this.#identity.authority, directory, members: this.#user.members(), problem }
    })
  }

  async #load(directory: ClusterDirectory, { digest }: WantedKeys): Promise<void> {
    if (directory.digest() !== digest) return
    this.#applied(await openNodeIdentity({ ...this.#options, directory }, this.#identity), directory)
  }

  async #fetch({ authorities }: WantedKeys): Promise<void> {
    const { node, data } = this.#options
    const proof = this.#identity
    const faults: string[] = []
    // A node without a link may be down and take long to fail, but it may also have just closed its links at `finish`.
    const members = [...(this.#user.members() ?? [])].sort((a, b) => Number(b.isLinked) - Number(a.isLinked))
    for (const { address } of members) {
      if (address === undefined) continue
      const issued = await fetchCertificate({ join: [address], node, key: proof.key, proof }).catch(
        (error: unknown) => void faults.push((error as Error).message),
      )
      // A node with an outdated copy of the directory would take this one back by a step.
      if (issued?.authority !== authorities) continue
      const fresh = { ...proof, ...issued }
      if (data !== undefined) writeIdentity(data, fresh)
      return this.#applied(fresh, undefined)
    }
    throw new JoinError(['no node has issued a certificate for this step', ...faults].join('; '))
  }

  #applied(identity: NodeIdentity, directory: ClusterDirectory | undefined): void {
    this.#use(identity, directory)
    this.#options.log.info({}, 'this node has applied a step of the key rotation')
  }

  #use(identity: NodeIdentity, directory: ClusterDirectory | undefined): void {
    this.#identity = identity
    this.#options = { ...this.#options, directory }
    this.#user.use(identity, directory)
  }
}
