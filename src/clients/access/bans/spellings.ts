import { addCount } from '../../../base/util/add-count.ts'

/**
 * The same text for the names that databases commonly compare as equal: those that differ in case, accents or invisible
 * characters, and spellings of one number or UUID. It only selects the names about which the database is asked.
 */
function folded(name: string): string {
  const plain = name.normalize('NFKD').toUpperCase().toLowerCase()
  return plain.replace(/[\p{M}\p{Cf}\s{}-]/gu, '').replace(/^\+?0*(?=\d)/, '')
}

/** Finds the other spellings of a name among the user names of bans. */
export class Spellings {
  /** How many bans have each name, by its folded form. */
  readonly #counts = new Map<string, Map<string, number>>()

  count(name: string, change: 1 | -1): void {
    const key = folded(name)
    const names = this.#counts.get(key) ?? new Map<string, number>()
    addCount(names, name, change)
    if (names.size === 0) this.#counts.delete(key)
    else this.#counts.set(key, names)
  }

  othersOf(name: string): string[] {
    if (this.#counts.size === 0) return []
    return [...(this.#counts.get(folded(name))?.keys() ?? [])].filter((other) => other !== name)
  }
}
