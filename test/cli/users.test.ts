import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { checkOf } from '../clients/access/kit.ts'
import { godwit, Godwit, type Given } from './godwit.ts'

let folder: string
let file: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-users-'))
  file = join(folder, 'users.yaml')
})
afterEach(() => rmSync(folder, { recursive: true }))

const users = (args: readonly string[], given: Given = {}) =>
  godwit(['users', ...args], { env: { GODWIT_USERS_FILE: file }, ...given })
const text = (): string => readFileSync(file, 'utf8')

async function opens(name: string, password: string): Promise<boolean> {
  const hash = parseUsers(text(), []).get(name)!.password!
  return checkOf(blockingHasher).matches(hash, Buffer.from(password))
}

const notApplied =
  'not applied yet: no broker with a REST API is running on ./godwit-data. It takes effect at the next start, or after godwit config reload, or SIGHUP\n'

describe('users add', () => {
  test('creates the file, readable only by its owner, with the password from stdin', async () => {
    expect(await users(['add', 'anna'], { input: 's3cret\n' })).toEqual({
      code: 0,
      out: '',
      err: `anna was added\n${notApplied}`,
    })
    expect(text()).toMatch(/^users:\n {2}anna:\n {4}password: "\$argon2id\$v=19\$[^"]+"\n$/)
    expect(statSync(file).mode & 0o777).toBe(0o600)
    expect(await opens('anna', 's3cret')).toBe(true)
    expect(await opens('anna', 's3cret\n')).toBe(false)
  })

  test('accepts all options, a password file and --file', async () => {
    writeFileSync(join(folder, 'password'), 'pä ss\r\n')
    const flags = ['--tenant', 'north', '--group', 'a', '--group', 'b c', '--scram']
    const args = ['add', 'bob', '--file', file, '--password-file', join(folder, 'password'), ...flags]
    expect((await users(args, { env: {} })).code).toBe(0)
    const bob = parseUsers(text(), []).get('bob')!
    expect(bob).toMatchObject({ tenant: 'north', groups: ['a', 'b c'], scram: { iterations: 4096 } })
    expect(await opens('bob', 'pä ss')).toBe(true)
  })

  test('keeps comments and other users', async () => {
    const before =
      '# ours\nusers:\n  # the first\n  "7": { password: "$6$c2FsdA==$' +
      Buffer.alloc(64).toString('base64') +
      '" } # old\n'
    writeFileSync(file, before, { mode: 0o600 })
    await users(['add', 'anna'], { input: 'x' })
    expect(text().startsWith(before)).toBe(true)
    await users(['rm', 'anna', '--yes'])
    expect(text()).toBe(before)
  })

  test('follows a symbolic link', async () => {
    await users(['add', 'anna'], { input: 'x' })
    symlinkSync(file, join(folder, 'link'))
    await users(['add', 'bob', '--file', join(folder, 'link')], { input: 'x' })
    expect([...parseUsers(text(), []).keys()]).toEqual(['anna', 'bob'])
  })

  test('when run twice at once, adds both users or reports a conflict', async () => {
    const ends = await Promise.all(['a', 'b', 'c'].map((name) => users(['add', name], { input: 'x' })))
    const done = ends.filter(({ code }) => code === 0).length
    expect(done).toBeGreaterThan(0)
    expect(parseUsers(text(), []).size).toBe(done)
    for (const { code, err } of ends)
      if (code !== 0) expect([code, err]).toEqual([3, expect.stringContaining('another process is writing')])
  })

  test('ignores the temporary file of a killed process', async () => {
    writeFileSync(`${file}.new`, 'half')
    expect((await users(['add', 'anna'], { input: 'x' })).err).toContain('try again in a few seconds')
    utimesSync(`${file}.new`, 1, 1)
    expect((await users(['add', 'anna'], { input: 'x' })).code).toBe(0)
  })

  for (const [name, args, given, code, err] of [
    [
      'there already',
      ['add', 'there'],
      { input: 'x' },
      5,
      'there is already in FILE: change the password with godwit users passwd',
    ],
    [
      'no file named',
      ['add', 'anna'],
      { input: 'x', env: {} },
      2,
      "specify the users file with --file FILE, or the broker's configuration with --config FILE",
    ],
    ['no password', ['add', 'anna'], { input: '\n' }, 2, 'the password is empty'],
    ['two lines', ['add', 'anna'], { input: 'a\nb\n' }, 2, 'the password must be one line'],
    ['no UTF-8', ['add', 'anna'], { input: Buffer.from([255]) }, 2, 'the password is not valid UTF-8'],
    ['too long', ['add', 'anna'], { input: 'x'.repeat(65_536) }, 2, 'a password can have at most 65535 bytes'],
    [
      'no name',
      ['add', 'a\u001b'],
      { input: 'x' },
      2,
      '"a\\u001b" is not a valid user name: use 1 to 256 characters, and no control characters',
    ],
    [
      'no tenant',
      ['add', 'a', '--tenant', ''],
      { input: 'x' },
      2,
      '"" is not a valid tenant name: 1 to 64 letters, digits, ".", "_" and "-"',
    ],
    ['no such password file', ['add', 'a', '--password-file', '/nowhere'], {}, 1, 'cannot read /nowhere: no such file'],
    [
      'no such folder',
      ['add', 'a', '--file', '/nowhere/users'],
      { input: 'x' },
      3,
      "cannot write /nowhere/users.new: ENOENT: no such file or directory, open '/nowhere/users.new'",
    ],
    [
      'SCRAM and a strange password',
      ['add', 'a', '--scram'],
      { input: 'a\u0007b' },
      2,
      'the password contains a character that SCRAM does not allow',
    ],
    ['passwd of nobody', ['passwd', 'anna'], { input: 'x' }, 4, 'there is no user anna in FILE'],
    ['rm of nobody', ['rm', 'anna', '--yes'], {}, 4, 'there is no user anna in FILE'],
    [
      'rm, and nobody to ask',
      ['rm', 'there'],
      {},
      2,
      'Remove there from FILE? There is no terminal to prompt on: confirm with --yes',
    ],
    ['ls without a file', ['ls', '--file', '/nowhere'], {}, 3, 'cannot read /nowhere: no such file'],
  ] as const)
    test(`refuses ${name}`, async () => {
      await users(['add', 'there'], { input: 'x' })
      const before = text()
      const ended = await users(args, given)
      expect(ended).toEqual({
        code,
        out: '',
        err: `error: ${err.replace('FILE a', `${file} a`).replace('in FILE', `in ${file}`).replace('from FILE?', `from ${file}?`)}\n`,
      })
      expect(text()).toBe(before)
    })

  test('refuses a password on the command line', async () => {
    expect((await users(['add', 'anna', 'secret'])).code).toBe(2)
    expect((await users(['add', 'anna', '--password', 'secret'])).code).toBe(2)
  })
})

describe('on a terminal', () => {
  async function typed(keys: string): Promise<{ code: number; err: string; raw: boolean }> {
    const command = new Godwit(['users', 'add', 'anna'], { terminal: true, env: { GODWIT_USERS_FILE: file } })
    await command.err.until('Password: ')
    expect(command.raw).toBe(true)
    command.stdin.write(keys)
    return { code: await command.code, err: command.err.text, raw: command.raw }
  }

  test('asks twice without showing the password', async () => {
    const asked = 'Password: \nRepeat the password: \n'
    expect(await typed('pa\u007fä ss\rpä ss\r')).toEqual({
      code: 0,
      err: `${asked}anna was added\n${notApplied}`,
      raw: false,
    })
    expect(await opens('anna', 'pä ss')).toBe(true)
  })

  for (const [name, keys, code, err] of [
    ['Ctrl-U begins anew', 'wrong\u0015right\nright\n', 0, `anna was added\n${notApplied}`],
    ['not the same', 'secret\nSecret\n', 2, 'error: the passwords do not match\n'],
    ['nothing', '\n', 2, 'error: the password is empty\n'],
    ['Ctrl-C', 'secret\u0003', 130, ''],
  ] as const)
    test(name, async () => {
      const ended = await typed(keys)
      expect([ended.code, ended.raw]).toEqual([code, false])
      expect(ended.err.replaceAll(/(Password|Repeat the password): \n/g, '')).toBe(err)
      expect(ended.err).not.toContain('ecret')
    })
})

describe('users passwd', () => {
  test('replaces the password and the SCRAM verifier', async () => {
    await users(['add', 'anna', '--scram', '--group', 'g'], { input: 'old' })
    const before = parseUsers(text(), []).get('anna')!
    expect(await users(['passwd', 'anna'], { input: 'new' })).toMatchObject({
      code: 0,
      err: `the password of anna was changed\n${notApplied}`,
    })
    const after = parseUsers(text(), []).get('anna')!
    expect(after.scram!.salt).not.toEqual(before.scram!.salt)
    expect(after.groups).toEqual(['g'])
    expect([await opens('anna', 'old'), await opens('anna', 'new')]).toEqual([false, true])
  })
})

test('users rm asks for confirmation', async () => {
  await users(['add', 'anna'], { input: 'x' })
  const command = new Godwit(['users', 'rm', 'anna'], { terminal: true, env: { GODWIT_USERS_FILE: file } })
  await command.err.until('[y/N] ')
  command.stdin.write('n\n')
  expect(await command.code).toBe(5)
  expect(parseUsers(text(), []).size).toBe(1)
  expect((await users(['rm', 'anna', '--yes'])).err).toBe(
    `anna was removed\n${notApplied}the broker then keeps the user's sessions for a week, unless you repeat this command\n`,
  )
  expect(parseUsers(text(), []).size).toBe(0)
})

describe('users ls', () => {
  beforeEach(async () => {
    await users(['add', 'anna', '--tenant', 't', '--group', 'g', '--group', 'h', '--scram'], { input: 'planted' })
    await users(['import', 'test/clients/access/mosquitto-sha512.txt'])
  })

  test('prints lines, a table or JSON, never a hash', async () => {
    const { code, out } = await users(['ls'])
    expect(code).toBe(0)
    expect(out.split('\n').slice(0, 3)).toEqual([
      'USER\tPASSWORD\tSCRAM\tTENANT\tGROUPS',
      'anna\targon2id\ttrue\tt\tg h',
      'u1\tsha512\tfalse\t-\t-',
    ])
    const shown = (await users(['ls', '--no-headers'], { terminal: true })).out
    expect(shown).toMatch(/^anna +argon2id +yes +t +g h *\n/)
    const json = (await users(['ls', '--json'])).out
    expect(JSON.parse(json)).toMatchObject({
      schemaVersion: 1,
      users: [
        { name: 'anna', password: 'argon2id', scram: true, tenant: 't', groups: ['g', 'h'] },
        { name: 'u1', tenant: null, groups: [] },
        {},
        {},
        {},
        {},
        {},
      ],
    })
    expect(out + shown + json).not.toMatch(/\$|planted/)
  })

  test('a file that others can read: exits with 3', async () => {
    chmodSync(file, 0o644)
    expect(await users(['ls'])).toEqual({
      code: 3,
      out: '',
      err: expect.stringContaining(`error: other users of this machine can read ${file}: chmod 600 ${file}`) as string,
    })
  })
})

describe('users import', () => {
  test('imports the hashes unchanged', async () => {
    expect((await users(['import', 'test/clients/access/mosquitto-pbkdf2.txt', '--dry-run'])).err).toBe(
      `would import 6 users into ${file}\n`,
    )
    expect(() => text()).toThrow()
    expect((await users(['import', 'test/clients/access/mosquitto-pbkdf2.txt'])).err).toBe(
      `6 users imported into ${file}\n${notApplied}`,
    )
    expect(await opens('u3', 'pä$$wörd 日本')).toBe(true)
  })

  test('imports all users or none: reports existing users and invalid lines', async () => {
    await users(['add', 'u2'], { input: 'x' })
    const before = text()
    const { code, err } = await users(['import', 'test/clients/access/mosquitto-pbkdf2.txt'])
    expect([code, err]).toEqual([5, expect.stringContaining('u2; --replace replaces their passwords')])
    const bad = join(folder, 'bad')
    writeFileSync(bad, `a:planted-secret\n${readFileSync('test/clients/access/mosquitto-pbkdf2.txt', 'utf8')}`)
    expect(await users(['import', bad])).toEqual({
      code: 3,
      out: '',
      err: `${bad}:1:1: the value for "a" is not a password hash\nerror: nothing was imported because 1 line could not be used\n`,
    })
    expect(text()).toBe(before)
    expect((await users(['import', 'test/clients/access/mosquitto-pbkdf2.txt', '--replace'])).code).toBe(0)
    expect(await opens('u2', 'a')).toBe(true)
  })
})

describe('reports each error of an invalid users file without its values, and changes nothing', () => {
  const hash = '"$6$c2FsdA==$' + Buffer.alloc(64).toString('base64') + '"'
  for (const [wrong, problems] of [
    ['users: [', ['1:9: YAML: ']],
    ['user: {}', ['1:1: unknown key: only "users" is allowed here']],
    ['[]', ['1:1: must be a map with users']],
    ['users: 1', ['1:8: users: must be a map of users']],
    ['users:\n  anna: planted', ['2:9: users.anna: must be a map, written out']],
    ['users:\n  anna: {}', ['2:9: users.anna: has no password: set password, scram or certificate: true']],
    ['users:\n  anna: { password: planted }', ['2:21: users.anna.password: is not a password hash']],
    ['users:\n  anna: { password: 17 }', ['2:21: users.anna.password: must be a string']],
    [`users:\n  anna: { scram: planted, password: ${hash} }`, ['2:18: users.anna.scram: is not a SCRAM verifier']],
    [
      `users:\n  anna: { password: ${hash}, groups: g, tenant: [] }`,
      ['.groups: must be a list of names', '.tenant: must be 1 to 64 letters'],
    ],
    [
      `users:\n  anna: { password: ${hash}, pasword: x }`,
      [
        'users.anna: unknown key: password, oldPassword, oldPasswordUntil, scram, certificate, tenant, groups, clientId and disabled are known',
      ],
    ],
    [`users:\n  anna: { password: ${hash} }\n  anna: { password: ${hash} }`, ['3:3: "anna" is listed twice']],
    [`users:\n  "": { password: ${hash} }`, ['2:3: the user name is missing']],
    [`users:\n  a: &a { password: ${hash} }\n  b: *a`, ['3:6: users.b: must be a map, written out']],
  ] as const)
    test(wrong.replaceAll(hash, '…'), async () => {
      writeFileSync(file, wrong, { mode: 0o600 })
      const { code, err } = await users(['add', 'carl'], { input: 'x' })
      expect(code).toBe(3)
      for (const problem of problems) expect(err).toContain(problem)
      expect(err).not.toMatch(/planted|c2FsdA/)
      expect(text()).toBe(wrong)
    })
})

describe('the file of a configuration', () => {
  const configured = (text: string): string => {
    const config = join(folder, 'godwit.yaml')
    writeFileSync(config, text)
    return config
  }

  test('is used before it exists, and relative to the configuration', async () => {
    const config = configured('auth: { users: users.yaml, jwt: { key: nowhere, issuer: i, audience: a } }')
    expect((await users(['add', 'anna', '--config', config], { input: 'x', env: {} })).code).toBe(0)
    expect((await users(['ls', '--no-headers'], { env: { GODWIT_CONFIG: config } })).out).toMatch(/^anna\t/)
  })

  for (const [text, err] of [
    ['data: x', 'error: CONFIG does not specify a users file: add auth: { users: FILE }\n'],
    [
      'auth: { user: x }',
      'CONFIG:1:9: auth.user: unknown key, did you mean "users"?\nerror: a problem in the configuration\n',
    ],
  ] as const)
    test(text, async () => {
      const config = configured(text)
      const ended = await users(['ls', '--config', config], { env: {} })
      expect(ended).toEqual({ code: 3, out: '', err: err.replace('CONFIG', config) })
    })
})

test('godwit start refuses a users file that others can read', async () => {
  const config = join(folder, 'godwit.yaml')
  writeFileSync(config, 'auth: { users: users.yaml }')
  writeFileSync(file, '', { mode: 0o600 })
  chmodSync(file, 0o644)
  expect((await godwit(['start', '--config', config])).err).toContain(
    `${config}:1:16: auth.users: cannot read ${file}: other users of this machine can read ${file}: chmod 600 ${file}`,
  )
})
