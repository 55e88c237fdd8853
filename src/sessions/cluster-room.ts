import type { Message } from '../base/message/message.ts'
import type { Quota } from '../base/quotas/quotas.ts'

/** What the nodes of the cluster can still take. */
export interface Room {
  /** By how much the sessions of this node may grow, as `limits.sessionBytes` counts them. Negative: a limit is exceeded. */
  readonly bytes: number
  /** What is left of the margin for known devices, on the node that has least. */
  readonly marginBytes: number
  /** The limit that decides, with the name of its node. */
  readonly key: string
}

const unlimited: Room = { bytes: Infinity, marginBytes: Infinity, key: '' }
/** A session is small while what is left of the margin has space for so many like it. */
const smallSessionsInMargin = 10
/** Small sessions may exceed the share of their owner by this part, which is a quarter of what the default share leaves to others. */
const excessPart = 1 / 40
/** At least by this amount, for a user with a single device. */
const excessBytes = 8 * 1024

/**
 * A second bound for the total of the sessions, because a session also takes memory on each other node. It has the rules of
 * `limits.sessionBytes`: owners have shares, abandoned sessions give way, and small sessions that exist have a margin.
 */
export class ClusterRoom {
  refused = 0
  lastRefusal = ''
  /** The memory for the routes of other nodes, which the queues cannot have. */
  routeBytes = 0
  readonly #total: Quota
  #room = unlimited
  /** The use of the total when `#room` was set, plus the room. */
  #limit = Infinity

  constructor(total: Quota) {
    this.#total = total
  }

  /** @param room undefined: no node has a limit */
  set(room = unlimited): void {
    this.#room = room
    this.#limit = this.#total.used + room.bytes
  }

  /** The limit that decides, with the name of its node. */
  get key(): string {
    return this.#room.key
  }

  /** Whether the message of a client would need a new retained topic, although the margin for known devices is used up. */
  lacksRoomFor(message: Message, retained: { serialOf(topic: string): number | undefined }): boolean {
    return (
      this.#room.marginBytes <= 0 && message.payloadLength > 0 && retained.serialOf(message.topic.name) === undefined
    )
  }

  /** The reason for `lacksRoomFor`. The refusal is counted. */
  refuseTopic(): string {
    return this.#counted(this.#fullText)
  }

  /** Why an owner cannot have a further session of this size. */
  sessionRefusal(owner: string, bytes: number): string | undefined {
    return this.#refusal(this.#limit, owner, bytes, 0)
  }

  /**
   * `sessionRefusal` for a real request. One abandoned session gives way to one new persistent session, because the other nodes report only
   * later what its removal has freed.
   */
  refuseSession(owner: string, bytes: number, isClean: boolean): string | undefined {
    const why = this.sessionRefusal(owner, bytes)
    if (why === undefined) return undefined
    const replacesOne = !isClean && this.#room.marginBytes > 0 && this.#total.makeRoom(owner, 0)
    return replacesOne ? undefined : this.#counted(why)
  }

  /** Why a session that has `own` cannot grow. A refusal is counted. */
  refuseGrowth(owner: string, bytes: number, own: number): string | undefined {
    const why = this.#refusal(this.#limit, owner, bytes, own)
    if (why === undefined) return undefined
    if ((own + bytes) * smallSessionsInMargin > this.#room.marginBytes) return this.#counted(why)
    const total = this.#total
    const withExcess = Math.max(this.#limit, total.used) + Math.max(excessPart * total.ofTenant(owner), excessBytes)
    return this.#refusal(withExcess, owner, bytes, 0) === undefined ? undefined : this.#counted(why)
  }

  #refusal(limit: number, owner: string, bytes: number, own: number): string | undefined {
    if (limit === Infinity) return undefined
    if (this.#total.used + bytes > limit) return this.#fullText
    return this.#total.shareRefusalWithin(limit, this.#room.key, owner, bytes, own)
  }

  get #fullText(): string {
    return `the cluster is full: ${this.#room.key} is reached`
  }

  #counted(why: string): string {
    this.refused++
    return (this.lastRefusal = why)
  }
}
