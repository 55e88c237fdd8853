// A series is a set of items that probably come from one program: the queues whose names differ only
// in an id, or all that the connections with one client id and address have. Like a session, it has a share of its owner's share.
import { ownText } from '../message/own-text.ts'

const maxNameChars = 64
/** A short word such as `v1`, `eu1` or `k8s` is not an id if further words follow it. */
const fixedWord = /\b[a-z]{1,2}\d[a-z]?(?=[.-])/g
/** A long id in mixed case can contain `-` and `_`, and may lack a digit. So only the first word before it is certainly fixed. */
const base64Id = /(?<![\w-])([a-z]+[-_])?(?=[\w-]*[a-z])(?=[\w-]*[A-Z][A-Z\d_-])[\w-]{16,}$/

/**
 * The series of an item that outlives its client, such as `the queues "reply-*"` for `reply-4711`. The name is all that stays
 * the same when a program leaves one item behind at each start.
 */
export function namedSeries(kind: 'queues' | 'streams' | 'exchanges' | 'consumer groups', name: string): string {
  const start = name.slice(0, maxNameChars)
  const pattern = patternOf(start) ?? start
  return pattern === '*' ? `the ${kind} that are named by an id` : `the ${kind} ${JSON.stringify(pattern)}`
}

/** The series of an MQTT session. Undefined: its client id has no counted or random part. */
export function sessionSeries(clientId: string): string | undefined {
  const pattern = patternOf(clientId.slice(0, maxNameChars))
  return pattern === undefined ? undefined : `the clients ${JSON.stringify(pattern)}`
}

/** A name with `*` in place of its id. Undefined: it has no id. */
function patternOf(name: string): string | undefined {
  if (!base64Id.test(name)) return digitPatternOf(name)
  const pattern = name.replace(base64Id, '$1*')
  return digitPatternOf(pattern) ?? pattern
}

function digitPatternOf(name: string): string | undefined {
  const digitAt = name.replace(fixedWord, (word) => 'x'.repeat(word.length)).search(/\d/)
  if (digitAt < 0) return undefined
  const beforeDigit = name.slice(0, digitAt)
  // The id is the first word with a digit. In the first word of the name, only letters of a hexadecimal number belong to it.
  const prefix = beforeDigit.replace(/[a-z]*$/i, '') || beforeDigit.replace(/[a-f]*$/i, '')
  // Celery begins the names of its result queues and of its control queues with an id.
  return prefix === '' ? `*${/\.[a-z]+(?=\.)/.exec(name)?.[0].concat('.*') ?? ''}` : `${prefix}*`
}

/** The series of items that end with a connection whose client id need not be unique. */
export function clientSeries(clientId: string, host: string): string {
  const start = clientId.slice(0, maxNameChars)
  return `the clients ${JSON.stringify(patternOf(start) ?? start)} at ${host}`
}

/** What each series uses of one quota. */
export class SeriesUses {
  readonly #byOwner = new Map<string, Map<string, number>>()

  of(owner: string, series: string | undefined): number {
    return (series === undefined ? undefined : this.#byOwner.get(owner)?.get(series)) ?? 0
  }

  add(owner: string, series: string, amount: number): void {
    if (amount === 0) return
    const uses = this.#byOwner.get(owner) ?? new Map<string, number>()
    const before = uses.get(series)
    if (before === undefined) this.#byOwner.set(owner, uses.set(ownText(series), amount))
    else if (before + amount !== 0) uses.set(series, before + amount)
    else if (uses.size > 1) uses.delete(series)
    else this.#byOwner.delete(owner)
  }

  visit(visitor: (series: string, amount: number) => void): void {
    for (const uses of this.#byOwner.values()) for (const [series, amount] of uses) visitor(series, amount)
  }

  /** Visits all series, or those of one owner. */
  largest(owner?: string): { readonly series: string; readonly amount: number } {
    let largest = { series: '', amount: 0 }
    for (const uses of owner === undefined ? this.#byOwner.values() : [this.#byOwner.get(owner) ?? []])
      for (const [series, amount] of uses) if (amount > largest.amount) largest = { series, amount }
    return largest
  }
}
