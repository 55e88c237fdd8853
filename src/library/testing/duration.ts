/** Milliseconds, or a number with a unit: `500ms`, `30s`, `5m`, `2h`, `7d`. */
export type Duration = number | `${number}${keyof typeof unitMs}`

const unitMs = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** @param name of the parameter, for the error */
export function millisecondsOf(duration: Duration, name: string): number {
  const [, count, unit] = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(String(duration)) ?? []
  const ms = typeof duration === 'number' ? duration : Number(count) * unitMs[unit as keyof typeof unitMs]
  if (ms >= 0 && ms < Infinity) return ms
  throw new TypeError(
    `${name}: must be milliseconds or a string such as "30s", "5m" or "2h", not ${JSON.stringify(duration)}`,
  )
}
