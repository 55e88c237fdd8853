// Argon2 comes from a library, because `crypto.argon2` of Node.js 26 takes twice as long at the default cost: 50 ms instead of 23 ms.

import { createHash, pbkdf2Sync, timingSafeEqual } from 'node:crypto'
import { createRequire } from 'node:module'
import { hashRaw, hashRawSync, type Options } from '@node-rs/argon2'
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
      return hashRawSync(work.password, optionsOf(work))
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

let loadedBcrypt: typeof Bcrypt | undefined

/** Few brokers have bcrypt hashes, so the library is loaded for the first one. Unlike an import, a failed `require` can be repeated. */
function bcrypt(): typeof Bcrypt {
  const require = createRequire(import.meta.url)
  return (loadedBcrypt ??= require('@node-rs/bcrypt') as typeof Bcrypt)
}

function optionsOf(work: Extract<PasswordWork, { kind: 'argon2id' }>): Options {
  return {
    algorithm: argon2id,
    version: version0x13,
    salt: work.salt,
    memoryCost: work.memoryKiB,
    timeCost: work.passes,
    parallelism: work.lanes,
    outputLen: work.bytes,
  }
}

/** For commands. A broker uses a `PasswordPool`. */
export const blockingHasher: PasswordHasher = { hash: (work) => new Promise((resolve) => resolve(hashNow(work))) }

/** For commands with many passwords: argon2id runs on libuv's threads. */
export const parallelHasher: PasswordHasher = {
  hash: (work) => (work.kind === 'argon2id' ? hashRaw(work.password, optionsOf(work)) : blockingHasher.hash(work)),
}
