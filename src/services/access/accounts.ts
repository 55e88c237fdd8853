import type { Identity } from '../../access/identity.ts'
import type { Collection, Collections } from '../collections.ts'

// An account tells a user from an earlier one with the same name. Sessions and stored messages keep that of their log-in.
//
//   "s" + incarnation of the stored user
//   "f" + incarnation of the name's last removal from a file, if there was one
//   "x"                      a token, certificate or hook has vouched for the name, or nobody: the broker learns of no deletion
//   undefined                no user name, or an earlier release has stored it

const [stored, inFile, external] = ['s', 'f', 'x']

/** Knows which users were deleted, on any node. */
export class Accounts {
  /** Whether a file of this node has the user. Undefined: it has no files of users. */
  isInFiles: (user: string) => boolean | undefined = () => undefined
  /** Then a user who is missing in them cannot log in, but is not deleted. */
  areFilesEmpty = false
  /** Tokens, certificates or hooks can vouch for a name too. */
  hasExternalUsers = false
  readonly #users: Collection<object>
  readonly #removals: Collection<{ readonly removed: true }>

  constructor(collections: Collections) {
    this.#users = collections.of('stored-users')
    this.#removals = collections.of('removed-users')
  }

  /** @param identity undefined: the configuration has not verified the name */
  of(identity: Identity | undefined): string {
    if (identity === undefined) return external
    const { user, source, storedSecret } = identity
    if (storedSecret !== undefined) return stored + (this.#users.incarnationOf(user) ?? '')
    const isOfFile = source === 'users' || source === 'mosquitto' || source === 'scram'
    return isOfFile ? inFile + (this.#removals.incarnationOf(user) ?? '') : external
  }

  /** @param claimant the account of a client that wants to take over what `account` has left */
  hasEnded(user: string | undefined, account: string | undefined, claimant = external): boolean {
    if (user === undefined || account === external) return false
    // It may belong to an external user of that name, so it ends only before a new user would inherit it.
    if (account === undefined && this.hasExternalUsers && claimant === external) return false
    if (account === undefined)
      return this.#removals.has(user) || (this.#users.wasDeleted(user) && !this.isInFiles(user))
    // Without files, their users have moved to the store.
    if (account.startsWith(inFile) && this.isInFiles(user) === undefined && this.#users.wasDeleted(user)) return true
    if (account === inFile) return this.#removals.has(user)
    return (account.startsWith(stored) ? this.#users : this.#removals).hasEnded(user, account.slice(1))
  }

  /** The user has logged in by a file, and the files of this node do not have it. */
  isMissing(user: string | undefined, account: string | undefined): user is string {
    return user !== undefined && account?.startsWith(inFile) === true && this.isInFiles(user) === false
  }

  /** Ends the account of a user who was removed from the files. */
  remove(user: string): void {
    this.#removals.set(user, { removed: true })
  }

  /** Called when an account may have ended. */
  onEnd(listener: () => void): void {
    this.#users.onChange((user) => this.#users.wasDeleted(user) && listener())
    this.#removals.onChange(listener)
  }
}

/** Whether one of two accounts of a name has ended, although the node that uses it may not know that yet. */
export function excludeEachOther(one: string | undefined, other: string | undefined): boolean {
  return one !== undefined && other !== undefined && one !== other && one[0] === other[0]
}
