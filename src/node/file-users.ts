import type { Hooks } from '../access/hooks.ts'
import { inSlices, itemsPerStep, type SliceClock, type Steps } from '../access/steps.ts'
import type { Config } from '../config/config.ts'
import type { Accounts } from '../services/access/accounts.ts'

type UserFile = ReadonlyMap<string, unknown>

/** Ends the accounts of the users that a reload removes from all files. */
export class FileUsers {
  readonly #accounts: Accounts
  readonly #clock: SliceClock
  readonly #hasHooks: boolean
  #files: readonly UserFile[] = []
  /** The files before they became empty. */
  #beforeEmpty: readonly UserFile[] | undefined = undefined
  #isStopped = false

  constructor(accounts: Accounts, clock: SliceClock, hooks: Hooks) {
    this.#hasHooks = hooks.authenticate !== undefined || hooks.exchange !== undefined
    this.#accounts = accounts
    this.#clock = clock
    accounts.isInFiles = (user) => (this.#files.length === 0 ? undefined : has(this.#files, user))
  }

  /** Call it at the start and with each reload. Without any file, the users have moved to another kind of log-in. */
  configure({ auth, listenerAuth }: Config): void {
    const wereEmpty = this.#beforeEmpty !== undefined
    const before = this.#beforeEmpty ?? this.#files
    const all = [auth, ...(listenerAuth?.values() ?? [])]
    this.#accounts.hasExternalUsers = this.#hasHooks || all.some((one) => one?.jwt ?? one?.certificate ?? one?.http)
    this.#files = all.flatMap((one) => [one?.users?.users, one?.mosquitto].filter((file) => file !== undefined))
    // A full disk, or a program that rewrites a file, leaves it empty. A deletion could not be undone.
    const areEmpty = (this.#accounts.areFilesEmpty = this.#files.every(({ size }) => size === 0))
    this.#beforeEmpty = areEmpty && this.#files.length > 0 ? before : undefined
    if (!areEmpty) void inSlices(this.#removeMissing(before, this.#files, wereEmpty), this.#clock)
  }

  stop(): void {
    this.#isStopped = true
  }

  /** @param wereEmpty in between, so that only a user with the same entry is the same user */
  *#removeMissing(before: readonly UserFile[], after: readonly UserFile[], wereEmpty: boolean): Steps<void> {
    let steps = 0
    for (const file of before.filter((one) => !after.includes(one)))
      for (const [user, entry] of file) {
        if (this.#isStopped) return
        const remains = wereEmpty
          ? after.some((one) => JSON.stringify(one.get(user)) === JSON.stringify(entry))
          : has(after, user)
        if (!remains) this.#accounts.remove(user)
        if (++steps % itemsPerStep === 0) yield
      }
  }
}

function has(files: readonly UserFile[], user: string): boolean {
  return files.some((file) => file.has(user))
}
