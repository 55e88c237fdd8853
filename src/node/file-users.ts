import type { Accounts } from '../clients/access/authorization/accounts.ts'
import type { Hooks } from '../clients/connections/hooks.ts'
import type { Authenticator } from '../clients/access/identity.ts'
import type { StoredUser } from '../clients/access/stored-access.ts'
import type { MissingUsers } from '../admin/alarms/missing-users.ts'
import type { Deletions, MissingSelection, RemovedUsers } from '../admin/api/configuration.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { Collection } from '../coordination/collections/collections.ts'
import type { Config } from './config/config.ts'
import { ConfigError } from './config/problem.ts'
import type { Clock } from '../base/host.ts'
import { fingerprint } from '../base/platform/fingerprint.ts'
import { numberCodec, textCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'
import { inSlices, itemsPerStep, type Steps } from '../base/util/steps.ts'
import { ignoresPasswordFiles, type ListedUsers, provesNames } from './listed-users.ts'
import { filesOf, has, overlap, pathsOf, secretsOf, sectionsOf, type UserFile } from './user-files.ts'

//               ┌── no file has it ──▶ missing ── a week; another password hash; `delete` ──▶ its account has ended
//   in a file ──┤                         │
//               └◀── the same hash ───────┘
//
// A user that the database of `auth.sql` has, or the store with the same hash, is not missing: it has moved there, and keeps its account.
// The broker cannot always tell whether a user has moved to an external kind of log-in, so where there is one, the end of the week only
// ends the alarm. A deletion applies to all nodes, so the week begins again if another node may still have the user in its files.
//
// The table `file-users` tells a start what has changed in the files while the node was stopped:
//
//   name of a user who has logged in on this node    its account, and fingerprints of its password hashes, with spaces between
//   "\0" + path                                      the file has ended with a line feed
//   "\0"                                             before format 11: the files were empty, so that all users were missing
//
// A member of a cluster has a row for each user of its files, because sessions and delayed messages move to it without a log-in.
// A missing user always has a row.

/** A stand-in has the table of the failed node and the files of another, so it cannot compare them. */
type Role = 'single' | 'member' | 'stand-in'

const mark = '\0'
const maxListedUsers = 20
const keptMs = 7 * 86_400_000
const expiryCheckMs = 60_000

/** Keeps the accounts of users that a reload or start finds in no file any more for a week, and then ends them. */
export class FileUsers {
  /** The authenticator of `auth.sql`, if there is one. */
  database: () => Pick<Authenticator, 'lookUp'> | undefined = () => undefined
  /** A reload or start has not found this user in the files any more. */
  onRemoved: (user: string) => void = () => {}
  /** Whether all other nodes are known to have the same users in their files. */
  isAgreed: () => boolean = () => true
  listedUsers: Pick<ListedUsers, 'release' | 'wasListed'> | undefined = undefined
  readonly #accounts: Accounts
  readonly #sessions: BrokerServices['sessions']
  readonly #stored: Collection<StoredUser>
  readonly #clock: Clock
  readonly #hasHooks: boolean
  readonly #role: Role
  readonly #known: Table<string>
  /** The wall time at which each missing user is deleted. */
  readonly #missing: Table<number>
  /** They run in order, because a user that one reload misses and the next one has again must be seen as missing. */
  readonly #comparisons: Steps<void>[] = []
  /** The users for which the database is still to be asked. */
  readonly #toLookUp = new Set<string>()
  #lookUps: Promise<void> | undefined = undefined
  #files: readonly UserFile[] = []
  /** What the removal of a user does to its certificates and pre-shared keys. Undefined: they do not authenticate. */
  #proofs: MissingUsers['proofs'] = undefined
  #paths: readonly string[] = []
  #endedFiles: readonly string[] = []
  /** No missing user is deleted earlier. */
  #nextDeletionMs = Infinity
  #state: 'new' | 'started' | 'stopped' = 'new'
  #stopTimer = (): void => {}

  constructor(
    { accounts, store, sessions, collections }: Pick<BrokerServices, 'accounts' | 'store' | 'sessions' | 'collections'>,
    clock: Clock,
    hooks: Hooks,
    role: Role,
  ) {
    this.#role = role
    this.#hasHooks = hooks.authenticate !== undefined || hooks.exchange !== undefined
    this.#accounts = accounts
    this.#sessions = sessions
    this.#stored = collections.of('stored-users')
    this.#clock = clock
    this.#known = store.table('file-users', textCodec)
    this.#missing = store.table('missing-users', numberCodec)
    accounts.isInFiles = (user) => (this.#files.length === 0 ? undefined : has(this.#files, user))
    accounts.wasInFiles = (user) => role === 'single' || (role === 'member' && this.#known.has(user))
    accounts.mayReturn = (user) => this.#known.has(user)
    accounts.isFirstStart = role === 'member' && this.#known.size === 0
    accounts.onFileLogIn = (user) => this.#remember(user)
    accounts.onStoredLogIn = (user) => this.#compareWithStored(user)
    this.#stored.onChange((user) => this.#storedChanged(user))
    accounts.onEnd((user) => this.#missing.has(user) && this.#forgetIfEnded(user))
  }

  /** Undefined: no user has become missing in the last week. */
  get missing(): MissingUsers | undefined {
    if (this.#state !== 'started' || this.#missing.size === 0) return undefined
    const [example] = this.#missing
    const mayHaveMoved = this.#accounts.hasExternalUsers
    if (mayHaveMoved && this.#nextDeletionMs === Infinity) return undefined
    const deletionMs = mayHaveMoved ? undefined : Math.min(this.#nextDeletionMs, example![1])
    const proofs = this.#proofs && (this.listedUsers?.wasListed(example![0]) ? 'rejected' : this.#proofs)
    return { count: this.#missing.size, example: example![0], files: this.#paths, deletionMs, proofs }
  }

  /** Whether the files have lost this user. It needs no comparison, which a start begins only after the listeners have opened. */
  hasLost(user: string): boolean {
    return this.#known.has(user) && this.#files.length > 0 && !has(this.#files, user)
  }

  /** Call it before a start or reload. @throws ConfigError if a file seems to be cut off: it has lost its last line feed, and users */
  check(config: Config): void {
    const files = filesOf(config)
    const endings = sectionsOf(config).flatMap(({ fileEndings }) => [...fileEndings])
    const [source] = endings.find(([path, isEnded]) => !isEnded && this.#known.has(mark + path)) ?? []
    if (source === undefined) return
    for (const users of [this.#known, ...this.#files])
      for (const user of users.keys()) {
        if (user.startsWith(mark) || has(files, user) || this.#missing.has(user)) continue
        const message = `appears to be truncated: it ends in the middle of a line, and user ${JSON.stringify(user)} is missing. To remove the missing users, end the file with a newline`
        throw new ConfigError([{ source, message }])
      }
  }

  /** Call it at the start and with each reload. Without any file, the users have moved to another kind of log-in. */
  configure(config: Config): void {
    const before = this.#files
    const sections = sectionsOf(config)
    this.#accounts.hasExternalUsers =
      this.#hasHooks || sections.some((one) => one.jwt ?? one.certificate ?? one.psk ?? one.http ?? one.sql)
    this.#accounts.hasUnverifiedNames = hasUnverifiedNames(config)
    this.#files = filesOf(config)
    this.#proofs = ignoresPasswordFiles(config) ? 'accepted' : sections.some(provesNames) ? 'rejected' : undefined
    this.#paths = pathsOf(config)
    this.#endedFiles = sections.flatMap((one) =>
      [...one.fileEndings].flatMap(([path, isEnded]) => (isEnded ? path : [])),
    )
    this.#accounts.areFilesEmpty = this.#files.every(({ size }) => size === 0)
    if (this.#state === 'started') this.#run(this.#compare(before, this.#files))
  }

  /** The users that a reload of this configuration would disable or delete, and how many sessions they have on this node. */
  *deletionsOf(config: Config): Steps<Deletions | undefined> {
    const after = filesOf(config)
    if (after.length === 0) return undefined
    const users = new Set<string>()
    let [steps, replaced] = [0, 0]
    for (const file of this.#files)
      for (const user of file.keys()) {
        if (!has(after, user)) users.add(user)
        if (++steps % itemsPerStep === 0) yield
      }
    for (const user of this.#missing.keys()) {
      if (has(after, user) && !overlap(this.#rowOf(user).secrets, secretsOf(after, user))) {
        users.add(user)
        replaced++
      }
      if (++steps % itemsPerStep === 0) yield
    }
    return users.size === 0 ? undefined : { ...(yield* this.#summaryOf(users)), disabled: users.size - replaced }
  }

  /** Ends the accounts of missing users at once. */
  async delete(which: MissingSelection, dryRun: boolean): Promise<RemovedUsers> {
    // The reload that has removed the user may still be comparing.
    await new Promise<void>((resolve) => this.#run(calling(resolve)))
    await this.#lookUps
    const users = new Set(this.#selected(which))
    const summary = await inSlices(this.#summaryOf(users), this.#clock)
    if (!dryRun) await inSlices(this.#endAll(users), this.#clock)
    return typeof which === 'object' ? { ...summary, names: [...users] } : summary
  }

  #selected(which: MissingSelection): Iterable<string> {
    if (which === undefined) return this.#missing.keys()
    if (typeof which === 'string') return this.#missing.has(which) ? [which] : []
    return which
      .filter(({ name, hashes }) => this.#missing.has(name) && !overlap(this.#rowOf(name).secrets, hashes))
      .map(({ name }) => name)
  }

  /** Call it when the start has succeeded, and the node has the deletions of the other nodes. */
  start(): void {
    if (this.#state !== 'new' || this.#role === 'stand-in') return
    this.#state = 'started'
    this.#run(this.#compare([], this.#files))
    if (this.#role === 'single') this.#run(this.#rememberOwners())
    this.#stopTimer = this.#clock.every(expiryCheckMs, () => {
      if (this.#clock.wall() >= this.#nextDeletionMs) this.#run(this.#compare([], this.#files))
    })
  }

  stop(): void {
    this.#state = 'stopped'
    this.#stopTimer()
  }

  /** The node replaces a weak hash in the file with one of the same password. */
  rehashed(user: string, hash: string): void {
    this.#remember(user)
    this.#known.set(user, `${this.#known.get(user)} ${fingerprint(hash)}`)
  }

  #run(comparison: Steps<void>): void {
    if (this.#comparisons.push(comparison) === 1) void inSlices(this.#runAll(), this.#clock)
  }

  *#runAll(): Steps<void> {
    for (; this.#comparisons[0]; this.#comparisons.shift()) yield* this.#comparisons[0]
  }

  *#compare(before: readonly UserFile[], after: readonly UserFile[]): Steps<void> {
    const known = this.#known
    const isOutdated = (): boolean => this.#state === 'stopped' || after !== this.#files
    let steps = 0
    for (const file of after.length === 0 ? [] : before.filter((one) => !after.includes(one)))
      for (const user of file.keys()) {
        if (this.#state === 'stopped') return
        if (!has(after, user)) {
          this.#record(user, before)
          this.#miss(user)
        }
        if (++steps % itemsPerStep === 0) yield
      }
    if (isOutdated()) return
    const ended = this.#endedFiles.map((path) => mark + path)
    for (const key of ended) if (!known.has(key)) known.set(key, '')
    this.#nextDeletionMs = Infinity
    for (const key of known.keys()) {
      if (isOutdated()) return
      if (!key.startsWith(mark)) this.#review(key)
      else if (key !== mark && !ended.includes(key)) known.delete(key)
      if (++steps % itemsPerStep === 0) yield
    }
    if (!isOutdated()) known.delete(mark)
    for (const file of this.#role === 'member' || this.#proofs === 'accepted' ? after : [])
      for (const user of file.keys()) {
        if (isOutdated()) return
        if (this.#role === 'member') this.#remember(user)
        if (this.#proofs === 'accepted') this.listedUsers?.release(user)
        if (++steps % itemsPerStep === 0) yield
      }
  }

  /** A session that was imported, or is from an earlier format, may have a user who has never logged in here. */
  *#rememberOwners(): Steps<void> {
    let steps = 0
    for (const { username: user, account } of this.#sessions.values()) {
      if (this.#state === 'stopped') return
      if (user !== undefined && has(this.#files, user) && this.#accounts.isOfFile(user, account)) this.#remember(user)
      if (++steps % itemsPerStep === 0) yield
    }
  }

  #remember(user: string): void {
    if (this.#wasMissing(user)) this.#review(user)
    this.#record(user, this.#files)
  }

  /** Gives a user a row for its current account. */
  #record(user: string, files: readonly UserFile[]): void {
    if (!this.#known.has(user) || (has(this.#files, user) && !this.#isOfCurrentAccount(user)))
      this.#known.set(user, [this.#accounts.ofFile(user), ...secretsOf(files, user)].join(' '))
  }

  /** Makes the rows of a user agree with the files and the time. */
  #review(user: string): void {
    if (!this.#known.has(user)) return
    const { account, secrets } = this.#rowOf(user)
    const current = secretsOf(this.#files, user)
    if (overlap(secrets, current)) {
      this.#missing.delete(user)
      // The old password of a rotation is known, but the user must also be recognised when only the new one is left.
      if (!secrets.includes(current[0]!)) this.#known.set(user, [account, ...current].join(' '))
    } else if (current.length > 0 && this.#wasMissing(user)) this.#end(user)
    else if (current.length > 0) this.#known.set(user, [account, ...current].join(' '))
    else if (this.#files.length > 0 || this.#missing.has(user)) this.#miss(user)
    else this.#known.delete(user)
  }

  #miss(user: string): void {
    if (this.#proofs !== 'accepted') this.onRemoved(user)
    if (this.#forgetIfEnded(user)) return
    if (this.#followToStore(user)) return
    if (this.database() === undefined) return this.#keepMissing(user)
    this.#toLookUp.add(user)
    this.#lookUps ??= this.#lookUpAll()
  }

  /** One query runs at a time, so that log-ins do not wait. After a failure, the rest counts as missing until the next check. */
  async #lookUpAll(): Promise<void> {
    const isFound = async (user: string): Promise<boolean> => (await this.database()?.lookUp?.(user)) !== undefined
    let hasMoved: boolean | undefined = false
    for (const user of this.#toLookUp) {
      if (hasMoved !== undefined) hasMoved = await isFound(user).catch(() => undefined)
      this.#toLookUp.delete(user)
      if (this.#state === 'stopped') return
      if (hasMoved) this.#missing.delete(user)
      else if (this.#known.has(user) && !has(this.#files, user)) this.#keepMissing(user)
    }
    this.#lookUps = undefined
  }

  #keepMissing(user: string): void {
    const wallMs = this.#clock.wall()
    const plannedMs = this.#missing.get(user)
    const isDue = plannedMs !== undefined && plannedMs <= wallMs && !this.#accounts.hasExternalUsers
    if (plannedMs === undefined || (isDue && !this.isAgreed())) this.#missing.set(user, wallMs + keptMs)
    const deletionMs = this.#missing.get(user)!
    if (deletionMs > wallMs) this.#nextDeletionMs = Math.min(this.#nextDeletionMs, deletionMs)
    else if (!this.#accounts.hasExternalUsers) this.#end(user)
  }

  /** A stored user inherits from a missing one only if it has the same password hash. */
  #compareWithStored(user: string): void {
    if (!this.#known.has(user) || has(this.#files, user)) return
    if (this.#files.length === 0 && !this.#missing.has(user)) return
    if (!this.#followToStore(user)) this.#end(user)
  }

  #storedChanged(user: string): void {
    if (this.#state === 'started' && this.#files.length > 0 && !has(this.#files, user)) this.#review(user)
  }

  /** Whether the user has moved to the store. Its row then gets the stored account, which identifies it after a change of password. */
  #followToStore(user: string): boolean {
    const stored = this.#stored.get(user)
    if (stored === undefined) return false
    const account = fingerprint(this.#accounts.ofStored(user))
    const hashes = [stored.password, stored.oldPassword].filter((hash) => hash !== undefined)
    const { secrets } = this.#rowOf(user)
    if (!overlap(secrets, [account, ...hashes.map(fingerprint)])) return false
    if (!secrets.includes(account)) this.#known.set(user, `${this.#known.get(user)} ${account}`)
    this.#missing.delete(user)
    return true
  }

  *#endAll(users: Iterable<string>): Steps<void> {
    let steps = 0
    for (const user of users) {
      if (this.#state === 'stopped') return
      if (this.#missing.has(user) && !has(this.#files, user)) this.#end(user)
      if (++steps % itemsPerStep === 0) yield
    }
  }

  #end(user: string): void {
    if (this.#forgetIfEnded(user)) return
    this.#accounts.remove(user)
    this.#forget(user)
  }

  /** Another node may have deleted the user, and have a new one with the name. */
  #forgetIfEnded(user: string): boolean {
    const hasEnded = this.#accounts.hasEnded(user, this.#rowOf(user).account)
    if (hasEnded) this.#forget(user)
    return hasEnded
  }

  #forget(user: string): void {
    this.#missing.delete(user)
    this.#known.delete(user)
  }

  *#summaryOf(users: ReadonlySet<string>): Steps<RemovedUsers> {
    let [steps, sessions, messages] = [0, 0, 0]
    for (const { username = '', account, pending } of users.size === 0 ? [] : this.#sessions.values()) {
      if (users.has(username) && this.#accounts.isOfFile(username, account)) {
        sessions++
        messages += pending
      }
      if (++steps % itemsPerStep === 0) yield
    }
    return {
      users: users.size,
      names: [...users].slice(0, maxListedUsers),
      sessions,
      ...(messages > 0 && { messages }),
    }
  }

  #wasMissing(user: string): boolean {
    return this.#missing.has(user) || this.#known.has(mark)
  }

  #isOfCurrentAccount(user: string): boolean {
    return this.#known.get(user)?.startsWith(`${this.#accounts.ofFile(user)} `) === true
  }

  #rowOf(user: string): { readonly account: string | undefined; readonly secrets: readonly string[] } {
    const [account, ...secrets] = this.#known.get(user)?.split(' ') ?? []
    return { account, secrets }
  }
}

function* calling(then: () => void): Steps<void> {
  yield then()
}

function hasUnverifiedNames({ listeners, auth, listenerAuth }: Config): boolean {
  return listeners.some(({ authName, trustUserNames }) => {
    const section = authName === undefined ? auth : listenerAuth?.get(authName)
    return section === undefined || (trustUserNames === true && (section.users ?? section.mosquitto) === undefined)
  })
}
