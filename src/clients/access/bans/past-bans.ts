import { type Ban, banIn, BanIndex, banKey, type BanTarget, storedBan, type StoredBan } from './bans.ts'
import type { Clock } from '../../../base/host.ts'
import type { Recovered } from '../../../store/port.ts'
import type { Collection, Collections } from '../../../coordination/collections/collections.ts'
import { banFactsOf, type LeftBy } from '../authorization/stored-publisher.ts'

const maxPastBans = 100_000

/**
 * When each target was last banned by an operator. That outlasts the ban, so that a node that has missed it still withdraws what was
 * left before. The start of a ban counts and not its end, because nodes can disagree about the end.
 */
export class PastBans {
  readonly stored: Collection<StoredBan>
  readonly #index = new BanIndex()
  readonly #clock: Clock
  #latestMs = 0
  /** What was stored before format 7 has no time, but is older than the last stop. */
  #undatedMs = Infinity

  constructor(collections: Collections, clock: Clock) {
    this.#clock = clock
    this.stored = collections.of('past-bans')
    for (const [key, ban] of this.stored.entries()) this.#changed(key, ban)
    this.stored.onChange((key, ban) => this.#changed(key, ban))
  }

  restore({ stoppedMs = Infinity }: Recovered): void {
    this.#undatedMs = stoppedMs + this.#clock.wall() - this.#clock.now()
  }

  get isEmpty(): boolean {
    return this.stored.size === 0
  }

  /** Records a ban that begins now. It counts as later than the last one, also if a clock is behind. */
  begin(ban: Ban): void {
    this.note({ ...ban, createdMs: Math.max(ban.createdMs, this.#lastMs(ban) + 1) })
  }

  /** Records a ban, unless that has happened already. */
  note(ban: Ban): void {
    const { client, user, address, tenant, fingerprint, createdMs } = ban
    if (ban.automatic || createdMs <= this.#lastMs(ban)) return
    this.stored.set(banKey(ban), storedBan({ client, user, address, tenant, fingerprint, reason: '', createdMs }))
  }

  /** The time for what a client leaves now: Unix time, but after each known ban of the client, whatever the clocks say. */
  leftMs(by: LeftBy): number {
    let leftMs = Math.floor(this.#clock.wall())
    if (leftMs > this.#latestMs) return leftMs
    for (let ban; (ban = this.since(banFactsOf(by), leftMs));) leftMs = ban.createdMs + 1
    return leftMs
  }

  /** A ban that has begun at or after `leftMs`. */
  since(facts: BanTarget, leftMs = this.#undatedMs): Ban | undefined {
    return leftMs > this.#latestMs ? undefined : this.#index.find(facts, 0, ({ createdMs }) => createdMs >= leftMs)
  }

  /** Forgets the oldest bans above the limit. Each node does that itself. */
  trim(): void {
    const { byKey } = this.#index
    if (byKey.size <= maxPastBans) return
    const keptMs = Float64Array.from(byKey.values(), ({ createdMs }) => createdMs).sort()[byKey.size - maxPastBans]!
    for (const [key, { createdMs }] of byKey) if (createdMs < keptMs) this.stored.forget(key)
  }

  #lastMs(target: BanTarget): number {
    return this.#index.byKey.get(banKey(target))?.createdMs ?? -Infinity
  }

  #changed(key: string, ban: StoredBan | undefined): void {
    this.#index.set(key, ban && banIn(ban))
    this.#latestMs = Math.max(this.#latestMs, ban?.createdMs ?? 0)
  }
}
