import type { Clock } from '../../../base/host.ts'
import type { Rule } from '../rules/rules.ts'
import type { SqlAffiliation, SqlUser } from './sql-rows.ts'

/** What the database has answered for a log-in that has succeeded. */
export interface RecentLogIn {
  /** Only for a log-in with a password. */
  readonly user?: SqlUser
  /** Only for a log-in without a password, whose name has a row. */
  readonly affiliation?: SqlAffiliation
  readonly rules?: readonly Rule[] | undefined
}

interface Entry extends RecentLogIn {
  readonly bytes: number
  readonly untilMs: number
}

export const recentMs = 24 * 3_600_000

/** The log-ins of the last day, for an outage of the database. At the limit, the oldest ones are forgotten. */
export class RecentLogIns {
  maxBytes: number
  readonly #clock: Pick<Clock, 'now'>
  /** The oldest first. */
  readonly #entries = new Map<string, Entry>()
  #bytes = 0

  constructor(clock: Pick<Clock, 'now'>, maxBytes: number) {
    this.#clock = clock
    this.maxBytes = maxBytes
  }

  get size(): number {
    return this.#entries.size
  }

  get(key: string): RecentLogIn | undefined {
    const entry = this.#entries.get(key)
    return entry && this.#clock.now() < entry.untilMs ? entry : undefined
  }

  set(key: string, logIn: RecentLogIn): void {
    this.delete(key)
    const bytes = bytesOf(key, logIn)
    this.#entries.set(key, { ...logIn, bytes, untilMs: this.#clock.now() + recentMs })
    this.#bytes += bytes
    if (this.#bytes <= this.maxBytes) return
    // Several at once, because finding the first entry of a map takes longer with each deleted one.
    for (const oldest of this.#entries.keys()) {
      this.delete(oldest)
      if (this.#bytes <= 0.99 * this.maxBytes) break
    }
  }

  delete(key: string): void {
    this.#bytes -= this.#entries.get(key)?.bytes ?? 0
    this.#entries.delete(key)
  }
}

/** An estimate. */
function bytesOf(key: string, { user, affiliation, rules = [] }: RecentLogIn): number {
  const { groups = [], tenant = '' } = user ?? affiliation ?? {}
  const texts = [key, user?.password.text ?? '', tenant, ...groups, ...rules.flatMap(({ topics }) => topics)]
  return texts.reduce((sum, text) => sum + 32 + 2 * text.length, 256 + 512 * rules.length)
}
