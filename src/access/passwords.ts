import type { Bytes, DigestFunctions, PasswordHasher, Random } from '../host.ts'
import type {
  AuthenticationResult,
  Authenticator,
  Credentials,
  Decoys,
  Identity,
  CredentialSource,
} from './identity.ts'
import { ShardedMap } from './sharded-map.ts'
import { newDecoy, type PasswordHash } from './password-hash.ts'

/**
 * Compares passwords with hashes. Results for right passwords are cached, so that many clients can reconnect quickly.
 */
export class PasswordCheck {
  readonly #hasher: PasswordHasher
  readonly #digests: DigestFunctions
  readonly #maxCached: number
  /** A random key for this process, so that the cache does not reveal passwords. */
  readonly #key: Bytes
  /**
   * Results by hash and password, the least recently used first. Wrong passwords are removed as soon as the result is
   * known.
   */
  readonly #cache = new Map<string, Promise<boolean>>()

  /** @param maxCached maximum number of cached results */
  constructor(hasher: PasswordHasher, digests: DigestFunctions, random: Random, maxCached = 10_000) {
    this.#hasher = hasher
    this.#digests = digests
    this.#maxCached = maxCached
    this.#key = random.bytes(32)
  }

  get remembered(): number {
    return this.#cache.size
  }

  /** Rejects with BusyError when too many checks are waiting. */
  matches(hash: PasswordHash, password: Bytes): Promise<boolean> {
    const key = this.#keyOf(hash, password)
    const known = this.#cache.get(key)
    if (known) {
      this.#cache.delete(key)
      this.#cache.set(key, known)
      return known
    }
    // The promise is cached at once, so that simultaneous log-ins with one password compute one hash.
    const checking = this.#compute(hash, password).then(
      (isCorrect) => {
        if (!isCorrect) this.#cache.delete(key)
        return isCorrect
      },
      (fault: unknown) => {
        this.#cache.delete(key)
        throw fault
      },
    )
    this.#cache.set(key, checking)
    if (this.#cache.size > this.#maxCached) this.#cache.delete(this.#cache.keys().next().value!)
    return checking
  }

  /** 32 pseudo-random bytes that depend on the text and this process. */
  derive(purpose: string, text: string): Bytes {
    return this.#digests.hmacSha256(this.#key, Buffer.from(`${purpose}\0${text}`))
  }

  async #compute(hash: PasswordHash, password: Bytes): Promise<boolean> {
    return this.#digests.same(await this.#hasher.hash(hash.work(password)), hash.expected)
  }

  // Hashes do not contain NUL, so the keys are unique.
  #keyOf(hash: PasswordHash, password: Bytes): string {
    const text = Buffer.concat([Buffer.from(`${hash.text}\0`), password])
    return Buffer.from(this.#digests.hmacSha256(this.#key, text)).toString('base64')
  }
}

/** A user of a password file. */
export interface PasswordUser {
  readonly password: PasswordHash
  readonly tenant?: string
  readonly groups?: readonly string[]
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

  /** @returns undefined also for a user without a password */
  get(name: string): PasswordUser | undefined {
    return this.#changed.get(name) ?? withPassword(this.#users.get(name))
  }

  at(number: number): PasswordUser | undefined {
    const name = this.#users.nameAt(number)
    return name === undefined ? undefined : this.get(name)
  }

  /** Changes an existing user. */
  set(name: string, user: PasswordUser): void {
    this.#changed.set(name, user)
  }
}

/** A user without a password can only log in with SCRAM. */
type TableUser = Omit<PasswordUser, 'password'> & { readonly password: PasswordHash | undefined }

function withPassword(user: TableUser | undefined): PasswordUser | undefined {
  return user?.password && (user as PasswordUser)
}

/** Authenticates clients by user name and password. */
export class PasswordAuthenticator implements Authenticator {
  readonly source: CredentialSource
  readonly decoys: Decoys
  readonly #table: PasswordTable
  readonly #check: PasswordCheck
  readonly #onVerified: (username: string, hash: PasswordHash, password: Bytes) => void

  /**
   * @param table only read here; the owner of the file may change it
   * @param verified called with each correct password, so that its hash can be replaced by a better one
   */
  constructor(
    source: CredentialSource,
    table: PasswordTable,
    check: PasswordCheck,
    verified: (username: string, hash: PasswordHash, password: Bytes) => void = () => {},
  ) {
    this.source = source
    this.#table = table
    this.#check = check
    this.#onVerified = verified
    this.decoys = new TableDecoys(table, check)
  }

  authenticate({ username, password }: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    // Checked before the name is looked up, so that the time reveals nothing about users.
    if (username === undefined || password === undefined) return 'not-mine'
    const user = this.#table.get(username)
    return user ? this.#compare(username, user, password) : 'not-mine'
  }

  async #compare(username: string, user: PasswordUser, password: Bytes): Promise<AuthenticationResult> {
    if (!(await this.#check.matches(user.password, password))) return { denied: 'wrong password' }
    this.#onVerified(username, user.password, password)
    return { identity: identityOf(username, user, this.source) }
  }
}

function identityOf(name: string, { tenant, groups }: PasswordUser, source: CredentialSource): Identity {
  return { user: name, source, ...(tenant !== undefined && { tenant }), ...(groups && { groups }) }
}

class TableDecoys implements Decoys {
  readonly #table: PasswordTable
  readonly #check: PasswordCheck

  constructor(table: PasswordTable, check: PasswordCheck) {
    this.#table = table
    this.#check = check
  }

  get count(): number {
    return this.#table.size
  }

  async check(username: string, password: Bytes, index: number): Promise<void> {
    const salt = this.#check.derive('salt', username)
    const expected = this.#check.derive('hash', username)
    const decoy = this.#table.at(index)?.password.decoy(salt, expected) ?? newDecoy(salt, expected)
    await this.#check.matches(decoy, password)
  }
}
