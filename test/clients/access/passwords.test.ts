import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import type { Authenticator } from '../../../src/clients/access/identity.ts'
import { type LineError, parseMosquittoPasswords } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { hashPassword, parseHash, type PasswordHash } from '../../../src/clients/access/login/password-hash.ts'
import { PasswordAuthenticator, PasswordTable } from '../../../src/clients/access/login/passwords.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { SeededRandom } from '../../support/random.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

// Created with mosquitto_passwd 2.0.11, -H sha512 and -H sha512-pbkdf2.
const passwords = ['secret', 'a', 'pä$$wörd 日本', 'with:colon', ' spaces around ', 'x'.repeat(200)]

function mosquitto(kind: 'sha512' | 'pbkdf2'): PasswordTable {
  const faults: LineError[] = []
  const users = parseMosquittoPasswords(readFileSync(`test/clients/access/mosquitto-${kind}.txt`, 'utf8'), faults)
  expect(faults).toEqual([])
  return new PasswordTable(users)
}

function hashOf(text: string): PasswordHash {
  const hash = parseHash(text)
  if (typeof hash === 'string') throw new Error(hash)
  return hash
}

const salt = 'c29tZXNhbHQ'
// From the tests of the reference implementation: "password", "somesalt".
const argon2id = `$argon2id$v=19$m=256,t=2,p=1$${salt}$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4`

describe('reads files of mosquitto_passwd', () => {
  for (const kind of ['sha512', 'pbkdf2'] as const)
    for (const [at, password] of passwords.entries())
      test(`${kind}: ${password.slice(0, 20)}`, async () => {
        const check = checkOf(blockingHasher)
        const hash = mosquitto(kind).get(`u${at + 1}`)!.password
        expect(hash.weak).toBe(true)
        expect(await check.matches(hash, Buffer.from(password))).toBe(true)
        expect(await check.matches(hash, Buffer.from(`${password} `))).toBe(false)
        expect(await check.matches(hash, Buffer.from(''))).toBe(false)
      })
})

describe('argon2id', () => {
  test('reads a hash that another program has made', async () => {
    const check = checkOf(blockingHasher)
    expect(await check.matches(hashOf(argon2id), Buffer.from('password'))).toBe(true)
    expect(await check.matches(hashOf(argon2id), Buffer.from('Password'))).toBe(false)
  })

  test('verifies its own hashes', async () => {
    const text = await hashPassword(blockingHasher, new SeededRandom(3), Buffer.from('pä ss'))
    expect(text).toMatch(/^\$argon2id\$v=19\$m=19456,t=2,p=1\$[A-Za-z0-9+/]{22}\$[A-Za-z0-9+/]{43}$/)
    const hash = hashOf(text)
    expect(hash.weak).toBe(false)
    expect(await checkOf(blockingHasher).matches(hash, Buffer.from('pä ss'))).toBe(true)
    expect(await hashPassword(blockingHasher, new SeededRandom(4), Buffer.from('pä ss'))).not.toBe(text)
  })
})

const hash64 = Buffer.alloc(64, 7).toString('base64')
describe('refuses invalid hashes without showing them', () => {
  for (const [text, why] of [
    ['', 'not a password hash'],
    ['secret', 'not a password hash'],
    ['pbkdf2$secret$1$2', 'not a password hash'],
    ['$9$secret$1', 'an unsupported hash type'],
    ['$2b$12$secretsecretsecret', 'not a bcrypt hash'],
    ['$argon2i$v=19$m=256,t=2,p=1$secret$secret', 'an unsupported hash type'],
    [argon2id.replace('v=19', 'v=16'), 'not an argon2id'],
    [argon2id.replace('m=256', 'm=7'), 'out of range'],
    [argon2id.replace('m=256', 'm=9999999'), 'out of range'],
    [argon2id.replace('p=1', 'p=0'), 'out of range'],
    [argon2id.replace('t=2', 't=101'), 'out of range'],
    [argon2id.replace(salt, 'c2FsdA'), 'not an argon2id'],
    [argon2id.replace(salt, '!secret!'), 'not an argon2id'],
    [`${argon2id}$x`, 'not an argon2id'],
    [argon2id.slice(0, 50), 'not an argon2id'],
    [`$7$0$c2FsdA==$${hash64}`, 'not a $7$ hash'],
    [`$7$1e3$c2FsdA==$${hash64}`, 'not a $7$ hash'],
    [`$7$99999999$c2FsdA==$${hash64}`, 'more than'],
    [`$7$101$c2FsdA==$c2VjcmV0`, 'not a $7$ hash'],
    [`$7$101$c2Fs!A==$${hash64}`, 'not a $7$ hash'],
    [`$7$101$$${hash64}`, 'not a $7$ hash'],
    [`$6$c2FsdA==$c2VjcmV0`, 'not a $6$ hash'],
    [`$6$c2FsdB==$${hash64}`, 'not a $6$ hash'],
  ] as const)
    test(text.slice(0, 60), () => {
      const fault = parseHash(text)
      expect(fault).toContain(why)
      expect(fault).not.toMatch(/secret|c2FsdA|c2VjcmV0/)
    })
})

test('reads a password_file like Mosquitto, and reports the lines that Mosquitto ignores', () => {
  const hash = readFileSync('test/clients/access/mosquitto-pbkdf2.txt', 'utf8').split('\n')[0]!.slice(3)
  const faults: LineError[] = []
  const text = [
    `# comment:${hash}`,
    '',
    `plain:${hash}`,
    ` blanks :  ${hash}  `,
    `crlf:${hash}\r`,
    'planted-secret',
    'bob:planted-secret',
    `plain:${hash}`,
    `:${hash}`,
    `a\tb:${hash}`,
    `__proto__:${hash}`,
    'empty:',
  ].join('\n')
  const warnings: LineError[] = []
  const users = parseMosquittoPasswords(text, faults, warnings)
  expect([...users.keys()]).toEqual(['plain', 'blanks', 'crlf', '__proto__'])
  for (const { password } of users.values()) expect(password.text).toBe(hash)
  expect(faults).toEqual([
    { line: 6, message: 'no ":" between a name and a hash' },
    { line: 7, message: 'the value for "bob" is not a password hash' },
    { line: 9, message: 'no name before ":", or one that MQTT does not allow' },
    { line: 10, message: 'no name before ":", or one that MQTT does not allow' },
    { line: 12, message: 'the value for "empty" is not a password hash' },
  ])
  expect(warnings).toEqual([
    { line: 8, message: 'user "plain" is listed on lines 3, 8; the password on line 8 is used' },
  ])
})

describe('caches correct passwords', () => {
  const hash = mosquitto('pbkdf2').get('u1')!.password

  test('hashes a correct password once, and wrong ones each time', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    for (let i = 0; i < 5; i++) expect(await check.matches(hash, Buffer.from('secret'))).toBe(true)
    expect(hasher.take().length).toBe(1)
    for (let i = 0; i < 5; i++) expect(await check.matches(hash, Buffer.from('Secret'))).toBe(false)
    expect(hasher.take().length).toBe(5)
    expect(await check.matches(hash, Buffer.from('secret'))).toBe(true)
    expect(hasher.take().length).toBe(0)
  })

  test('hashes a hundred concurrent attempts with the same password once', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    await Promise.all(Array.from({ length: 100 }, async () => check.matches(hash, Buffer.from('secret'))))
    expect(hasher.take().length).toBe(1)
  })

  test('treats a changed hash as a new entry', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    await check.matches(hash, Buffer.from('secret'))
    expect(await check.matches(mosquitto('sha512').get('u1')!.password, Buffer.from('secret'))).toBe(true)
    expect(await check.matches(mosquitto('sha512').get('u2')!.password, Buffer.from('secret'))).toBe(false)
    expect(hasher.take().length).toBe(3)
  })

  test('limits the cache to the most recently used entries', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher, 2)
    const table = mosquitto('sha512')
    const right = (at: number) => check.matches(table.get(`u${at + 1}`)!.password, Buffer.from(passwords[at]!))
    for (const at of [0, 1, 0, 2]) await right(at)
    hasher.take()
    await right(0)
    expect(hasher.take().length).toBe(0)
    await right(1)
    expect(hasher.take().length).toBe(1)
  })

  test('does not cache errors', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    hasher.busy = true
    await expect(check.matches(hash, Buffer.from('secret'))).rejects.toThrow('too many')
    hasher.busy = false
    expect(await check.matches(hash, Buffer.from('secret'))).toBe(true)
  })
})

const notMine: Authenticator = { source: 'jwt', authenticate: () => 'not-mine' }

describe('the chain of authentication methods', () => {
  function chainOf(hasher: CountingHasher, ...more: Authenticator[]): Chain {
    const check = checkOf(hasher)
    const users = new PasswordTable([['anna', { password: hashOf(argon2id), tenant: 't1', groups: ['g'] }]])
    return new Chain(
      [
        notMine,
        new PasswordAuthenticator('users', users, check),
        new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check),
        ...more,
      ],
      check,
    )
  }

  for (const [name, credentials, wanted] of [
    [
      'the first file',
      credentialsOf('anna', 'password'),
      { identity: { user: 'anna', source: 'users', tenant: 't1', groups: ['g'] } },
    ],
    ['the second file', credentialsOf('u2', 'a'), { identity: { user: 'u2', source: 'mosquitto' } }],
    ['a wrong password', credentialsOf('anna', 'X'), { denied: 'wrong password', by: 'users' }],
    ['nobody', credentialsOf('berta', 'x'), { denied: 'unknown user', by: undefined }],
    ['no password', credentialsOf('anna'), { denied: 'no password', by: undefined }],
    ['no name', credentialsOf(), { denied: 'no user name or other credentials', by: undefined }],
    ['a password alone', credentialsOf(undefined, 'x'), { denied: 'no user name or other credentials', by: undefined }],
    ['__proto__', credentialsOf('__proto__', 'x'), { denied: 'unknown user', by: undefined }],
    ['constructor', credentialsOf('constructor', 'x'), { denied: 'unknown user', by: undefined }],
    ['an empty name', credentialsOf('', 'x'), { denied: 'unknown user', by: undefined }],
  ] as const)
    test(name, async () => expect(await chainOf(new CountingHasher()).authenticate(credentials)).toEqual(wanted))

  test('only the first method that knows a user decides', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const first = new PasswordTable([['u1', { password: hashOf(argon2id) }]])
    const chain = new Chain(
      [
        new PasswordAuthenticator('users', first, check),
        new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check),
      ],
      check,
    )
    expect(await chain.authenticate(credentialsOf('u1', 'secret'))).toEqual({ denied: 'wrong password', by: 'users' })
  })

  test('an exception denies the client without counting as a failure, and a busy method says so', async () => {
    const throwing: Authenticator = {
      source: 'http',
      authenticate: () => {
        throw new Error('no answer')
      },
    }
    expect(await chainOf(new CountingHasher(), throwing).authenticate(credentialsOf('berta', 'x'))).toEqual({
      denied: 'it cannot be checked: no answer',
      busy: true,
      by: 'http',
    })
    const hasher = new CountingHasher()
    hasher.busy = true
    const chain = chainOf(hasher)
    expect(await chain.authenticate(credentialsOf('anna', 'x'))).toEqual({
      denied: 'too many',
      busy: true,
      isOverload: true,
      by: 'users',
    })
    expect(await chain.authenticate(credentialsOf('berta', 'x'))).toEqual({
      denied: 'too many',
      busy: true,
      isOverload: true,
      by: undefined,
    })
  })

  test('without any method, no client is accepted', async () => {
    const chain = new Chain([], checkOf(new CountingHasher()))
    expect(await chain.authenticate(credentialsOf('anna', 'x'))).toEqual({ denied: 'unknown user', by: undefined })
  })
})

describe('abuse 16: an unknown user costs as much as a known one', () => {
  test('with hashes of one kind: the same work, with the same parameters', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const chain = new Chain([new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check)], check)
    const costs = new Set<string>()
    for (const name of ['u1', 'u2', 'nobody', 'x', 'ü', 'u1 ']) {
      await chain.authenticate(credentialsOf(name, 'wrong'))
      const paid = hasher.take()
      expect(paid.length).toBe(1)
      costs.add(paid[0]!)
    }
    expect([...costs]).toEqual(['sha512 101 64 password 5 salt 12'])
  })

  test('with hashes of several kinds: unknown names are distributed over them like known ones', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const users = new PasswordTable([['anna', { password: hashOf(argon2id.replace('m=256,t=2', 'm=8,t=1')) }]])
    const chain = new Chain(
      [
        new PasswordAuthenticator('users', users, check),
        new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check),
      ],
      check,
    )
    let ofUsers = 0
    for (let i = 0; i < 1400; i++) {
      await chain.authenticate(credentialsOf(`n${i}`, 'wrong'))
      const [paid, ...more] = hasher.take()
      expect(more).toEqual([])
      if (paid === 'argon2id 8 1 1 32 password 5 salt 8') ofUsers++
      else expect(paid).toBe('sha512 101 64 password 5 salt 12')
    }
    // The expected number is 200 (one in seven), with a tolerance of five standard deviations.
    expect(ofUsers).toBeGreaterThan(135)
    expect(ofUsers).toBeLessThan(265)
  })

  test('one name always costs the same, and concurrent attempts cost the same as for a known user', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const chain = new Chain([new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check)], check)
    const many = async (name: string): Promise<number> => {
      await Promise.all(Array.from({ length: 10 }, async () => chain.authenticate(credentialsOf(name, 'wrong'))))
      return hasher.take().length
    }
    expect(await many('nobody')).toBe(await many('u1'))
  })

  test('without a password no hash is computed', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const chain = new Chain([new PasswordAuthenticator('mosquitto', mosquitto('pbkdf2'), check)], check)
    for (const name of ['u1', 'nobody']) await chain.authenticate(credentialsOf(name))
    expect(hasher.take()).toEqual([])
  })

  test('with an empty file, an attempt costs as much as a new hash', async () => {
    const hasher = new CountingHasher()
    const check = checkOf(hasher)
    const chain = new Chain([new PasswordAuthenticator('users', new PasswordTable(), check)], check)
    await chain.authenticate(credentialsOf('nobody', 'wrong'))
    expect(hasher.take()).toEqual(['argon2id 19456 2 1 32 password 5 salt 16'])
  })
})

test('reports a correct password with a weak hash, so that the file can be updated', async () => {
  const told: string[] = []
  const check = checkOf(new CountingHasher())
  const authenticator = new PasswordAuthenticator('users', mosquitto('sha512'), check, (name, hash, password) =>
    told.push(`${name} ${hash.weak} ${Buffer.from(password).toString()}`),
  )
  await authenticator.authenticate(credentialsOf('u1', 'wrong'))
  await authenticator.authenticate(credentialsOf('u1', 'secret'))
  expect(told).toEqual(['u1 true secret'])
})
