// Dead letters by owner, and within an owner by holder: the client, queue, consumer group or output that has lost them.
//
//   owner ann ─ holder "lamp-7"      letters 3 ─ 8 ─ 9 ─ 12     rank 2
//             ─ holder "$queue/jobs" letters 5                  rank 0
//
// A holder's rank is the binary logarithm of what it uses, so a large holder is found without visiting the others.

export type LetterMeasure = 'messages' | 'bytes'
const measures: readonly LetterMeasure[] = ['messages', 'bytes']

/** What one letter uses of the limits. */
export interface LetterCharge {
  readonly owner: string
  readonly holder: string
  readonly bytes: number
}

type LetterUse = Record<LetterMeasure, number>

interface Owner extends LetterUse {
  readonly name: string
  readonly holders: Map<string, Holder>
  /** The holders by rank. Undefined until they compete for space. */
  ranks: Record<LetterMeasure, (Set<Holder> | undefined)[]> | undefined
}

interface Holder extends LetterUse {
  readonly name: string
  readonly owner: Owner
  oldest: Link | undefined
  newest: Link | undefined
}

interface Link {
  readonly seq: number
  readonly holder: Holder
  older: Link | undefined
  newer: Link | undefined
}

/** The numbers of dead letters, in one linked list for each holder. */
export class LetterHolders {
  /** In the order of their addition. */
  readonly #links = new Map<number, Link>()
  readonly #owners = new Map<string, Owner>()

  get oldest(): number | undefined {
    return this.#links.keys().next().value
  }

  has(seq: number): boolean {
    return this.#links.has(seq)
  }

  useOf(owner: string, measure: LetterMeasure): number {
    return this.#owners.get(owner)?.[measure] ?? 0
  }

  add(seq: number, charge: LetterCharge): void {
    const holder = this.#holderOf(charge)
    const link: Link = { seq, holder, older: holder.newest, newer: undefined }
    if (holder.newest) holder.newest.newer = link
    else holder.oldest = link
    holder.newest = link
    this.#links.set(seq, link)
    change(holder, 'messages', 1)
    change(holder, 'bytes', charge.bytes)
  }

  /** @returns its owner; undefined: the letter is not here */
  delete(seq: number, bytes: number): string | undefined {
    const link = this.#links.get(seq)
    if (link === undefined) return undefined
    const { holder, older, newer } = link
    const { owner } = holder
    this.#links.delete(seq)
    if (older) older.newer = newer
    else holder.oldest = newer
    if (newer) newer.older = older
    else holder.newest = older
    change(holder, 'messages', -1)
    change(holder, 'bytes', -bytes)
    if (holder.messages === 0) owner.holders.delete(holder.name)
    if (owner.messages === 0) this.#owners.delete(owner.name)
    return owner.name
  }

  /**
   * The letter that an owner gives up for a new one: the oldest of the new letter's holder, unless another holder has a higher rank.
   * @returns undefined if the owner has no letter
   */
  replaceable(ownerName: string, measure: LetterMeasure, holderName?: string): number | undefined {
    const owner = this.#owners.get(ownerName)
    if (owner === undefined) return undefined
    if (owner.holders.size === 1) return owner.holders.values().next().value!.oldest!.seq
    const largest = (owner.ranks ??= ranksOf(owner))[measure].findLast((rank) => rank !== undefined && rank.size > 0)!
    const own = holderName === undefined ? undefined : owner.holders.get(holderName)
    return (own && largest.has(own) ? own : largest.values().next().value!).oldest!.seq
  }

  #holderOf({ owner: ownerName, holder: name }: LetterCharge): Holder {
    let owner = this.#owners.get(ownerName)
    if (owner === undefined) {
      owner = { name: ownerName, holders: new Map(), ranks: undefined, messages: 0, bytes: 0 }
      this.#owners.set(ownerName, owner)
    }
    let holder = owner.holders.get(name)
    if (holder === undefined) {
      holder = { name, owner, oldest: undefined, newest: undefined, messages: 0, bytes: 0 }
      owner.holders.set(name, holder)
    }
    return holder
  }
}

function rankOf(amount: number): number {
  return amount === 0 ? -1 : Math.floor(Math.log2(amount))
}

function ranksOf({ holders }: Owner): NonNullable<Owner['ranks']> {
  const ranks: Owner['ranks'] = { messages: [], bytes: [] }
  for (const holder of holders.values())
    for (const measure of measures) (ranks[measure][rankOf(holder[measure])] ??= new Set()).add(holder)
  return ranks
}

function change(holder: Holder, measure: LetterMeasure, amount: number): void {
  const { owner } = holder
  const before = rankOf(holder[measure])
  owner[measure] += amount
  const after = rankOf((holder[measure] += amount))
  const ranks = owner.ranks?.[measure]
  if (ranks === undefined || before === after) return
  if (before >= 0) ranks[before]!.delete(holder)
  if (after >= 0) (ranks[after] ??= new Set()).add(holder)
}
