import { clientIdOf } from '../../sessions/client-key.ts'
import { type HolderKind, nameOfHolder } from '../../base/quotas/holder-uses.ts'
import type { Quota } from '../../base/quotas/quotas.ts'
import type { Steps } from '../../base/util/steps.ts'
import { shortened } from './alarm.ts'

/** With more clients than twice this number, patterns are found in a sample. */
const sampleSize = 1000
/** A client or a pattern with less of the use is not its cause. */
const minPart = 1 / 5
/** A pattern gets another character if that keeps so much of its use. */
const keptPart = 2 / 3
const maxPatternChars = 64

interface ClientUse {
  readonly id: string
  readonly amount: number
}

/** The names of one kind that use a quota. */
class Uses {
  sum = 0
  #largest: ClientUse = { id: '', amount: 0 }
  #sample: ClientUse[] = []
  #stride = 1
  #count = 0

  constructor(readonly kind: HolderKind) {}

  add(id: string, amount: number): void {
    if (amount === 0) return
    this.sum += amount
    if (amount > this.#largest.amount) this.#largest = { id, amount }
    if (this.#count++ % this.#stride !== 0) return
    if (this.#sample.push({ id, amount }) < 2 * sampleSize) return
    this.#sample = this.#sample.filter((_, at) => at % 2 === 0)
    this.#stride *= 2
  }

  text(used: number): string | undefined {
    if (this.sum === 0) return undefined
    const { kind } = this
    const pattern = largestPattern(this.#sample)
    const [ofOne, ofPattern] = [this.#largest.amount / used, (pattern.part * this.sum) / used]
    if (ofOne >= minPart && 2 * ofOne >= ofPattern)
      return `${kind} ${JSON.stringify(shortened(this.#largest.id))} accounts for ${percent(ofOne)}`
    if (ofPattern < minPart) return undefined
    return `the ${kind}s ${JSON.stringify(`${pattern.prefix}*`)} account for ${percent(ofPattern)}`
  }
}

/**
 * Names the client, queue or group that uses most of a quota, or the common beginning of the names of many that do so together.
 * It visits all of them.
 * @returns for example `client "pump-7" accounts for 90% of the use`; undefined: the use is spread evenly
 */
export function* largestClients(quota: Pick<Quota, 'used' | 'visitClients' | 'holders'>): Steps<string | undefined> {
  const clients = new Uses('client')
  const byKind = new Map([[clients.kind, clients]])
  let unnamed = { holder: '', amount: 0 }
  yield* quota.visitClients((key, amount) => clients.add(clientIdOf(key), amount))
  yield* quota.holders.visit((holder, amount) => {
    const named = nameOfHolder(holder)
    if (named === undefined) {
      if (amount > unnamed.amount) unnamed = { holder, amount }
      return
    }
    const uses = byKind.getOrInsertComputed(named.kind, () => new Uses(named.kind))
    uses.add(named.name, amount)
  })
  const largest = [...byKind.values()].reduce((a, b) => (b.sum > a.sum ? b : a))
  const part = unnamed.amount / quota.used
  if (unnamed.amount > largest.sum && part >= minPart) return `${unnamed.holder} account for ${percent(part)}`
  return largest.text(quota.used)
}

function percent(part: number): string {
  return `${Math.min(100, Math.round(100 * part))}% of the usage`
}

/** Ids differ in a random or counted end, so the prefix grows until the ids with the most use no longer agree. */
function largestPattern(sample: readonly ClientUse[]): { prefix: string; part: number } {
  let [prefix, matching] = ['', sample]
  while (prefix.length < maxPatternChars) {
    const longer = largestContinuation(prefix, matching)
    const kept = matching.filter(({ id }) => id.startsWith(longer))
    if (longer === prefix || (prefix !== '' && sumOf(kept) < keptPart * sumOf(matching))) break
    ;[prefix, matching] = [longer, kept]
  }
  return { prefix, part: prefix === '' ? 0 : sumOf(matching) / sumOf(sample) }
}

/** The prefix with the next character that has the most use; unchanged if no id is longer. */
function largestContinuation(prefix: string, matching: readonly ClientUse[]): string {
  const sums = new Map<number, number>()
  let best: number | undefined
  for (const { id, amount } of matching) {
    const code = id.codePointAt(prefix.length)
    if (code === undefined) continue
    sums.set(code, (sums.get(code) ?? 0) + amount)
    if (best === undefined || sums.get(code)! > sums.get(best)!) best = code
  }
  return best === undefined ? prefix : prefix + String.fromCodePoint(best)
}

function sumOf(uses: readonly ClientUse[]): number {
  return uses.reduce((sum, { amount }) => sum + amount, 0)
}
