import type { Random } from '../../base/host.ts'
import type { NodeId } from '../transport/peers.ts'
import type { LocalHealth } from './local-health.ts'
import type { MemberTable } from './member-table.ts'
import type { MemberRecord } from './member.ts'
import type { MembershipSettings } from './membership.ts'

export interface ProberParts {
  readonly table: MemberTable
  readonly random: Random
  readonly health: LocalHealth
  readonly settings: MembershipSettings
}

export interface ProberEffects {
  isLinked(node: NodeId): boolean
  /** See `Links.busyBytes`. */
  busyBytes(from: NodeId): number
  /** Returns false without a link. */
  ping(to: NodeId, seq: number): boolean
  /** Asks `helper` to ping `target`. Returns false without a link. */
  requestPing(helper: NodeId, seq: number, target: MemberRecord): boolean
  /** Answers `requestPing` of another node. */
  report(to: NodeId, seq: number, target: NodeId, isAlive: boolean): void
  /** Up to `count` linked nodes, without `except`. */
  helpers(count: number, except: NodeId): Iterable<NodeId>
  /** A probe of the member failed. */
  suspect(member: MemberRecord): void
}

/** A probe of this node that is under way. */
interface Probe {
  readonly member: MemberRecord
  /** Incarnation and refutation of the member when the probe began. */
  readonly incarnation: number
  readonly refutation: number
  /** What had arrived from the member when the probe began. */
  readonly busyBytes: number
  /** The direct ping was sent. Without a link it was not. */
  readonly isSent: boolean
  /** When other nodes are asked to ping. */
  readonly indirectAtMs: number
  readonly endMs: number
  /** Number of nodes that were asked; -1: not yet. */
  helpers: number
  /** Number of them that got no answer either. */
  nacks: number
}

/** A ping on behalf of another node. */
interface IndirectProbe {
  readonly origin: NodeId
  /** The number of the probe at `origin`. */
  readonly seq: number
  readonly target: NodeId
  /** What had arrived from the target when it was pinged. */
  readonly busyBytes: number
  /** When `origin` is told that there is no answer yet. */
  readonly nackAtMs: number
  isNackSent: boolean
  /** A late ack is forwarded until then. */
  readonly endMs: number
}

const maxProbes = 16
const maxIndirectProbes = 1024

/** Probes the members in random order, and pings on behalf of other nodes. On a busy link, any bytes from a member replace its ack. */
export class Prober {
  readonly #parts: ProberParts
  readonly #effects: ProberEffects
  #ring: MemberRecord[] = []
  #ringIndex = 0
  /** To be probed with the next tick. */
  readonly #prioritized = new Set<MemberRecord>()
  #seq = 0
  readonly #probes = new Map<number, Probe>()
  /** By the number of our ping, oldest first. */
  readonly #indirectProbes = new Map<number, IndirectProbe>()

  constructor(parts: ProberParts, effects: ProberEffects) {
    this.#parts = parts
    this.#effects = effects
  }

  add(member: MemberRecord): void {
    this.#ring.splice(this.#parts.random.below(this.#ring.length + 1), 0, member)
  }

  /** Probes the member with the next tick. */
  prioritize(member: MemberRecord): void {
    this.#prioritized.add(member)
  }

  deprioritize(member: MemberRecord): void {
    this.#prioritized.delete(member)
  }

  /** The number for a ping whose ack need not be awaited. */
  nextSeq(): number {
    return ++this.#seq
  }

  /** Probes the next member of the ring. */
  probeNext(nowMs: number): void {
    for (let tries = this.#ring.length; tries > 0; tries--) {
      const member = this.#nextOfRing()
      if (member === undefined) return
      if (member.isAlive && !member.isProbed && !this.#isLinkPending(member, nowMs))
        return void this.#prioritized.add(member)
      // A node that was wrongly declared dead while its link stayed up learns of it only from this ping.
      if (member.status === 'dead' && this.#effects.ping(member.node, this.nextSeq())) return
    }
  }

  tick(nowMs: number): void {
    this.#checkProbes(nowMs)
    this.#checkIndirectProbes(nowMs)
    for (const member of this.#prioritized) {
      if (this.#probes.size >= maxProbes) break
      this.#prioritized.delete(member)
      if (member.isAlive && !member.isProbed) this.#probe(member, nowMs)
    }
  }

  /** @param isAlive false: `from` was asked to ping, and got no answer */
  acked(from: NodeId, seq: number, isAlive: boolean): void {
    const indirect = this.#indirectProbes.get(seq)
    if (indirect?.target === from) {
      this.#indirectProbes.delete(seq)
      return this.#effects.report(indirect.origin, indirect.seq, from, true)
    }
    const probe = this.#probes.get(seq)
    if (!probe) return
    if (!isAlive) return void probe.nacks++
    this.#probes.delete(seq)
    probe.member.isProbed = false
    this.#parts.health.recover()
    // It has not received the suspicion yet, or its refutation has not arrived here.
    if (probe.member.suspicion) this.#prioritized.add(probe.member)
  }

  /** Pings `target` for `origin`. */
  probeFor(origin: NodeId, seq: number, target: NodeId, nowMs: number): void {
    const { ackMs, probeMs } = this.#parts.settings
    const ownSeq = this.nextSeq()
    if (this.#indirectProbes.size >= maxIndirectProbes || !this.#effects.ping(target, ownSeq))
      return this.#effects.report(origin, seq, target, false)
    // The nack must arrive before the probe of `origin` ends.
    const nackAtMs = nowMs + ackMs / 2
    const busyBytes = this.#effects.busyBytes(target)
    const endMs = nowMs + probeMs
    this.#indirectProbes.set(ownSeq, { origin, seq, target, busyBytes, nackAtMs, isNackSent: false, endMs })
  }

  /** The member is new, and no other node is likely to have a link to it yet. */
  #isLinkPending(member: MemberRecord, nowMs: number): boolean {
    return nowMs - member.aliveSinceMs < this.#parts.settings.linkMs && !this.#effects.isLinked(member.node)
  }

  /** Each member once, then in a new random order: this bounds the time until a member is probed. Undefined: all were forgotten. */
  #nextOfRing(): MemberRecord | undefined {
    if (this.#ringIndex >= this.#ring.length) this.#shuffle()
    return this.#ring[this.#ringIndex++]
  }

  #shuffle(): void {
    const ring = (this.#ring = [...this.#parts.table.all()])
    this.#ringIndex = 0
    for (let at = ring.length - 1; at > 0; at--) {
      const other = this.#parts.random.below(at + 1)
      const member = ring[at]!
      ring[at] = ring[other]!
      ring[other] = member
    }
  }

  #probe(member: MemberRecord, nowMs: number): void {
    const { ackMs, probeMs } = this.#parts.settings
    const { factor } = this.#parts.health
    const { incarnation, refutation } = member
    const seq = this.nextSeq()
    const isSent = this.#effects.ping(member.node, seq)
    const indirectAtMs = nowMs + (isSent ? ackMs * factor : 0)
    const endMs = nowMs + probeMs * factor
    member.isProbed = true
    const busyBytes = this.#effects.busyBytes(member.node)
    const probe: Probe = {
      member,
      incarnation,
      refutation,
      busyBytes,
      isSent,
      indirectAtMs,
      endMs,
      helpers: -1,
      nacks: 0,
    }
    this.#probes.set(seq, probe)
    if (!isSent) this.#requestPings(seq, probe)
  }

  #requestPings(seq: number, probe: Probe): void {
    const { member } = probe
    probe.helpers = 0
    for (const node of this.#effects.helpers(this.#parts.settings.helpers, member.node))
      if (this.#effects.requestPing(node, seq, member)) probe.helpers++
  }

  #checkProbes(nowMs: number): void {
    for (const [seq, probe] of this.#probes) {
      const { member } = probe
      if (nowMs >= probe.indirectAtMs && this.#effects.busyBytes(member.node) > probe.busyBytes) {
        this.acked(member.node, seq, true)
        // The bytes may have been the member's last ones, so the next probe begins at once.
        this.#prioritized.add(member)
        continue
      }
      if (probe.helpers < 0 && nowMs >= probe.indirectAtMs) this.#requestPings(seq, probe)
      if (nowMs < probe.endMs) continue
      this.#probes.delete(seq)
      this.#failed(probe)
    }
  }

  #failed({ member, incarnation, refutation, isSent, helpers, nacks }: Probe): void {
    member.isProbed = false
    // Missing nacks of the helpers indicate that this node has the fault.
    if (helpers > 0 ? nacks < helpers : isSent) this.#parts.health.degrade()
    // The member has refuted a suspicion or restarted during the probe.
    if (member.incarnation !== incarnation || member.refutation !== refutation) return
    this.#effects.suspect(member)
    // Each ping carries the suspicion, so that the member can refute it.
    if (member.suspicion) this.#prioritized.add(member)
  }

  #checkIndirectProbes(nowMs: number): void {
    for (const [seq, probe] of this.#indirectProbes) {
      if (nowMs < probe.nackAtMs) break
      if (this.#effects.busyBytes(probe.target) > probe.busyBytes) {
        this.acked(probe.target, seq, true)
        continue
      }
      if (!probe.isNackSent) this.#effects.report(probe.origin, probe.seq, probe.target, false)
      probe.isNackSent = true
      if (nowMs >= probe.endMs) this.#indirectProbes.delete(seq)
    }
  }
}
