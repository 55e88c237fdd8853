import { CliError, type Io } from '../io.ts'
import { escapeControls } from '../terminal.ts'

/** A measured value with its thresholds. */
export interface CheckMeasurement {
  /** For people: `12.4 GiB are free`. */
  readonly text: string
  /** Name, value and unit of the performance data. */
  readonly name: string
  readonly value: number
  readonly unit: '' | 's' | 'B' | 'd'
  /** Fixed state, whatever the thresholds are. */
  readonly state?: 'critical'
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

export function stateOf({ value, state }: CheckMeasurement, { warning, critical, low }: Thresholds): CheckState {
  const isBeyond = (limit: number): boolean => (low ? value < limit : value >= limit)
  return state ?? (isBeyond(critical) ? 'critical' : isBeyond(warning) ? 'warning' : 'ok')
}

/** `free=13314398617B;2147483648:;524288000:`; a colon behind a threshold means that smaller values are bad. */
export function performanceData(
  { name, value, unit }: CheckMeasurement,
  { warning, critical, low }: Thresholds,
): string {
  const range = (limit: number): string => `${limit}${low ? ':' : ''}`
  // `d` is no unit of Nagios.
  return `${name}=${Number(value.toFixed(6))}${unit === 'd' ? '' : unit};${range(warning)};${range(critical)}`
}

/** Prints the line of a check, and sets the exit code. */
export function printResult(io: Io, check: string, state: CheckState, text: string, data = ''): void {
  const tail = data === '' ? '' : ` | ${data}`
  // A bar would begin the performance data.
  io.stdout.write(
    `GODWIT ${check.toUpperCase()} ${state.toUpperCase()} - ${escapeControls(text).replaceAll('|', '/')}${tail}\n`,
  )
  if (state !== 'ok') throw new CliError(exits[state], '')
}
