import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import { type LineError, parseMosquittoPasswords } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { checkedHash, parseHash, type PasswordHash } from '../../../src/clients/access/login/password-hash.ts'
import { PasswordAuthenticator, PasswordTable } from '../../../src/clients/access/login/passwords.ts'
import { userSummary } from '../../../src/clients/access/login/user-summary.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

/** Each row has the program that has made the hash, the algorithm, the password and the hash. */
const rows = JSON.parse(readFileSync('test/clients/access/foreign-hashes.json', 'utf8')) as [
  string,
  string,
  string,
  string,
][]

function hashOf(text: string): PasswordHash {
  const hash = parseHash(text)
  if (typeof hash === 'string') throw new Error(hash)
  return hash
}

function matches(text: string, password: string): true | Promise<boolean> {
  return checkOf(blockingHasher).matches(hashOf(text), Buffer.from(password))
}

describe.each(rows)('a hash of %s (%s) for %j', (_, algorithm, password, text) => {
  test('matches only its password', async () => {
    const results = await Promise.all([password, `x${password}`].map(async (one) => matches(text, one)))
    expect(results).toEqual([true, false])
    expect(userSummary(['ann', { password: checkedHash(text) }]).password).toBe(algorithm)
  })

  test('has a valid decoy with the same cost', async () => {
    const faults: LineError[] = []
    const table = new PasswordTable(parseMosquittoPasswords(`ann:${text}\n`, faults))
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const chain = new Chain([new PasswordAuthenticator('mosquitto', table, check)], check)
    expect(await chain.authenticate(credentialsOf('ann', 'wrong'))).toMatchObject({ denied: 'wrong password' })
    const known = hasher.take()
    expect(await chain.authenticate(credentialsOf('eve', 'wrong'))).toMatchObject({ denied: 'unknown user' })
    expect([faults, hasher.take()]).toEqual([[], known])
    const decoy = hashOf(text).decoy(Buffer.from([250, 3]), Buffer.from([255, 0, 7]))
    expect(await matches(decoy.text, password)).toBe(false)
  })
})

test('bcrypt reads the first 72 bytes of a password, and does not stop at NUL', async () => {
  const find = (wanted: (password: string) => boolean) => rows.find((row) => row[1] === 'bcrypt' && wanted(row[2]))!
  const [, , long, ofLong] = find((password) => password.length > 72)
  const cut = [73, 72, 71].map((length) => matches(ofLong, long.slice(0, length)))
  expect(await Promise.all([...cut, matches(ofLong, long.repeat(500))])).toEqual([true, true, false, true])
  expect(await matches(find((password) => password === 'secret')[3], 'secret\0more')).toBe(false)
  expect(await matches(find((password) => password === '')[3], '\0more')).toBe(false)
})

const rowOf = (algorithm: string) => rows.find((row) => row[1] === algorithm)!

test.each(['m=4096,p=2,t=3', 't=3,m=4096,p=2', 't=3,p=2,m=4096', 'p=2,m=4096,t=3', 'p=2,t=3,m=4096'])(
  'the costs of argon2id may be written as %s',
  async (costs) => {
    const [, , password, text] = rowOf('argon2id')
    expect(await matches(text.replace(/m=[^$]+/, costs), password)).toBe(true)
  },
)

test.each([
  ['argon2', 'argon2id'],
  ['{argon2}', 'argon2id'],
  ['{argon2@SpringSecurity_v5_8}', 'argon2id'],
  ['{bcrypt}', 'bcrypt'],
])('the prefix %s may come before a hash of %s', async (prefix, algorithm) => {
  const [, , password, text] = rowOf(algorithm)
  expect([await matches(prefix + text, password), await matches(prefix + text, 'x')]).toEqual([true, false])
})

const saltAndHash = 'hidden'.padEnd(53, '.')
const key = Buffer.alloc(32, 7).toString('base64')

test.each([
  [`$2b$09$${saltAndHash}`, true],
  [`$2b$10$${saltAndHash}`, false],
  [`PBKDF2$sha512$100000$hidden$${key}`, true],
])('%s is replaced at a log-in: %s', (text, weak) => {
  expect(hashOf(text).weak).toBe(weak)
})

test.each([
  [`$2b$03$${saltAndHash}`, 'cost is not from 4 to 16'],
  [`$2b$17$${saltAndHash}`, 'cost is not from 4 to 16'],
  [`$2b$4$${saltAndHash}`, 'not a bcrypt hash'],
  [`$2y$10$${saltAndHash.slice(0, 43)}`, 'has 60 characters'],
  [`$2a$10$${saltAndHash}$`, 'not a bcrypt hash'],
  [`$2a$10$${saltAndHash.replace('.', '+')}`, 'not a bcrypt hash'],
  ['$2a$', 'not a bcrypt hash'],
  [`$2x$10$${saltAndHash}`, 'unsupported hash type'],
  ['PBKDF2$', 'not a hash of the form'],
  [`PBKDF2$sha1$1000$hidden$${key}`, 'not a hash of the form'],
  [`PBKDF2$sha512$0$hidden$${key}`, 'not a hash of the form'],
  [`PBKDF2$sha512$10000001$hidden$${key}`, 'more than 10,000,000'],
  [`PBKDF2$sha512$1000$$${key}`, 'not a hash of the form'],
  [`PBKDF2$sha512$1000$hidden\0$${key}`, 'not a hash of the form'],
  ['PBKDF2$sha512$1000$hidden$', 'not a hash of the form'],
  ['PBKDF2$sha512$1000$hidden$AAAA', 'not a hash of the form'],
  [`$pbkdf2-sha512$l=32$hidden$${key}`, 'not a hash of the form'],
  ...['m=64,t=1', 'm=64,t=1,t=1', 'm=64,t=1,p=1,p=1', 'm=64,t=1,p=1,data=AA'].map((costs) => [
    `$argon2id$v=19$${costs}$hiddenhidden$${key}`,
    'not an argon2id hash',
  ]),
  [`bcrypt_sha256$$2b$17$${saltAndHash}`, 'cost is not from 4 to 16'],
  [`pbkdf2_sha256$1000$$${key}`, 'not a hash of the form'],
  [`pbkdf2_sha256$10000001$hidden$${key}`, 'more than 10,000,000'],
  [`pbkdf2_sha1$1000$hidden$${key}`, 'unsupported hash type'],
  [`scrypt$16384$hidden$8$5$${key}`, 'unsupported hash type'],
  [`{argon2}$2b$10$${saltAndHash}`, 'unsupported hash type'],
  ['{pbkdf2}hidden', 'unsupported hash type'],
  ['{noop}hidden', 'unsupported hash type'],
  // Passlib has another alphabet.
  [`$pbkdf2-sha512$25000$hidden$${key}`, 'not a hash of the form'],
])('%j is refused, and not shown', (text, why) => {
  expect(parseHash(text)).toContain(why)
  expect(parseHash(text)).not.toContain('hidden')
})
