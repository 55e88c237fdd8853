/** The end of the year 9999, which is the last time in CEL. As milliseconds, it is in 1978. */
export const maxSeconds = 253_402_300_799

/** A number that is too large for seconds is taken as milliseconds, microseconds or nanoseconds. */
export function unixMs(time: number | bigint): number {
  const number = Number(time)
  if (number <= maxSeconds) return Math.round(number * 1000)
  const perMs = number <= maxSeconds * 1e3 ? 1 : number <= maxSeconds * 1e6 ? 1e3 : 1e6
  return typeof time === 'bigint' ? Number(time / BigInt(perMs)) : Math.trunc(number / perMs)
}
