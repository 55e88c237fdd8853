import { mix } from '../../util/hash.ts'
import type { OpenMessage } from './lane.ts'
import type { Member } from './member.ts'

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

  /** The member that gets all messages with the strategy `single-active`. */
  get active(): Member | undefined {
    return this.all.find(({ isOverdue }) => !isOverdue)
  }

  /** The first member that may get a message which others have refused. */
  firstFor({ refusers }: OpenMessage): Member | undefined {
    return this.all.find((member) => !member.isOverdue && refusers?.has(member) !== true)
  }

  /** An overdue member loses its keys, and its place as the active one. */
  setOverdue(member: Member, isOverdue: boolean): void {
    member.isOverdue = isOverdue
    if (this.remove(member)) this.add(member)
  }

  /**
   * A member that is ready. Members take turns.
   * @param prefersLeastInFlight prefers the one with the fewest messages in flight
   * @param open a message that is repeated. The client that had it last gets it only if no other one is ready
   */
  pick(prefersLeastInFlight: boolean, open?: OpenMessage): Member | undefined {
    const { all } = this
    const avoided = open?.lastFailedMember?.hash
    let best: Member | undefined
    for (let seen = 0, at = this.#turn; seen < all.length; seen++, at++) {
      if (at >= all.length) at = 0
      const member = all[at]!
      const isBetter =
        best === undefined || best.hash === avoided || (member.hash !== avoided && member.inFlight < best.inFlight)
      if (isBetter && (open === undefined ? member.ready : member.accepts(open))) {
        best = member
        this.#turn = at + 1
      }
      if (
        best !== undefined &&
        best.hash !== avoided &&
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
    const rank = ({ hash, isOverdue }: Member): number => mix(hash ^ mix(slot)) + (isOverdue ? 0 : 2 ** 32)
    for (const member of this.all) if (owner === undefined || rank(member) > rank(owner)) owner = member
    this.#owners.set(slot, owner)
    return owner
  }
}
