import type { Bytes, PasswordHasher, PasswordWork, Random } from '../../host.ts'

// Formats of password hashes. Base64 has no padding in the first.
//
//   $argon2id$v=19$m=19456,t=2,p=1$<salt>$<hash>      PHC string format, also used by Mosquitto 2.1
//   $7$<iterations>$<salt>$<hash>                     Mosquitto: PBKDF2 with HMAC-SHA-512
//   $6$<salt>$<hash>                                  Mosquitto up to 1.6: SHA-512

/** A parsed password hash. */
export interface PasswordHash {
  readonly text: string
  /** The computation whose result equals `expected` for the right password. */
  work(password: Bytes): PasswordWork
  readonly expected: Bytes
  /** To be replaced by an argon2id hash at the next log-in. */
  readonly weak: boolean
  /** A hash with the same cost that no password matches. */
  decoy(salt: Bytes, expected: Bytes): PasswordHash
}

/** @returns an error text that does not contain the hash, if its format is not supported */
export function parseHash(text: string): PasswordHash | string {
  const fields = text.split('$')
  if (fields[0] !== '' || fields.length < 4) return 'is not a password hash'
  const kind = kinds.get(fields[1]!)
  if (!kind) return 'is a hash of an unsupported kind: use $argon2id$, $7$ or $6$'
  return kind.fault(fields) ?? new TextHash(text, kind)
}

/** For a text that `parseHash` has accepted before. Saves the checks. */
export function checkedHash(text: string): PasswordHash | undefined {
  const kind = kinds.get(text.slice(1, text.indexOf('$', 1)))
  return kind && new TextHash(text, kind)
}

interface Kind {
  readonly weak: boolean
  /** Checks the fields between the "$" signs. Returns an error text. */
  fault(fields: readonly string[]): string | undefined
  /** @param fields without errors */
  work(fields: readonly string[], password: Bytes, salt: Bytes): PasswordWork
  readonly encode: (bytes: Bytes) => string
}

/**
 * Keeps the text and decodes it when needed: a million users would otherwise need two million buffers. In all formats, the last
 * two fields are the salt and the hash.
 */
class TextHash implements PasswordHash {
  readonly #kind: Kind

  constructor(
    readonly text: string,
    kind: Kind,
  ) {
    this.#kind = kind
  }

  get weak(): boolean {
    return this.#kind.weak
  }

  get expected(): Bytes {
    return fromBase64(this.text.split('$').at(-1)!)
  }

  work(password: Bytes): PasswordWork {
    const fields = this.text.split('$')
    return this.#kind.work(fields, password, fromBase64(fields.at(-2)!))
  }

  decoy(salt: Bytes, expected: Bytes): PasswordHash {
    const fields = this.text.split('$')
    const like = (bytes: Bytes, field: string): string => this.#kind.encode(sized(bytes, fromBase64(field)))
    const text = [...fields.slice(0, -2), like(salt, fields.at(-2)!), like(expected, fields.at(-1)!)].join('$')
    return new TextHash(text, this.#kind)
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
  const zeros = argon2idText(new Uint8Array(saltBytes), new Uint8Array(hashBytes))
  return new TextHash(zeros, argon2id).decoy(salt, expected)
}

const argon2id: Kind = {
  weak: false,
  fault(fields) {
    const [, , version, costs, salt, expected] = fields
    if (fields.length !== 6 || version !== 'v=19' || !costPattern.test(costs!))
      return 'is not an argon2id hash of version 19'
    if (!isBase64(salt!, 8, 64) || !isBase64(expected!, 16, 128)) return 'is not an argon2id hash of version 19'
    const { memoryKiB, passes, lanes } = costOf(costs!)
    // Higher values are a mistake, or an attempt to exhaust the memory.
    const fits =
      lanes >= 1 && lanes <= 16 && passes >= 1 && passes <= 100 && memoryKiB >= 8 * lanes && memoryKiB <= 1_048_576
    return fits ? undefined : 'is an argon2id hash whose cost (m, t, p) is out of range'
  },
  work(fields, password, salt) {
    return { kind: 'argon2id', password, salt, ...costOf(fields[3]!), bytes: fromBase64(fields[5]!).length }
  },
  encode: unpadded,
}

const costPattern = /^m=([0-9]{1,7}),t=([0-9]{1,4}),p=([0-9]{1,3})$/

function costOf(text: string): typeof cost {
  const [, m, t, p] = costPattern.exec(text)!
  return { memoryKiB: Number(m), passes: Number(t), lanes: Number(p) }
}

function argon2idText(salt: Bytes, hash: Bytes, { memoryKiB, passes, lanes } = cost): string {
  return `$argon2id$v=19$m=${memoryKiB},t=${passes},p=${lanes}$${unpadded(salt)}$${unpadded(hash)}`
}

const pbkdf2: Kind = {
  weak: true,
  fault(fields) {
    const [, , iterations, salt, expected] = fields
    if (fields.length !== 5 || !/^[1-9][0-9]{0,7}$/.test(iterations!)) return 'is not a hash of the kind $7$'
    if (!isBase64(salt!, 1, 64) || !isBase64(expected!, 64, 64)) return 'is not a hash of the kind $7$'
    return Number(iterations) > 10_000_000 ? 'is a $7$ hash with more than 10,000,000 iterations' : undefined
  },
  work(fields, password, salt) {
    return { kind: 'pbkdf2', digest: 'sha512', password, salt, iterations: Number(fields[2]), bytes: 64 }
  },
  encode: padded,
}

const sha512: Kind = {
  weak: true,
  fault: (fields) =>
    fields.length === 4 && isBase64(fields[2]!, 1, 64) && isBase64(fields[3]!, 64, 64)
      ? undefined
      : 'is not a hash of the kind $6$',
  work: (_fields, password, salt) => ({ kind: 'sha512', password, salt }),
  encode: padded,
}

/** `bytes`, repeated or cut to the length of `like`. */
function sized(bytes: Bytes, like: Bytes): Bytes {
  return Uint8Array.from(like, (_, at) => bytes[at % bytes.length]!)
}

const kinds = new Map([
  ['argon2id', argon2id],
  ['7', pbkdf2],
  ['6', sha512],
])

// Encoders set the unused bits of the last character to 0.
const base64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/][AQgw](?:==)?|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=?)?$/

/** Whether the text is valid base64, with or without padding, of this length. `Buffer.from` does not check it. */
function isBase64(text: string, minBytes: number, maxBytes: number): boolean {
  const padding = text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0
  const bytes = Math.floor(((text.length - padding) * 3) / 4)
  return bytes >= minBytes && bytes <= maxBytes && base64.test(text)
}

function fromBase64(text: string): Bytes {
  return Buffer.from(text, 'base64')
}

function padded(bytes: Bytes): string {
  return Buffer.from(bytes).toString('base64')
}

function unpadded(bytes: Bytes): string {
  return padded(bytes).replace(/=+$/, '')
}
