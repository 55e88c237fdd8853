import { createHash, pbkdf2Sync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import { hashSync } from '@node-rs/bcrypt'
import { expect, test } from 'vitest'
import { hashNow } from '../../src/base/platform/passwords/password-work.ts'
import { type EmqxScheme, macFunctions } from '../../src/clients/access/login/emqx-scheme.ts'
import { parseHash, type PasswordHash } from '../../src/clients/access/login/password-hash.ts'
import { type SqlUser, userColumnsFault, userOf } from '../../src/clients/access/login/sql-rows.ts'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { AuthFiles } from '../support/auth.ts'
import { storingBroker } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'

const [password, salt] = ['plänted', '0f$a']
const nodeName = (digest: string): string => (digest === 'sha' ? 'sha1' : digest)
const hex = (digest: string, text: string): string => createHash(nodeName(digest)).update(text).digest('hex')
const bcrypt = hashSync(password, 4)

const samples: (readonly [scheme: EmqxScheme, hash: string, salt: string])[] = [
  ...(['md5', 'sha', 'sha256', 'sha512'] as const).flatMap((algorithm) => [
    [{ algorithm, saltPosition: 'prefix' }, hex(algorithm, salt + password), salt] as const,
    [{ algorithm, saltPosition: 'suffix' }, hex(algorithm, password + salt).toUpperCase(), salt] as const,
    [{ algorithm, saltPosition: 'disable' }, hex(algorithm, password), ''] as const,
  ]),
  ...macFunctions.map((macFun, at) => {
    const hash = pbkdf2Sync(password, salt, 3, 16 + at, nodeName(macFun)).toString('hex')
    return [{ algorithm: 'pbkdf2', macFun, iterations: 3 }, hash, salt] as const
  }),
  [{ algorithm: 'bcrypt' }, bcrypt, bcrypt],
  [{ algorithm: 'plain' }, password, ''],
  [{ algorithm: 'plain', saltPosition: 'prefix' }, salt + password, salt],
  [{ algorithm: 'plain', saltPosition: 'suffix' }, password + salt, salt],
]

const flagNames = {
  algorithm: '--hash',
  saltPosition: '--salt-position',
  macFun: '--mac-fun',
  iterations: '--iterations',
}
const flagsOf = (scheme: EmqxScheme): string[] =>
  Object.entries(scheme).flatMap(([key, value]) => [flagNames[key as keyof EmqxScheme], String(value)])
const accepted = (hash: PasswordHash): string[] =>
  [password, `${password}x`, '', hash.text].filter(
    (given) => Buffer.compare(hashNow(hash.work(Buffer.from(given))), hash.expected) === 0,
  )

const header = 'user_id,password_hash,salt,is_superuser\n'
const good = hex('sha256', password + salt)
const suffix = ['--hash', 'sha256', '--salt-position', 'suffix']

async function imported(text: string | Buffer, flags: readonly string[], before = 'users: {}\n') {
  const files = new AuthFiles()
  const file = files.write('users.yaml', before)
  const { code, err } = await godwit(['users', 'import', files.write('list', text as string), '--file', file, ...flags])
  const after = readFileSync(file, 'utf8')
  expect(after + err).not.toMatch(/pl.nted/)
  return { code, err, after, users: parseUsers(after, []) }
}

test.each(samples)('%j works from CSV, JSON and a database', async (scheme, hash, salt) => {
  for (const text of [
    `${header}a,${hash},${salt},false`,
    JSON.stringify([{ user_id: 'a', password_hash: hash, salt }]),
  ]) {
    const stored = (await imported(text, flagsOf(scheme))).users.get('a')!.password!
    expect(accepted(stored)).toEqual([password])
    expect(stored.weak).toBe(scheme.algorithm !== 'plain')
    const decoy = stored.decoy(Buffer.from('s'), Buffer.from('e'))
    expect([parseHash(decoy.text), accepted(decoy)]).toEqual([decoy, []])
  }
  const user = userOf({ columns: ['salt', 'password_hash'], rows: [[salt || null, hash]] }, 'a', scheme) as SqlUser
  expect(accepted(user.password)).toEqual([password])
})

test.each([
  ['semicolons and CRLF', `${header}ä,${good},${salt},FALSE\n\n`.replaceAll(',', ';').replaceAll('\n', '\r\n')],
  ['UTF-16 with tabs', Buffer.from(`\ufeff${header}ä,${good},${salt}`.replaceAll(',', '\t'), 'utf16le')],
  ['Windows-1252 and CR', Buffer.from(`${header}ä,${good},${salt},0`.replaceAll('\n', '\r'), 'latin1')],
  ['other order and spaces', `Salt, User_ID, password_hash\n${salt}, ä, "${good}"`],
  [
    'JSON with a byte order mark',
    `\ufeff[{"user_id":"ä","password_hash":"${good}","salt":"${salt}","namespace":null}]`,
  ],
])('a file with %s', async (_, text) => {
  expect(accepted((await imported(text, suffix)).users.get('ä')!.password!)).toEqual([password])
})

const item = `{"user_id":"a","password_hash":"${good}","salt":"[,\\""}`
test.each([
  [`${header}a,${good},s,false`, [], /:1:1: .*--hash and --salt-position/],
  ['user_id,password,is_superuser\na,planted,true', [], /:1:1: .*--hash plain/],
  [`user_id,password_hash\na,${good}`, [], /:2:1: .*--hash and --salt-position/],
  [`[${item}]`, [], /--hash and --salt-position/],
  [header, ['--hash', 'sha256'], /needs --salt-position/],
  [header, ['--salt-position', 'prefix'], /need --hash/],
  [header, ['--hash', 'pbkdf2', '--mac-fun', 'sha'], /needs --iterations/],
  [header, ['--hash', 'bcrypt', '--salt-position', 'prefix'], /takes no --salt-position/],
  [header, suffix, /:1:1: .*no users/],
  [`a,${good},s,false`, suffix, /:1:1: no column is named user_id/],
  [`${header}a,${good},s,false`, ['--hash', 'plain'], /:2:1: .*salt would be ignored/],
  [`${header}a,${good},s,false`, ['--hash', 'plain', '--salt-position', 'suffix'], /:2:1: .*not a plain password/],
  [`${header}a,${bcrypt},,false`, ['--hash', 'plain'], /:2:1: .*is a hash/],
  [`${header}a,${good},s\nb,${good.slice(2)},s`, suffix, /:3:1: .*62 digits/],
  [`${header}a,planted,s`, suffix, /:2:1: .*hexadecimal/],
  [`${header}a;planted;s`, suffix, /:2:1: has only one cell/],
  [`${header}a,${good},1.2E+31`, suffix, /:2:1: salt is a number/],
  [`${header}a,${good},s,maybe`, suffix, /:2:1: is_superuser/],
  [`${header}a,${good},s\na,${good},s`, suffix, /:3:1: .*also on line 2/],
  [`user_id,password_hash\na,${good}`, suffix, /:2:1: .*salt is missing/],
  ['user_id,password\na,planted', suffix, /:2:1: .*--hash plain/],
  [`user_id,password_hash,salt,disabled\na,${good},s,1`, suffix, /:1:1: the column "disabled"/],
  [`user_id,password_hash,salt,namespace\na,${good},s,n`, suffix, /:2:1: .*namespace/],
  [`[\n${item},\n\n7,\n{"user_id":\n7}]`, suffix, /:4:1: a user must[^]*:5:1: user_id must be a string/],
  [`[\n${item},\n{"password":planted},\n${item}\n]`, suffix, /:3:1: is not valid JSON/],
  [`[\n${item}\n${item}\n]`, suffix, /:3:1: is not valid JSON/],
  [`[\n{"user_id"\n:\n"a",\n"salt":"s"\n},\n]\n`, suffix, /:7:1: is not valid JSON/],
  [`{"data":[${item}]}`, suffix, /:1:1: must be a JSON array/],
])('%j with %j is rejected, and changes nothing', async (text, flags, message) => {
  const { code, err, after } = await imported(text, flags)
  expect(err).toMatch(message)
  expect([code === 0, after]).toEqual([false, 'users: {}\n'])
})

test('is_superuser decides on one group, and leaves the others', async () => {
  const entry = (groups: string): string => `{ password: '${bcrypt}', groups: [${groups}] }`
  const before = `users:\n  a: ${entry('ops')}\n  b: ${entry('ops, superusers')}\n  c: ${entry('superusers')}\n`
  const text = `user_id,password,is_superuser\na,${password},true\nb,${password},false\nc,${password},false`
  const { err, users } = await imported(text, ['--hash', 'plain', '--replace', '--yes'], before)
  expect([...users.values()].map(({ groups = [] }) => groups)).toEqual([['ops', 'superusers'], ['ops'], []])
  expect(err).toContain('is_superuser becomes the group superusers for 1 user (a)')
})

test.for([
  ...['1', 'TRUE', 'True', 't'].map((flag) => `user_id,password,is_superuser\na,${password},${flag}`),
  JSON.stringify([{ user_id: 'a', password, is_superuser: 1 }]),
])('%j makes no superuser, and says so', async (text) => {
  const { err, users } = await imported(text, ['--hash', 'plain'])
  expect([...users.values()].map(({ groups = [] }) => groups)).toEqual([[]])
  expect(err).toContain('only true makes a superuser')
})

test('a database gives superusers their group, and says what its query lacks', () => {
  const scheme: EmqxScheme = { algorithm: 'sha256', saltPosition: 'suffix' }
  const columns = ['password_hash', 'salt', 'is_superuser']
  const users = [true, 1, '1', false, 0, null, 't', 'TRUE', 'maybe'].map((flag) =>
    userOf({ columns, rows: [[good, salt, flag]] }, 'a', scheme)!,
  )
  expect(users.map((user) => (typeof user === 'string' ? 'denied' : user.groups?.join()))).toEqual([
    'superusers',
    'superusers',
    'superusers',
    undefined,
    undefined,
    undefined,
    undefined,
    undefined,
    'denied',
  ])
  expect(userColumnsFault(columns)).toContain('set auth.sql.hash')
  expect(userColumnsFault(['password_hash'], scheme)).toContain('no column salt')
})

test('stored users authenticate, and a second import changes nothing', async () => {
  const { run, connect, files } = await storingBroker()
  const args = ['users', 'import', '--stored', files.write('emqx.csv', `${header}a,${good},${salt},true`), ...suffix]
  expect(await run(args)).toMatchObject({ code: 0 })
  await connect('a', password)
  await expect(connect('a', 'wrong')).rejects.toThrow()
  expect((await run(['users', 'ls', '--no-headers'])).out).toMatch(/^a\temqx-sha256\t.*superusers/m)
  expect((await run(args)).err).toContain('1 user already in the built-in database')
})

test.each([
  ['users', 'import'],
  ['users', 'import', ...suffix],
  ['defs', 'import'],
])('an archive is not called an encoding problem (%s %s)', async (...command) => {
  const files = new AuthFiles()
  const archive = files.write('emqx-export.tar.gz', gzipSync(header) as never)
  const config = files.write('godwit.yaml', "listeners: [{ url: 'tcp://127.0.0.1:0' }]\n")
  const { code, err } = await godwit([...command, archive, '--config', config])
  expect(code).not.toBe(0)
  expect(err).toMatch(/emqx-export.tar.gz: it is an archive \(gzip\).*docs\/guides\/emqx.md/)
})
