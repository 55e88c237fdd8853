import { existsSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { EOL } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { parseCsvUsers } from '../../src/fleet/devices/csv/reader.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { checkOf } from '../clients/access/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { hash, storingBroker } from '../support/stored-access.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

const containing = (text: string): unknown => expect.stringContaining(text)

describe('the rows of a CSV file', () => {
  test.each([
    'name,password,groups\nlamp,"a,;""b","x,y"',
    'Name;PASSWORD;Groups\nlamp;"a,;""b";x, y\n',
    'name\tpassword\tgroups\n\n\t\t\nlamp\ta,;"b\tx;y\t\n',
    'sep=:\nname:password:groups\nlamp:a,;"b:x|y',
    '"sep=;";;\nname;password;groups\nlamp;"a,;""b";x,y',
    'Device\n\nNote,Group,MQTT Password,Device ID\n"two\nlines","x\ny","a,;""b", lamp\u00a0',
    '```csv\nname,password,groups\nlamp,"a,;""b",x;y\n```\n',
    'name, password, groups\nlamp, "a,;""b", x;y;x',
    'name,user name,password,groups\nHall,="lamp","a,;""b",x;y\nname,user name,password,groups',
  ])('are read from %j', (text) => {
    const { users, faults } = parseCsvUsers(text)
    expect(faults).toEqual([])
    expect(users).toMatchObject([{ name: 'lamp', password: 'a,;"b', tenant: undefined, groups: ['x', 'y'] }])
  })

  test('keep zeros, ids with an e, and quoted spaces', () => {
    const { users } = parseCsvUsers('name,password\n007," a "\n12E45,0012')
    expect(users.map(({ name, password }) => [name, password])).toEqual([
      ['007', ' a '],
      ['12E45', '0012'],
    ])
  })

  test.each([
    ['', 1, 'no column is named'],
    ['lamp,planted\n', 1, 'no column is named'],
    ['name,password\n\n', 1, 'no user follows'],
    ['device id,name\na,b', 1, 'each of "device id", "name" could be the username'],
    ['name,pasword\na,planted', 1, '"pasword" "password"'],
    ['name,Passwort\na,planted', 1, '"Passwort" "password"'],
    ['name,Tenant ID\na,north', 1, '"Tenant ID" "tenant"'],
    ['sep=;\nname;note\na;"x\ny"\n\nb\na ', 7, '"a" is also on line 3'],
    ['name\na\n1.23E+14', 3, '"1.23E+14" is a number that a spreadsheet has rounded'],
    ['name;password\n8,6E+14;planted', 2, 'has rounded'],
    ['name;password\na;1E+20', 2, 'the password of "a" is a number'],
    ['name,password\na,#NAME?', 2, 'error value'],
    ['name,password\na,NULL', 2, 'a missing value'],
    ['name,password\na,\\N', 2, 'a missing value'],
    ['name,password\nnan,None', 2, 'the password of "nan" represents a missing value'],
    ['name,tenant\na,NULL', 2, 'a missing value'],
    ['name,groups\na,(null)', 2, 'a missing value'],
    ['name,disabled\na,false\nb,\nc,TRUE', 4, '"c" is marked as disabled'],
    ['name,status\na,active\nb,inactive', 3, '"b" is marked as disabled'],
    ['name,Account state\na,ok\nb,suspended', 3, '"b" is marked as disabled'],
    ['name,is_active\na,1\nb,0', 3, '"b" is marked as disabled'],
    ['name,Status\na,offline\nb,Disabled', 3, '"b" is marked as disabled'],
    ['username,clientId\na,only', 1, 'cannot bind a user to a client ID'],
    ['name\nK\ufffdche', 2, 'lost in a conversion'],
    ['name,password\na;planted', 2, 'does not separate its cells by ","'],
    ['name,password\n,planted', 2, 'the name is empty'],
    ['name,password,\na,planted,more', 2, 'more cells than the header'],
    ['name,password\na,planted ', 2, 'ends with a space'],
    ['name,password\na,b\nc,"planted\nd,e\n', 3, 'a quote is not closed'],
    ['name,password\na,"planted\nb,c"', 2, 'must be one line'],
    ['name,password\na,$2b$10$planted', 2, 'not a bcrypt hash'],
    ['name,password_hash\na,planted', 2, 'is not a hash'],
    ['name,password,Salt\na,planted,x', 2, 'is not a hash'],
    ['name,password\na,"planted" ', 2, 'a quote is not closed'],
    ['name,password\na,"plan"ted', 2, 'a quote is not closed'],
    ['name,note\na,"big\nb,"small" one\nc,x', 2, 'a quote is not closed'],
    ['name,tenant\na,b/c', 2, 'the tenant of "a" must be'],
    ['name\n"a\x1bb"', 2, 'no control characters'],
  ])('of %j are refused', (text, line, message) => {
    const { faults } = parseCsvUsers(text)
    expect(faults).toEqual([{ line, message: containing(message) }])
    expect(faults[0]!.message).not.toContain('planted')
  })

  test.each([
    ['Site;Serial Number;__proto__', ' Hall 1 ;="007";x', { site: 'Hall 1', serial_number: '007', ['__proto__']: 'x' }],
    [
      'Postal code;Keyboard;Mapping;Author',
      '01067;de;a;b',
      { postal_code: '01067', keyboard: 'de', mapping: 'a', author: 'b' },
    ],
    ['address;site;floor', '"Main St\nLeeds";NULL;', { address: 'Main St Leeds' }],
  ])('have attributes from the columns %s', (headings, cells, attributes) => {
    const { users, faults } = parseCsvUsers(`name;${headings}\nlamp;${cells}`)
    expect([faults, [...users[0]!.attributes]]).toEqual([[], Object.entries(attributes)])
  })

  test.each<readonly [string, string, string]>([
    ...['token', 'WiFi password', 'old pasword', 'AppKey', 'appkey', 'PSK', 'SIM PIN', 'puk1', 'Activation code'].map(
      (heading) => [heading, 'planted', 'may hold secrets'] as const,
    ),
    ['code', 'own', 'may hold secrets'],
    ['url', 'mqtt://a:planted@host', 'may hold secrets'],
    ['old', hash, 'may hold secrets'],
    ['old', 'PBKDF2$sha256$901$planted$planted', 'may hold secrets'],
    ['x'.repeat(65), 'planted', 'more than 64 characters'],
    ['note', 'planted'.repeat(40), 'note is not imported, as it has more than 256 characters'],
    ['imei', '3.5E+14', 'a spreadsheet has rounded'],
    ['note', '"a\nfan,planted,b"', 'looks like a user'],
  ])('are imported without an attribute %s that is %j', (heading, cell, warning) => {
    const { users, faults, warnings } = parseCsvUsers(`name,password,${heading}\nlamp,own,${cell}`)
    expect([faults, users[0]!.attributes.size]).toEqual([[], 0])
    expect(JSON.stringify(warnings)).toContain(warning)
    expect(JSON.stringify(warnings)).not.toContain('planted')
  })

  test('get warnings for what is ignored, and for ids that may be rounded', () => {
    expect(parseCsvUsers('Fleet\nid,site\n8949020000123450000,a').warnings.map(({ line }) => line)).toEqual([2, 1, 3])
    expect(parseCsvUsers('id\n8949020000123450\n8949020000123451').warnings).toEqual([])
  })
})

function fleet() {
  const folder = temporaryFolder()
  const [csv, file, out] = ['devices.txt', 'users.yaml', 'out.csv'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ]
  const run = (content: string | Buffer, ...flags: string[]) => {
    writeFileSync(csv, content)
    return godwit(['users', 'import', csv, '--file', file, ...flags])
  }
  const users = () => parseUsers(readFileSync(file, 'utf8'), [])
  const opens = (name: string, password: string) =>
    checkOf(blockingHasher).matches(users().get(name)!.password!, Buffer.from(password))
  return { folder, file, out, run, users, opens }
}

describe('users import of a CSV file', () => {
  const text = `name;password\r\nKüche;${hash}\r\n`
  test.each([
    ['UTF-8 with a mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16', Buffer.from(`\ufeff${text}`, 'utf16le')],
    ['UTF-16 BE', Buffer.from(`\ufeff${text}`, 'utf16le').swap16()],
    ['Windows-1252 with CR', Buffer.from(text.replaceAll('\n', ''), 'latin1')],
  ])('reads %s', async (_, bytes) => {
    const { run, users } = fleet()
    expect((await run(bytes)).code).toBe(0)
    expect(users().get('Küche')!.password!.text).toBe(hash)
  })

  test('says that attributes need a running broker', async () => {
    const { run, users, folder } = fleet()
    const { code, err } = await run(`name,password,site\na,${hash},north`, '--data', folder)
    expect([code, users().has('a')]).toEqual([0, true])
    expect(err).toMatch(/warning: the attribute site cannot be stored: .* Start it, and import the file again/)
  })

  test('generates missing passwords into a private file that can be imported again', async () => {
    const { run, out, users, opens } = fleet()
    const { code, err, out: printed } = await run('name,password,groups\n=Tür,,a;b\nfan,own', '--generate', out)
    expect([code, printed]).toEqual([0, ''])
    const written = readFileSync(out, 'utf8')
    const password = /^\ufeffname,password,groups\r?\n"'=Tür",([0-9a-f]{32}),"a,b"\r?\n$/.exec(written)![1]!
    expect(statSync(out).mode & 0o777).toBe(0o600)
    expect(err).not.toContain(password)
    expect(err).toContain('set devices.identifyBy: user')
    expect([await opens('=Tür', password), await opens('fan', 'own')]).toEqual([true, true])
    // Only a generated password may have a cheap hash.
    expect(users().get('fan')!.password!.text).toContain('m=19456,t=2')
    expect(users().get('=Tür')!.password!.text).toContain('m=8,t=1')
    expect((await run(written)).err).toMatch(/^0 users imported.*\n1 user already/)
  })

  test('changes nothing for a bad file, a dry run, or a file of passwords that cannot be created', async () => {
    const { run, folder, file, out } = fleet()
    symlinkSync(join(folder, 'elsewhere'), join(folder, 'link'))
    for (const [code, message, content, ...flags] of [
      [3, ':3:1: "a" is also on line 2', 'name\na\na', '--generate', out],
      [3, '"a" has no password', 'name\na'],
      [0, 'would import 1 user', 'name\na', '--generate', out, '--dry-run'],
      [3, 'never overwritten', 'name\na', '--generate', join(folder, 'devices.txt')],
      [3, 'never overwritten', 'name\na', '--generate', join(folder, 'link')],
      [3, 'cannot be written', 'name\na', '--generate', join(folder, 'missing', 'out.csv')],
      [2, 'points to the users file', 'name\na', '--generate', file],
      [2, 'need a CSV file', `a:${hash}`, '--generate', out],
    ] as const) {
      expect(await run(content, ...flags)).toMatchObject({ code, err: containing(message) })
      expect([existsSync(file), existsSync(out)]).toEqual([false, false])
    }
  })

  test('keeps the generated passwords if the users cannot be stored', async () => {
    const { run, file, out, opens } = fleet()
    writeFileSync(`${file}.new`, '')
    expect(await run('name\na', '--generate', out)).toMatchObject({ code: 3, err: containing(out) })
    const other = fleet()
    const written = readFileSync(out, 'utf8')
    await other.run(written)
    expect(await other.opens('a', written.trim().split(',').at(-1)!)).toBe(true)
    expect(() => opens('a', '')).toThrow('ENOENT')
  })

  test('changes an existing user only with --replace, and keeps what is not given', async () => {
    const { run, out, users } = fleet()
    await run('name,tenant,groups\na,north,x', '--generate', out, '--scram')
    const before = users().get('a')!
    const next = ['name,tenant,groups\na,,y', '--generate', `${out}2`] as const
    expect(await run(...next)).toMatchObject({ code: 5, err: containing('a (line 2); --replace') })
    expect((await run(...next, '--replace')).code).toBe(0)
    expect(users().get('a')).toMatchObject({ groups: ['y'], password: { text: before.password!.text } })
    const rotated = await run(...next, '--replace', '--rotate')
    expect(rotated).toMatchObject({ code: 0, err: containing('including offline ones, cannot connect') })
    expect(users().get('a')).toMatchObject({ tenant: 'north', groups: ['y'], scram: { iterations: 4096 } })
    expect(users().get('a')!.scram).not.toEqual(before.scram)
  })

  test('can be repeated and extended without changing generated passwords', async () => {
    const { run, out, users } = fleet()
    await run('name\na', '--generate', out)
    const before = users().get('a')!.password!.text
    expect(await run('name\na', '--generate', out)).toMatchObject({ code: 0, err: containing('1 user already') })
    expect((await run('name\na\nb', '--generate', `${out}2`)).code).toBe(0)
    expect(readFileSync(`${out}2`, 'utf8')).toMatch(new RegExp(`^name,password${EOL}b,\\w+${EOL}$`))
    expect((await run('name,groups\na,x', '--replace')).code).toBe(0)
    expect(users().get('a')).toMatchObject({ groups: ['x'], password: { text: before } })
  })

  test('gives stored users a SCRAM verifier if the broker has auth.scram', { tags: ['slow'] }, async () => {
    const files = new AuthFiles()
    const { auth } = files.config('auth: { stored: true, scram: true }')
    const { run } = await startAdministered({ hasher: blockingHasher, config: { auth, durability: 'os' } })
    await run(['users', 'import', files.write('devices.csv', 'name,password\nlamp,secret')])
    expect((await run(['users', 'ls', '--no-headers'])).out).toMatch(/^lamp\targon2id\ttrue/)
  })

  test('stores users in a broker, and asks before it disconnects one', { tags: ['slow'] }, async () => {
    const { run, connect, files } = await storingBroker()
    const out = join(files.folder, 'out.csv')
    const names = Array.from({ length: 1200 }, (_, at) => `d${at},lamps`)
    const csv = (...rows: string[]) => files.write('devices.csv', ['name,group', ...rows].join('\n'))
    const importing = (...args: string[]) => run(['users', 'import', '--stored', ...args])
    expect((await importing(csv(...names, 'ann'), '--generate', out)).err).toContain('"ann" is in a file')
    expect((await importing(csv(...names), '--generate', out)).err).toContain(
      '1,200 users imported into the built-in database',
    )
    const [name, password] = readFileSync(out, 'utf8').trim().split('\n').at(-1)!.split(',')
    const device = await connect(name!, password!)
    expect((await run(['users', 'groups', 'ls'])).out).toMatch(/lamps\s+1200/)
    expect((await importing(out, '--replace')).err).toContain('0 users imported')
    const again = [csv(name!), '--replace', '--rotate', '--generate', `${out}2`]
    expect(await importing(...again)).toMatchObject({ code: 2, err: containing('disconnected: d1199-1') })
    expect(existsSync(`${out}2`)).toBe(false)
    await importing(...again, '--yes')
    await device.expect('disconnect')
  })
})

test.for([
  ...['$1$ab$cd', '$apr1$ab$cd', '$y$j9T$ab$cd', '$pbkdf2-sha256$9$ab$cd', 'PBKDF2$sha256$9$ab$cd'].map(
    (hash) => `name,password\na,${hash}`,
  ),
  'name,password\na,SCRAM-SHA-256$4096:ab$cd:ef',
  'name,password\na,{SSHA}abcdabcdabcdabcd',
  ...['Password (hashed)', 'password (sha256)', 'password,pw_salt', 'password,hash_algorithm'].map(
    (columns) => `name,${columns}\na,0123abcd`,
  ),
])('a hash of another program does not become a password: %j', (text) => {
  expect(parseCsvUsers(text).faults[0]?.message).toMatch(/not a hash that godwit/)
})

test('quotes in the wrong place are reported, except in a title', () => {
  expect(parseCsvUsers('name,password\n "a",x').faults).toMatchObject([{ line: 2 }])
  expect(parseCsvUsers('name,password,note\na,x,"lamp\nb,y,5"').warnings.map(({ line }) => line)).toEqual([1, 2])
  expect(parseCsvUsers('"My" devices\nname,password,basalt\na,$x$')).toMatchObject({
    users: [{ name: 'a' }],
    faults: [],
  })
})

test.each(['accessToken', 'Kennwort', 'Contraseña', 'secert'])(
  'without a column for passwords, the column %s is ignored with a warning',
  (heading) => {
    const { users, attributes, faults, warnings } = parseCsvUsers(`name,${heading}\na,planted`)
    expect([users.length, attributes, faults]).toEqual([1, [], []])
    expect(warnings).toContainEqual({ line: 1, message: `the column "${heading}" is ignored, as it may hold secrets` })
  },
)
