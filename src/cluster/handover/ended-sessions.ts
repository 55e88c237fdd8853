import type { Table } from '../../store/tables/table.ts'
import { fnv } from '../../base/util/hash.ts'
import { claimKey, endedKey, keyName } from '../gossip/keys.ts'
import type { KnownNodes } from '../known-nodes.ts'
import { claimedEpoch } from './claims.ts'
import { creationIdOf } from './epochs.ts'
import type { RequiredOwner } from './owner-field.ts'

const rowsPerTick = 1000
/** Follows the key of an end. Its value stands for the user whose clean start it was. */
const byUser = '/user'
/** The same for the time of the last clean start, by the clock of its node. */
const atTime = '/time'

/** A client has continued its session. */
export interface Resumption {
  readonly wallMs: number
  /** Nodes that have not answered since. */
  readonly unconfirmed: ReadonlySet<string>
}

/**
 * Sessions that have ended while another node still claims them: by a clean start that could not reach that node, or because it has an
 * older copy. They are announced in this node's table until the claim is gone. A session that is not announced is never discarded for
 * another one: it may have begun after the clean start.
 */
export class EndedSessions {
  readonly #rows: Table<number>
  readonly #own: { set(key: string, value: number): void }
  readonly #nodes: KnownNodes
  /** Keys that `tick` has not checked in this round. */
  #unchecked: string[] = []

  constructor(rows: Table<number>, own: { set(key: string, value: number): void }, nodes: KnownNodes) {
    this.#rows = rows
    this.#own = own
    this.#nodes = nodes
    for (const [key, epoch] of rows) own.set(key, epoch)
  }

  /** The session of this claim key has ended, with all its copies up to `epoch`. */
  add(claim: string, epoch: number, by?: RequiredOwner, wallMs = 0): void {
    const key = keyOf(claim, epoch)
    this.#set(key + atTime, Math.floor(wallMs))
    if ((this.#rows.get(key) ?? 0) >= epoch) return
    this.#set(key + byUser, by ? valueOf(by.user) : 0)
    this.#set(key, epoch)
  }

  /** Only other users have asked for the end, on nodes that could not check whose session it is. */
  isByOthers(claim: string, epoch: number, user: string): boolean {
    const key = keyOf(claim, epoch)
    if ((this.#rows.get(key) ?? 0) >= epoch) return false
    const users = new Map(this.#nodes.valuesOf(key + byUser))
    const ends = [...this.#nodes.valuesOf(key)].filter(([, value]) => value >= epoch)
    return ends.every(([node]) => ![0, valueOf(user)].includes(users.get(node)!))
  }

  /** Only clean starts that this node could not know have asked for the end, and the client has resumed the session after them. */
  isBefore(claim: string, epoch: number, { wallMs, unconfirmed }: Resumption): boolean {
    const key = keyOf(claim, epoch)
    if ((this.#rows.get(key) ?? 0) >= epoch) return false
    const times = new Map(this.#nodes.valuesOf(key + atTime))
    const ends = [...this.#nodes.valuesOf(key)].filter(([, value]) => value >= epoch)
    return ends.every(([node]) => unconfirmed.has(node) && (times.get(node) || Infinity) < wallMs)
  }

  /** The tables with the end are complete, so they also name its user. */
  isComplete(claim: string, epoch: number): boolean {
    const ends = [...this.#nodes.valuesOf(keyOf(claim, epoch))]
    return ends.every(([node, value]) => value < epoch || this.#nodes.hasTable(node))
  }

  /** Has any node announced the end? */
  has(claim: string, epoch: number): boolean {
    if (epoch === 0) return false
    const key = keyOf(claim, epoch)
    if ((this.#rows.get(key) ?? 0) >= epoch) return true
    return this.#nodes.valuesOf(key).some(([, value]) => value >= epoch)
  }

  /** Withdraws announcements that no node needs any more. */
  tick(): void {
    const nodes = this.#nodes
    if (this.#rows.size === 0 || !nodes.all().every((node) => nodes.isCurrent(node))) return
    if (this.#unchecked.length === 0)
      this.#unchecked = [...this.#rows.keys()].filter((key) => !key.endsWith(byUser) && !key.endsWith(atTime))
    for (const key of this.#unchecked.splice(-rowsPerTick)) {
      const claim = endedClaimKey(key)
      const epochs = Array.from(nodes.valuesOf(claim), ([, value]) => claimedEpoch(value))
      if (epochs.some((epoch) => epoch > 0 && epoch <= this.#rows.get(key)! && keyOf(claim, epoch) === key)) continue
      this.#set(key, 0)
      this.#set(key + byUser, 0)
      this.#set(key + atTime, 0)
    }
  }

  #set(key: string, value: number): void {
    if (value > 0) this.#rows.set(key, value)
    else if (this.#rows.has(key)) this.#rows.delete(key)
    this.#own.set(key, value)
  }
}

function valueOf(user = ''): number {
  return 1 + (fnv(user) >>> 0)
}

function keyOf(claim: string, epoch: number): string {
  return endedKey(keyName(claim), creationIdOf(epoch))
}

/** The claim key of the session whose end a key announces. */
export function endedClaimKey(key: string): string {
  return claimKey(keyName(key).split('/')[0]!)
}
