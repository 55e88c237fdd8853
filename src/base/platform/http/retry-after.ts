import type { IncomingHttpHeaders } from 'node:http'

/** A longer wait is shortened, so that one wrong answer does not stop a sender for days. */
const maxMs = 600_000

/** The wait that `Retry-After` asks for, in seconds or as a date (RFC 9110, 10.2.3). Undefined: none, or not in the future. */
export function retryAfterMs(headers: IncomingHttpHeaders): number | undefined {
  const { 'retry-after': text = '', date = '' } = headers
  // A date is compared with the clock of the server, which may differ from ours.
  const ms = /^\d+(\.\d+)?$/.test(text) ? Number(text) * 1000 : timeOf(text) - (timeOf(date) || Date.now())
  return ms > 0 ? Math.min(ms, maxMs) : undefined
}

/** HTTP dates begin with the day of the week. The form of asctime has no zone, and is in GMT too. */
function timeOf(text: string): number {
  return /^[a-z]{3}/i.test(text) ? Date.parse(text.endsWith('GMT') ? text : `${text} GMT`) : NaN
}
