import type { Table } from '../../store/tables/table.ts'
import { claimKey, endedKey, keyName } from '../gossip/keys.ts'
import type { KnownNodes } from '../known-nodes.ts'
import { claimedEpoch } from './claims.ts'
import { birthOf } from './epochs.ts'

const rowsPerTick = 1000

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
  add(claim: string, epoch: number): void {
    const key = keyOf(claim, epoch)
    if ((this.#rows.get(key) ?? 0) >= epoch) return
    this.#rows.set(key, epoch)
    this.#own.set(key, epoch)
  }

  /** Has any node announced the end? */
  has(claim: string, epoch: number): boolean {
    if (epoch === 0) return false
    const key = keyOf(claim, epoch)
    if ((this.#rows.get(key) ?? 0) >= epoch) return true
    for (const [, value] of this.#nodes.valuesOf(key)) if (value >= epoch) return true
    return false
  }

  /** Withdraws announcements that no node needs any more. */
  tick(): void {
    const nodes = this.#nodes
    if (this.#rows.size === 0 || ![...nodes.all()].every((node) => nodes.isCurrent(node))) return
    if (this.#unchecked.length === 0) this.#unchecked = [...this.#rows.keys()]
    for (const key of this.#unchecked.splice(-rowsPerTick)) {
      const claim = endedClaimKey(key)
      const epochs = Array.from(nodes.valuesOf(claim), ([, value]) => claimedEpoch(value))
      if (epochs.some((epoch) => epoch > 0 && epoch <= this.#rows.get(key)! && keyOf(claim, epoch) === key)) continue
      this.#rows.delete(key)
      this.#own.set(key, 0)
    }
  }
}

function keyOf(claim: string, epoch: number): string {
  return endedKey(keyName(claim), birthOf(epoch))
}

/** The claim key of the session whose end a key announces. */
export function endedClaimKey(key: string): string {
  return claimKey(keyName(key).split('/')[0]!)
}
