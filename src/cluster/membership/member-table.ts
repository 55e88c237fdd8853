import type { NodeId } from '../transport/peers.ts'
import { type MemberUpdate, MemberRecord, memberHash } from './member.ts'
import { Suspicion } from './suspicion.ts'

/** The other nodes, and hashes by which two nodes detect that their member lists are equal. */
export class MemberTable {
  readonly #members = new Map<NodeId, MemberRecord>()
  readonly #self: MemberRecord
  readonly suspects = new Set<MemberRecord>()
  /** Nodes that left or were evicted. */
  readonly #removed = new Set<MemberRecord>()
  /** Nodes that are alive and not suspect. */
  aliveCount = 0
  /** Exclusive or of the hashes of all nodes that belong to the cluster, this one included. */
  hash: number
  /** The same for dead nodes. */
  deadHash = 0
  /** When either hash last changed. */
  changedMs = 0

  constructor(self: MemberRecord) {
    this.#self = self
    this.hash = self.hash = memberHash(self)
  }

  get(node: NodeId): MemberRecord | undefined {
    return this.#members.get(node)
  }

  /** Includes removed nodes. */
  all(): IterableIterator<MemberRecord> {
    return this.#members.values()
  }

  /** Includes removed nodes. */
  get size(): number {
    return this.#members.size
  }

  /** Nodes that belong to the cluster, this one included. */
  get activeCount(): number {
    return this.#members.size - this.#removed.size + 1
  }

  /** Adds a node without a known state. It counts as removed until the first `update`. */
  add(node: NodeId): MemberRecord {
    const member = new MemberRecord(node)
    member.status = 'evicted'
    this.#members.set(node, member)
    this.#removed.add(member)
    return member
  }

  /** @param runningMs see `RunningTime` @param clockMs of the monotonic clock */
  update(member: MemberRecord, update: MemberUpdate, runningMs: number, clockMs: number): void {
    if (!member.isAlive || update.incarnation > member.incarnation) member.aliveSinceMs = runningMs
    if (member.status === 'alive') this.aliveCount--
    if (update.status === 'alive') this.aliveCount++
    member.incarnation = update.incarnation
    member.refutation = update.refutation
    member.status = update.status
    if (update.address !== '') member.address = update.address
    this.#updateSuspicion(member, update, runningMs)
    this.#removed.delete(member)
    if (member.isRemoved) {
      member.removedAtMs = clockMs - update.removedSecondsAgo * 1000
      this.#removed.add(member)
    }
    this.#updateHashes(member, runningMs)
  }

  /** This node does not belong to the cluster any more. */
  removeSelf(status: 'left' | 'evicted', clockMs: number): void {
    this.#self.status = status
    this.#self.removedAtMs = clockMs
    this.#updateHashes(this.#self, this.changedMs)
  }

  /** Forgets nodes that were removed before `clockMs`. */
  forgetRemoved(clockMs: number): void {
    for (const member of this.#removed) {
      if (member.removedAtMs > clockMs) continue
      this.#removed.delete(member)
      this.#members.delete(member.node)
    }
  }

  #updateSuspicion(member: MemberRecord, update: MemberUpdate, runningMs: number): void {
    this.suspects.delete(member)
    member.suspicion = undefined
    if (update.status !== 'suspect') return
    this.suspects.add(member)
    member.suspicion = new Suspicion(runningMs)
    for (const accuser of update.accusers) member.suspicion.addAccuser(accuser)
  }

  #updateHashes(member: MemberRecord, runningMs: number): void {
    const hash = memberHash(member)
    const deadHash = member.status === 'dead' ? hash : 0
    if (hash === member.hash && deadHash === member.deadHash) return
    this.hash = (this.hash ^ member.hash ^ hash) >>> 0
    this.deadHash = (this.deadHash ^ member.deadHash ^ deadHash) >>> 0
    member.hash = hash
    member.deadHash = deadHash
    this.changedMs = runningMs
  }
}
