import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { passwordLine } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { storingBroker } from '../support/stored-access.ts'
import { cells } from './administered.ts'
import { godwit } from './godwit.ts'

const words = (line: string): string[] => line.split(' ')

test('passwd keeps the old password of a stored user, refuses a second one, and ends it', async () => {
  const { run, connect } = await storingBroker()
  const old = (await run(words('users add lamp --generate'))).out.trim()
  const lamp = await connect('lamp', old)
  const changed = await run(words('users passwd lamp --generate --keep-old 7d'))
  expect(changed.err).toMatch(/the old password is valid until \d{4}-/)
  expect(cells((await run(words('devices ls --old-password --no-headers'))).out).map(([id]) => id)).toEqual(['lamp-1'])
  expect((await run(words('devices show lamp-1'))).out).toContain('the old one, valid until')
  await run(words('users groups add ops lamp'))

  const second = await run(words('users passwd lamp --generate --keep-old 1h'))
  expect([second.code === 0, second.out, second.err]).toEqual([false, '', expect.stringContaining('--end-old')])
  expect((await run(words('users passwd lamp --end-old'))).err).toContain('disconnected: lamp-1')
  await lamp.expectQuiet()
  await run(words('users passwd lamp --end-old --yes'))
  await lamp.expectDisconnect(0x87)
  await connect('lamp', changed.out.trim())
  expect((await run(words('users passwd lamp --end-old'))).err).toBe('lamp has no old password\n')
})

test('imports rotate stored users, and a used password allows the next rotation', async () => {
  const { run, connect, files } = await storingBroker()
  const importing = (text: string, flags = '') =>
    run(['users', 'import', files.write('users.txt', text), ...words(`--replace${flags}`)])
  const exported = async () => (await run(words('defs export'))).out
  await importing(passwordLine('lamp', 'one'))
  const lamp = await connect('lamp', 'one')
  expect(await importing(passwordLine('lamp', 'two'), ' --keep-old until-used')).toMatchObject({
    code: 0,
    err: expect.stringContaining('share a user') as string,
  })
  await lamp.expectQuiet()
  const csv = `name,password\nlamp,${passwordLine('', 'three').slice(1)}`
  const rotating = (flags: string) =>
    run(['users', 'import', files.write('users.csv', csv), ...words(`--replace ${flags}`)])
  expect((await rotating('--keep-old 1d')).err).toContain('already has an old password')
  expect(await exported()).toContain('"oldPasswordUntil": "used"')

  await connect('lamp', 'two')
  expect(await exported()).not.toContain('oldPassword')
  expect((await rotating('--keep-old 1d')).err).toContain('each old password is valid until')
  const again = await connect('lamp', 'two')
  expect((await rotating('--keep-old 1d')).err).toContain('0 users imported')
  expect((await rotating('--end-old --yes')).err).toContain('1 old password ended')
  await again.expectDisconnect(0x87)
})

test('each change of a users file keeps or removes the old password', async () => {
  const files = new AuthFiles()
  const file = join(files.folder, 'users.yaml')
  const users = (line: string) => godwit(['users', ...words(line), '--file', file, '--data', files.folder])
  const entry = () => parseUsers(readFileSync(file, 'utf8'), []).get('lamp')!
  const mosquitto = (password: string) => files.write('passwd', passwordLine('lamp', password))
  const generating = (name: string) =>
    `import ${files.write('a.csv', 'name\nlamp\n')} --replace --generate ${join(files.folder, name)}`
  await users('add lamp --generate')
  for (const [line, keeps] of [
    ['passwd lamp --generate --keep-old until-used', true],
    ['passwd lamp --generate', false],
    [`${generating('1.csv')} --keep-old 7d`, true],
    [`${generating('2.csv')} --rotate`, false],
    [`import ${mosquitto('one')} --replace --keep-old 7d`, true],
    ['passwd lamp --end-old', false],
  ] as const) {
    const before = entry().password!.text
    expect((await users(line)).code, line).toBe(0)
    expect(entry().oldPassword?.text, line).toBe(keeps ? before : undefined)
    if (!keeps) continue
    expect((await users('passwd lamp --generate --keep-old 1h')).err, line).toContain(
      'only then end the old password with --end-old',
    )
    await users(`import ${files.write('b.csv', `name,groups\nlamp,g${line.length}\n`)} --replace`)
    expect(entry(), line).toMatchObject({ groups: [`g${line.length}`], oldPassword: { text: before } })
  }
})

test('the command says that SCRAM accepts only the new password', async () => {
  const files = new AuthFiles()
  await files.users({ both: { password: 'a', scram: 'a' }, only: { scram: 'a' } })
  const place = ['--file', join(files.folder, 'users.yaml'), '--data', files.folder]
  const passwd = (name: string) => godwit([...words(`users passwd ${name} --generate --keep-old 1h`), ...place])
  expect(await passwd('both')).toMatchObject({
    code: 0,
    err: expect.stringContaining('SCRAM accepts only the new') as unknown,
  })
  expect(await passwd('only')).toMatchObject({ code: 5, err: expect.stringContaining('only with SCRAM') as unknown })
})

test.each([
  ['passwd a --keep-old forever', 'a time such as 12h or 7d'],
  ['passwd a --keep-old 0s', 'a time such as 12h or 7d'],
  ['passwd a --keep-old 1d --end-old', 'cannot be used with'],
  ['import a.csv --keep-old 1d', 'need --replace'],
])('users %s is a wrong usage', async (line, message) => {
  const { code, err } = await godwit(words(`users ${line}`))
  expect([code, err]).toEqual([2, expect.stringContaining(message)])
})
