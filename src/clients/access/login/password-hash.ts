import type { Bytes, PasswordHasher, PasswordWork, Random } from '../../../base/host.ts'
import { argon2idText, formatOf, type HashFormat } from './hash-formats.ts'

/** @returns an error text that does not contain the hash, if its format is not supported */
export function parseHash(text: string): PasswordHash | string {
  const [format, fields] = [formatOf(text), text.split('$')]
  if (format) return format.fault(fields) ?? new PasswordHash(text, format)
  if (!hasHasherPrefix(text) && (fields[0] !== '' || fields.length < 4)) return 'is not a password hash'
  return 'is an unsupported hash type: use $argon2id$, bcrypt ($2a$, $2b$, $2y$), PBKDF2$, pbkdf2_sha256$, $7$ or $6$'
}

const djangoPrefix = /^(argon2|bcrypt(_sha256)?|pbkdf2_sha\d+|scrypt|md5|sha1)\$.*\$.{16}/
const springPrefix = /^\{((argon2|bcrypt|pbkdf2|scrypt)(@\w+)?|ldap|MD[45]|SHA-(1|256)|sha256|noop)\}./

/** Whether Django or Spring Security has stored the text, with any of their hashers. */
export function hasHasherPrefix(text: string): boolean {
  return djangoPrefix.test(text) || springPrefix.test(text)
}

/** For a text that `parseHash` has accepted before. Saves the checks. */
export function checkedHash(text: string): PasswordHash | undefined {
  const format = formatOf(text)
  return format && new PasswordHash(text, format)
}

/** A parsed password hash. It keeps the text and decodes it when needed: a million users would otherwise need two million buffers. */
export class PasswordHash {
  readonly #format: HashFormat

  constructor(
    readonly text: string,
    format: HashFormat,
  ) {
    this.#format = format
  }

  /** The name for lists of users, such as `bcrypt`. */
  get algorithm(): string {
    return this.#format.algorithm(this.text.split('$'))
  }

  /** To be replaced by an argon2id hash at the next log-in. */
  get weak(): boolean {
    return this.#format.isWeak(this.text.split('$'))
  }

  get expected(): Bytes {
    return this.#format.expected(this.text.split('$'))
  }

  /** The computation whose result equals `expected` for the right password. */
  work(password: Bytes): PasswordWork {
    return this.#format.work(this.text.split('$'), password)
  }

  /** A hash with the same cost that no password matches. */
  decoy(salt: Bytes, expected: Bytes): PasswordHash {
    return new PasswordHash(this.#format.decoy(this.text.split('$'), salt, expected).join('$'), this.#format)
  }
}

/** The cost of new hashes: the minimum that OWASP recommends for argon2id. */
const cost = { memoryKiB: 19_456, passes: 2, lanes: 1 }
const saltBytes = 16
const hashBytes = 32

/**
 * The cost of a hash protects passwords that can be guessed, and 128 random bits cannot. So a fleet is imported, and logs in after a
 * restart, in seconds instead of minutes.
 */
const generatedCost = { memoryKiB: 8, passes: 1, lanes: 1 }

/** The hash to store for a new password. */
export async function hashPassword(
  hasher: PasswordHasher,
  random: Random,
  password: Bytes,
  costs = cost,
): Promise<string> {
  const salt = random.bytes(saltBytes)
  const hash = await hasher.hash({ kind: 'argon2id', password, salt, ...costs, bytes: hashBytes })
  return argon2idText(salt, hash, costs)
}

/** For a result of `generatePassword` only. */
export function hashGeneratedPassword(hasher: PasswordHasher, random: Random, password: Bytes): Promise<string> {
  return hashPassword(hasher, random, password, generatedCost)
}

/** A hash with the cost of a new one that no password matches. */
export function newDecoy(salt: Bytes, expected: Bytes): PasswordHash {
  const zeros = argon2idText(new Uint8Array(saltBytes), new Uint8Array(hashBytes), cost)
  return checkedHash(zeros)!.decoy(salt, expected)
}
