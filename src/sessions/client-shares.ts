import { type Quota, sessionShareOf } from '../store/quotas.ts'
import { SeriesUses } from '../store/series.ts'
import { seriesOf } from './client-key.ts'

/** Divides each owner's share of a quota by series and by client, for items that outlive the session of their client. */
export class ClientShares {
  readonly #quota: Quota
  readonly #clients = new SeriesUses()

  constructor(quota: Quota) {
    this.#quota = quota
    quota.visitClients = (visit) => this.#clients.visit(visit)
  }

  /** See `Quota.refuse`. @param client a session key; undefined: the item is not that of a client */
  refuse(owner: string, client: string | undefined, amount: number): string | undefined {
    return this.#quota.refuse(owner, amount, this.#clients.of(owner, client), client && seriesOf(client))
  }

  /** Whether a client has more than its share of a further limit, which applies to its owner alone. */
  exceeds(owner: string, client: string, limit: number): boolean {
    const [used, own] = [this.#quota.of(owner), this.#clients.of(owner, client)]
    const ofSeries = this.#quota.series.of(owner, seriesOf(client))
    if (ofSeries === 0) return own > sessionShareOf(limit, used, own)
    return own > sessionShareOf(sessionShareOf(limit, used, ofSeries), ofSeries, own)
  }

  take(owner: string, client: string | undefined, amount: number): void {
    this.#quota.take(owner, amount, client && seriesOf(client))
    if (client !== undefined) this.#clients.add(owner, client, amount)
  }

  release(owner: string, client: string | undefined, amount: number): void {
    this.#quota.release(owner, amount, client && seriesOf(client))
    if (client !== undefined) this.#clients.add(owner, client, -amount)
  }
}
