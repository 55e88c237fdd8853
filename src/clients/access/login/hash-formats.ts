import type { Bytes, PasswordDigest, PasswordWork } from '../../../base/host.ts'

// Formats of password hashes. Base64 has no padding in those marked with *, and bcrypt has its own alphabet.
//
//   $argon2id$v=19$m=19456,t=2,p=1$<salt>$<hash>      * PHC string format, also of Mosquitto 2.1 and mosquitto-go-auth
//   $2b$<cost>$<salt><hash>                           * bcrypt, also with 2a and 2y
//   $7$<iterations>$<salt>$<hash>                       Mosquitto: PBKDF2 with HMAC-SHA-512
//   $6$<salt>$<hash>                                    Mosquitto up to 1.6: SHA-512
//   PBKDF2$<digest>$<iterations>$<salt>$<hash>          mosquitto-go-auth and mosquitto-auth-plug
//   $pbkdf2-sha512$i=<iterations>,l=64$<salt>$<hash>  * PHC string format, which mosquitto-go-auth also reads
//   pbkdf2_sha256$<iterations>$<salt>$<hash>            Django, whose salt is text
//   $rabbitmq$<digest>$<salt and hash>                  RabbitMQ, whose password_hash is the last field
//   $emqx$<digest>$<method>$<salt>$<hash>               EMQX: the method is prefix, suffix, or the iterations of PBKDF2
//
// Django and Spring Security put the name of their hasher before an argon2id or bcrypt hash.

/** The parts of a hash between its "$" signs. Only `fault` accepts fields with errors. */
type Fields = readonly string[]

export interface HashFormat {
  /** Returns an error text. */
  fault(fields: Fields): string | undefined
  algorithm(fields: Fields): string
  isWeak(fields: Fields): boolean
  work(fields: Fields, password: Bytes): PasswordWork
  expected(fields: Fields): Bytes
  /** The fields of a hash with the same cost and the given result. */
  decoy(fields: Fields, salt: Bytes, expected: Bytes): Fields
}

export function formatOf(text: string): HashFormat | undefined {
  return formats.find(([beginning]) => text.startsWith(beginning))?.[1]
}

export interface Argon2idCost {
  readonly memoryKiB: number
  readonly passes: number
  readonly lanes: number
}

export function argon2idText(salt: Bytes, hash: Bytes, { memoryKiB, passes, lanes }: Argon2idCost): string {
  return `$argon2id$v=19$m=${memoryKiB},t=${passes},p=${lanes}$${unpadded(salt)}$${unpadded(hash)}`
}

const argon2id: HashFormat = {
  ...endingInSaltAndHash(unpadded),
  fault(fields) {
    const [, , version, costs, salt, expected] = fields
    if (fields.length !== 6 || version !== 'v=19' || !costPattern.test(sorted(costs!)))
      return 'is not an argon2id hash of version 19'
    if (!isBase64(salt!, 8, 64) || !isBase64(expected!, 16, 128)) return 'is not an argon2id hash of version 19'
    const { memoryKiB, passes, lanes } = costOf(costs!)
    // Higher values are a mistake, or an attempt to exhaust the memory.
    const fits =
      lanes >= 1 && lanes <= 16 && passes >= 1 && passes <= 100 && memoryKiB >= 8 * lanes && memoryKiB <= 1_048_576
    return fits ? undefined : 'is an argon2id hash whose cost (m, t, p) is out of range'
  },
  algorithm: () => 'argon2id',
  isWeak: () => false,
  work(fields, password) {
    const { memoryKiB, passes, lanes } = costOf(fields[3]!)
    const bytes = Buffer.byteLength(fields[5]!, 'base64')
    return { kind: 'argon2id', password, salt: fromBase64(fields[4]!), memoryKiB, passes, lanes, bytes }
  },
}

const costPattern = /^m=([0-9]{1,7}),p=([0-9]{1,3}),t=([0-9]{1,4})$/

/** Libraries write the costs in different orders. */
function sorted(costs: string): string {
  return costs.split(',').sort().join()
}

/** The hashes of a fleet have the same cost, and parsing it takes half as long as a fast hash. */
let lastCost: (Argon2idCost & { readonly text: string }) | undefined

function costOf(text: string): Argon2idCost {
  if (lastCost?.text === text) return lastCost
  const [, m, p, t] = costPattern.exec(sorted(text))!
  lastCost = { text, memoryKiB: Number(m), passes: Number(t), lanes: Number(p) }
  return lastCost
}

/** A check with this cost occupies a thread for seconds, and each step doubles the time. */
const maxBcryptCost = 16
/** The minimum that OWASP recommends. */
const goodBcryptCost = 10
const bcryptSaltChars = 22

const bcrypt: HashFormat = {
  fault(fields) {
    const [, , cost, saltAndHash] = fields
    if (fields.length !== 4 || !/^[0-9]{2}$/.test(cost!) || !/^[./A-Za-z0-9]{53}$/.test(saltAndHash!))
      return 'is not a bcrypt hash, which has 60 characters'
    const fits = Number(cost) >= 4 && Number(cost) <= maxBcryptCost
    return fits ? undefined : `is a bcrypt hash whose cost is not from 4 to ${maxBcryptCost}`
  },
  algorithm: () => 'bcrypt',
  isWeak: (fields) => Number(fields[2]) < goodBcryptCost,
  work(fields, password) {
    const salt = fromBase64(translated(fields[3]!.slice(0, bcryptSaltChars), bcryptAlphabet, base64Alphabet))
    return { kind: 'bcrypt', password, salt, cost: Number(fields[2]) }
  },
  expected: (fields) => Buffer.from(fields[3]!.slice(bcryptSaltChars)),
  decoy(fields, salt, expected) {
    const text = unpadded(sized(salt, 16)) + unpadded(sized(expected, 23))
    return [...fields.slice(0, -1), translated(text, base64Alphabet, bcryptAlphabet)]
  },
}

/** Django has a further "$" between its prefix and the hash. */
const djangoBcrypt: HashFormat = {
  fault: (fields) => bcrypt.fault(fields.slice(1)),
  algorithm: () => 'bcrypt',
  isWeak: (fields) => bcrypt.isWeak(fields.slice(1)),
  work: (fields, password) => ({
    ...bcrypt.work(fields.slice(1), password),
    ...(fields[0] === 'bcrypt_sha256' && { prehash: 'sha256' }),
  }),
  expected: (fields) => bcrypt.expected(fields.slice(1)),
  decoy: (fields, salt, expected) => bcrypt.decoy(fields, salt, expected),
}

const alphanumerics = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789'
const base64Alphabet = `${alphanumerics}+/`
const bcryptAlphabet = `./${alphanumerics}`

function translated(text: string, from: string, to: string): string {
  return text.replace(/./g, (character) => to[from.indexOf(character)]!)
}

const iterationsPattern = /^[1-9][0-9]{0,7}$/
const maxIterations = 10_000_000

const mosquittoPbkdf2: HashFormat = {
  ...endingInSaltAndHash(padded),
  fault(fields) {
    const [, , iterations, salt, expected] = fields
    if (fields.length !== 5 || !iterationsPattern.test(iterations!)) return 'is not a $7$ hash'
    if (!isBase64(salt!, 1, 64) || !isBase64(expected!, 64, 64)) return 'is not a $7$ hash'
    return Number(iterations) > maxIterations ? 'is a $7$ hash with more than 10,000,000 iterations' : undefined
  },
  algorithm: () => 'pbkdf2-sha512',
  isWeak: () => true,
  work(fields, password) {
    const salt = fromBase64(fields[3]!)
    return { kind: 'pbkdf2', digest: 'sha512', password, salt, iterations: Number(fields[2]), bytes: 64 }
  },
}

const mosquittoSha512: HashFormat = {
  ...endingInSaltAndHash(padded),
  fault: (fields) =>
    fields.length === 4 && isBase64(fields[2]!, 1, 64) && isBase64(fields[3]!, 64, 64)
      ? undefined
      : 'is not a $6$ hash',
  algorithm: () => 'sha512',
  isWeak: () => true,
  work: (fields, password) => ({
    kind: 'digest',
    digest: 'sha512',
    saltPosition: 'suffix',
    password,
    salt: fromBase64(fields[2]!),
  }),
}

/**
 * An option of mosquitto-go-auth, and not the hash, says whether the salt is base64 or text. So a salt that can be base64 is tried
 * as both.
 */
const goAuthPbkdf2: HashFormat = {
  fault(fields) {
    const [, , , salt, expected] = fields
    const { digest, iterations } = goAuthCostOf(fields)
    if (
      fields.length !== 5 ||
      !digest ||
      !iterations ||
      !/^\P{Cc}{1,128}$/u.test(salt!) ||
      !isBase64(expected!, 16, 128)
    )
      return 'is not a hash of the form PBKDF2$sha512$ITERATIONS$SALT$HASH, or the same with sha256'
    return iterations > maxIterations ? 'is a PBKDF2 hash with more than 10,000,000 iterations' : undefined
  },
  algorithm: (fields) => `pbkdf2-${goAuthCostOf(fields).digest!}`,
  isWeak: () => true,
  work(fields, password) {
    const [salt, expected] = [fields[3]!, fromBase64(fields[4]!)]
    const { digest, iterations } = goAuthCostOf(fields)
    const work = { kind: 'pbkdf2', digest: digest!, password, iterations, bytes: expected.length } as const
    if (!/^[A-Za-z0-9+/]{2,}={0,2}$/.test(salt)) return { ...work, salt: Buffer.from(salt) }
    return { ...work, salt: fromBase64(salt), retry: { unless: expected, salt: Buffer.from(salt) } }
  },
  expected: (fields) => fromBase64(fields[4]!),
  // The salt stays, because its form decides how many hashes a wrong password costs.
  decoy: (fields, _salt, expected) => [...fields.slice(0, -1), padded(sized(expected, fromBase64(fields[4]!).length))],
}

/** The digest is undefined, or the iterations are 0, if the fields have errors. */
function goAuthCostOf([first, name, cost = '']: Fields): {
  digest: 'sha256' | 'sha512' | undefined
  iterations: number
} {
  if (first === '')
    return { digest: 'sha512', iterations: Number(/^(?:l=\d{1,3},)?i=(\d{1,8})(?:,l=\d{1,3})?$/.exec(cost)?.[1] ?? 0) }
  const digest = name === 'sha256' || name === 'sha512' ? name : undefined
  return { digest, iterations: iterationsPattern.test(cost) ? Number(cost) : 0 }
}

const djangoPbkdf2: HashFormat = {
  ...endingInSaltAndHash(padded),
  fault(fields) {
    const [, iterations, salt, expected] = fields
    const hasShape = fields.length === 4 && iterationsPattern.test(iterations!) && /^\P{Cc}{1,128}$/u.test(salt!)
    if (!hasShape || !isBase64(expected!, 32, 32)) return 'is not a hash of the form pbkdf2_sha256$ITERATIONS$SALT$HASH'
    return Number(iterations) > maxIterations ? 'is a PBKDF2 hash with more than 10,000,000 iterations' : undefined
  },
  algorithm: () => 'pbkdf2-sha256',
  isWeak: () => true,
  work(fields, password) {
    const salt = Buffer.from(fields[2]!)
    return { kind: 'pbkdf2', digest: 'sha256', password, salt, iterations: Number(fields[1]), bytes: 32 }
  },
  decoy: (fields, _salt, expected) => [...fields.slice(0, -1), padded(sized(expected, 32))],
}

const rabbitmqSaltBytes = 4

function rabbitmq(digest: 'sha256' | 'sha512' | 'md5', hashBytes: number): Beginning {
  const bytes = rabbitmqSaltBytes + hashBytes
  const format: HashFormat = {
    fault: (fields) =>
      fields.length === 4 && isBase64(fields[3]!, bytes, bytes)
        ? undefined
        : `is not a RabbitMQ ${digest} hash, which has ${bytes} bytes in base64`,
    algorithm: () => `rabbitmq-${digest}`,
    isWeak: () => true,
    work(fields, password) {
      const salt = fromBase64(fields[3]!).subarray(0, rabbitmqSaltBytes)
      return { kind: 'digest', digest, saltPosition: 'prefix', password, salt }
    },
    expected: (fields) => fromBase64(fields[3]!).subarray(rabbitmqSaltBytes),
    decoy: (fields, _salt, expected) => [...fields.slice(0, -1), padded(sized(expected, bytes))],
  }
  return [`$rabbitmq$${digest}$`, format]
}

export const digestBytes = { md5: 16, ripemd160: 20, sha1: 20, sha224: 28, sha256: 32, sha384: 48, sha512: 64 }

export function emqxHashText(
  digest: PasswordDigest,
  method: 'prefix' | 'suffix' | number,
  salt: Bytes,
  hash: Bytes,
): string {
  return `$emqx$${digest}$${method}$${padded(salt)}$${padded(hash)}`
}

const emqx: HashFormat = {
  ...endingInSaltAndHash(padded),
  fault(fields) {
    const [, , digest = '', method = '', salt, expected] = fields
    const isPbkdf2 = iterationsPattern.test(method) && Number(method) <= maxIterations
    if (fields.length !== 6 || !Object.hasOwn(digestBytes, digest) || !(isPbkdf2 || /^(pre|suf)fix$/.test(method)))
      return 'is not a hash of the form $emqx$DIGEST$METHOD$SALT$HASH'
    if (!isBase64(salt!, 0, 256)) return 'has a salt that is invalid, or longer than 256 bytes'
    if (isPbkdf2) return isBase64(expected!, 8, 128) ? undefined : 'is not a PBKDF2 hash of 8 to 128 bytes'
    const bytes = digestBytes[digest as PasswordDigest]
    return isBase64(expected!, bytes, bytes) ? undefined : `is not a ${digest} hash of ${bytes} bytes`
  },
  algorithm: ([, , digest, method]) => `emqx-${method!.endsWith('fix') ? '' : 'pbkdf2-'}${digest!}`,
  isWeak: () => true,
  work([, , digest, method, salt, expected], password) {
    const work = { digest: digest as PasswordDigest, password, salt: fromBase64(salt!) }
    if (method === 'prefix' || method === 'suffix') return { kind: 'digest', saltPosition: method, ...work }
    return { kind: 'pbkdf2', iterations: Number(method), bytes: fromBase64(expected!).length, ...work }
  },
}

type Beginning = readonly [text: string, format: HashFormat]

const argon2Prefixes = ['', 'argon2', '{argon2}', '{argon2@SpringSecurity_v5_8}']

const formats: readonly Beginning[] = [
  ...argon2Prefixes.map((prefix): Beginning => [`${prefix}$argon2id$`, argon2id]),
  ...['$2a$', '$2b$', '$2y$'].flatMap((version): Beginning[] => [
    [version, bcrypt],
    [`{bcrypt}${version}`, bcrypt],
    [`bcrypt$${version}`, djangoBcrypt],
    [`bcrypt_sha256$${version}`, djangoBcrypt],
  ]),
  ['$7$', mosquittoPbkdf2],
  ['$6$', mosquittoSha512],
  ['PBKDF2$', goAuthPbkdf2],
  ['$pbkdf2-sha512$', goAuthPbkdf2],
  ['pbkdf2_sha256$', djangoPbkdf2],
  rabbitmq('sha256', 32),
  rabbitmq('sha512', 64),
  rabbitmq('md5', 16),
  ['$emqx$', emqx],
]

function endingInSaltAndHash(encode: (bytes: Bytes) => string): Pick<HashFormat, 'expected' | 'decoy'> {
  const like = (bytes: Bytes, field: string): string => encode(sized(bytes, fromBase64(field).length))
  return {
    expected: (fields) => fromBase64(fields.at(-1)!),
    decoy: (fields, salt, expected) => [
      ...fields.slice(0, -2),
      like(salt, fields.at(-2)!),
      like(expected, fields.at(-1)!),
    ],
  }
}

/** `bytes`, repeated or cut to the length. */
function sized(bytes: Bytes, length: number): Bytes {
  return Uint8Array.from({ length }, (_, at) => bytes[at % bytes.length]!)
}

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

export function padded(bytes: Bytes): string {
  return Buffer.from(bytes).toString('base64')
}

function unpadded(bytes: Bytes): string {
  return padded(bytes).replace(/=+$/, '')
}
