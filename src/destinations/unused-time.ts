/** With `limits.unusedSeconds` at its default, a restart forgets less than half a day. */
const steps = 64

/**
 * The part of the time without a reader that is stored, so that it adds up across restarts. Downtime does not count.
 * @returns undefined until the first step has passed
 */
export function storedUnusedMs(unusedMs: number, limitSeconds: number): number | undefined {
  const stepMs = Math.max(1000, Math.floor((limitSeconds * 1000) / steps))
  // A restored time must give the same step again, despite the rounding errors of the clock.
  const passed = Math.floor(Math.round(unusedMs) / stepMs)
  return limitSeconds > 0 && passed > 0 ? passed * stepMs : undefined
}
