// @run first
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { hash } from '../../support/stored-access.ts'
import { press, rows, shows, submit, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'

useBrowser()

test('add a device with a rule on one node, connect it to another, and remove both after a preview', async () => {
  const { ui, urls } = await startFleet()
  const [users, rules, dialog] = [ui.card('Users'), ui.card('Rules'), ui.page.getByRole('dialog')]
  await ui.follow('Users and permissions')
  await shows(rows(users, 'operator'), 'read-only')
  const name = '<b>lamp'
  await press(users, 'Add user')
  await submit(dialog, 'Add user', { Name: name, Groups: 'lamps' })
  const password = await dialog.locator('code').innerText()
  await press(dialog, 'Close')
  await press(rules, 'Add rule')
  await dialog.getByLabel('Groups').fill('lamps')
  await submit(dialog, 'Add rule', { 'Topic filters': 'a/b, c/d' })
  await shows(dialog, 'would be treated as a single topic filter')
  await submit(dialog, 'Add rule', { 'Topic filters': 'a/*/b' })
  await shows(dialog, 'is not an MQTT wildcard')
  await dialog.getByLabel('Topic filters').fill(' lamps/%c/# ')
  await ui.inspect('access-rule', 'Other clients')
  await press(dialog, 'Add rule')
  await shows(rows(rules, 'stored'), 'group lamps')

  const lamp = await mqtt.connectAsync(urls.b, { clientId: 'lamp-7', username: name, password, reconnectPeriod: 0 })
  onTestFinished(() => lamp.endAsync(true))
  const closed = new Promise<void>((resolve) => lamp.once('close', resolve))
  expect(await lamp.subscribeAsync('lamps/lamp-7/set', { qos: 1 })).toMatchObject([{ qos: 1 }])
  await expect(lamp.subscribeAsync('lamps/#')).rejects.toThrow()

  await press(users, 'Import password_file')
  const buffer = Buffer.from(`\ufefffan-10:${hash}\r\nfan-2:${hash}\r\n`, 'utf16le')
  await dialog.getByLabel('File').setInputFiles({ name: 'passwd', mimeType: 'text/plain', buffer })
  await press(dialog, 'Import')
  await shows(users, /<b>lamp lamps .*fan-2 .*fan-10 /)
  await ui.inspect('access-stored', 'fan-2')
  expect(await ui.page.content()).not.toContain(password)

  await press(rows(users, name), 'Edit')
  await submit(dialog, 'Save', { Password: 'another', 'Keep the old one for': '7d' })
  await shows(rows(users, name), 'old password until')
  await ui.follow('Devices')
  await ui.page.getByLabel('Old password').check()
  await press(ui.card('List'), 'Search')
  await shows(ui.card('States'), '1 device, 1 connected')
  await shows(rows(ui.card('List'), 'lamp-7'), 'old password')
  await ui.follow('Users and permissions')

  await press(rows(rules, 'stored'), 'Remove')
  await shows(dialog, /1 subscription would be no longer allowed.*lamp-7/)
  await press(dialog, 'Remove')
  await press(rows(users, name), 'Remove')
  await shows(dialog, '1 client would be disconnected: lamp-7')
  await press(dialog, 'Remove')
  await closed
})
