import { dayMs } from '../../util/units.ts'

/** As in `godwit check cert` and `godwit doctor`. */
const noticeMs = 21 * dayMs

/**
 * The last part of a short lifetime, in which an automatic renewal is overdue. ACME clients renew when a third or half is left. Caddy
 * renews its intermediate when a fifth is left, and the new one reaches the chain only with the next leaf. A revocation list is often
 * replaced only shortly before its end.
 */
const overdueParts = { leaf: 1 / 4, authority: 1 / 10, list: 1 / 10 } as const

/** How long before its end the renewal of a certificate or revocation list is overdue. */
export function overdueAheadMs(lifetimeMs: number, kind: keyof typeof overdueParts | 'self-signed'): number {
  // A self-signed certificate is replaced by hand, however short its lifetime is.
  return kind === 'self-signed' ? noticeMs : Math.min(noticeMs, lifetimeMs * overdueParts[kind])
}
