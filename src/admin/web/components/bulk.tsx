import type { VNode } from 'preact'
import { parseDuration } from '../../api/units.ts'
import { Action } from './action.tsx'
import type { Parent } from './display.tsx'
import type { Values } from './form.tsx'

interface Changed {
  /** Such as "3 messages". */
  readonly items: string
  /** Why some of the selected items were not changed. */
  readonly problem?: string
  readonly unreachable?: readonly string[]
}

interface BulkProps extends Parent {
  readonly label: string
  /** Completes "3 messages would be …". */
  readonly done: string
  readonly question: string
  /** Default: true. */
  readonly danger?: boolean
  readonly change: (values: Values, dryRun: boolean) => Promise<Changed>
}

/** An action on all items that match its fields. It counts them first. */
export function Bulk({ done, change, ...action }: BulkProps): VNode {
  const run = async (values: Values, dryRun: boolean): Promise<string> => {
    const { items, problem, unreachable = [] } = await change(values, dryRun)
    const text = dryRun ? `${items} would be ${done}.` : `${items} ${done}.`
    if (unreachable.length > 0) throw new Error(`${text} No response from node ${unreachable.join(', ')}.`)
    if (problem !== undefined) throw new Error(`${text} ${problem}`)
    return text
  }
  return <Action danger {...action} preview={(values) => run(values, true)} run={(values) => run(values, false)} />
}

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
