import { pathToFileURL } from 'node:url'
import { join } from 'node:path'
import { afterEach, expect, test } from 'vitest'
import { BusyError, type PasswordWork } from '../../../../src/base/host.ts'
import {
  hashingThreads,
  PasswordPool,
  type PasswordPoolOptions,
} from '../../../../src/base/platform/passwords/password-pool.ts'
import { hashNow } from '../../../../src/base/platform/passwords/password-work.ts'
import { root } from '../../../support/program.ts'

const script = pathToFileURL(join(root, 'dist/base/platform/passwords/password-worker.js'))
const pools: PasswordPool[] = []
afterEach(() => Promise.all(pools.splice(0).map((pool) => pool.close())))

function poolOf(options: PasswordPoolOptions): PasswordPool {
  const pool = new PasswordPool({ script, ...options })
  pools.push(pool)
  return pool
}

const salt = Buffer.alloc(16, 1)
const argon2id = (text: string, lanes = 1): PasswordWork => {
  return { kind: 'argon2id', password: Buffer.from(text), salt, memoryKiB: 64, passes: 1, lanes, bytes: 32 }
}
const pbkdf2 = (text: string): PasswordWork => {
  return { kind: 'pbkdf2', digest: 'sha512', password: Buffer.from(text), salt, iterations: 101, bytes: 64 }
}
const sha512 = (text: string): PasswordWork => ({
  kind: 'digest',
  digest: 'sha512',
  saltPosition: 'suffix',
  password: Buffer.from(text),
  salt,
})

test.for<[string, PasswordWork, boolean]>([
  ['a digest', sha512('a'), true],
  ['the argon2id hash of a generated password', { ...argon2id('a'), memoryKiB: 8 } as PasswordWork, true],
  ['a larger argon2id hash', argon2id('a'), false],
  ['PBKDF2', pbkdf2('a'), false],
])('computes only the fastest hashes at once: %s', async ([, work, isAtOnce]) => {
  const pool = poolOf({ threads: 1 })
  expect(pool.hashAtOnce(work)).toEqual(isAtOnce ? Buffer.from(await pool.hash(work)) : undefined)
})

test.each([
  { limitMiB: 108, processors: 16, threads: 1 },
  { limitMiB: 870, processors: 16, threads: 3 },
  { limitMiB: 4096, processors: 4, threads: 2 },
  { limitMiB: Infinity, processors: 1, threads: 1 },
])('$limitMiB MiB and $processors processors allow $threads threads', ({ limitMiB, processors, threads }) => {
  expect(hashingThreads(limitMiB * 2 ** 20, processors)).toBe(threads)
})

test('threads compute the same hashes as the main thread', async () => {
  const pool = poolOf({ threads: 2 })
  const works = Array.from({ length: 60 }, (_, at) => [argon2id, pbkdf2, sha512][at % 3]!(`password ${at}`))
  const hashes = await Promise.all(works.map((work) => pool.hash(work)))
  expect(hashes.map((hash) => Buffer.from(hash))).toEqual(works.map((work) => Buffer.from(hashNow(work))))
})

test('quick hashes that wait keep their own results, also beside an invalid one', async () => {
  const pool = poolOf({ threads: 1 })
  const works = Array.from({ length: 70 }, (_, at) => [pbkdf2, sha512][at % 2]!(`password ${at}`))
  const invalid = { ...pbkdf2('x'), iterations: 0 }
  const results = await Promise.allSettled(works.with(5, invalid).map((work) => pool.hash(work)))
  const hashes = results.map((result) => (result.status === 'fulfilled' ? Buffer.from(result.value) : 'failed'))
  expect(hashes).toEqual(works.map((work, at) => (at === 5 ? 'failed' : Buffer.from(hashNow(work)))))
})

test('limits waiting hashes, and refuses further ones', async () => {
  const pool = poolOf({ threads: 1, waiting: 2 })
  const taken = [1, 2, 3].map((at) => pool.hash(sha512(`${at}`)))
  await expect(pool.hash(sha512('4'))).rejects.toThrow(BusyError)
  expect((await Promise.all(taken)).length).toBe(3)
  expect((await pool.hash(sha512('5'))).length).toBe(64)
})

test('an invalid hash fails alone', async () => {
  const pool = poolOf({ threads: 1 })
  const wrong = pool.hash(argon2id('x', 300))
  const right = pool.hash(argon2id('x'))
  await expect(wrong).rejects.toThrow()
  expect((await right).length).toBe(32)
})

test('when a thread ends, only its current hash fails', async () => {
  const broken = new PasswordPool({ threads: 1, script: new URL('data:text/javascript,process.exit(3)') })
  pools.push(broken)
  await expect(broken.hash(sha512('1'))).rejects.toThrow('has exited')
  await expect(broken.hash(sha512('2'))).rejects.toThrow('has exited')
})

test('close rejects waiting and later hashes', async () => {
  const pool = poolOf({ threads: 1 })
  const waiting = [1, 2, 3].map((at) => pool.hash(sha512(`${at}`)))
  const ends = Promise.allSettled(waiting)
  await pool.close()
  expect((await ends).map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected'])
  await expect(pool.hash(sha512('4'))).rejects.toThrow('closed')
})
