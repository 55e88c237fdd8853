import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { alarmsAt, persistent } from '../../admin/alarms/kit.ts'
import { basic, peopleNode } from '../../admin/people/kit.ts'
import { localCalls } from '../../../src/admin/http/requests.ts'
import { api } from '../../../src/admin/api/index.ts'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { startBroker, type TestBroker } from '../../support/broker.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { freePort, root } from '../../support/program.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'
import { mysqlFolder, startMariadb } from './mariadb.ts'
import { startPooler, startPostgres } from './server.ts'

const slow = { timeout: 120_000 }
const patient = { timeout: 30_000, interval: 100 }
const guide = readFileSync(join(root, 'docs/guides/database-authentication.md'), 'utf8')
const blocksOf = (language: string): string[] =>
  [...guide.matchAll(new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))].map(([, block]) => block!)

/** The reason code of CONNACK. */
async function logIn(broker: TestBroker, username: string, password = 's3cret'): Promise<unknown> {
  const client = await RawClient.open(broker)
  client.send(connectPacket(5, { clientId: '', username, password: Buffer.from(password) }))
  return (await client.expect('connack')).reasonCode
}

const alarmTexts = async (broker: TestBroker): Promise<string[]> =>
  (await alarmsAt(broker)).filter(({ alarm }) => alarm === 'log-in-database').map(({ text }) => text)

/** The exit code and the output of `godwit users check`. */
async function check(name: string, config: string | object, files = new AuthFiles()): Promise<string> {
  const text = typeof config === 'string' ? config : JSON.stringify({ auth: { sql: config } })
  const { code, out, err } = await godwit(['users', 'check', name, '-c', files.write('godwit.yaml', text)])
  expect(out + err).not.toMatch(/\$2a\$10|argon2id\$v|change-me/)
  return `${code} ${out}${err}`
}

test('the table of the guide to EMQX works with PostgreSQL', slow, async () => {
  const postgres = await startPostgres()
  await postgres.query(`create role mqtt login password 'change-me';
    create table mqtt_user (username text, password_hash text, salt text, is_superuser boolean);
    insert into mqtt_user values ('m1', encode(sha256('s3cretab'), 'hex'), 'ab', true);
    grant select on mqtt_user to mqtt`)
  const page = readFileSync(join(root, 'docs/guides/emqx.md'), 'utf8')
  const yaml = /```yaml\n(auth:\n {2}sql:.*?)```/s
    .exec(page)![1]!
    .replace('db.example.com/mqtt', `127.0.0.1:${postgres.port}/postgres`)
  const files = new AuthFiles()
  files.write('db.password', 'change-me\n')
  expect(await check('m1', yaml, files)).toBe('0 user    m1\nhash    valid\ngroups  superusers\ntenant  (none)\n')
  const broker = await startBroker({ config: { auth: files.auth(yaml) } })
  expect([await logIn(broker, 'm1'), await logIn(broker, 'm1', 's3cretab')]).toEqual([0, 0x86])
})

test('the guide works with PostgreSQL, also through an outage and a reload', slow, async () => {
  const postgres = await startPostgres()
  await postgres.query(`${blocksOf('sql')[0]!}
    insert into devices select name, crypt('s3cret', gen_salt('bf', 4)) from unnest(array['meter-2', 'o''brien']) name;
    insert into device_rules values ('o''brien', 'devices/+/commands', 'publish')`)
  const files = new AuthFiles()
  files.write('db.password', 'change-me\n')
  const yaml = blocksOf('yaml')[0]!.replace('db.example.com/plant', `127.0.0.1:${postgres.port}/postgres`)
  expect(await check('meter-1', yaml, files)).toBe(`0 ${blocksOf('text')[0]!}`)

  const broker = await startBroker({ config: { auth: files.auth(yaml) } })
  const connect = (username: string): Promise<RawClient> =>
    RawClient.connect(broker, 5, { clientId: username, username, password: Buffer.from('s3cret'), ...persistent })
  const meter = await connect('meter-1')
  expect([
    await meter.subscribe('devices/meter-1/commands', 1),
    await meter.subscribe('devices/meter-2/commands', 1),
  ]).toEqual([1, 0x87])
  await meter.disconnect()
  await (await connect("o'brien")).publish('devices/meter-1/commands', 'on', { qos: 1, messageId: 1 }).expect('puback')
  expect([await logIn(broker, "o'brien", 'no'), await logIn(broker, "x' or '1'='1")]).toEqual([0x86, 0x86])

  await postgres.stop()
  expect(await logIn(broker, 'meter-2')).toBe(0x88)
  expect(await alarmTexts(broker)).toEqual([expect.stringContaining('ECONNREFUSED')])
  await broker.reload(undefined, { auth: files.auth(yaml) })
  const returned = await connect('meter-1')
  expect((await returned.expect('publish')).topic).toBe('devices/meter-1/commands')
  expect(await returned.subscribe('devices/meter-2/commands', 1)).toBe(0x87)

  await postgres.start()
  await expect.poll(() => alarmTexts(broker), patient).toEqual([])
  expect(await logIn(broker, 'meter-2')).toBe(0)
  await postgres.query('alter table devices alter secret type varchar(100)')
  expect([await logIn(broker, 'meter-2', 'no'), await alarmTexts(broker)]).toEqual([0x86, []])
  await postgres.query('revoke select on device_rules from mqtt; delete from devices where kind is not null')
  expect([await logIn(broker, 'meter-1'), await logIn(broker, 'meter-2')]).toEqual([0x86, 0])
  expect(await alarmTexts(broker)).toEqual([expect.stringContaining('rulesQuery fails: permission denied')])
  expect(JSON.stringify([broker.log, broker.alarmLog])).not.toMatch(/\$2a\$|s3cret|change-me/)
})

test('users check with the types of PostgreSQL, a pooler, several hosts and mistakes', slow, async () => {
  const postgres = await startPostgres()
  await postgres.query(`create type kind as enum ('a', 'b');
    create table t (id int, name char(8), secret char(200), kinds kind[]);
    insert into t values (7, 'm1', '${await quickHash('pw')}', '{a,b}')`)
  const { url, port } = postgres
  const where = 'from t where name = $1'
  type Row = [name: string, query: string, output: RegExp, url?: string]
  const rows: Row[] = [
    ['m1', `select name as user, secret as "HASH", kinds as groups ${where}`, /^0 .*groups {2}a, b\ntenant.*\n$/s],
    ['m1', `select secret::text::bytea as hash, to_jsonb(kinds) as groups, id ${where}`, /^0 .*a, b.*ignored: id/s],
    ['m1', `select secret ${where} and $2 = $1`, /^0 /, url.replace(`${port}`, `${await startPooler(postgres)}`)],
    ['m1', `select secret ${where}`, /^0 /, url.replace('@', `@127.0.0.1:${await freePort()},`)],
    ['7', 'select secret from t where id = $1', /^0 /],
    ...['07', '+7'].map((name): Row => [name, 'select secret from t where id = $1', /^1 .*other spellings/]),
    ['M1', 'select secret from t where name = lower($1)', /^1 .*other spellings/],
    ['m1', 'select name as user, secret as hash from t where name = lower($1)', /^0 /],
    ['m1', 'select secret from t where id = $1', /^4 .*did not find the user "m1"/],
    ['m1', `select secret::int ${where}`, /^1 .*query fails: invalid input syntax/],
    ['m1', `select nothing ${where}`, /^1 .*column "nothing" does not exist/],
    ['m1', `select secret, id ${where}`, /^1 .*no column hash/],
    ['m1', `select name ${where}`, /^1 .*the column hash is not/],
    ['m1', `select secret as hash, id as tenant ${where}`, /^1 .*tenant "7" is not in the configuration/s],
  ]
  for (const [name, query, output, other = url] of rows)
    expect(await check(name, { url: other, query })).toMatch(output)

  for (const [row, output] of [
    ["'deny', 'publish', 'a/${username}'", /^0 .*deny publish on a\/%u\n$/s],
    ["'deny', 'publish', 'a/${zone}'", /^1 .*row 1 of rulesQuery: topic has a placeholder/s],
    ["'allow', 'publish', 'a/${zone}'", /warning: .*topic a\/\$\{zone\}: .* is not replaced/],
    ["'deny', 'publish', 'a/*'", /^1 .*row 1 of rulesQuery.*\* is not an MQTT wildcard/s],
    ["'allow', 'subscribe', 'a'", /warning: .*also allow receive/],
  ] as const) {
    const rulesQuery = `select r.* from t, (values (${row})) r (effect, actions, topic) where name = $1`
    expect(await check('m1', { url, query: `select secret ${where}`, rulesQuery }), row).toMatch(output)
  }
})

async function tryGuide(product: 'MariaDB' | 'MySQL'): Promise<void> {
  const server = await startMariadb(product)
  server.query(
    `create database plant character set utf8mb4; use plant; ${blocksOf('sql')[1]!} set global autocommit = 0`,
  )
  const files = new AuthFiles()
  files.write('db.password', 'change-me\n')
  const yamlFor = (more: string): string =>
    blocksOf('yaml')[1]!.replace('db.example.com/plant', `127.0.0.1:${server.port}/plant${more}`)
  for (const more of ['', '?sslmode=disable', `?socket=${server.socket}`]) {
    // Empties MySQL's cache of log-ins, as a restart does.
    server.query('flush privileges')
    expect(await check('meter-1', yamlFor(more), files), more).toBe(`0 ${blocksOf('text')[0]!}`)
  }

  const broker = await startBroker({ config: { auth: files.auth(yamlFor('')) } })
  expect([await logIn(broker, 'meter-1'), await logIn(broker, 'METER-1'), await logIn(broker, 'meter-2')]).toEqual([
    0, 0x86, 0x86,
  ])
  server.query(`use plant; update devices set serial = 'meter-2'; commit;
    set lock_wait_timeout = 5; alter table devices add site text`)
  expect([await logIn(broker, 'meter-2'), await logIn(broker, 'meter-1')]).toEqual([0, 0x86])

  await broker.reload(undefined, { auth: files.auth(yamlFor('?sslmode=verify-full')) })
  await expect.poll(() => alarmTexts(broker), patient).toEqual([expect.stringContaining('retrying with backoff')])

  await broker.reload(undefined, { auth: files.auth(yamlFor('').replace('serial as user, ', '')) })
  const spellings = ['meter-2', 'METER-2', 'ḿeter-2']
  expect(await Promise.all(spellings.map((name) => logIn(broker, name)))).toEqual([0, 0x86, 0x86])

  const url = `mysql://mqtt:change-me@127.0.0.1:${server.port}/plant`
  const sql = { url, query: 'select secret as hash, kind as `groups` from devices where serial = ?' }
  const { node, status } = await peopleNode(new AuthFiles(), { groups: { meters: 'read' } }, { auth: { sql } })
  expect([await status(basic('meter-2', 's3cret')), await status(basic('METER-2', 's3cret'))]).toEqual([200, 401])
  await localCalls(() => node.api)(api.bans.add, { user: 'meter-2' })
  expect(await status(basic('meter-2', 's3cret'))).toBe(403)
}

const guideCases = 'without autocommit, over a socket, with a wrong sslmode and without the column user'

test(`the guide works with MariaDB ${guideCases}`, slow, () => tryGuide('MariaDB'))

test.skipIf(!existsSync(mysqlFolder))(`the guide works with MySQL ${guideCases}`, { tags: ['full'] }, () =>
  tryGuide('MySQL'),
)

test('MariaDB works with other types and queries, with TLS and through an outage', slow, async () => {
  const mariadb = await startMariadb()
  mariadb.query(`create database plant character set latin1; use plant;
    create table devices (serial char(8) primary key, secret blob, kinds json, rw tinyint);
    insert into devices values ('m1', '${await quickHash('s3cret')}', '["a"]', 3);
    insert into devices select "o'b\\\\", secret, null, 1 from devices;
    create procedure find(name text) select secret from devices where serial = name;
    create user mqtt identified by 'change-me'; grant select, execute on plant.* to mqtt`)
  const files = new AuthFiles()
  files.write('db.password', 'change-me\n')
  const yaml = `auth:
  sql:
    url: mysql://mqtt@127.0.0.1:${mariadb.port}/plant
    passwordFile: db.password
    query: select serial as user, secret as hash from devices where serial = ?`
  const broker = await startBroker({ config: { auth: files.auth(yaml) } })
  const names = ['m1', 'M1', "x' or '1'='1", '🐦']
  expect(await Promise.all(names.map((name) => logIn(broker, name)))).toEqual([0, 0x86, 0x86, 0x86])
  expect(await alarmTexts(broker)).toEqual([])

  const url = `mariadb://mqtt:change-me@127.0.0.1:${mariadb.port}/plant`
  const query = 'select secret as hash, kinds as `groups` from devices where serial = ?'
  const goAuth = {
    superuserQuery: 'select count(*) from devices where serial = ? and rw > 3',
    aclQuery: "select 'a/%u' from devices where serial = ? and rw >= ?",
  }
  expect(await check('m1', { url, query, goAuth })).toMatch(/^0 .*groups {2}a\n.*receive on a.*will on a\/%u\n/s)
  expect(await check('m1', { url: `${url}?socket=${mariadb.socket}`, query: 'call find(?)' })).toMatch(
    /^1 .*other spellings/,
  )
  expect(await check('M1', { url, query })).toMatch(/^4 /)
  const uuid = '123e4567-e89b-12d3-a456-426655440000'
  for (const [name, column, output] of [
    ['3', 'rw', /^0 /],
    ['03', 'rw', /^1 .*other spellings/],
    ['3x', 'rw', /^1 .*other spellings/],
    [uuid, `serial = 'm1' and cast('${uuid}' as uuid)`, /^0 /],
    [uuid, `serial = 'm1' and '${uuid.toUpperCase()}'`, /^4 /],
  ] as const)
    expect(await check(name, { url, query: `select secret from devices where ${column} = ?` }), name).toMatch(output)
  expect(await check('m1', { url, query: 'select * from mysql.user where user = ?' })).toMatch(
    /^1 .*query fails: .*denied/,
  )
  expect(await check('m1', { url: url.replace('change-me', 'wrong'), query })).toMatch(/^1 .*Access denied/)
  // This spelling reaches loopback, but does not count as it.
  const remote = url.replace('127.0.0.1', '127.1')
  expect(await check('m1', { url: remote, query })).toMatch(/^1 .*add sslmode=disable/)
  expect(await check('m1', { url: `${url}?sslmode=require`, query })).toMatch(/^1 .*secure connection/)

  await mariadb.kill()
  expect([await logIn(broker, 'm1'), await logIn(broker, "o'b\\")]).toEqual([0, 0x88])
  expect(await alarmTexts(broker)).toHaveLength(1)
  const [own, other] = await Promise.all([makeCertificates(), makeCertificates()])
  await mariadb.start(own)
  await expect.poll(() => alarmTexts(broker), patient).toEqual([])
  expect(await logIn(broker, "o'b\\")).toBe(0)

  mariadb.query('alter user mqtt require ssl')
  const [trusted, foreign] = [files.write('own.pem', own.cert), files.write('other.pem', other.cert)]
  const byName = url.replace('127.0.0.1', 'localhost')
  for (const [address, output] of [
    [url, /^0 /],
    [remote, /^1 .*Add sslrootcert=FILE/],
    [`${url}?sslmode=disable`, /^1 .*Access denied/],
    [`${url}?sslmode=verify-full&sslrootcert=${trusted}`, /^0 /],
    [`${url}?sslmode=verify-full&sslrootcert=${foreign}`, /^1 .*certificate/],
    [`${url}?sslmode=verify-full`, /^1 .*certificate/],
    [`${byName}?sslmode=verify-ca&sslrootcert=${trusted}`, /^0 /],
    [`${byName}?sslmode=verify-full&sslrootcert=${trusted}`, /^1 .*does not match/],
  ] as const)
    expect(await check('m1', { url: address, query }), address).toMatch(output)
})
