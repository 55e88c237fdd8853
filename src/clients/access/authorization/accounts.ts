import type { Identity } from '../identity.ts'
import type { Collection, Collections } from '../../../coordination/collections/collections.ts'
import { hasEndedWithoutAccount } from '../older-formats/accounts.ts'

// An account tells a user from an earlier one with the same name. Sessions and stored messages keep that of their log-in.
//
//   "s" + incarnation of the stored user
//   "f" + incarnation of the name's last removal from a file, if there was one
//   "x"                      a token, a hook or the certificate of an unlisted name, or no proof: the broker learns of no deletion
//   undefined                no user name, or it was stored before format 7

const [stored, inFile, external] = ['s', 'f', 'x']

/** How often each node has removed a name from its files. */
type RemovalCounts = readonly (readonly [node: string, count: number])[]

interface FileRemoval {
  readonly removed: true
  /** Rows from before format 7 have none. */
  readonly counts?: RemovalCounts
}

export function isAccountOfFile(account: string | undefined): boolean {
  return account?.startsWith(inFile) === true
}

/** Whether it is the account of a user in a file or in the store. */
export function canEnd(account: string | undefined): account is string {
  return account !== undefined && account !== external
}

/** Knows which users were deleted, on any node. */
export class Accounts {
  /** The name of this node in its cluster. */
  node = ''
  /** Whether a file of this node has the user. Undefined: it has no files of users. */
  isInFiles: (user: string) => boolean | undefined = () => undefined
  /** False for a user whom only the files of other nodes have had. */
  wasInFiles: (user: string) => boolean = () => true
  /** The password hash of the user is recorded, so its account is kept for a time when the files lose it. */
  mayReturn: (user: string) => boolean = () => false
  /** Nothing is recorded yet of the users that the files have had. */
  isFirstStart = false
  /** It may end the account of an earlier user with the name. */
  onFileLogIn: (user: string) => void = () => {}
  /** It may end the account of a user with the name who is missing in the files. */
  onStoredLogIn: (user: string) => void = () => {}
  /** Then a user who is missing in them cannot log in, but is not deleted. */
  areFilesEmpty = false
  /** Tokens, certificates or hooks can vouch for a name too. */
  hasExternalUsers = false
  /** A listener accepts names without a log-in. */
  hasUnverifiedNames = false
  readonly #users: Collection<object>
  readonly #removals: Collection<FileRemoval>

  constructor(collections: Collections) {
    this.#users = collections.of('stored-users')
    this.#removals = collections.of('removed-users')
  }

  /** @param identity undefined: the configuration has not verified the name */
  of(identity: Identity | undefined): string {
    if (identity === undefined) return external
    const { user, source, storedSecret, listedIn } = identity
    if (storedSecret !== undefined || listedIn === 'store') {
      this.onStoredLogIn(user)
      return this.ofStored(user)
    }
    const isOfFile = source === 'users' || source === 'mosquitto' || source === 'scram' || listedIn === 'file'
    if (!isOfFile) return external
    this.onFileLogIn(user)
    return this.ofFile(user)
  }

  ofStored(user: string): string {
    return stored + (this.#users.incarnationOf(user) ?? '')
  }

  ofFile(user: string): string {
    return inFile + (this.#removals.incarnationOf(user) ?? '')
  }

  /** Changes with each deletion of a user with this name, wherever it was defined. Undefined: there was none. */
  generationOf(user: string): string | undefined {
    return this.generationsOf(user)[0]
  }

  /** `generationOf`, and then what it was for the same user on other sides of a partition. */
  generationsOf(user: string): string[] {
    const deleted = this.#users.lastDeleted(user)
    const removals = this.#removals.concurrent(user).filter(({ id }) => this.#isCurrentInFile(user, inFile + id))
    if (removals.length === 0) return deleted === undefined ? [] : [`${deleted}/-`]
    return removals.map(({ id }) => `${deleted ?? '-'}/${id}`)
  }

  /** @param claimant the account of a client that wants to take over what `account` has left */
  hasEnded(user: string | undefined, account: string | undefined, claimant = external): boolean {
    if (user === undefined || account === external) return false
    // It may belong to an external user of that name, so it ends only before a new user would inherit it.
    if (account === undefined && this.hasExternalUsers && claimant === external) return false
    if (account === undefined)
      return hasEndedWithoutAccount(user, this.#users, this.#removals.get(user), this.isInFiles(user))
    account = this.#afterMove(user, account)
    // Without files, their users have moved to the store.
    if (account.startsWith(inFile) && this.isInFiles(user) === undefined && this.#users.wasDeleted(user)) return true
    if (account === inFile) return this.#removals.has(user)
    if (account.startsWith(stored)) return this.#users.hasEnded(user, account.slice(1))
    return this.#removals.hasEnded(user, account.slice(1)) && !this.#isCurrentInFile(user, account)
  }

  /** Whether one of two accounts of a name has ended, or this node has yet to learn that both are of the same user. */
  excludeEachOther(user: string | undefined, one: string | undefined, other: string | undefined): boolean {
    if (one === undefined || other === undefined || one === other || one[0] !== other[0]) return false
    return user === undefined || !this.#isCurrentInFile(user, one) || !this.#isCurrentInFile(user, other)
  }

  /** The user has logged in by a file, and the files of this node no longer have it. */
  isMissing(user: string | undefined, account: string | undefined): user is string {
    return this.isAbsent(user, account) && this.wasInFiles(user)
  }

  /** Like `isMissing`, but also for a user whom only the files of other nodes have had. */
  isAbsent(user: string | undefined, account: string | undefined): user is string {
    if (user === undefined || account === undefined || this.isInFiles(user) !== false) return false
    return this.isOfFile(user, account)
  }

  /** Whether the account ends when the user is removed from the files. */
  isOfFile(user: string, account: string | undefined): boolean {
    return account === undefined ? !this.hasExternalUsers : this.#afterMove(user, account).startsWith(inFile)
  }

  /** Only a file or the store can have a user, and neither has this one. So it was deleted before format 7, which records deletions. */
  isUnknown(user: string): boolean {
    if (this.hasExternalUsers || this.hasUnverifiedNames) return false
    return this.isInFiles(user) === false && !this.#users.has(user) && (this.isFirstStart || this.wasInFiles(user))
  }

  /** Ends the account of a user who was removed from the files. */
  remove(user: string): void {
    const counts = new Map<string, number>()
    for (const { value } of this.#removals.concurrent(user))
      for (const [node, count] of value.counts ?? []) counts.set(node, Math.max(count, counts.get(node) ?? 0))
    counts.set(this.node, (counts.get(this.node) ?? 0) + 1)
    this.#removals.set(user, {
      removed: true,
      counts: [...counts],
    })
  }

  /** Deletes a stored user that a file hides. What it has left belongs to the user of the file. */
  moveToFile(user: string): void {
    this.#users.retire(user, user, this.ofFile(user))
  }

  /** Called when an account may have ended. */
  onEnd(listener: (user: string) => void): void {
    this.#users.onChange((user) => this.#users.wasDeleted(user) && listener(user))
    this.#removals.onChange(listener)
  }

  /** Sides of a partition that have removed a name equally often have the same user now, each under its own account. */
  #isCurrentInFile(user: string, account: string): boolean {
    const removals = this.#removals.concurrent(user)
    const at = removals.findIndex(({ id }) => inFile + id === account)
    if (at <= 0) return at === 0
    const [own, newest] = [removals[at]!.value.counts, removals[0]!.value.counts]
    return own !== undefined && newest !== undefined && leadOf(own, newest) === leadOf(newest, own)
  }

  #afterMove(user: string, account: string): string {
    return (account.startsWith(stored) ? this.#users.successorOf(user, account.slice(1)) : undefined) ?? account
  }
}

/** How often a node has at most removed the name before `one`, without `other` knowing of it. */
function leadOf(one: RemovalCounts, other: RemovalCounts): number {
  const known = new Map(other)
  return Math.max(...one.map(([node, count]) => count - (known.get(node) ?? 0)))
}
