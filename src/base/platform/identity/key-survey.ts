import { createPrivateKey, createPublicKey } from 'node:crypto'
import { isIssuedBy } from './authorities.ts'
import { newKey } from './certificates.ts'
import type { ClusterDirectory } from './cluster-directory.ts'
import { type KeyProbe, probeKeys } from './join-client.ts'
import type { KeyReport } from './join-wire.ts'
import type { NodeIdentity } from './node-identity.ts'

/** How the keys that a node uses compare with a cluster directory. */
export type KeyState =
  /** It trusts, presents and admits exactly what the directory prescribes. */
  | 'confirmed'
  | 'excluded'
  /** Its own directory has the files, or it has joined with a token. */
  | 'not-applied'
  | 'needs-copy'
  /** It has applied the following step, from another copy of the directory. */
  | 'ahead'
  /** It does not trust the directory's authority, or the directory does not trust its certificate. */
  | 'other-key'
  /** It does not know the members yet. */
  | 'starting'
  | 'unreachable'

export interface MemberKeys {
  readonly node: string
  readonly state: KeyState
  readonly address: string | undefined
  /** Its cluster directory; undefined if it has none or has not told. */
  readonly directory: string | undefined
  readonly problem: string | undefined
  /** False: only the directory knows it, from the certificate that it has issued. */
  readonly isMember: boolean
  /** Whether its certificate is from the authority that issues now; undefined if it has shown none. */
  readonly hasCurrentCertificate: boolean | undefined
}

export function isConfirmed({ state }: MemberKeys): boolean {
  return state === 'confirmed' || state === 'excluded'
}

type Credentials = Pick<NodeIdentity, 'certificate' | 'key' | 'authority'>

interface SurveyScope {
  /** Addresses to ask, besides those that the directory records. */
  readonly seeds: readonly string[]
  /** Nodes that count only if they have a certificate of the new key after all. */
  readonly excluded: readonly string[]
  /** Nodes that do not count. */
  readonly excluding: readonly string[]
}

/** Asks every member directly, so that it also finds nodes that have lost their links. Each report names further members. */
export class KeySurvey {
  readonly #directory: ClusterDirectory
  readonly #credentials: Credentials
  readonly #scope: SurveyScope
  /** By address. */
  readonly #probes = new Map<string, KeyProbe>()
  /** The members and their addresses. None is forgotten, so a node that stops answering cannot take others off the list. */
  #members = new Map<string, string | undefined>()

  private constructor(directory: ClusterDirectory, credentials: Credentials, scope: SurveyScope) {
    this.#directory = directory
    this.#credentials = credentials
    this.#scope = scope
  }

  static async open(directory: ClusterDirectory, scope: SurveyScope): Promise<KeySurvey> {
    const key = newKey()
    const certificate = await directory.issueForCommand(createPublicKey(createPrivateKey(key)))
    return new KeySurvey(directory, { certificate, key, authority: directory.authorities }, scope)
  }

  /** A survey of the same members, after the directory has changed. */
  async of(directory: ClusterDirectory): Promise<KeySurvey> {
    const next = await KeySurvey.open(directory, { ...this.#scope, excluded: directory.excluded, excluding: [] })
    next.#members = new Map(this.#members)
    await next.ask()
    return next
  }

  /** Whether a node that counts has responded. */
  get hasAnswers(): boolean {
    return [...this.#probes.values()].some((probe) => 'node' in probe && !this.#isExcluded(probe.node, probe))
  }

  /** Why each address has given no report. */
  faults(): string[] {
    return Array.from(this.#probes, ([address, probe]) => {
      if ('node' in probe) return `${address}: node ${probe.node} is excluded`
      return `${address}: ${probe.kind === 'untrusted' ? 'it uses a different key than this directory' : probe.why}`
    })
  }

  /** Asks all nodes anew, and changes nothing. */
  async ask(): Promise<MemberKeys[]> {
    this.#probes.clear()
    const recorded = [...this.#scope.seeds, ...this.#directory.addresses().values()]
    let addresses = [...recorded, ...this.#members.values()]
    for (;;) {
      const fresh = [...new Set(addresses)].filter((one) => one !== undefined).filter((one) => !this.#probes.has(one))
      if (fresh.length === 0) return this.#list()
      addresses = (await Promise.all(fresh.map((address) => this.#probe(address)))).flat()
    }
  }

  /** After `ask`: tells the nodes that are behind to apply the directory's keys, and checks the result on new connections. */
  async apply(): Promise<MemberKeys[]> {
    const pending = this.#list().filter(({ state }) => state === 'not-applied')
    if (pending.length === 0) return this.#list()
    const wanted = { authorities: this.#directory.authorities, digest: this.#directory.digest() }
    const problems = new Map<string, string | undefined>()
    // Nodes that joined with a token get their certificates from the others, so they come last.
    for (const hasDirectory of [true, false]) {
      const group = pending.filter(({ directory }) => (directory !== undefined) === hasDirectory)
      await Promise.all(
        group.map(async ({ node, address }) => {
          problems.set(node, problemOf(await probeKeys(address!, this.#credentials, wanted)))
        }),
      )
    }
    const members = await this.ask()
    return members.map((one) => (isConfirmed(one) ? one : { ...one, problem: one.problem ?? problems.get(one.node) }))
  }

  /** @returns the addresses that the node knows */
  async #probe(address: string): Promise<(string | undefined)[]> {
    const probe = await probeKeys(address, this.#credentials)
    this.#probes.set(address, probe)
    if (!('node' in probe)) return []
    this.#members.set(probe.node, address)
    if (probe.kind !== 'report' || this.#isExcluded(probe.node, probe)) return []
    const members = probe.report.members ?? []
    for (const { node, address: known } of members) this.#members.getOrInsert(node, known)
    return members.map((member) => member.address)
  }

  #list(): MemberKeys[] {
    const recorded = this.#directory.addresses()
    const names = new Set([...this.#members.keys(), ...this.#directory.nodes()])
    for (const node of this.#scope.excluding) if (this.#directory.excluded.includes(node)) names.add(node)
    return [...names].sort().map((node) => {
      const address = this.#members.get(node) ?? recorded.get(node)
      const probe = this.#probeOf(node, address)
      return {
        node,
        state: this.#isExcluded(node, probe) ? 'excluded' : this.#stateOf(probe),
        address,
        directory: probe.kind === 'report' ? probe.report.directory?.path : undefined,
        problem: problemOf(probe),
        isMember: this.#members.has(node),
        hasCurrentCertificate: this.#hasCurrentCertificate(probe),
      }
    })
  }

  #probeOf(node: string, address: string | undefined): KeyProbe {
    const probe = address === undefined ? undefined : this.#probes.get(address)
    if (!probe) return { kind: 'unreachable', why: 'no running node knows its address' }
    if ('node' in probe && probe.node !== node)
      return { kind: 'unreachable', why: `node ${probe.node} has its address` }
    return probe
  }

  #isExcluded(node: string, probe: KeyProbe): boolean {
    if (this.#scope.excluding.includes(node)) return true
    const hasNewKey = this.#directory.rotation?.step !== 'prepare' && this.#hasCurrentCertificate(probe) === true
    return this.#scope.excluded.includes(node) && !hasNewKey
  }

  #hasCurrentCertificate(probe: KeyProbe): boolean | undefined {
    return 'certificate' in probe ? isIssuedBy(probe.certificate, this.#directory.authorities) : undefined
  }

  #stateOf(probe: KeyProbe): KeyState {
    if (probe.kind !== 'report') return probe.kind === 'untrusted' ? 'other-key' : probe.kind
    const { authorities, directory, members } = probe.report
    if (members === undefined) return 'starting'
    const digest = this.#directory.digest()
    const isApplied = authorities === this.#directory.authorities && this.#hasCurrentCertificate(probe) === true
    if (!directory) return isApplied ? 'confirmed' : 'not-applied'
    // The stored files count too, because the next start of the node loads them.
    if (directory.storedDigest !== digest) return this.#isAhead(probe.report) ? 'ahead' : 'needs-copy'
    return isApplied && directory.digest === digest ? 'confirmed' : 'not-applied'
  }

  #isAhead({ directory }: KeyReport): boolean {
    const steps = [undefined, 'prepare', 'switch', undefined]
    return directory?.step === steps[steps.indexOf(this.#directory.rotation?.step) + 1]
  }
}

function problemOf(probe: KeyProbe): string | undefined {
  if (probe.kind === 'report') return probe.report.problem
  return probe.kind === 'unreachable' ? probe.why : undefined
}
