import { clientIdOf } from '../../sessions/client-key.ts'
import type { Quota } from '../../store/quotas.ts'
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

/**
 * Names the client or series that uses most of a quota, or the common beginning of the ids of many that do so together. It visits all clients.
 * @returns for example `client "pump-7" accounts for 90% of the use`; undefined: the use is spread evenly
 */
export function largestClients({
  used,
  visitClients,
  series,
}: Pick<Quota, 'used' | 'visitClients' | 'series'>): string | undefined {
  const largest = { key: '', amount: 0 }
  let sample: ClientUse[] = []
  let [stride, count, sum] = [1, 0, 0]
  visitClients((key, amount) => {
    if (amount === 0) return
    sum += amount
    if (amount > largest.amount) Object.assign(largest, { key, amount })
    if (count++ % stride !== 0) return
    if (sample.push({ id: clientIdOf(key), amount }) < 2 * sampleSize) return
    sample = sample.filter((_, at) => at % 2 === 0)
    stride *= 2
  })
  const top = series.largest()
  if (top.amount > sum && top.amount / used >= minPart) return `${top.series} account for ${percent(top.amount / used)}`
  if (sum === 0) return undefined
  const pattern = largestPattern(sample)
  const [ofClient, ofPattern] = [largest.amount / used, (pattern.part * sum) / used]
  if (ofClient >= minPart && 2 * ofClient >= ofPattern)
    return `client ${JSON.stringify(shortened(clientIdOf(largest.key)))} accounts for ${percent(ofClient)}`
  if (ofPattern < minPart) return undefined
  return `the clients ${JSON.stringify(`${pattern.prefix}*`)} account for ${percent(ofPattern)}`
}

function percent(part: number): string {
  return `${Math.min(100, Math.round(100 * part))}% of the use`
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
