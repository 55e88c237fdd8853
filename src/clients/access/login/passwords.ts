import type { Bytes, DigestFunctions, PasswordHasher, Random } from '../../../base/host.ts'
import {
  bannedDenial,
  userIdentity,
  type AuthenticationResult,
  type Authenticator,
  type Credentials,
  type CredentialSource,
  type Decoys,
  type PasswordTurn,
  type UserTraits,
} from '../identity.ts'
import { ShardedMap } from '../../../base/util/sharded-map.ts'
import { hasOnlyCertificate, noPasswordHash } from './no-password.ts'
import { type Rotation, withoutOldPassword } from './old-password.ts'
import type { OldPasswords } from './old-passwords.ts'
import { checkedHash, newDecoy, type PasswordHash } from './password-hash.ts'

/**
 * Compares passwords with hashes. Results for right passwords are cached, so that many clients can reconnect quickly.
 */
export class PasswordCheck {
  readonly #hasher: PasswordHasher
  readonly #digests: DigestFunctions
  readonly #maxCached: number
  /** A random key for this process, so that the cache does not reveal passwords. */
  readonly #key: Bytes
  /** The right passwords, each with its hash, the least recently used first. A user has one entry at most. */
  readonly #cache = new Set<string>()
  /** So that simultaneous log-ins with one password compute one hash. */
  readonly #checking = new Map<string, Promise<boolean>>()

  /** @param maxCached maximum number of cached results */
  constructor(hasher: PasswordHasher, digests: DigestFunctions, random: Random, maxCached = 1_000_000) {
    this.#hasher = hasher
    this.#digests = digests
    this.#maxCached = maxCached
    this.#key = random.bytes(32)
  }

  /**
   * A right password with a fast hash is accepted at once, under the same condition as one in the cache. A wrong password always
   * waits for its turn. Rejects with BusyError when too many checks are waiting.
   */
  matches(hash: PasswordHash, password: Bytes, turn?: PasswordTurn): true | Promise<boolean> {
    const maySkipQueue = turn?.mayUseCache() ?? true
    const computed = maySkipQueue ? this.#hasher.hashAtOnce?.(hash.work(password)) : undefined
    if (computed && this.#digests.same(computed, hash.expected)) return true
    const key = this.#keyOf(hash, password)
    if (turn === undefined || (maySkipQueue && this.#cache.has(key))) return this.#check(key, hash, password)
    return turn.take(() => this.#check(key, hash, password))
  }

  /**
   * As `matches`, for a user with two passwords. Both hashes are computed at the same time and in one turn, so that a wrong password
   * takes about as long as for other users. A password in the cache needs neither.
   * @returns the first hash that matches
   */
  async matchOf(
    hashes: readonly PasswordHash[],
    password: Bytes,
    turn?: PasswordTurn,
  ): Promise<PasswordHash | undefined> {
    const all = hashes.map((hash) => ({ hash, key: this.#keyOf(hash, password) }))
    const cached = () => all.find(({ key }) => this.#cache.has(key))
    let match: PasswordHash | undefined
    const check = async (): Promise<boolean> => {
      const known = cached()
      const tried = known ? [known] : all
      const results = await Promise.all(tried.map(({ key, hash }) => this.#check(key, hash, password)))
      match = tried[results.indexOf(true)]?.hash
      return match !== undefined
    }
    await (turn === undefined || (turn.mayUseCache() && cached()) ? check() : turn.take(check))
    return match
  }

  #check(key: string, hash: PasswordHash, password: Bytes): Promise<boolean> {
    if (this.#cache.delete(key)) {
      this.#cache.add(key)
      return Promise.resolve(true)
    }
    return this.#checking.getOrInsertComputed(key, () =>
      this.#compute(key, hash, password).finally(() => this.#checking.delete(key)),
    )
  }

  /** 32 pseudo-random bytes that depend on the text and this process. */
  derive(purpose: string, text: string): Bytes {
    return this.#digests.hmacSha256(this.#key, Buffer.from(`${purpose}\0${text}`))
  }

  async #compute(key: string, hash: PasswordHash, password: Bytes): Promise<boolean> {
    if (!this.#digests.same(await this.#hasher.hash(hash.work(password)), hash.expected)) return false
    this.#cache.add(key)
    if (this.#cache.size > this.#maxCached) this.#cache.delete(this.#cache.keys().next().value!)
    return true
  }

  // Hashes do not contain NUL, so the keys are unique.
  #keyOf(hash: PasswordHash, password: Bytes): string {
    const text = Buffer.concat([Buffer.from(`${hash.text}\0`), password])
    return Buffer.from(this.#digests.hmacSha256(this.#key, text)).toString('base64')
  }
}

/** A user of a password file. */
export interface PasswordUser extends UserTraits {
  readonly password: PasswordHash
  readonly oldPassword?: PasswordHash
  readonly oldPasswordUntil?: string
}

/**
 * The users of a password file by name and index, with hashes that were replaced since. The original map is not copied,
 * as it can have a million users.
 */
export class PasswordTable {
  readonly #users: ShardedMap<TableUser>
  readonly #changed = new Map<string, PasswordUser>()

  constructor(users: Iterable<readonly [name: string, user: TableUser]> = []) {
    this.#users = users instanceof ShardedMap ? (users as ShardedMap<TableUser>) : new ShardedMap(users)
  }

  get size(): number {
    return this.#users.size
  }

  /** @returns undefined also for a user who has only a SCRAM verifier */
  get(name: string): PasswordUser | undefined {
    return this.#changed.get(name) ?? withPassword(this.#users.get(name))
  }

  at(number: number): PasswordUser | undefined {
    const name = this.nameAt(number)
    return name === undefined ? undefined : this.get(name)
  }

  nameAt(number: number): string | undefined {
    return this.#users.nameAt(number)
  }

  /** Gives an existing user another hash. Its old password has ended by then, and would return with a new `Rotation.id`. */
  set(name: string, user: PasswordUser): void {
    this.#changed.set(name, withoutOldPassword(user))
  }
}

/** A user without a password logs in with SCRAM or a certificate. */
type TableUser = Omit<PasswordUser, 'password'> & { readonly password: PasswordHash | undefined }

const noPassword = checkedHash(noPasswordHash)!

function withPassword(user: TableUser | undefined): PasswordUser | undefined {
  if (user && hasOnlyCertificate(user)) return { ...user, password: noPassword }
  return user?.password && (user as PasswordUser)
}

const wrongPassword = { denied: 'wrong password' } as const

/** Only a source with old passwords needs `nameAt`. */
type PasswordSource = Pick<PasswordTable, 'size' | 'get' | 'at'> & Partial<Pick<PasswordTable, 'nameAt'>>

/** Authenticates clients by user name and password. */
export class PasswordAuthenticator implements Authenticator, Decoys {
  readonly source: CredentialSource
  readonly decoys: Decoys = this
  readonly #table: PasswordSource
  readonly #passwords: PasswordCheck
  readonly #onVerified: (username: string, hash: PasswordHash, password: Bytes) => void
  readonly #oldPasswords: OldPasswords | undefined

  /**
   * @param table only read here; the owner of the file may change it
   * @param onVerified called with each correct password, so that its hash can be replaced by a better one
   * @param oldPasswords without it, no old password is accepted
   */
  constructor(
    source: CredentialSource,
    table: PasswordSource,
    passwords: PasswordCheck,
    onVerified: (username: string, hash: PasswordHash, password: Bytes) => void = () => {},
    oldPasswords?: OldPasswords,
  ) {
    this.source = source
    this.#table = table
    this.#passwords = passwords
    this.#onVerified = onVerified
    this.#oldPasswords = oldPasswords
  }

  get count(): number {
    return this.#table.size
  }

  lookUp(user: string): PasswordUser | undefined {
    return this.#table.get(user)
  }

  async check(username: string, password: Bytes, index: number, turn?: PasswordTurn): Promise<void> {
    const salt = this.#passwords.derive('salt', username)
    const expected = this.#passwords.derive('hash', username)
    const like = this.#table.at(index)
    const decoy = like?.password.decoy(salt, expected) ?? newDecoy(salt, expected)
    const name = like?.oldPassword && this.#table.nameAt?.(index)
    if (name !== undefined && this.#oldPasswords?.validRotation(name, like!))
      // The arguments are swapped, because two equal decoys would share one computation.
      await this.#passwords.matchOf([decoy, like!.oldPassword!.decoy(expected, salt)], password, turn)
    else await this.#passwords.matches(decoy, password, turn)
  }

  authenticate({
    username,
    password,
    turn,
    refuses,
    isTool,
  }: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    // Checked before the name is looked up, so that the time reveals nothing about users.
    if (username === undefined || password === undefined) return 'not-mine'
    const user = this.#table.get(username)
    if (user && refuses?.(user.tenant)) return bannedDenial
    return user ? this.#compare(username, user, password, turn, isTool) : 'not-mine'
  }

  #compare(
    username: string,
    user: PasswordUser,
    password: Bytes,
    turn?: PasswordTurn,
    isTool?: boolean,
  ): AuthenticationResult | Promise<AuthenticationResult> {
    const rotation = this.#oldPasswords?.validRotation(username, user)
    if (rotation) return this.#compareBoth(username, user, rotation, password, turn, isTool)
    const match = this.#passwords.matches(user.password, password, turn)
    if (match === true) return this.#accept(username, user, password)
    return match.then((isRight) => (isRight ? this.#accept(username, user, password) : wrongPassword))
  }

  #accept(username: string, user: PasswordUser, password: Bytes): AuthenticationResult {
    this.#onVerified(username, user.password, password)
    return { identity: userIdentity(username, user, this.source) }
  }

  /** A weak hash is not replaced during a rotation, because the id of that depends on it. */
  async #compareBoth(
    username: string,
    user: PasswordUser,
    rotation: Rotation,
    password: Bytes,
    turn?: PasswordTurn,
    isTool?: boolean,
  ): Promise<AuthenticationResult> {
    const match = await this.#passwords.matchOf([user.password, user.oldPassword!], password, turn)
    if (!match) return wrongPassword
    const traits = user.storedSecret === undefined ? user : { ...user, storedSecret: match.text }
    const proven = userIdentity(username, traits, this.source)
    const identity =
      match === user.password
        ? this.#oldPasswords!.loggedInWithNew(proven, rotation, isTool)
        : this.#oldPasswords!.watch({ ...proven, oldPasswordOf: rotation })
    return identity ? { identity } : wrongPassword
  }
}
