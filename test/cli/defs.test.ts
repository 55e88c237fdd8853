import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { loadAsStart } from '../../src/cli/commands/config/load.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

const auth = 'auth: { users: users.yaml } # log-ins\n'
const rules = 'permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [a] }]\n'
const password = `$argon2id$v=19$m=19456,t=2,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}`

function configFile(text: string): string {
  const file = join(temporaryFolder(), 'godwit.yaml')
  writeFileSync(file, text)
  chmodSync(file, 0o644)
  return file
}

function defs(command: string, config: string, given: object | string = {}): ReturnType<typeof godwit> {
  const input = typeof given === 'string' ? given : JSON.stringify({ schemaVersion: 1, ...given })
  return godwit(['defs', ...command.split(' '), '-c', config], { input })
}

test('users, rules and tenants of one broker work at another', async () => {
  const [source, config] = [configFile(`${auth}${rules}tenants: { north: { connections: 5 } }`), configFile(auth)]
  await godwit(['users', 'add', 'ann', '--scram', '--tenant', 'north', '--config', source], { input: 'secret' })
  const file = join(temporaryFolder(), 'definitions.json')
  expect([(await defs(`export ${file}`, source)).code, (await defs(`export ${file}`, source)).code]).toEqual([0, 2])
  writeFileSync(file, `\ufeff${readFileSync(file, 'utf8').replaceAll('\n', '\r\n')}`, 'utf16le')
  const out = 'add\tusers\tann\t\nadd\tpermissions\t\t\nadd\ttenants\tnorth\t\n'
  expect(await defs(`import ${file} --dry-run --no-headers`, config)).toMatchObject({ code: 0, out })
  expect(await defs(`diff ${file} --no-headers`, config)).toMatchObject({ code: 1, out })
  expect(await defs(`import ${file}`, config)).toMatchObject({ code: 0 })
  expect(await defs(`diff ${file}`, config)).toEqual({ code: 0, out: '', err: 'no differences\n' })
  expect(readFileSync(config, 'utf8')).toContain(auth)
  expect([file, config].map((name) => statSync(name).mode & 0o777)).toEqual([0o600, 0o644])

  const { auth: logIns, permissions, tenants } = loadAsStart({ config }, {})
  expect(logIns!.users!.users.get('ann')).toEqual(loadAsStart({ config: source }, {}).auth!.users!.users.get('ann'))
  const { port } = await startBroker({ config: { auth: logIns, permissions, tenants } })
  for (const [topic, code] of Object.entries({ a: 0, b: 5 }))
    expect((await godwit(`pub -p ${port} -V 5 -q 1 -m x -u ann -P secret -t ${topic}`.split(' '))).code).toBe(code)
})

test('entries are replaced after confirmation, and removed only with --prune', async () => {
  const config = configFile(`${auth}tenants: { north: {}, 7: {} }`)
  const exported = async (): Promise<unknown> => JSON.parse((await defs('export', config)).out)
  const others = Object.fromEntries(['__proto__', 'a: #b', 'null'].map((name) => [name, { password }]))
  await defs('import -', config, { users: { ann: { password, groups: ['admins'] }, ...others } })
  const users = { ann: { password } }
  const next = { users, tenants: { 7: { sessions: 1 } } }
  const out = 'change\tusers\tann\tgroups\nchange\ttenants\t7\tsessions\n'
  expect(await defs('import - --no-headers', config, next)).toMatchObject({ code: 2, out })
  expect(await defs('import - --no-headers --yes', config, next)).toMatchObject({ code: 0, out })
  expect(await exported()).toEqual({
    schemaVersion: 1,
    users: { ...users, ...others },
    tenants: { north: {}, ...next.tenants },
  })
  await defs('import - --prune --yes', config, { users })
  expect(await exported()).toEqual({ schemaVersion: 1, users })
})

test.each(['', '# empty\n', '---\n'])('an import fills the empty configuration %j', async (text) => {
  const config = configFile(text)
  expect(await defs('import -', config, { tenants: { north: {} } })).toMatchObject({ code: 0 })
  expect([...loadAsStart({ config }, {}).tenants.named.keys()]).toEqual(['north'])
})

test.each<[string, string, object | string]>([
  ['stdin:2: not valid JSON', auth, '{\n,'],
  ['schemaVersion must be 1', auth, { schemaVersion: 2 }],
  ['listeners: unknown key', auth, { listeners: [] }],
  ['users.ann.password', auth, { users: { ann: { password: 'secret' } } }],
  ['tenants.north.sessions', auth, { users: { ann: { password } }, tenants: { north: { sessions: -1 } } }],
  ['does not specify a users file', '', { users: { ann: { password } } }],
  ['everything is allowed', rules, {}],
  ['YAML anchors', 'tenants: { a: &same {}, b: *same }', { tenants: { b: {} } }],
  ['cannot write', 'auth: { users: missing/users.yaml }', { users: { ann: { password } }, tenants: { a: {} } }],
])('an import fails with "%s", and changes nothing', async (message, text, given) => {
  const config = configFile(text)
  const { code, err } = await defs('import - --prune --yes', config, given)
  expect([code, err]).toEqual([text === rules ? 5 : 3, expect.stringContaining(message)])
  expect(err).not.toContain('secret')
  expect([readFileSync(config, 'utf8'), readdirSync(dirname(config))]).toEqual([text, ['godwit.yaml']])
})
