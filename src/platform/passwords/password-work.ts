import { createHash, pbkdf2Sync } from 'node:crypto'
import { hashRaw, hashRawSync, type Options } from '@node-rs/argon2'
import type { Bytes, PasswordHasher, PasswordWork } from '../../host.ts'

// The library's constants are const enums, which do not exist at run time.
const argon2id = 2
const version0x13 = 1

/** Computes a hash, and blocks the current thread. @throws when the parameters are invalid */
export function hashNow(work: PasswordWork): Bytes {
  switch (work.kind) {
    case 'argon2id':
      return hashRawSync(work.password, optionsOf(work))
    case 'pbkdf2':
      return pbkdf2Sync(work.password, work.salt, work.iterations, work.bytes, work.digest)
    case 'sha512':
      return createHash('sha512').update(work.password).update(work.salt).digest()
  }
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
