import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { passwordLine } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { storingBroker } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'
import { started } from './started.ts'

const refusing = { terminal: true, input: 'n\n' }
const containing = (text: string): unknown => expect.stringContaining(text)
const hashOf = (password: string): string => passwordLine('', password).slice(1, -1)

/** A broker whose users `lamp`, `door` and `fan` are in a file. */
async function fleet(kind: 'users file' | 'password_file') {
  const { run, write, file } = await started('logLevel: info')
  const entry = (name: string): string =>
    kind === 'users file' ? `  ${name}:\n    password: "${hashOf('x')}"\n` : passwordLine(name, 'x')
  const writeUsers = (...names: string[]): void =>
    writeFileSync(join(file, '../list'), (kind === 'users file' ? 'users:\n' : '') + names.map(entry).join(''), {
      mode: 0o600,
    })
  writeUsers('lamp', 'door', 'fan')
  write(kind === 'users file' ? 'auth: { users: list }' : 'auth: { mosquitto: { password_file: list } }')
  await run('config', 'reload')
  const rm = (...args: string[]) => run('users', 'rm', ...args, '--config', file)
  return { run, rm, writeUsers, data: join(file, '../data') }
}

test.each(['users file', 'password_file'] as const)('users rm deletes users that a %s has lost', async (kind) => {
  const { run, rm, writeUsers, data } = await fleet(kind)
  writeUsers('ann')
  const asked = await godwit(['config', 'reload', '--data', data], refusing)
  expect(asked).toMatchObject({ code: 5, err: containing('Remove 3 users, with 0 sessions on this node?') })
  expect((await rm('lamp', '--dry-run')).code).toBe(kind === 'users file' ? 4 : 5)
  await run('config', 'reload')
  expect((await run('check', 'alarms')).out).toMatch(/3 users, .* missing from .*list/)
  expect((await rm('--missing', '--dry-run')).err).toContain('would delete 3 missing users')
  expect([(await rm('nobody', '--yes')).code, (await rm('--yes')).code, (await rm('--missing')).code]).toEqual([
    4, 2, 2,
  ])
  expect(await rm('lamp', '--yes')).toMatchObject({ code: 0, err: containing('(lamp), with 0 sessions') })
  expect((await rm('--missing', '--yes')).err).toContain('deleted 2 missing users')
  expect((await run('check', 'alarms')).out).not.toContain('missing')
})

test('users import --stored says how users of a file keep their sessions', async () => {
  const { run, writeUsers, data } = await fleet('users file')
  const csv = join(data, '../users.csv')
  writeFileSync(csv, 'name,password\nlamp,x\n')
  const importing = async () => (await run('users', 'import', csv, '--stored', '--dry-run')).err
  expect(await importing()).toContain('move their entries to a new file')
  writeUsers('door', 'fan')
  await run('config', 'reload')
  expect(await importing()).toContain('warning: the broker has 1 missing user (lamp)')
})

test('users import --stored also warns of a missing user that the broker does not list', async () => {
  const { run, writeUsers, data } = await fleet('users file')
  const plugs = Array.from({ length: 25 }, (_, at) => `plug-${10 + at}`)
  for (const names of [plugs, ['ann']]) {
    writeUsers(...names)
    await run('config', 'reload')
  }
  const csv = join(data, '../users.csv')
  writeFileSync(csv, `name,password\n${plugs.at(-1)},x\n`)
  const { err } = await run('users', 'import', csv, '--stored', '--dry-run')
  expect(err).toContain('warning: the broker has 28 missing users')
})

test('users move from a file to the store with their entries', async () => {
  const { run, writeUsers, data } = await fleet('users file')
  const moved = join(data, '../moved.yaml')
  copyFileSync(join(data, '../list'), moved)
  writeUsers('ann')
  await run('config', 'reload')
  const importing = () => run('users', 'import', moved, '--stored')
  expect(await importing()).toMatchObject({ code: 0, err: containing('3 users imported into the built-in database') })
  expect((await run('check', 'alarms')).out).not.toContain('missing')
  expect((await importing()).err).toContain('0 users imported')
  writeFileSync(moved, `users:\r\n  lamp: { password: "${hashOf('y')}" }\r\n`)
  expect(await importing()).toMatchObject({ code: 5, err: containing('"lamp": --replace') })
  for (const field of ['disabled', 'clientId']) {
    const user = { password: hashOf('y'), [field]: field === 'disabled' || 'panel' }
    writeFileSync(moved, JSON.stringify({ users: { new: user } }))
    expect((await importing()).err).toMatch(new RegExp(`nothing was imported because the user "new" .*${field}`))
  }
})

test('users rm deletes a user of the file at once, also the last one', async () => {
  const { run, rm } = await fleet('users file')
  for (const name of ['lamp', 'door', 'fan']) expect((await rm(name, '--yes')).code).toBe(0)
  expect((await run('check', 'alarms')).out).not.toContain('missing')
  expect((await rm('--missing')).err).toContain('no user is missing')
})

test.each([
  ['file', 'csv'],
  ['file', 'password_file'],
  ['store', 'csv'],
  ['store', 'password_file'],
])('an import into the %s from a %s skips unchanged users, and asks before it changes others', async (home, format) => {
  const files = new AuthFiles()
  const run = home === 'store' ? (await storingBroker()).run : godwit
  const target = home === 'store' ? ['--stored'] : ['--file', join(files.folder, 'users.yaml')]
  const importing = (password: string, flags: string[], given = {}) => {
    const rows = `a:${hashOf('x')}\nb:${hashOf(password)}\n`
    const text = format === 'csv' ? `name,password\n${rows.replaceAll(':', ',')}` : rows
    return run(['users', 'import', files.write('input', text), ...target, ...flags], given)
  }
  expect((await importing('x', [], refusing)).err).toContain('2 users imported')
  for (const flags of [[], ['--replace']])
    expect(await importing('x', flags, refusing)).toMatchObject({ code: 0, err: containing('0 users imported') })
  expect(await importing('y', ['--replace'], refusing)).toMatchObject({
    code: 5,
    err: containing('Import 1 user and'),
  })
  expect(await importing('y', ['--replace'])).toMatchObject({ code: 0, err: containing('1 user imported') })
})

test('changes of groups and bans say how many they affect, and ask on a terminal', async () => {
  const { run } = await storingBroker()
  for (const name of ['a', 'b', 'c']) {
    await run(['users', 'add', name, '--stored', '--generate', ...(name === 'c' ? ['--group', 'g'] : [])])
    await run(['bans', 'add', '--user', 'u', '--client', name])
  }
  for (const [line, question, result] of [
    ['users groups add g a b c', 'Add 2 users to g?', '2 users added'],
    ['bans rm --user u', 'Remove 3 bans?', 'removed 3 bans'],
  ] as const) {
    expect(await run(line.split(' '), refusing)).toMatchObject({ code: 5, err: containing(question) })
    expect(await run(line.split(' '))).toMatchObject({ code: 0, err: containing(result) })
  }
  expect((await run(['users', 'groups', 'rm', 'g'], refusing)).err).toContain('Remove 3 users from g?')
})
