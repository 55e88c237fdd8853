import { expect, test } from 'vitest'
import { parsePostgresUrl } from '../../../../src/base/platform/postgres/url.ts'

test.each([
  ['postgres://', [':5432'], { sslmode: 'prefer' }],
  ['postgres://a:1,[::1],c:3/d', ['a:1', '::1:5432', 'c:3'], { dbname: 'd' }],
  ['postgres://me@/d?host=a,b&port=7', ['a:7', 'b:7'], { user: 'me' }],
  ['postgres://%2Frun%2Fpg:7', ['/run/pg:7'], {}],
  ['postgres://me@a/d?host=b&dbname=e&user=you', ['b:5432'], { user: 'you', dbname: 'e' }],
  ['postgres://a?application_name=b+c%20%26', ['a:5432'], { application_name: 'b+c &' }],
  ['postgres://a?sslmode=disable&ssl=true', ['a:5432'], { sslmode: 'require' }],
  [
    'postgres://localhost,127.0.0.2,[::1],%2Frun',
    ['localhost:5432', '127.0.0.2:5432', '::1:5432', '/run:5432'],
    { sslmode: 'prefer' },
  ],
  ['postgres://db', ['db:5432'], { sslmode: 'verify-full' }],
  ['postgres://localhost,10.0.0.2', ['localhost:5432', '10.0.0.2:5432'], { sslmode: 'verify-full' }],
  ['postgres://localhost?host=db&sslrootcert=ca.pem', ['db:5432'], { sslmode: 'verify-full' }],
  ['postgres://db?sslmode=prefer', ['db:5432'], { sslmode: 'prefer' }],
  ['postgres://a?sslrootcert=system', ['a:5432'], { sslmode: 'verify-full' }],
])('reads %s', (text, servers, parameters) => {
  const url = parsePostgresUrl(text)
  expect([url.servers.map(({ host, port }) => `${host}:${port}`), url.parameters]).toMatchObject([servers, parameters])
})

test.each([
  ['ssl_mode=require', 'ssl_mode, which is not supported'],
  ['constructor=1', 'constructor, which is not supported'],
  ['hostaddr=127.0.0.1', 'hostaddr, which is not supported'],
  ['ssl=false', 'ssl, which is not supported'],
  ['sslmode=', 'sslmode, which must be'],
  ['sslmode=no-verify', 'sslmode, which must be'],
  ['gssencmode=require', 'must be disable, prefer'],
  ['target_session_attrs=standby', 'must be any, read-write, primary'],
  ['require_auth=md5,!password', 'require_auth, which must be'],
  ['connect_timeout=1.5', 'whole number'],
  ['sslrootcert=system&sslmode=require', 'needs sslmode=verify-full'],
  ['sslnegotiation=direct&sslmode=prefer', 'needs sslmode=require'],
  ['port=1,2', 'one for each host'],
  ['options=a=b', '%3D'],
  ['user=a%00b', '%00'],
])('refuses %s', (query, why) => {
  expect(() => parsePostgresUrl(`postgres://db?${query}`)).toThrow(why)
})

test('variables supply defaults, and are checked like parameters', () => {
  const env = { PGSSLMODE: 'require', PGPORT: '7', PGUSER: 'other', PGSERVICE: '' }
  expect(parsePostgresUrl('postgres://me@db', env).parameters).toMatchObject({
    sslmode: 'require',
    port: '7',
    user: 'me',
  })
  expect(() => parsePostgresUrl('postgres://db', { PGGSSENCMODE: 'require' })).toThrow('the variable PGGSSENCMODE')
})
