import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { describe, expect, test } from 'vitest'
import { api } from '../../src/admin/api/index.ts'
import { readUsers } from '../../src/cli/commands/users/file.ts'
import { AdminClient } from '../../src/cli/support/admin/client.ts'
import { Exit } from '../../src/cli/support/io.ts'
import { AuthFiles } from '../support/auth.ts'
import { hash } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'
import { hashInProcess, started } from './started.ts'

/** `ann` and one rule are in files. `lamp` and two rules are stored. */
async function site(namesConfig = true) {
  hashInProcess()
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret' } })
  const usersFile = join(files.folder, 'users.yaml')
  const broker = await started(`auth: { users: ${usersFile} }
permissions:
  - { effect: allow, who: { users: [ann] }, actions: [read, write], topics: ['#'] }`)
  const run = (line: string, input = '') =>
    broker.runWith(input, ...line.split(' '), ...(namesConfig ? ['-c', broker.file] : []))
  const ok = async (line: string, input?: string): Promise<string> => {
    const { code, out, err } = await run(line, input)
    expect(code, `${line}: ${err}`).toBe(0)
    return out
  }
  await ok('users add lamp --group lamps --stored', 'secret')
  await ok('acl set allow write lamps/# --group lamps --stored')
  await ok('acl set deny publish valves/# --user ann --stored')
  const connect = (username: string, password: string, clean = true) =>
    connectAsync(
      `mqtt://127.0.0.1:${broker.port}`,
      { username, password, clientId: username, clean, reconnectPeriod: 0 },
      false,
    )
  const logsIn = (username: string, password: string): Promise<boolean> =>
    connect(username, password).then(
      (client) => client.endAsync().then(() => true),
      () => false,
    )
  return { ...broker, files, usersFile, run, ok, connect, logsIn }
}

describe.for([true, false])('with --config: %s', (namesConfig) => {
  test('acl test and the lists use the files and the built-in database', async () => {
    const { run, ok } = await site(namesConfig)
    await ok('acl test lamp pub lamps/1 --retain --will')
    await ok('acl test bob pub lamps/1 --group lamps')
    await ok('acl test ann sub #')
    const denied = await run('acl test ann pub valves/1')
    expect([denied.code, denied.out]).toEqual([Exit.refused, expect.stringContaining('denied by stored rule')])
    expect((await ok('acl ls --no-headers')).trim().split('\n')).toEqual([
      expect.stringMatching(/^1\t.*publish,subscribe,receive,retain,will\t/),
      expect.stringMatching(/^\w{16}\t.*\tpublish,retain,will\tlamps\/#\tstored$/),
      expect.stringMatching(/^\w{16}\tdeny/),
    ])
    expect(await ok('users ls --no-headers')).toMatch(/^ann\t.*\nlamp\t.*\tstored\n$/)
    expect(await ok('users ls --no-headers --limit 1')).toMatch(/^ann\t.*\n$/)
  })

  test.for(['ann', 'lamp'])('the commands for users find %s', async (name) => {
    const { ok, run, logsIn, files, usersFile } = await site(namesConfig)
    await ok(`users passwd ${name} --yes`, 'second')
    expect(await logsIn(name, 'second')).toBe(true)
    await ok(`users import ${files.write('a.csv', `name,password\n${name},third`)} --replace --yes`)
    expect(await logsIn(name, 'third')).toBe(true)
    await ok(`users edit ${name} --group a --group b --yes`)
    await ok(`users groups add c ${name}`)
    await ok(`users groups rm a ${name} --yes`)
    await ok('users groups rm b --yes')
    expect(JSON.parse((await run(`acl test ${name} pub x --json`)).out)).toMatchObject({ groups: ['c'] })
    await ok(`users rm ${name} --yes`)
    expect(await logsIn(name, 'third')).toBe(false)
    expect(readFileSync(usersFile, 'utf8')).not.toContain('lamp')
  })

  test('repeating users rm does not remove the stored user that the user of the file has hidden', async () => {
    const { ok, run, logsIn, files, usersFile, file } = await site(namesConfig)
    await files.users({ ann: { password: 'secret' }, lamp: { password: 'other' } })
    await godwit(['config', 'reload', '--data', join(file, '..', 'data')])
    const { code, err } = await run('users rm lamp --yes')
    expect([code, err]).toEqual([Exit.refused, expect.stringContaining('--file FILE or --stored')])
    expect(await logsIn('lamp', 'other')).toBe(true)
    await ok(`users rm lamp --yes --file ${usersFile}`)
    expect((await run(`users rm lamp --yes --file ${usersFile}`)).code).toBe(Exit.notFound)
    expect([await logsIn('lamp', 'other'), await logsIn('lamp', 'secret')]).toEqual([false, true])
  })

  test('acl set and rm find a rule by its number or ID', async () => {
    const { ok, run, file } = await site(namesConfig)
    await ok(`acl rm ${(await ok('acl ls --search valves --no-headers')).split('\t')[0]} --yes`)
    await ok('acl test ann pub valves/1')
    await ok('acl set allow read # --user ann --rule 1')
    expect(readFileSync(file, 'utf8')).toContain('[subscribe, receive]')
    expect((await run('acl test ann pub valves/1')).code).toBe(Exit.refused)
  })
})

test('acl test gives the result of the broker, and says when the file has changed since', async () => {
  const { run, file } = await site()
  writeFileSync(file, readFileSync(file, 'utf8').replace('[ann]', '[bob]'))
  const { code, err } = await run('acl test ann pub a')
  expect([code, err]).toEqual([0, expect.stringContaining('By the files alone, this is denied')])
})

test('acl test does not take the result for another file from the broker, and gives none if it cannot ask', async () => {
  const { runWith, run, files, file } = await site()
  const draft = files.write('draft.yaml', readFileSync(file, 'utf8'))
  const { code, err } = await runWith('', 'acl', 'test', 'ann', 'pub', 'valves/1', '-c', draft)
  expect([code, err]).toEqual([0, expect.stringContaining('built-in database are not included')])
  const failed = await run(`acl test ann pub valves/1 --token-file ${files.write('token', 'x'.repeat(43))}`)
  expect([failed.code === 0, failed.out]).toEqual([false, ''])
})

/** `ann` has disappeared from the file, and has one queued message. */
async function withMissingAnn() {
  const broker = await site()
  const { run, connect, files, file, usersFile } = broker
  const ownHash = readUsers(usersFile).get('ann')!.password!.text
  const ann = await connect('ann', 'secret', false)
  await ann.subscribeAsync('lamps/#', { qos: 1 })
  await ann.endAsync()
  const lamp = await connect('lamp', 'secret')
  await lamp.publishAsync('lamps/1', 'on', { qos: 1 })
  await lamp.endAsync()
  expect((await run('users rm ann --dry-run')).err).toContain('1 queued message would be deleted')
  await files.users({ bob: { password: 'secret' } })
  const data = join(file, '..', 'data')
  await godwit(['config', 'reload', '--data', data])
  const definitions = (section: string, password: string): string =>
    files.write(`${section}.json`, JSON.stringify({ schemaVersion: 1, [section]: { ann: { password } } }))
  const hashImports = (password: string) => ({
    passwords: `users import ${files.write('passwd', `ann:${password}`)}`,
    storedPasswords: `users import ${join(files.folder, 'passwd')} --stored`,
    usersFile: `users import ${files.write('copy.yaml', `users:\n  ann: { password: '${password}' }\n`)} --stored`,
    definitions: `defs import ${definitions('users', password)}`,
    storedDefinitions: `defs import ${definitions('storedUsers', password)} --stored`,
  })
  return { ...broker, ownHash, hashImports, admin: await AdminClient.of({ data }, {}) }
}

test.for(['passwords', 'storedPasswords', 'usersFile', 'definitions', 'storedDefinitions'] as const)(
  'an import of %s with the hash of a missing user brings it back with its messages',
  async (kind) => {
    const { ok, logsIn, ownHash, hashImports, admin } = await withMissingAnn()
    await ok(`${hashImports(ownHash)[kind]} --yes`)
    const { nodes } = await admin.call(api.sessions.deleteAll, { user: 'ann', dryRun: true })
    expect(nodes).toMatchObject([{ messages: 1 }])
    expect(await logsIn('ann', 'secret')).toBe(true)
  },
)

test('a new user does not replace one that has disappeared from the file with queued messages', async () => {
  const { ok, run, files, hashImports, admin } = await withMissingAnn()
  for (const dryRun of [true, false])
    for (const request of [
      () => admin.call(api.access.apply, { users: [{ name: 'ann', user: { password: hash } }], dryRun }),
      () => admin.call(api.access.importUsers, { lines: [`ann:${hash}`], dryRun }),
      () => admin.call(api.userCsv.import, { users: [{ line: 2, name: 'ann', user: { password: 'other' } }], dryRun }),
    ])
      await expect(request()).rejects.toMatchObject({ error: 'deletes-messages' })
  const sheet = files.write('a.csv', 'name,password\nann,other')
  const lines = ['add ann', 'add ann --stored', `import ${sheet}`, `import ${sheet} --stored --yes`]
  for (const line of [...lines.map((rest) => `users ${rest}`), ...Object.values(hashImports(hash))]) {
    const { code, err } = await run(line, 'other')
    expect([code, err], line).toEqual([Exit.refused, expect.stringContaining('would delete its 1 queued message')])
  }
  expect((await run('users rm ann --yes')).err).toContain('1 session and 1 queued message')
  await ok('users add ann', 'other')
})
