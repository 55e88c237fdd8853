import { parseMilliseconds } from '../../admin/api/units.ts'

/** Milliseconds, or a number with a unit: `500ms`, `30s`, `5m`, `2h`, `7d`. */
export type Duration = number | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`

/** @param name of the parameter, for the error */
export function millisecondsOf(duration: Duration, name: string): number {
  const ms = typeof duration === 'number' ? duration : parseMilliseconds(duration)
  if (ms >= 0 && ms < Infinity) return ms
  throw new TypeError(
    `${name}: must be milliseconds or a string such as "30s", "5m" or "2h", not ${JSON.stringify(duration)}`,
  )
}
