import { Exit } from '../io.ts'
import { jsonLines } from '../output.ts'
import { countText, table } from '../text.ts'
import type { BenchOutcome } from './bench.ts'

export interface ReportOptions {
  readonly json?: boolean
  readonly headers: boolean
}

/** Output for stdout: a line of JSON, a table for a terminal, or tab-separated values for a pipe. */
export function render(command: string, outcome: BenchOutcome, options: ReportOptions, terminal: boolean): string {
  const { figures, ok, ending } = outcome
  if (options.json) return jsonLines([{ bench: command, ok, ending, ...figures }])
  const rows = Object.entries(figures)
  if (!terminal) {
    const lines = rows.map(([name, value]) => `${name}\t${value}`)
    return [...(options.headers ? ['figure\tvalue'] : []), ...lines, ''].join('\n')
  }
  const cells = rows.map(([name, value]) => [name, typeof value === 'number' ? countText(value) : value])
  return table(cells, new Set([1]))
}

/** A run fails when a client or message was lost or refused. */
export function exitOf(outcome: BenchOutcome): Exit {
  return outcome.ending === 'timeout' ? Exit.timeout : outcome.ok ? Exit.ok : Exit.failure
}
