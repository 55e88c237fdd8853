import type { AttachRequest, Consumer } from '../consumer.ts'
import { hashOf, mix } from '../hash.ts'

/** A consumer, as its dispatcher knows it. */
export class Member {
  inFlight = 0
  /** It has missed a time limit, and has not answered since. */
  isOverdue = false
  /** It is overdue with a message of a key queue. */
  isStalled = false
  readonly hash: number

  constructor(
    readonly consumer: Consumer,
    readonly request: AttachRequest,
  ) {
    this.hash = hashOf(request.client)
  }
}

/** Number of members that `pick` compares. */
const candidateCount = 16
/** Keys are assigned in this many groups. */
const keySlots = 4096

/** The consumers of a dispatcher, and who gets the next message. */
export class Members {
  /** In the order in which they joined. */
  readonly all: Member[] = []
  #turn = 0
  readonly #owners = new Map<number, Member | undefined>()

  add(member: Member): void {
    this.all.push(member)
    this.#owners.clear()
  }

  /** False: it is no member. */
  remove(member: Member): boolean {
    const at = this.all.indexOf(member)
    if (at >= 0) this.all.splice(at, 1)
    this.#owners.clear()
    return at >= 0
  }

  /** A stalled member loses its keys, and its place as the active one. */
  setStalled(member: Member, isStalled: boolean): void {
    member.isStalled = isStalled
    if (this.remove(member)) this.add(member)
  }

  /**
   * A member that is ready. Members take turns.
   * @param prefersLeastInFlight prefers the one with the fewest messages in flight
   * @param avoided gets the message only if no other member is ready
   */
  pick(prefersLeastInFlight: boolean, avoided?: Member): Member | undefined {
    const { all } = this
    let best: Member | undefined
    for (let seen = 0, at = this.#turn; seen < all.length; seen++, at++) {
      if (at >= all.length) at = 0
      const member = all[at]!
      const isBetter = best === undefined || best === avoided || (member !== avoided && member.inFlight < best.inFlight)
      if (isBetter && member.consumer.ready) {
        best = member
        this.#turn = at + 1
      }
      if (
        best !== undefined &&
        best !== avoided &&
        (!prefersLeastInFlight || best.inFlight === 0 || seen >= candidateCount)
      )
        break
    }
    return best
  }

  /** The member for a key, by rendezvous hashing: when one joins or leaves, the keys of the others stay. */
  ownerOf(keyHash: number): Member | undefined {
    const slot = keyHash % keySlots
    let owner = this.#owners.get(slot)
    if (owner !== undefined) return owner
    const rank = ({ hash, isStalled }: Member): number => mix(hash ^ mix(slot)) + (isStalled ? 0 : 2 ** 32)
    for (const member of this.all) if (owner === undefined || rank(member) > rank(owner)) owner = member
    this.#owners.set(slot, owner)
    return owner
  }
}
