import { inSlices, itemsPerStep, type SliceClock, type Steps } from '../access/steps.ts'
import type { Config } from '../config/config.ts'
import type { Accounts } from '../services/access/accounts.ts'

type UserFile = ReadonlyMap<string, unknown>

/** Ends the accounts of the users that a reload removes from all files. */
export class FileUsers {
  readonly #accounts: Accounts
  readonly #clock: SliceClock
  #files: readonly UserFile[] = []
  #isStopped = false

  constructor(accounts: Accounts, clock: SliceClock) {
    this.#accounts = accounts
    this.#clock = clock
    accounts.isInFiles = (user) => (this.#files.length === 0 ? undefined : has(this.#files, user))
  }

  /** Call it at the start and with each reload. Without any file, the users have moved to another kind of log-in. */
  configure({ auth, listenerAuth }: Config): void {
    const before = this.#files
    this.#files = [auth, ...(listenerAuth?.values() ?? [])].flatMap((one) =>
      [one?.users?.users, one?.mosquitto].filter((file) => file !== undefined),
    )
    if (this.#files.length > 0) void inSlices(this.#removeMissing(before, this.#files), this.#clock)
  }

  stop(): void {
    this.#isStopped = true
  }

  *#removeMissing(before: readonly UserFile[], after: readonly UserFile[]): Steps<void> {
    let steps = 0
    for (const file of before.filter((one) => !after.includes(one)))
      for (const user of file.keys()) {
        if (this.#isStopped) return
        if (!has(after, user)) this.#accounts.remove(user)
        if (++steps % itemsPerStep === 0) yield
      }
  }
}

function has(files: readonly UserFile[], user: string): boolean {
  return files.some((file) => file.has(user))
}
