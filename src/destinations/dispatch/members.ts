import { MqttError, Reason } from '../../base/message/reason.ts'
import { mix } from '../../base/util/hash.ts'
import type { OpenMessage } from './lane.ts'
import type { Member } from './member.ts'

/** Number of members that `pick` compares. */
const candidateCount = 16
/** Keys are assigned in this many groups. */
const keySlots = 4096
/** With fewer members, the owners of the slots are not worth their memory. */
const minMembersToCache = 8

/** The consumers of a dispatcher, and who gets the next message. */
export class Members {
  /** In the order in which they joined. */
  readonly all: Member[] = []
  #turn = 0
  #owners: (Member | undefined)[] | undefined = undefined
  /** The first member that asks to get all messages. */
  #single: Member | undefined = undefined

  /** @throws MqttError if the new member or an earlier one must be alone */
  admit(member: Member): void {
    const [first] = this.all
    if (first !== undefined && (first.request.isExclusive === true || member.request.isExclusive === true))
      throw new MqttError(Reason.notAuthorized, 'MQTT-3.9.3', 'the queue is in exclusive use')
    this.add(member)
  }

  add(member: Member): void {
    this.all.push(member)
    member.isStandby = this.#single !== undefined
    this.#changed()
  }

  /** False: it is no member. */
  remove(member: Member): boolean {
    const at = this.all.indexOf(member)
    if (at >= 0) this.all.splice(at, 1)
    this.#changed()
    return at >= 0
  }

  /** The member that gets all messages with the strategy `single-active`. */
  get active(): Member | undefined {
    return this.#single ?? this.all.find(({ state }) => state !== 'overdue')
  }

  /** The first member that may get a message which others have refused. */
  firstFor({ refusers }: OpenMessage): Member | undefined {
    return this.all.find((one) => one.state !== 'overdue' && !one.isStandby && refusers?.has(one) !== true)
  }

  /** An overdue member loses its keys, and its place as the active one. */
  setState(member: Member, state: Member['state']): void {
    member.state = state
    if (this.remove(member)) this.add(member)
  }

  /**
   * A member that is ready. Members take turns.
   * @param prefersLeastInFlight prefers the one with the fewest messages in flight
   * @param open a message that is repeated. The client that had it last gets it only if no other one is ready
   */
  pick(prefersLeastInFlight: boolean, open?: OpenMessage): Member | undefined {
    const { all } = this
    const avoided = open?.lastFailedMember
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
    if (this.#single !== undefined) return this.#single
    const slot = keyHash % keySlots
    if (this.all.length < minMembersToCache) return this.#highestFor(slot)
    this.#owners ??= new Array<undefined>(keySlots)
    return (this.#owners[slot] ??= this.#highestFor(slot))
  }

  #changed(): void {
    this.#owners = undefined
    const single = this.all.find(({ request, state }) => request.isSingleActive === true && state !== 'overdue')
    if (single === this.#single) return
    this.#single = single
    for (const member of this.all) member.isStandby = single !== undefined && member !== single
  }

  #highestFor(slot: number): Member | undefined {
    let owner: Member | undefined
    for (const member of this.all) if (owner === undefined || rank(member, slot) > rank(owner, slot)) owner = member
    return owner
  }
}

function rank({ hash, state }: Member, slot: number): number {
  return mix(hash ^ mix(slot)) + (state === 'overdue' ? 0 : 2 ** 32)
}
