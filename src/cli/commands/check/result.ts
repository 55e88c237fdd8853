import { CliError, type Io } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'

/** A measured value with its thresholds. */
export interface CheckMeasurement {
  /** For people: `12.4 GiB are free`. */
  readonly text: string
  /** Name, value and unit of the performance data. */
  readonly name: string
  readonly value: number
  readonly unit: '' | 's' | 'B' | 'd'
  /** Fixed state, whatever the thresholds are. */
  readonly state?: CheckState
  /** Further lines of the output. */
  readonly details?: readonly string[]
}

export interface Thresholds {
  readonly warning: number
  readonly critical: number
  /** Small values are bad, as for free space. */
  readonly low: boolean
}

// Exit codes of Nagios plugins.
const exits = { ok: 0, warning: 1, critical: 2, unknown: 3 } as const
export type CheckState = keyof typeof exits

export function stateOf({ value, state }: CheckMeasurement, thresholds: Thresholds | undefined): CheckState {
  if (state !== undefined || thresholds === undefined) return state ?? 'ok'
  const { warning, critical, low } = thresholds
  const isBeyond = (limit: number): boolean => (low ? value < limit : value >= limit)
  return isBeyond(critical) ? 'critical' : isBeyond(warning) ? 'warning' : 'ok'
}

/** `free=13314398617B;2147483648:;524288000:`; a colon behind a threshold means that smaller values are bad. */
export function performanceData({ name, value, unit }: CheckMeasurement, thresholds: Thresholds | undefined): string {
  // `d` is no unit of Nagios.
  const data = `${name}=${Number(value.toFixed(6))}${unit === 'd' ? '' : unit}`
  if (thresholds === undefined) return data
  const { warning, critical, low } = thresholds
  const range = (limit: number): string => `${limit}${low ? ':' : ''}`
  return `${data};${range(warning)};${range(critical)}`
}

/** Prints the lines of a check, and sets the exit code. */
export function printResult(
  io: Io,
  check: string,
  state: CheckState,
  text: string,
  data = '',
  details: readonly string[] = [],
): void {
  const tail = data === '' ? '' : ` | ${data}`
  // A bar would begin the performance data.
  const plain = (line: string): string => escapeControls(line).replaceAll('|', '/')
  const first = `GODWIT ${check.toUpperCase()} ${state.toUpperCase()} - ${plain(text)}${tail}`
  io.stdout.write(`${[first, ...details.map(plain)].join('\n')}\n`)
  if (state !== 'ok') throw new CliError(exits[state], '')
}
