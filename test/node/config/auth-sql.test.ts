import { expect, onTestFinished, test } from 'vitest'
import { isSameSql, SqlDatabase } from '../../../src/clients/access/login/sql-database.ts'
import { reviewOf } from '../../../src/node/review.ts'
import { parseMysqlUrl } from '../../../src/base/platform/mysql/url.ts'
import { parametersOf } from '../../../src/base/platform/sql/parameters.ts'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles } from '../../support/auth.ts'

const postgres = { url: 'postgres://u:planted@db/plant', query: 'select h from t where n = $1' }
const mysql = { url: 'mysql://u:planted@db/plant', query: 'select h from t where n = ?' }

function authOf(sql: object, files = new AuthFiles()) {
  return files.auth(JSON.stringify({ auth: { sql } }))!
}

test.each([
  ['postgres', 'a = $2 or b = $1 or c = $1::text', [1, 2]],
  ['postgres', `h like '$2a$%' and "$2" = a$2 and b = $1 -- $2\n /* $3 */`, [1]],
  ['postgres', String.raw`$x$ $2 $x$ || $$ $2 $$ || E'\'$2' || '\' || $1`, [1]],
  ['mysql', 'a = ? and b = ?', [1, 2]],
  ['mysql', "a = '\\'?' and `?` = \"?\" and b = ? # ?\n -- ?\n /* ? */", [1]],
] as const)('the parameters in %s: %s', (dialect, query, used) => {
  expect(parametersOf(dialect, query)).toEqual(used)
})

test.each([
  [
    'mariadb://a%40b:p%2F@w@[::1]:3307/d%20b',
    { user: 'a@b', password: 'p/@w', host: '::1', port: 3307, database: 'd b' },
  ],
  [
    'mysql://u@/d?socket=/run/m.sock',
    { password: undefined, parameters: { socket: '/run/m.sock', sslmode: 'prefer' } },
  ],
  [
    'mysql://u:p@h?sslrootcert=system',
    { shown: 'mysql://u@h?sslrootcert=system', parameters: { sslmode: 'verify-full' } },
  ],
  ['mysql://u@db/d', { parameters: { sslmode: 'verify-full' } }],
  ['mysql://u@127.0.0.1/d', { parameters: { sslmode: 'prefer' } }],
  ['mysql://u@db/d?sslmode=disable', { parameters: { sslmode: 'disable' } }],
])('the URL %s', (url, parsed) => {
  expect(parseMysqlUrl(url)).toMatchObject(parsed)
})

test.each([
  [{ ...postgres, url: 'oracle://u:planted@db' }, 'url: must begin with'],
  [{ ...postgres, url: 'postgres://u@db?password=planted' }, 'url: must not have a password'],
  [{ ...mysql, url: 'mysql://u:planted/x@db/plant' }, 'url: must be a URL like mysql'],
  [{ ...mysql, url: 'mysql://u@db/plant?password=planted' }, 'url: has an unsupported parameter'],
  [{ ...mysql, url: `${mysql.url}?sslmode=verify` }, 'url: has the parameter sslmode'],
  [{ ...mysql, url: `${mysql.url}?sslmode=verify-ca` }, 'url: needs sslrootcert'],
  [{ ...postgres, query: "select h from t where n = '$1'" }, 'query: must have $1'],
  [{ ...mysql, query: postgres.query }, 'query: must have ?'],
  [{ ...mysql, rulesQuery: 'select ?, ?, ?' }, 'rulesQuery: has too many parameters'],
  [{ ...postgres, goAuth: { superuserQuery: 'select $1, $2' } }, 'goAuth.superuserQuery: has too many parameters'],
  [{ ...postgres, rulesQuery: postgres.query, goAuth: {} }, 'goAuth: cannot be combined'],
  [{ ...postgres, passwordFile: 'missing.txt' }, 'passwordFile: cannot read'],
])('mistake %#: %j', (sql, message) => {
  expect(() => authOf(sql)).toThrow(`auth.sql.${message}`)
  expect(() => authOf(sql)).not.toThrow('planted')
})

test('the password file overrides the URL, and is read for each connection', () => {
  const files = new AuthFiles()
  files.write('pw', 'first\n')
  const sql = authOf({ ...mysql, passwordFile: 'pw' }, files).sql!
  files.write('pw', 'second\r\n')
  expect([sql.url, sql.readPassword()]).toEqual(['mysql://u@db/plant', 'second'])
})

test.each([postgres, mysql])('config show hides the password of $url', async (sql) => {
  const file = new AuthFiles().write('godwit.yaml', JSON.stringify({ auth: { sql } }))
  const { code, out, err } = await godwit(['config', 'show', '-c', file])
  expect([code, out]).toEqual([0, expect.stringContaining('db/plant')])
  expect(out + err).not.toContain('planted')
})

test.each([
  [{ url: 'postgres://u:other@db/plant' }, true],
  [{ url: 'postgres://u@db/other' }, false],
  [{ rulesQuery: postgres.query }, false],
])('after a reload with %j, clients stay: %s', (change, stays) => {
  const review = reviewOf(authOf(postgres), authOf({ ...postgres, ...change }), new Map())
  expect(review({ user: 'm1', source: 'sql' }) !== undefined).toBe(stays)
})

test('with tenants, the query needs a column for them, and adding the first one keeps the connections', async () => {
  const columns = ['hash', 'groups']
  const connection = { query: () => Promise.resolve({ columns, rows: [] }) }
  const database = new SqlDatabase(authOf(postgres).sql!, () => Promise.resolve(connection), {
    every: () => () => {},
  })
  onTestFinished(() => database.close())
  expect(await database.userRows('ann', '')).toMatchObject({ rows: [] })
  const { sql } = new AuthFiles().auth(JSON.stringify({ auth: { sql: postgres }, tenants: { north: {} } }))!
  expect(isSameSql(database.settings, sql)).toBe(true)
  database.settings = sql!
  await expect(database.userRows('ann', '')).rejects.toThrow('no column tenant')
  columns.push('tenant')
  expect(await database.userRows('ann', '')).toMatchObject({ rows: [] })
})
