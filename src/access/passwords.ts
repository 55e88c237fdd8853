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
  readonly #most: number
  /** A random key for this process, so that the cache does not reveal passwords. */
  readonly #key: Bytes
  /**
   * Results by hash and password, the least recently used first. Wrong passwords are removed as soon as the result is
   * known.
   */
  readonly #known = new Map<string, Promise<boolean>>()

  /** @param most maximum number of cached results */
  constructor(hasher: PasswordHasher, digests: DigestFunctions, random: Random, most = 10_000) {
    this.#hasher = hasher
    this.#digests = digests
    this.#most = most
    this.#key = random.bytes(32)
  }

  get remembered(): number {
    return this.#known.size
  }

  /** Rejects with BusyError when too many checks are waiting. */
  matches(hash: PasswordHash, password: Bytes): Promise<boolean> {
    const key = this.#keyOf(hash, password)
    const known = this.#known.get(key)
    if (known) {
      this.#known.delete(key)
      this.#known.set(key, known)
      return known
    }
    // The promise is cached at once, so that simultaneous log-ins with one password compute one hash.
    const checking = this.#compute(hash, password).then(
      (right) => {
        if (!right) this.#known.delete(key)
        return right
      },
      (fault: unknown) => {
        this.#known.delete(key)
        throw fault
      },
    )
    this.#known.set(key, checking)
    if (this.#known.size > this.#most) this.#known.delete(this.#known.keys().next().value!)
    return checking
  }

  /** 32 pseudo-random bytes that depend on the text and this process. */
  made(purpose: string, text: string): Bytes {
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
  readonly #users: ShardedMap<BookUser>
  readonly #changed = new Map<string, PasswordUser>()

  constructor(users: Iterable<readonly [name: string, user: BookUser]> = []) {
    this.#users = users instanceof ShardedMap ? (users as ShardedMap<BookUser>) : new ShardedMap(users)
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
type BookUser = Omit<PasswordUser, 'password'> & { readonly password: PasswordHash | undefined }

function withPassword(user: BookUser | undefined): PasswordUser | undefined {
  return user?.password && (user as PasswordUser)
}

/** Authenticates clients by user name and password. */
export class PasswordAuthenticator implements Authenticator {
  readonly source: CredentialSource
  readonly decoys: Decoys
  readonly #book: PasswordTable
  readonly #check: PasswordCheck
  readonly #proved: (username: string, hash: PasswordHash, password: Bytes) => void

  /**
   * @param book only read here; the owner of the file may change it
   * @param proved called with each correct password, so that its hash can be replaced by a better one
   */
  constructor(
    source: CredentialSource,
    book: PasswordTable,
    check: PasswordCheck,
    proved: (username: string, hash: PasswordHash, password: Bytes) => void = () => {},
  ) {
    this.source = source
    this.#book = book
    this.#check = check
    this.#proved = proved
    this.decoys = new BookDecoys(book, check)
  }

  authenticate({ username, password }: Credentials): AuthenticationResult | Promise<AuthenticationResult> {
    // Checked before the name is looked up, so that the time reveals nothing about users.
    if (username === undefined || password === undefined) return 'not-mine'
    const user = this.#book.get(username)
    return user ? this.#compare(username, user, password) : 'not-mine'
  }

  async #compare(username: string, user: PasswordUser, password: Bytes): Promise<AuthenticationResult> {
    if (!(await this.#check.matches(user.password, password))) return { denied: 'wrong password' }
    this.#proved(username, user.password, password)
    return { identity: identityOf(username, user, this.source) }
  }
}

function identityOf(name: string, { tenant, groups }: PasswordUser, source: CredentialSource): Identity {
  return { user: name, source, ...(tenant !== undefined && { tenant }), ...(groups && { groups }) }
}

class BookDecoys implements Decoys {
  readonly #book: PasswordTable
  readonly #check: PasswordCheck

  constructor(book: PasswordTable, check: PasswordCheck) {
    this.#book = book
    this.#check = check
  }

  get count(): number {
    return this.#book.size
  }

  async check(username: string, password: Bytes, index: number): Promise<void> {
    const salt = this.#check.made('salt', username)
    const expected = this.#check.made('hash', username)
    const decoy = this.#book.at(index)?.password.decoy(salt, expected) ?? newDecoy(salt, expected)
    await this.#check.matches(decoy, password)
  }
}
