// Argon2 comes from a library, because `crypto.argon2` of Node.js 26 takes twice as long at the default cost: 50 ms instead of 23 ms.

import { createHash, pbkdf2Sync, timingSafeEqual } from 'node:crypto'
import { createRequire } from 'node:module'
import type * as Argon2 from '@node-rs/argon2'
import type * as Bcrypt from '@node-rs/bcrypt'
import type { Bytes, PasswordHasher, PasswordWork } from '../../host.ts'

// The library's constants are const enums, which do not exist at run time.
const argon2id = 2
const version0x13 = 1
const bcryptHashChars = 31

/** Computes a hash, and blocks the current thread. @throws when the parameters are invalid */
export function hashNow(work: PasswordWork): Bytes {
  switch (work.kind) {
    case 'argon2id':
      return argon2().hashRawSync(work.password, optionsOf(work))
    case 'bcrypt': {
      const password = work.prehash ? createHash(work.prehash).update(work.password).digest('hex') : work.password
      return Buffer.from(bcrypt().hashSync(password, work.cost, work.salt).slice(-bcryptHashChars))
    }
    case 'pbkdf2': {
      const { password, iterations, bytes, digest, retry } = work
      const hash = pbkdf2Sync(password, work.salt, iterations, bytes, digest)
      if (!retry || timingSafeEqual(hash, retry.unless)) return hash
      return pbkdf2Sync(password, retry.salt, iterations, bytes, digest)
    }
    case 'digest': {
      const [first, second] = work.saltPosition === 'prefix' ? [work.salt, work.password] : [work.password, work.salt]
      return createHash(work.digest).update(first).update(second).digest()
    }
  }
}

// Many brokers need neither library, so each is loaded for its first hash. Unlike an import, a failed `require` can be repeated.
const require = createRequire(import.meta.url)
let loadedArgon2: typeof Argon2 | undefined
let loadedBcrypt: typeof Bcrypt | undefined

const argon2 = (): typeof Argon2 => (loadedArgon2 ??= require('@node-rs/argon2') as typeof Argon2)
const bcrypt = (): typeof Bcrypt => (loadedBcrypt ??= require('@node-rs/bcrypt') as typeof Bcrypt)

function optionsOf(work: Extract<PasswordWork, { kind: 'argon2id' }>): Argon2.Options {
  return {
    algorithm: argon2id,
    version: version0x13,
    salt: work.salt,
    memoryCost: work.memoryKiB,
    timeCost: work.passes,
    outputLen: work.bytes,
    // One lane is the default. With this option, the library reads the CPU quota from several files, which triples the time of a fast hash.
    ...(work.lanes !== 1 && { parallelism: work.lanes }),
  }
}

/** For commands. A broker uses a `PasswordPool`. */
export const blockingHasher: PasswordHasher = { hash: (work) => new Promise((resolve) => resolve(hashNow(work))) }

/** For commands with many passwords: argon2id runs on libuv's threads. */
export const parallelHasher: PasswordHasher = {
  hash: (work) =>
    work.kind === 'argon2id' ? argon2().hashRaw(work.password, optionsOf(work)) : blockingHasher.hash(work),
}
