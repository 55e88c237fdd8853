import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { DeviceItem } from '../../src/admin/api/devices.ts'
import { csvColumns } from '../../src/admin/api/device-csv.ts'
import { formatOf } from '../../src/cli/support/output.ts'
import { parseCsvUsers } from '../../src/fleet/devices/csv/reader.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

const containing = (text: string): unknown => expect.stringContaining(text)

/** `p1` and `p2` share a user, `boxed` has never connected, and `p1` reports its firmware. */
async function fleet() {
  const files = new AuthFiles()
  await files.users({ pumps: { password: 'secret', groups: ['a', 'b'] }, boxed: { password: 'secret' } })
  const { auth, devices } = files.config(`auth: { users: users.yaml }
devices: { attributes: { firmware: { filter: info, value: payload.fw } } }`)
  const broker = await startAdministered({ hasher: blockingHasher, config: { auth, devices } })
  const connect = (clientId: string) =>
    RawClient.connect(broker, 5, { clientId, username: 'pumps', password: Buffer.from('secret') })
  const [p1] = [await connect('p1'), await connect('p2')]
  const attributes = async () => {
    const lines = (await broker.run(['devices', 'ls', '--json'])).out.trim().split('\n')
    return Object.fromEntries(
      lines.map((line) => JSON.parse(line) as DeviceItem).map((one) => [one.id, one.attributes]),
    )
  }
  p1.publish('info', '{"fw":"2.0"}')
  await expect.poll(attributes).toMatchObject({ p1: { firmware: '2.0' } })
  const csv = join(temporaryFolder(), 'devices.csv')
  return {
    connect,
    attributes,
    set: async (...args: string[]) => expect((await broker.run(['devices', 'set', ...args])).code).toBe(0),
    exported: async () => (await broker.run(['devices', 'ls', '--csv'])).out,
    load: (text: string, ...flags: string[]) => {
      writeFileSync(csv, text)
      return broker.run(['users', 'import', csv, '--file', join(files.folder, 'users.yaml'), ...flags])
    },
  }
}

test('an import replaces a value that was set by hand, but not one that the device reports', async () => {
  const { set, load, attributes } = await fleet()
  for (const site of ['north', 'north', 'south']) {
    await set('p1', 'site=edited', 'floor=2')
    const file = `name,site,firmware\npumps,${site},1.0\n`
    expect((await load(file, '--dry-run')).err).toContain('would set the attributes site, firmware for 1 user')
    expect(await attributes()).toMatchObject({ p1: { site: 'edited' } })
    await load(file)
    expect(await attributes()).toEqual({
      boxed: {},
      p1: { site, floor: '2', firmware: '2.0' },
      p2: { site, firmware: '1.0' },
    })
    expect((await load(file)).err).toContain('no user has a new value')
  }
})

test('an export can be imported unchanged, and its values can be copied to another device', async () => {
  const { connect, set, load, exported, attributes } = await fleet()
  const values = ['=1+1', "'=x", '-5', "'-5", '="007"', '@a', 'a,"b";c', 'two\nlines', 'a\u202eb', 'Köln']
  const names = ['Site', 'address', 'user', 'name', 'groups', '__proto__', '+h', 'STATE', 'tenant', 'id']
  await connect('=odd\u202e')
  await set('p2', ...values.map((value, at) => `${names[at]}=${value}`))
  await set('p1', 'padded= x ')
  const [before, file] = [await attributes(), await exported()]
  const { code, err } = await load(file, '--replace')
  expect([code, err.split('\n').slice(1)]).toEqual([0, ['changed the attributes of 0 devices', '']])
  expect(await attributes()).toEqual(before)

  await load(file.replace(/^"'=odd.*\r\n/m, '').replace(/^p2,/m, `"'=odd\\u202e",`))
  expect(await attributes()).toEqual({ ...before, '=odd\u202e': before['p2'] })
})

test('an edited export changes the attributes of each device, and says what it skips', async () => {
  const { connect, set, load, exported, attributes } = await fleet()
  await set('p1', 'site=one', 'imei=0044')
  await set('p2', 'site=two')
  await set('boxed', 'site=box')
  const rows = (await exported()).replace(',2.0,0044,one', ',1.0,44,east').replace(',two', ',west')
  const file = `${rows.replace(',box\r', ',shelf\r').replace('"a,b"', 'admins')}gone,,,,,pumps\r\n`
  expect((await load(file, '--dry-run')).err).toContain('would change the attributes of 3 devices')
  expect(await attributes()).toMatchObject({ p2: { site: 'two' } })
  const { code, err } = await load(file)
  expect(code).toBe(0)
  for (const text of [
    'users are unchanged',
    'firmware remains 2.0',
    'imei remains 0044',
    'device "gone" is not in the registry',
  ])
    expect(err).toContain(text)
  expect(await attributes()).toEqual({
    boxed: { site: 'shelf' },
    p1: { site: 'east', imei: '0044', firmware: '2.0' },
    p2: { site: 'west' },
  })
  expect(await exported()).toMatch(/^p1,.*"a,b"/m)
  await connect('p1')
})

test('a nameless client takes no attributes of its own', async () => {
  const { connect, load, attributes } = await fleet()
  await connect('mqttjs_0123abcd')
  expect((await load('DEVICE,STATE,CONNECTED,site\nmqttjs_0123abcd,,,a\n')).err).toContain(
    'has a generated or empty client ID',
  )
  expect((await attributes())['mqttjs_0123abcd']).toEqual({})
})

test('a faulty export changes nothing', async () => {
  const { load, attributes } = await fleet()
  const before = await attributes()
  for (const [rows, code, text] of [
    ['p1,,,a\np1,,,b', 3, 'also on line 2'],
    ['p1,,,a\n,,,b', 3, 'the device is empty'],
    ['p1,,,a,b', 3, 'more cells'],
    ['other,,,a', 4, 'none of these devices'],
  ] as const)
    expect(await load(`DEVICE,STATE,CONNECTED,site\n${rows}\n`)).toMatchObject({ code, err: containing(text) })
  expect(await attributes()).toEqual(before)
})

test('no column of the export becomes an attribute, also where its rows give users', () => {
  const device = { oldPasswordUntil: 'used', attributes: { site: 'north' } } as unknown as DeviceItem
  const heads = csvColumns([device]).map((column) => formatOf(column).head)
  const file = `${heads.join(',')}\n${heads.map(() => 'x').join(',')}\n`
  for (const text of [file, file.toLowerCase()])
    expect(parseCsvUsers(text)).toMatchObject({ users: [], devices: [{ id: 'x' }], attributes: ['site'] })
  for (const read of [parseCsvUsers(file, true), parseCsvUsers(file.replace('site\n', 'site,password\n'))])
    expect(read).toMatchObject({ users: [{ name: 'x', groups: ['x'] }], attributes: ['site'], faults: [] })
})
