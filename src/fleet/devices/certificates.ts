import { overdueAheadMs } from '../../base/platform/tls/overdue.ts'
import { dayMs } from '../../base/util/units.ts'
import type { Validity } from '../../clients/connections/certificate-facts.ts'

// When the certificate of a device counts for the alarm. The broker sees a renewal only at the next connect.

/** Up to this lifetime, devices renew by themselves. It has room for 90 days with an earlier start. */
const shortLifetimeMs = 100 * dayMs
/** A device that has not returned this long after the end of its certificate is taken as retired. */
const retiredAfterMs = 7 * dayMs

/** The time in which a certificate counts as expiring, unless its device connects or disconnects. */
export interface ExpiryNotice {
  readonly fromMs: number
  readonly untilMs: number
}

/**
 * A long certificate counts from a fixed time before its end. A short one may have been renewed since the last connect. So it counts
 * only if the device has presented it when the renewal was overdue, or if it has ended and the device does not return.
 * @param absence undefined: the device is connected. `lateMs` is the time by which it should have returned
 */
export function expiryNoticeOf(
  { fromMs, expiresMs }: Validity,
  connectMs: number,
  absence: { readonly sinceMs: number; readonly lateMs: number } | undefined,
): ExpiryNotice | undefined {
  const lifetimeMs = expiresMs - fromMs
  const overdueMs = expiresMs - overdueAheadMs(lifetimeMs, 'leaf')
  const isOverdue = lifetimeMs > shortLifetimeMs || connectMs >= overdueMs
  if (absence === undefined) return isOverdue ? { fromMs: overdueMs, untilMs: Infinity } : undefined
  if (isOverdue) return { fromMs: overdueMs, untilMs: Math.max(expiresMs, absence.sinceMs) + retiredAfterMs }
  const lostMs = Math.max(expiresMs, absence.lateMs)
  return { fromMs: lostMs, untilMs: lostMs + retiredAfterMs }
}

export function isExpiring(notice: ExpiryNotice | undefined, nowMs: number): boolean {
  return notice !== undefined && notice.fromMs <= nowMs && nowMs < notice.untilMs
}

/** The next time at which `isExpiring` changes. */
export function noticeChangeOf(notice: ExpiryNotice | undefined, nowMs: number): number {
  if (notice === undefined || nowMs >= notice.untilMs) return Infinity
  return nowMs < notice.fromMs ? notice.fromMs : notice.untilMs
}
