import type { Hooks } from '../access/hooks.ts'
import { inSlices, itemsPerStep, type SliceClock, type Steps } from '../util/steps.ts'
import type { FileUser } from '../access/login/users-file.ts'
import type { Deletions } from '../api/configuration.ts'
import type { AuthConfig } from '../config/auth.ts'
import type { Config } from '../config/config.ts'
import { ConfigError } from '../config/problem.ts'
import { fingerprint } from '../platform/fingerprint.ts'
import type { Accounts } from '../access/authorization/accounts.ts'
import type { BrokerServices } from '../broker-services.ts'
import { textCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'

// The table tells a start what has changed in the files while the node was stopped:
//
//   name of a user who has logged in on this node    its account, and fingerprints of its password hashes, with spaces between
//   "\0"                                             the files were empty, and the users have not been compared since
//   "\0" + path                                      the file has ended with a line feed
//
// A member of a cluster has a row for each user of its files, because sessions and delayed messages move to it without a log-in.

/** A stand-in has the table of the failed node and the files of another, so it cannot compare them. */
type Role = 'single' | 'member' | 'stand-in'

type UserFile = ReadonlyMap<string, Partial<FileUser>>

const mark = '\0'
const maxListedUsers = 20

/** Ends the accounts of the users that a reload or start finds in no file any more. */
export class FileUsers {
  readonly #accounts: Accounts
  readonly #sessions: BrokerServices['sessions']
  readonly #clock: SliceClock
  readonly #hasHooks: boolean
  readonly #role: Role
  readonly #known: Table<string>
  #files: readonly UserFile[] = []
  #endedFiles: readonly string[] = []
  /** The files before they became empty. */
  #beforeEmpty: readonly UserFile[] | undefined = undefined
  #state: 'new' | 'started' | 'stopped' = 'new'

  constructor(
    { accounts, store, sessions }: Pick<BrokerServices, 'accounts' | 'store' | 'sessions'>,
    clock: SliceClock,
    hooks: Hooks,
    role: Role,
  ) {
    this.#role = role
    this.#hasHooks = hooks.authenticate !== undefined || hooks.exchange !== undefined
    this.#accounts = accounts
    this.#sessions = sessions
    this.#clock = clock
    this.#known = store.table('file-users', textCodec)
    accounts.isInFiles = (user) => (this.#files.length === 0 ? undefined : has(this.#files, user))
    accounts.wasInFiles = (user) => role === 'single' || (role === 'member' && this.#known.has(user))
    accounts.isFirstStart = role === 'member' && this.#known.size === 0
    accounts.onFileLogIn = (user) => this.#remember(user)
  }

  /** Call it before a start or reload. @throws ConfigError if a file seems to be cut off: it has lost its last line feed, and users */
  check(config: Config): void {
    const files = filesOf(config)
    const endings = sectionsOf(config).flatMap(({ fileEndings }) => [...fileEndings])
    const [source] = endings.find(([path, isEnded]) => !isEnded && this.#known.has(mark + path)) ?? []
    if (source === undefined) return
    for (const users of [this.#known, ...(this.#beforeEmpty ?? this.#files)])
      for (const user of users.keys()) {
        if (user.startsWith(mark) || has(files, user)) continue
        const message = `seems to be cut off: it ends within a line, and user ${JSON.stringify(user)} is missing. To delete the missing users, end the file with a line feed`
        throw new ConfigError([{ source, message }])
      }
  }

  /** Call it at the start and with each reload. Without any file, the users have moved to another kind of log-in. */
  configure(config: Config): void {
    const wereEmpty = this.#beforeEmpty !== undefined
    const before = this.#beforeEmpty ?? this.#files
    const sections = sectionsOf(config)
    this.#accounts.hasExternalUsers = this.#hasHooks || sections.some((one) => one.jwt ?? one.certificate ?? one.http)
    this.#accounts.hasUnverifiedNames = hasUnverifiedNames(config)
    this.#files = filesOf(config)
    this.#endedFiles = sections.flatMap((one) =>
      [...one.fileEndings].flatMap(([path, isEnded]) => (isEnded ? path : [])),
    )
    // A full disk, or a program that rewrites a file, leaves it empty. A deletion could not be undone.
    const areEmpty = (this.#accounts.areFilesEmpty = this.#files.every(({ size }) => size === 0))
    this.#beforeEmpty = areEmpty && this.#files.length > 0 ? before : undefined
    if (this.#state === 'started') void inSlices(this.#compare(areEmpty ? [] : before, wereEmpty), this.#clock)
  }

  /** The users that a reload of this configuration would delete, and how many sessions they have on this node. */
  *deletionsOf(config: Config): Steps<Deletions | undefined> {
    const [before, after] = [this.#beforeEmpty ?? this.#files, filesOf(config)]
    if (after.every(({ size }) => size === 0)) return undefined
    const users = new Set<string>()
    let [steps, sessions] = [0, 0]
    for (const file of [this.#known, ...before])
      for (const user of file.keys()) {
        const secrets = this.#beforeEmpty && (this.#known.get(user)?.split(' ') ?? secretsOf(before, user))
        const remains = secrets ? overlap(secrets, secretsOf(after, user)) : has(after, user)
        if (!remains && !user.startsWith(mark)) users.add(user)
        if (++steps % itemsPerStep === 0) yield
      }
    if (users.size === 0) return undefined
    for (const { username = '', account } of this.#sessions.values()) {
      if (users.has(username) && this.#accounts.isOfFile(username, account)) sessions++
      if (++steps % itemsPerStep === 0) yield
    }
    return { users: users.size, names: [...users].slice(0, maxListedUsers), sessions }
  }

  /** Call it when the start has succeeded, and the node has the deletions of the other nodes. */
  start(): void {
    if (this.#state !== 'new' || this.#role === 'stand-in') return
    this.#state = 'started'
    void inSlices(this.#compare([], false), this.#clock)
  }

  stop(): void {
    this.#state = 'stopped'
  }

  /** The node replaces a weak hash in the file with one of the same password. */
  rehashed(user: string, hash: string): void {
    this.#remember(user)
    this.#known.set(user, `${this.#known.get(user)} ${fingerprint(hash)}`)
  }

  #remember(user: string): void {
    if (this.#known.has(mark)) this.#review(user, this.#files)
    const account = this.#accounts.ofFile(user)
    if (!this.#known.get(user)?.startsWith(`${account} `))
      this.#known.set(user, [account, ...secretsOf(this.#files, user)].join(' '))
  }

  /** @param wereEmpty in between, so that only a user with the same password hash is the same user */
  *#compare(before: readonly UserFile[], wereEmpty: boolean): Steps<void> {
    const [after, known] = [this.#files, this.#known]
    if (this.#beforeEmpty) return void known.set(mark, '')
    const ended = this.#endedFiles.map((path) => mark + path)
    for (const key of ended) if (!known.has(key)) known.set(key, '')
    let steps = 0
    // They may have sessions that have moved here.
    for (const file of before.filter((one) => !after.includes(one)))
      for (const user of file.keys()) {
        if (this.#state === 'stopped') return
        const remains =
          wereEmpty && !known.has(user) ? overlap(secretsOf([file], user), secretsOf(after, user)) : has(after, user)
        if (!remains) {
          known.delete(user)
          this.#accounts.remove(user)
        }
        if (++steps % itemsPerStep === 0) yield
      }
    for (const key of known.keys()) {
      if (this.#state === 'stopped' || after !== this.#files) return
      if (after.length > 0 && !key.startsWith(mark)) this.#review(key, after)
      else if (key !== mark && !ended.includes(key)) known.delete(key)
      if (++steps % itemsPerStep === 0) yield
    }
    if (this.#state !== 'stopped' && after === this.#files) known.delete(mark)
    for (const file of this.#role === 'member' ? after : [])
      for (const user of file.keys()) {
        if (this.#state === 'stopped' || after !== this.#files) return
        this.#remember(user)
        if (++steps % itemsPerStep === 0) yield
      }
  }

  /** Makes the row of a user agree with the files. */
  #review(user: string, files: readonly UserFile[]): void {
    const [account, ...secrets] = this.#known.get(user)?.split(' ') ?? []
    if (account === undefined) return
    const current = secretsOf(files, user)
    if (overlap(secrets, current)) return
    if (current.length > 0 && !this.#known.has(mark)) return void this.#known.set(user, [account, ...current].join(' '))
    // Another node may have removed it, and have a new user with the name.
    if (!this.#accounts.hasEnded(user, account)) this.#accounts.remove(user)
    this.#known.delete(user)
  }
}

function sectionsOf({ auth, listenerAuth }: Config): AuthConfig[] {
  return [...(auth ? [auth] : []), ...(listenerAuth?.values() ?? [])]
}

function hasUnverifiedNames({ listeners, auth, listenerAuth }: Config): boolean {
  return listeners.some(({ authName, trustUserNames }) => {
    const section = authName === undefined ? auth : listenerAuth?.get(authName)
    return section === undefined || (trustUserNames === true && (section.users ?? section.mosquitto) === undefined)
  })
}

function filesOf(config: Config): UserFile[] {
  return sectionsOf(config).flatMap((one) => [one.users?.users, one.mosquitto].filter((file) => file !== undefined))
}

function has(files: readonly UserFile[], user: string): boolean {
  return files.some((file) => file.has(user))
}

function secretsOf(files: readonly UserFile[], user: string): string[] {
  return files.flatMap((file) => {
    const entry = file.get(user)
    return entry ? fingerprint(entry.password?.text ?? JSON.stringify(entry.scram)) : []
  })
}

function overlap(some: readonly string[], others: readonly string[]): boolean {
  return some.some((one) => others.includes(one))
}
