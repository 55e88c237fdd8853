import type { Authenticator, CredentialSource, UserRecord } from '../../clients/access/identity.ts'
import type { Chain } from '../../clients/access/login/chain.ts'
import { setLatest } from '../../clients/access/login/counts.ts'
import type { Clock } from '../../base/host.ts'

export interface FoundUser {
  readonly source: CredentialSource
  readonly record: UserRecord
}

interface Answer {
  readonly record: Promise<UserRecord | undefined>
  readonly untilMs: number
}

/** A change in a database ends a log-in after this time at the latest. */
export const answerMs = 5000
const maxAnswers = 1000

/** Finds users without their passwords. Files and the store are read each time, and the answers of a database are kept briefly. */
export class UserRecords {
  readonly #clock: Pick<Clock, 'now'>
  /** A reload replaces the authenticators, and so drops their answers. */
  readonly #answers = new WeakMap<Authenticator, Map<string, Answer>>()

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** The first authenticator that has the user decides, as in a log-in. Rejects if a database does not answer. */
  async find({ directories }: Chain, user: string, age: 'fresh' | 'recent'): Promise<FoundUser | undefined> {
    for (const directory of directories) {
      const known = age === 'recent' ? this.#answers.get(directory)?.get(user) : undefined
      const record = await (known && this.#clock.now() < known.untilMs ? known.record : this.#ask(directory, user))
      if (record) return { source: directory.source, record }
    }
    return undefined
  }

  #ask(directory: Authenticator, user: string): UserRecord | undefined | Promise<UserRecord | undefined> {
    const record = directory.lookUp!(user)
    if (!(record instanceof Promise)) return record
    const answers = this.#answers.getOrInsertComputed(directory, () => new Map())
    setLatest(answers, user, { record, untilMs: this.#clock.now() + answerMs }, maxAnswers)
    record.catch(() => answers.delete(user))
    return record
  }
}
