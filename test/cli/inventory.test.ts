import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { DeviceItem } from '../../src/admin/api/devices.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { AuthFiles } from '../support/auth.ts'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

const eui = '70b3d57ed001001a'

/** The client `hub` has reported for `hall/motion` and `eui`. */
async function site() {
  const files = new AuthFiles()
  await files.users({ hub: { password: 'secret' } })
  const { auth, devices } = files.config(`auth: { users: users.yaml }
devices: { topics: [{ topic: z/%d+, except: [set] }] }`)
  const broker = await startAdministered({ hasher: blockingHasher, config: { auth, devices } })
  const hub = await RawClient.connect(broker, 5, { clientId: 'hub', username: 'hub', password: Buffer.from('secret') })
  for (const name of ['hall/motion', eui]) hub.publish(`z/${name}`, 'x')
  const listed = async () => {
    const lines = (await broker.run(['devices', 'ls', '--json'])).out.trim().split('\n')
    return lines.map((line) => JSON.parse(line) as DeviceItem).map(({ id, attributes }) => [id, attributes])
  }
  await expect.poll(listed).toHaveLength(3)
  const [csv, passwords] = ['list.csv', 'passwords.csv'].map((name) => join(temporaryFolder(), name)) as [
    string,
    string,
  ]
  const load = (text: string, ...flags: string[]) => {
    writeFileSync(csv, text)
    return broker.run(['users', 'import', csv, '--stored', ...flags])
  }
  return { run: (...args: string[]) => broker.run(args), listed, load, passwords }
}

test('an inventory gives attributes to devices behind gateways, and adds no users for them', async () => {
  const { listed, load, passwords } = await site()
  const file = `deveui;site;group\n${eui.toUpperCase()};Porto;a\nhall/motion;Faro\n`
  const before = await listed()
  expect((await load(file, '--dry-run')).err).toContain('would change the attributes of 2 of 2 devices')
  expect(await listed()).toEqual(before)
  const { code, err } = await load(`${file}boxed;Braga\n`)
  expect([code, err]).toEqual([0, expect.stringMatching(/group comes only from devices.topics.*"boxed" is skipped/s)])
  expect((await load(file, '--generate', passwords)).err).toContain('changed the attributes of 0 of 2 devices')
  expect([await listed(), existsSync(passwords)]).toEqual([
    [
      [eui, { site: 'Porto' }],
      ['hall/motion', { site: 'Faro' }],
      ['hub', {}],
    ],
    false,
  ])
})

test('the other rows of an inventory are users, and a row that is both causes a warning', async () => {
  const { listed, load, passwords } = await site()
  const { err } = await load(`name,password,site\n${eui},,a\nplug,,b\n`, '--generate', passwords)
  expect(err).toMatch(/"plug" becomes a user.*1 user imported/s)
  expect(await listed()).toEqual([
    [eui, { site: 'a' }],
    ['hall/motion', {}],
    ['hub', {}],
    ['plug', { site: 'b' }],
  ])
  for (const password of ['secret', ''])
    expect((await load(`name,password,site\n${eui},${password},c\nplug,,d\n`)).err).toContain('is both a device')
  expect(await listed()).toContainEqual(['plug', { site: 'd' }])
})

test('a name of several levels can be shown, exported and imported', async () => {
  const { run, listed, load } = await site()
  await run('devices', 'set', 'hall/motion', 'site=old')
  expect((await run('devices', 'show', 'hall/motion')).out).toContain('topic\tz/hall/motion')
  await load((await run('devices', 'ls', '--csv')).out.replace(',old', ',new'))
  expect(await listed()).toContainEqual(['hall/motion', { site: 'new' }])
})

test('--where reads a decimal comma, and says what it has skipped', async () => {
  const { run, load } = await site()
  await load(`name;volts\nhall/motion;3,2\n${eui};3,100\n`)
  const skipped = '"volts=3,100" are skipped'
  for (const bound of ['+3.25', '3,25']) {
    const { out, err } = await run('devices', 'ls', '--where', `volts<${bound}`)
    expect([out.includes('hall/motion'), out.includes(eui), err.includes(skipped)]).toEqual([true, false, true])
  }
  expect((await run('devices', 'summary', '--where', 'volts<4')).err).toContain(skipped)
  expect((await run('commands', 'send', '--where', 'volts<4', '-t', 'z/%d/set', '-m', 'x', '--yes')).err).toContain(
    skipped,
  )
})
