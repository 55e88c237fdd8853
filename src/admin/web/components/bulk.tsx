import { parseDuration } from '../../api/units.ts'

interface Incomplete {
  /** Why some of the selected items were not changed. */
  readonly problem?: string | undefined
  readonly unreachable?: readonly string[] | undefined
}

/** The outcome of an action on many items. @throws Error if it has not reached all of them */
export function bulkOutcome(text: string, { problem, unreachable = [] }: Incomplete): string {
  if (unreachable.length > 0) throw new Error(`${text} No response from node ${unreachable.join(', ')}.`)
  if (problem !== undefined) throw new Error(`${text} ${problem}`)
  return text
}

/** @throws Error that names the field */
export function secondsOf(label: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const seconds = parseDuration(text.trim())
  if (Number.isNaN(seconds)) throw new Error(`${label}: enter a time like 90s, 10m, 1h or 7d.`)
  return seconds
}

/** The admin API needs `all` when there is no filter. */
export function selection<Filters extends object>(filters: Filters): Filters & { all: boolean } {
  return { ...filters, all: Object.values(filters).every((value) => value === undefined) }
}
