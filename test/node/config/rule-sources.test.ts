import { expect, test } from 'vitest'
import { uncoveredWarnings } from '../../../src/node/config/rule-sources.ts'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles, tokenKey } from '../../support/auth.ts'
import { mayPublish, nodeOf } from '../kit.ts'

const sql = { url: 'postgres://mqtt@127.0.0.1:1/none', query: 'select hash from users where name = $1' }
const withRules = { ...sql, rulesQuery: 'select topic from rules where name = $1' }
const jwt = (claims: object) => ({ key: 'key.pem', issuer: 'i', audience: 'a', claims })
const strict = jwt({ permissions: 'mqtt' })
const permissions = [{ effect: 'allow', who: 'everybody', actions: ['publish'], topics: ['a'] }]
const url = 'tcp://127.0.0.1:0'

async function filesOf(): Promise<AuthFiles> {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'x' } })
  files.write('key.pem', tokenKey)
  files.write('acl', 'topic a\n')
  return files
}

test.each<[settings: object, clients: string | undefined]>([
  [{ auth: { sql, users: 'users.yaml' } }, undefined],
  [{ auth: { sql: withRules } }, undefined],
  [{ auth: { jwt: strict } }, undefined],
  [{ auth: { sql: withRules, users: 'users.yaml' }, permissions }, undefined],
  [{ auth: { sql: withRules, users: 'users.yaml', mosquitto: { acl_file: 'acl' } } }, undefined],
  [{ auth: { sql: withRules, users: 'users.yaml' } }, 'users in auth.users, stored users'],
  [{ auth: { sql: withRules, jwt: jwt({}) } }, 'clients with a token'],
  [{ auth: { sql, jwt: strict } }, 'users in auth.sql'],
  [{ auth: { jwt: jwt({ permissions: 'mqtt', optional: ['permissions'] }) } }, 'tokens without the claim "mqtt"'],
  [{ auth: { jwt: strict }, listeners: [{ url, allowAnonymous: true }] }, `anonymous clients of ${url}`],
])('the warning for %j names %s', async (settings, clients) => {
  const warnings = uncoveredWarnings((await filesOf()).config(JSON.stringify(settings)))
  expect(warnings.map(({ message }) => message)).toEqual(
    clients ? [expect.stringContaining(`no rules for ${clients}`)] : [],
  )
})

test('config check, the start and acl test agree that a user of a file has no access', async () => {
  const files = await filesOf()
  const text = `auth: ${JSON.stringify({ jwt: strict, users: 'users.yaml' })}\nlisteners: [{ url: '${url}' }]`
  const { warnings } = await nodeOf(files, text)
  expect(JSON.stringify(warnings)).toContain('no rules for users in auth.users')
  const config = files.write('other.yaml', `${text}\nadmin: { listen: 'off' }`)
  expect((await godwit(['config', 'check', config])).err).toContain('no rules for users in auth.users')
  expect(await godwit(['acl', 'test', 'ann', 'pub', 'a', '-c', config])).toMatchObject({
    code: 5,
    out: expect.stringContaining(
      'no rule allows it (rules from auth.jwt.claims.permissions were not tested)',
    ) as string,
  })
})

test.each([
  ['auth.sql.rulesQuery', { sql: withRules }, { sql }],
  ['auth.jwt.claims.permissions', { jwt: strict }, { jwt: jwt({}) }],
])('a reload cannot remove %s if it is the only source of rules', async (key, before, after) => {
  const files = await filesOf()
  const config = files.config(JSON.stringify({ auth: before }))
  const reload = (next: object) => files.config(JSON.stringify(next), { config, open: config.listeners })
  expect(() => reload({ auth: after })).toThrow(`${key} is missing: every client could do everything`)
  expect(reload({ auth: after, permissions }).permissions).toHaveLength(1)
})

test.each([
  ['', false],
  ['permissions: allow-all', true],
])('with %j, a listener with its own auth that does not use the database is open: %s', async (line, isOpen) => {
  const own = { url, name: 'local', allowAnonymous: true, auth: {} }
  const listeners = JSON.stringify([{ url, allowAnonymous: true }, own])
  const { connect } = await nodeOf(
    await filesOf(),
    `auth: ${JSON.stringify({ sql: withRules })}\nlisteners: ${listeners}\n${line}`,
  )
  expect([await mayPublish(await connect(0), 'a'), await mayPublish(await connect(1), 'a')]).toEqual([false, isOpen])
})
