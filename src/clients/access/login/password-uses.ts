import type { Collection, Collections } from '../../../coordination/collections/collections.ts'
import type { Clock } from '../../../base/host.ts'
import { itemsPerStep, type Steps } from '../../../base/util/steps.ts'

/** The last use of a user's password that the device registry cannot show. */
interface PasswordUse {
  /** The Unix day. */
  readonly day: number
  /** The client ID. Empty: several clients have used it, or one that cannot be recognized again. */
  readonly client: string
}

/** The other rows of the table belong to `OldPasswords`. No user name has a control character. */
const mark = '\0'
const dayMs = 86_400_000
const keptDays = 7

export function isPasswordUse(key: string): boolean {
  return key.startsWith(mark)
}

/** Remembers for a week that a client still needs a password. A user's row is written at most twice a day. */
export class PasswordUses {
  readonly #rows: Collection<PasswordUse>
  readonly #clock: Pick<Clock, 'wall'>

  constructor(collections: Collections, clock: Pick<Clock, 'wall'>) {
    this.#rows = collections.of('used-passwords')
    this.#clock = clock
  }

  /** @returns `PasswordUse.client`; undefined: there was no such use in the last week */
  clientOf(user: string): string | undefined {
    return this.#recent(mark + user)?.client
  }

  note(user: string, clientId: string): void {
    const known = this.#recent(mark + user)
    const use = { day: this.#today(), client: (known?.client ?? clientId) === clientId ? clientId : '' }
    if (known?.client !== use.client || known.day < use.day) this.#rows.set(mark + user, use)
  }

  /** Each node does so itself. */
  *forgetExpired(): Steps<void> {
    let steps = 0
    for (const key of this.#rows.keys()) {
      if (isPasswordUse(key) && !this.#recent(key)) this.#rows.forget(key)
      if (++steps % itemsPerStep === 0) yield
    }
  }

  #recent(key: string): PasswordUse | undefined {
    const use = this.#rows.get(key)
    return use && this.#today() <= use.day + keptDays ? use : undefined
  }

  #today(): number {
    return Math.floor(this.#clock.wall() / dayMs)
  }
}
