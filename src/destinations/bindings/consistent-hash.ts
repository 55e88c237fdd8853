// Weighted rendezvous hashing. The result depends only on the key, the names and the weights, so all nodes agree, and a new member
// takes keys from the others without moving any between them. A change of these formulas would move keys in an upgrade.
import { mix } from '../../base/util/hash.ts'
import { murmur2 } from '../partitions/murmur2.ts'

export class HashMember {
  readonly #name: string
  readonly #seed: number
  readonly #weight: number

  constructor(name: string, weight: number) {
    this.#name = name
    this.#seed = murmur2(Buffer.from(name))
    this.#weight = weight
  }

  /** The member that gets a key. Of several with one name, only the largest weight counts. */
  static select<T extends { readonly member: HashMember }>(key: string, candidates: Iterable<T>): T | undefined {
    const hash = murmur2(Buffer.from(key))
    let best: T | undefined
    let least = Infinity
    for (const candidate of candidates) {
      const { member } = candidate
      const distance = -Math.log(fraction(hash ^ member.#seed)) / member.#weight
      if (distance > least || (distance === least && member.#name > best!.member.#name)) continue
      best = candidate
      least = distance
    }
    return best
  }
}

/** Spreads 32 bits evenly between 0 and 1, which are both excluded. The constants are those of MurmurHash3. */
function fraction(bits: number): number {
  return (mix(bits) + 0.5) / 2 ** 32
}
