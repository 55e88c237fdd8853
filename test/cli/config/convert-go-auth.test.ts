import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { parse } from 'yaml'
import { Conversion } from '../../../src/node/config/mosquitto/conversion.ts'
import { problemText } from '../../../src/node/config/problem.ts'
import { parsePostgresUrl } from '../../../src/base/platform/postgres/url.ts'
import { temporary } from '../../support/program.ts'
import { godwit } from '../godwit.ts'

// In the texts, ";" stands for a line end, and "+" at the start of a line for "auth_opt_".

const plugin = 'auth_plugin /mosquitto/go-auth.so'
const database = (backend: string, prefix: string): string =>
  `${plugin};+backends ${backend};+${prefix}_dbname iot;+${prefix}_user mq;+${prefix}_password planted;+${prefix}_userquery USER`
const [postgres, mysql] = [database('postgres', 'pg'), database('mysql', 'mysql')]
const rules = '+pg_aclquery ACL;+pg_superquery SUPER'
const local = 'postgres://mq:planted@localhost:5432/iot'
const sql = { url: `${local}?sslmode=prefer`, query: 'USER' }
const takeover = { sameClientId: 'takeover' }
const tls = 'certfile /c;keyfile /k;cafile /a;require_certificate true'

function confOf(text: string): string {
  return text.replaceAll(';', '\n').replace(/^\+/gm, 'auth_opt_')
}

interface Converted {
  readonly auth?: { readonly sql: { readonly url: string } }
  readonly listeners: readonly object[]
}

function convert(text: string): { config: Converted | null; notes: string } {
  const { config = '', notes } = new Conversion('m.conf', confOf(text))
  return { config: parse(config) as Converted | null, notes: notes.map(problemText).join('\n') }
}

test.each([
  [postgres, sql],
  [postgres.replaceAll('+', 'plugin_opt_').replace(plugin, 'plugin /lib/renamed.so'), sql],
  [`${postgres};${rules}`, { ...sql, goAuth: { aclQuery: 'ACL', superuserQuery: 'SUPER' } }],
  [`${postgres};${rules};+disable_superuser true`, { ...sql, goAuth: { aclQuery: 'ACL' } }],
  [`${postgres};${rules};+pg_register user, acl`, { ...sql, goAuth: { aclQuery: 'ACL' } }],
  [`${postgres};+pg_superquery SUPER;+pg_aclquery`, sql],
  [`${postgres};+pg_userquery select 'a/#' || $1 # 2`, { ...sql, query: "select 'a/#' || $1 # 2" }],
  [`${postgres};+check_prefix false;+prefixes a;+jwt_secret s;+acl_path /a;+hasher_cost 10 # rounds`, sql],
])('the queries of %s', (text, expected) => {
  expect(convert(`listener 1 ::1;${text}`).config?.auth).toEqual({ sql: expected, ...takeover })
})

test.each([
  [`${postgres};+pg_host db;+pg_port 6432`, 'postgres://mq:planted@db:6432/iot?sslmode=verify-full'],
  [`${postgres};+pg_host fd00::1;+pg_sslmode require`, 'postgres://mq:planted@[fd00::1]:5432/iot?sslmode=require'],
  [`${postgres};+pg_host /run/pg`, 'postgres://mq:planted@%2Frun%2Fpg:5432/iot?sslmode=prefer'],
  [`${postgres};+pg_sslmode disable;+pg_sslcert /c`, `${local}?sslmode=disable`],
  [`${postgres};+pg_sslmode verify-ca;+pg_sslrootcert /a b`, `${local}?sslmode=verify-ca&sslrootcert=/a%20b`],
  [mysql, 'mysql://mq:planted@localhost:3306/iot?sslmode=disable'],
  [`${mysql};+mysql_host db`, 'mysql://mq:planted@db:3306/iot?sslmode=verify-full'],
  [`${mysql};+mysql_host db;+mysql_sslmode false`, 'mysql://mq:planted@db:3306/iot?sslmode=disable'],
  [`${mysql};+mysql_host db;+mysql_sslmode true`, 'mysql://mq:planted@db:3306/iot?sslmode=verify-full'],
  [`${mysql};+mysql_sslmode skip-verify;+mysql_socket /s`, 'mysql://mq:planted@localhost:3306/iot?sslmode=require'],
  [`${mysql};+mysql_protocol unix;+mysql_socket /s`, 'mysql://mq:planted@localhost:3306/iot?socket=/s&sslmode=disable'],
  [
    `${mysql};+mysql_sslmode custom;+mysql_sslrootcert /a;+mysql_sslcert /c;+mysql_sslkey /k`,
    'mysql://mq:planted@localhost:3306/iot?sslmode=verify-full&sslrootcert=/a&sslcert=/c&sslkey=/k',
  ],
])('the connection of %s', (text, url) => {
  expect(convert(text).config?.auth?.sql.url).toBe(url)
})

test.each([
  ['p@ss:/?#%41&é', 'p@ss:/?#%41&é'],
  ["'it\\'s long'", "it's long"],
])('the password %s', (written, password) => {
  const { config } = convert(`${postgres};+pg_password ${written}`)
  expect(parsePostgresUrl(config!.auth!.sql.url).password).toBe(password)
})

test('clients need a user name, as with the plugin', () => {
  const { config, notes } = convert(`listener 1 0.0.0.0;allow_anonymous true;${postgres};+cache true`)
  expect(config?.listeners).toEqual([{ url: 'tcp://0.0.0.0:1', rejectControlCharacters: true }])
  expect(notes).toMatch(/allow_anonymous: ignored[^]*auth_opt_cache: ignored/)
  expect(JSON.stringify(convert(postgres).config)).not.toContain('allowAnonymous')
})

test('the backend files adds its users where nobody has rules', () => {
  const { config } = convert(`${postgres};+backends files, postgres;+files_password_path /pw`)
  expect(config?.auth).toEqual({ mosquitto: { password_file: '/pw' }, sql, ...takeover })
})

test('only listeners with the plugin use the database', () => {
  const { config, notes } = convert(
    [
      'per_listener_settings true',
      'listener 1 ::1;allow_anonymous true',
      `listener 2 ::1;${postgres};${rules}`,
      `listener 3 ::1;${postgres};${rules}`,
      `listener 4 ::1;${postgres}`,
      'listener 5 ::1',
    ].join(';'),
  )
  expect(config?.auth).toMatchObject({ sql: { goAuth: { aclQuery: 'ACL' } } })
  expect(config?.listeners).toEqual(
    [
      { url: 'tcp://[::1]:1', allowAnonymous: true, trustUserNames: true, auth: takeover },
      { url: 'tcp://[::1]:2', acceptDeniedWills: true },
      { url: 'tcp://[::1]:3', acceptDeniedWills: true },
      { url: 'tcp://[::1]:5', auth: takeover },
    ].map((listener) => ({ ...listener, rejectControlCharacters: true })),
  )
  expect(notes).toContain('auth_plugin: the listener on port 4 is omitted')
})

test.each([
  ['+backends postgres, jwt', 'auth_opt_backends'],
  ['+backends postgres, mysql', 'auth_opt_backends'],
  ['+backends files', 'auth_opt_backends'],
  ['+check_prefix true', 'auth_opt_check_prefix'],
  ['+use_clientid_as_username true', 'auth_opt_use_clientid_as_username'],
  ['+pg_register user', 'auth_opt_pg_register'],
  ['+pg_register acl', 'auth_opt_pg_register'],
  ['+pg_acl_query ACL', 'auth_opt_pg_acl_query'],
  ['+backends files,postgres;+acl_path /a', 'auth_opt_acl_path'],
  ['+backends files,postgres;+password_path /p;+files_register acl', 'auth_opt_files_register'],
  [`+backends files,postgres;+files_password_path /p;${rules}`, 'auth_opt_files_password_path'],
  ['password_file /p', 'password_file'],
  ['acl_file /a', 'acl_file'],
  [`${rules};${tls};use_identity_as_username true`, 'use_identity_as_username'],
  [mysql, 'auth_plugin'],
  ['plugin /lib/mosquitto_dynamic_security.so', 'plugin'],
])('%s leaves out the listener', (text, option) => {
  const { config, leftOut } = new Conversion('m.conf', confOf(`listener 1;${postgres};${text}`), true)
  expect([config, leftOut]).toMatchObject([undefined, [{ key: option }]])
})

test.each([
  [postgres.replace(';+pg_dbname iot', ''), 'auth_plugin: needs auth_opt_pg_dbname'],
  [`${postgres};+pg_port 0`, 'auth_opt_pg_port: must be a port'],
  [`${postgres};+pg_sslmode on`, 'auth_opt_pg_sslmode: must be one of'],
  [`${postgres};+pg_sslmode verify-ca`, 'needs auth_opt_pg_sslrootcert'],
  [`${mysql};+mysql_protocol unix`, 'needs auth_opt_mysql_socket'],
])('%s is a mistake', (text, message) => {
  expect(() => convert(text)).toThrow(message)
})

let folder: string
let conf: string
beforeEach(() => {
  folder = temporary()
  conf = join(folder, 'mosquitto.conf')
})

function writeFiles(text: string): void {
  mkdirSync(join(folder, 'conf.d'))
  writeFileSync(conf, `listener 1883\ninclude_dir ${join(folder, 'conf.d')}\n`)
  writeFileSync(
    join(folder, 'conf.d/go-auth.conf'),
    confOf(text).replace('USER', `select hash from users where name = ${text === mysql ? '?' : '$1'}`),
  )
}

test.each([postgres, mysql])('commands do not print the password of %s', async (text) => {
  writeFiles(text)
  for (const args of [
    ['convert', conf],
    ['convert', conf, '--json'],
    ['check', conf],
    ['show', '-c', conf],
  ]) {
    const { code, out, err } = await godwit(['config', ...args])
    expect([code, out + err], args[0]).toEqual([0, expect.not.stringContaining('planted')])
    if (args[0] === 'convert') expect(out + err).toContain('write it to the file sql-password')
  }
})

test('--output writes the password to a file that only its owner can read', async () => {
  writeFiles(postgres)
  const [output, secret] = [join(folder, 'godwit.yaml'), join(folder, 'sql-password')]
  const run = () => godwit(['config', 'convert', conf, '-o', output])
  expect((await run()).code).toBe(0)
  expect([readFileSync(secret, 'utf8'), statSync(secret).mode & 0o777]).toEqual(['planted\n', 0o600])
  expect(readFileSync(output, 'utf8')).not.toContain('planted')
  expect((await godwit(['config', 'check', output])).code).toBe(0)

  rmSync(output)
  expect((await run()).err).toContain('sql-password: it already exists')
  expect(existsSync(output)).toBe(false)
})
