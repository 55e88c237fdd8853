import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { DeviceItem } from '../../src/admin/api/devices.ts'
import { listColumns, summarySentence } from '../../src/cli/commands/devices/text.ts'
import { formatOf } from '../../src/cli/support/output.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { load } from '../node/config/given.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { hash, storingBroker } from '../support/stored-access.ts'
import { cells, startAdministered } from './administered.ts'
import { type Given } from './godwit.ts'

const containing = (text: string): unknown => expect.stringContaining(text)

/** Two tenants have a device `lamp`, `fan` is refused, and `boxed` has never connected. */
async function fleet() {
  const files = new AuthFiles()
  const password = 'secret'
  await files.users({
    ann: { password, tenant: 'north' },
    bob: { password, tenant: 'south' },
    fan: { password, groups: ['fans'] },
    boxed: { password, groups: ['fans'] },
  })
  const { auth, tenants } = files.config('auth: { users: users.yaml }\ntenants: { north: {}, south: {} }')
  const broker = await startAdministered({ hasher: blockingHasher, config: { auth, tenants } })
  const connect = (clientId: string, username: string, given = password) =>
    RawClient.connect(broker, 5, { clientId, username, password: Buffer.from(given) })
  await connect('lamp', 'ann')
  await connect('lamp', 'bob')
  await connect('fan', 'fan', 'old').catch(() => {})
  return { connect, run: (args: readonly string[], given?: Given) => broker.run(['devices', ...args], given) }
}

test('lists, counts and shows devices, with the reason and the remedy of a refusal', async () => {
  const { run } = await fleet()
  expect(cells((await run(['ls'])).out).map((row) => [0, 1, 2, 4, 6].map((at) => row[at]))).toEqual([
    ['DEVICE', 'STATE', 'CONNECTED', 'WHY', 'TENANT'],
    ['boxed', 'never-seen', 'no', '-', '-'],
    ['fan', 'refused', 'no', containing('password'), '-'],
    ['lamp', 'active', 'yes', '-', 'north'],
    ['lamp', 'active', 'yes', '-', 'south'],
  ])
  expect(JSON.parse((await run(['ls', '--tenant', 'south', '--json'])).out)).toMatchObject({ id: 'lamp', user: 'bob' })
  expect((await run(['summary'])).out).toBe(
    'Of 4 devices, 2 are active, 1 is being rejected, and 1 has never connected.\n',
  )
  expect((await run(['summary', '--group', 'fans', '--connected'])).out).toBe('No device matches.\n')
  expect(cells((await run(['summary', '--by', 'group', '--disconnected'])).out)).toEqual([
    ['GROUP', 'DEVICES', 'ACTIVE', 'SILENT', 'REFUSED', 'NEVER-SEEN', 'CONNECTED'],
    ['fans', '2', '0', '0', '1', '1', '0'],
  ])
  expect((await run(['show', 'fan'])).out).toMatch(/^last refusal\t.*password.*\nremedy\t\w/m)
  expect((await run(['show', 'boxed'])).out).toContain('state\tnever-seen')
  expect(await run(['show', 'ann'])).toMatchObject({ code: 4, err: containing('has the device "lamp"') })
  expect(await run(['show', 'nobody'])).toMatchObject({ code: 4, err: containing('no device "nobody"') })
})

test('with the topics of the guide, shows the gateway of a device, and says when it has left', async () => {
  const guide = readFileSync('docs/guides/gateways.md', 'utf8')
  const { devices } = load({ file: /```yaml\n(.*?)```/s.exec(guide)![1]! })
  const broker = await startAdministered({ config: { devices } })
  const out = async (...args: string[]): Promise<string> => (await broker.run(['devices', ...args])).out
  const gateway = await RawClient.connect(broker, 5, { clientId: 'hub' })
  gateway.send({ cmd: 'publish', topic: 'zigbee2mqtt/front door', payload: 'x', qos: 0, dup: false, retain: false })
  await expect
    .poll(() => out('show', 'front door'))
    .toContain('connected\tyes\ngateway\thub\ntopic\tzigbee2mqtt/front door\n')
  const topic = 'application/7/device/0102030405060708/event/up'
  gateway.send({ cmd: 'publish', topic, payload: 'x', qos: 0, dup: false, retain: false })
  await expect.poll(() => out('ls', '--group', 'lora')).toContain('0102030405060708\tactive')
  expect(await out('ls', '--state', 'silent')).not.toContain('front door')
  gateway.send({ cmd: 'disconnect' })
  await expect.poll(() => out('ls')).toMatch(/^front door\tactive\tno\t.*its gateway hub is not connected/m)
})

test('names the other user with which a gateway has returned', async () => {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret' }, bob: { password: 'secret' } })
  const { auth, devices } = files.config('auth: { users: users.yaml }\ndevices: { topics: [z/%d] }')
  const broker = await startAdministered({ hasher: blockingHasher, config: { auth, devices } })
  for (const [username, why] of [
    ['ann', /its gateway hub-ann is not connected/],
    ['bob', /the user bob has published under its name.*godwit devices rm/],
    ['ann', /its gateway hub-ann is not connected/],
  ] as const) {
    const gateway = await RawClient.connect(broker, 5, {
      clientId: `hub-${username}`,
      username,
      password: Buffer.from('secret'),
    })
    gateway.send({ cmd: 'publish', topic: 'z/lamp', payload: 'x', qos: 0, dup: false, retain: false })
    gateway.send({ cmd: 'disconnect' })
    await expect.poll(async () => (await broker.run(['devices', 'ls'])).out).toMatch(why)
  }
})

test('--where rejects a bound that is both a version and a decimal number', async () => {
  const { run } = await fleet()
  for (const command of ['ls', 'summary']) {
    const { code, err } = await run([command, '--where', 'a=1,volts<3.25'])
    expect([code, err]).toEqual([2, expect.stringMatching(/ambiguous: write volts<\+3.25 .* volts<v3.25 /)])
  }
  expect((await run(['ls', '--where', 'a<+3.25,a<v1.10,a<1.2.3,a<20,a=3.25'])).code).toBe(0)
})

test('--where finds names and values that contain < or >', async () => {
  const broker = await startAdministered()
  await RawClient.connect(broker, 5, { clientId: 'pump' })
  const pairs = ['owner=Smith, Ann <ann@example.com>', 'range=>5,<10', '<in>out=1']
  await broker.run(['devices', 'set', 'pump', ...pairs])
  for (const pair of pairs) expect((await broker.run(['devices', 'ls', '--where', pair])).out, pair).toContain('pump')
})

test('changes only the chosen device, and escapes its text', async () => {
  const { run, connect } = await fleet()
  expect(await run(['set', 'lamp', 'a=1'])).toMatchObject({ code: 5, err: containing('; use --user and --tenant') })
  expect(await run(['set', 'lamp', 'a'])).toMatchObject({ code: 2, err: containing('NAME=VALUE') })
  expect((await run(['set', 'lamp', '--tenant', 'north', 'site==1+1, b', '__proto__=p', 'x=1'])).code).toBe(0)
  await run(['set', 'lamp', '--user', 'ann', 'x='])
  await connect('=odd\u202e', 'bob')
  const selected = await run(['ls', '--where', 'site=*1, b', '--where', 'x=,__proto__=p', '--no-headers'])
  expect(cells(selected.out).map((row) => row.slice(-2))).toEqual([['north', '__proto__=p, site==1+1, b']])
  const [heads, odd, , , north, south] = (await run(['ls', '--csv'])).out.split('\r\n')
  expect(heads).toMatch(/^DEVICE,STATE,.*,__proto__,site$/)
  expect([odd, north, south]).toEqual([
    containing(`"'=odd\\u202e",`),
    containing(`,p,"'=1+1, b"`),
    expect.stringMatching(/,,$/),
  ])
  expect(await run(['rm', 'lamp', '--user', 'ann'])).toMatchObject({ code: 2, err: containing('2 attributes') })
  expect((await run(['rm', 'lamp', '--user', 'ann', '--yes'])).code).toBe(0)
  expect((await run(['ls', '--where', 'site=*', '--json'])).out).toBe('')
})

test.each([
  [
    [4950, 30, 12, 8],
    'Of 5,000 devices, 4,950 are active, 30 are silent, 12 are being rejected, and 8 have never connected.',
  ],
  [[1, 0, 0, 0], 'Of 1 device, 1 is active.'],
  [[0, 1, 0, 0], 'Of 1 device, 0 are active, and 1 is silent.'],
  [[0, 0, 0, 0], 'No device has connected yet.'],
] as const)('the counts %j are a sentence', ([active, silent, refused, unseen], sentence) => {
  const states = { active, silent, refused, 'never-seen': unseen }
  expect(summarySentence({ total: active + silent + refused + unseen, connected: 0, states }, false)).toBe(sentence)
})

test.each([
  [false, 'keep alive timeout'],
  [true, 'connected, but publishes nothing'],
])('the list says why a device is silent (connected: %s)', (connected, why) => {
  const device = { state: 'silent', connected, lastDisconnect: { reason: 'keep alive timeout' } } as DeviceItem
  expect(
    listColumns
      .map(formatOf)
      .find(({ head }) => head === 'WHY')!
      .plain(device),
  ).toBe(why)
})

describe('users import', () => {
  async function importing() {
    const broker = await storingBroker()
    const csv = join(temporaryFolder(), 'devices.csv')
    const run = (text: string, ...flags: string[]) => {
      writeFileSync(csv, text)
      return broker.run(['users', 'import', csv, ...flags])
    }
    const attributesOf = async (user: string) =>
      (JSON.parse((await broker.run(['devices', 'ls', '--user', user, '--json'])).out) as DeviceItem).attributes
    return { broker, run, attributesOf }
  }

  test('stores further columns as attributes, and changes them without a disconnect', async () => {
    const { broker, run, attributesOf } = await importing()
    const first = `name;password;Site;IMEI\r\nlamp;own;north;004400152020002\r\nfan;${hash};south;\r\n`
    expect((await run(first, '--stored', '--dry-run')).err).toContain('would set the attributes site, imei for 2 users')
    expect((await run(first, '--stored')).err).toContain('\nset the attributes site, imei for 2 users')
    expect(await attributesOf('fan')).toEqual({ site: 'south' })
    const lamp = await broker.connect('lamp', 'own')
    expect((await run(first, '--stored')).err).toMatch(/0 users imported.*\n2 users already.*\nno user has a new value/)
    const second = await run('name,SITE,imei\nlamp,east,\nfan,south,', '--stored')
    expect([second.code, second.err]).toEqual([0, expect.stringMatching(/\n1 user already.*\nset .* for 1 user\n$/)])
    await lamp.expectQuiet()
    expect(await attributesOf('lamp')).toEqual({ site: 'east', imei: '004400152020002' })
    await broker.connect('lamp', 'own')
  })

  test('stores the attributes of the users of a file in its broker', async () => {
    const { broker, run, attributesOf } = await importing()
    const file = join(broker.files.folder, 'users.yaml')
    expect((await run('name,site\nann,north', '--file', file)).err).toContain('set the attribute site for 1 user')
    expect(await attributesOf('ann')).toEqual({ site: 'north' })
    const other = await run(`name,password,site\nbob,${hash},south`, '--file', join(temporaryFolder(), 'other.yaml'))
    expect(other).toMatchObject({ code: 0, err: containing('cannot be stored: there is no user "bob"') })
  })
})
