import type { MemberRecord } from './member.ts'

/**
 * Member updates to piggyback on pings and acks. Each is sent a number of times that grows with the logarithm of the cluster size.
 *
 *   add ─▶ unsent ─▶ sent, in turn, until the last transmission ─▶ removed
 */
export class BroadcastQueue {
  readonly #unsent = new Set<MemberRecord>()
  /** Number of transmissions so far. */
  readonly #sent = new Map<MemberRecord, number>()

  get size(): number {
    return this.#unsent.size + this.#sent.size
  }

  /** The member has changed: its transmissions start again. */
  add(member: MemberRecord): void {
    this.#sent.delete(member)
    this.#unsent.add(member)
  }

  delete(member: MemberRecord): void {
    this.#unsent.delete(member)
    this.#sent.delete(member)
  }

  /** Returns up to `count` members to send now, unsent ones first. @param transmissions per member */
  take(count: number, transmissions: number): MemberRecord[] {
    const unsent = [...this.#unsent.values().take(count)]
    const taken = [...unsent, ...this.#sent.keys().take(count - unsent.length)]
    for (const member of taken) {
      const sent = (this.#sent.get(member) ?? 0) + 1
      this.delete(member)
      if (sent < transmissions) this.#sent.set(member, sent)
    }
    return taken
  }
}
