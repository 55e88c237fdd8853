import { cleanReservePart, type Quota, type Quotas } from '../store/quotas.ts'

/**
 * The total of `limits.sessionBytes`, with a reserve for what ends with its connection: clean sessions and consumers. These count
 * in both, and need space in only one, so sessions that are offline cannot lock them out.
 */
export class SessionMemory {
  readonly total: Quota
  readonly #reserve: Quota

  constructor(quotas: Quotas, limits: { readonly sessionBytes: number }) {
    this.total = quotas.create('limits.sessionBytes', () => limits.sessionBytes)
    this.#reserve = quotas.unlisted('limits.sessionBytes', () => Math.floor(limits.sessionBytes * cleanReservePart))
  }

  /** See `Quota.refuse`. */
  refuse(owner: string, usesReserve: boolean, bytes: number, ofSession: number, series?: string): string | undefined {
    if (usesReserve && this.#reserve.refusal(owner, bytes, ofSession, series) === undefined) return undefined
    return this.total.refuse(owner, bytes, ofSession, series)
  }

  /** `refuse` for an MQTT session. Only the clean sessions of its series count as the cause, because the others may be abandoned. */
  refuseSession(
    owner: string,
    usesReserve: boolean,
    bytes: number,
    ofSession: number,
    series?: string,
  ): string | undefined {
    if (usesReserve && this.#reserve.refusal(owner, bytes, ofSession, series) === undefined) return undefined
    const ofCause = Math.max(ofSession, this.#reserve.series.of(owner, series))
    return this.total.refuse(owner, bytes, ofSession, series, ofCause)
  }

  /** @returns the text of `owner` that all its items share */
  take(owner: string, usesReserve: boolean, bytes: number, series?: string): string {
    if (usesReserve) this.#reserve.take(owner, bytes, series)
    return this.total.take(owner, bytes, series).owner
  }

  release(owner: string, usesReserve: boolean, bytes: number, series?: string): void {
    if (usesReserve) this.#reserve.release(owner, bytes, series)
    this.total.release(owner, bytes, series)
  }
}
