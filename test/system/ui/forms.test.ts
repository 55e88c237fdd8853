// @run first
import type { Locator } from 'playwright-core'
import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { device } from './broker.ts'
import { press, rows, shows, submit, useBrowser } from './browser.ts'
import { startSite } from './site.ts'

useBrowser()

const withUsers = {
  auth: { stored: true },
  admin: { groups: { admins: 'admin' } },
  tenants: { north: {} },
  permissions: [{ effect: 'allow', who: 'everybody', actions: ['publish', 'read'], topics: ['#', '$delayed/#'] }],
}

async function fill(dialog: Locator, fields: Record<string, string>): Promise<void> {
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value)
}

async function accept(dialog: Locator, button: string): Promise<void> {
  await dialog.getByLabel('Continue anyway').check()
  await press(dialog, button)
}

test('a form does not undo a change that was made elsewhere, and warns of names that match nobody', async () => {
  const { ui, dialog, call } = await startSite(withUsers)
  const [users, rules] = [ui.card('Users'), ui.card('Rules')]
  ui.expectedErrors = /status of 40[04]/
  await call(api.access.addUser, { name: 'pump', groups: ['pumps', 'valves'] })
  await ui.follow('Users and permissions')
  await press(rows(users, 'pump'), 'Edit')
  await call(api.access.updateUser, { name: 'pump', removeGroups: ['valves'], tenant: 'north' })
  await submit(dialog, 'Save', { Password: 'another', Groups: 'pumps, valves, beta' })
  await shows(ui.page.getByRole('status'), 'Changed the user pump.')
  expect((await call(api.access.users, {})).items).toMatchObject([{ groups: ['pumps', 'beta'], tenant: 'north' }])
  await ui.act(users, 'Add user', 'Name: must not consist only of spaces', { Name: '  ' })

  await press(rules, 'Add rule')
  await shows(dialog, 'any one of Users, Groups and Client IDs')
  await submit(dialog, 'Add rule', { 'Topic filters': 'a/#/b' })
  await shows(dialog.getByRole('alert'), /^Enter Users, Groups or Client IDs/)
  await submit(dialog, 'Add rule', { Groups: 'pupms' })
  await shows(dialog.getByRole('alert'), /^Topic filters: /)
  await submit(dialog, 'Add rule', { 'Topic filters': 'a/#' })
  await ui.inspect('rule-warning', 'is in the group "pupms"')
  await press(dialog, 'Add rule')
  await shows(dialog.locator('[aria-busy=true]'), /^$/)
  expect((await call(api.access.rules, { stored: true })).items).toEqual([])
  await accept(dialog, 'Add rule')
  await shows(rows(rules, 'stored'), 'group pupms')
  await submit(ui.card('Test ACL rules'), 'Test', { User: 'pmup', 'Topic or filter': 'a' })
  await shows(ui.card('Test ACL rules').locator('.notice').first(), /^There is no user pmup .* would allow this\./)

  await call(api.streams.set, { name: 'log', filter: 'log/#' })
  await ui.follow('Queues and streams', 'log')
  await press(ui.main, 'Settings')
  await call(api.streams.set, { name: 'log', filter: 'other/#', maxDeliveries: 7 })
  await submit(dialog, 'Save', { 'Max messages': '500' })
  await shows(ui.page.getByRole('status'), 'The settings of log were saved.')
  const { settings } = await call(api.streams.show, { name: 'log' })
  expect(settings).toMatchObject({ filter: 'other/#', maxDeliveries: 7, maxMessages: 500 })
  await press(ui.main, 'Add group')
  await submit(dialog, 'Add group', { Group: 'bad/name' })
  await shows(dialog, 'MQTT clients cannot join this group')
  expect((await call(api.streams.groups, { name: 'log' })).items).toEqual([])
})

test('a ban stays within its tenant, and is not shortened unawares', async () => {
  const { ui, dialog, call, url } = await startSite(withUsers)
  ui.expectedErrors = /status of 404/
  await call(api.access.addUser, { name: 'north-lamp', password: 'pw', tenant: 'north' })
  await call(api.access.addUser, { name: 'own-lamp', password: 'pw' })
  const connect = (username: string) => device(url, 'lamp', undefined, { username, password: 'pw' })
  const [ofTenant, own] = [await connect('north-lamp'), await connect('own-lamp')]
  for (const lamp of [ofTenant, own]) await lamp.publishAsync('$delayed/3600/lamp/off', 'x', { qos: 1 })
  await ui.follow('Clients')
  await rows(ui.main, 'own-lamp').getByRole('link').click()
  await press(ui.main, 'Ban')
  await shows(dialog, /\b1 client\b.*\b1 delayed message\b/)
  await submit(dialog, 'Ban', { Duration: 'until removed', Reason: 'stolen' })
  await expect.poll(() => own.connected).toBe(false)
  await ofTenant.publishAsync('lamp/state', 'still connected', { qos: 1 })
  await connect('north-lamp')

  await press(ui.main, 'Ban')
  await press(dialog, 'Ban')
  await ui.inspect('ban-warning', /shortens the existing ban .* until it is removed/)
  expect((await call(api.bans.list, {})).items[0]).not.toHaveProperty('expiresAt')
  await accept(dialog, 'Ban')
  await expect.poll(async () => (await call(api.bans.list, {})).items[0]).toHaveProperty('expiresAt')
  expect((await call(api.bans.list, {})).items).toMatchObject([{ client: 'lamp', tenant: '', reason: 'stolen' }])
})

test('a person is warned before locking themselves out, and sees their generated password', async () => {
  const { ui, dialog, call } = await startSite(withUsers)
  const { page, main } = ui
  ui.expectedErrors = /status of 401/
  await call(api.access.addUser, { name: 'ann', password: 'pw', groups: ['admins'] })
  await press(page.getByRole('banner'), 'Log out')
  await main.getByRole('button', { name: 'Log in', exact: true }).waitFor()
  await submit(main, 'Log in', { Name: 'ann', Password: 'pw' })
  await ui.follow('Bans')
  await press(main, 'Add ban')
  await submit(dialog, 'Add ban', { 'Address or range': '127.0.0.0/8' })
  await shows(dialog, 'This ban locks you out, because you are logged in as ann from 127.0.0.1.')
  await press(dialog, 'Cancel')
  expect((await call(api.bans.list, {})).items).toEqual([])

  await ui.follow('Users and permissions')
  await press(rows(ui.card('Users'), 'ann'), 'Edit')
  await dialog.getByLabel('Generate a new password').check()
  await press(dialog, 'Save')
  await shows(dialog, 'you will be logged out')
  await accept(dialog, 'Save')
  await shows(ui.card('Users'), 'you have been logged out')
  const Password = await dialog.locator('code').innerText()
  await press(dialog, 'Close')
  await main.getByRole('button', { name: 'Log in', exact: true }).waitFor()
  await submit(main, 'Log in', { Name: 'ann', Password })
  await shows(page.getByRole('banner'), 'ann · admin')
})

test('errors name the labels of their form, and reasons are words', async () => {
  const { ui, dialog, url, call } = await startSite({ streams: { log: { filter: 'log/#', partitions: 2 } } })
  const { main } = ui
  const alert = main.getByRole('alert')
  ui.expectedErrors = /status of 40[04]/
  await device(url, 'pump', 'pump/set')
  await ui.follow('Commands')
  await press(main, 'Send command')
  await submit(dialog, 'Preview', { Topic: 'pump/set', 'Device ID': 'pump', 'Stop after failures': '1' })
  await shows(alert, /^Stop after failures: .* add "On this topic .*" with "A message is the answer if", or "By corr/)
  expect(await alert.innerText()).not.toMatch(/--|[a-z][A-Z]/)
  await press(dialog, 'Cancel')

  await ui.follow('Devices')
  await submit(ui.card('List'), 'Search', { Attributes: 'site=Bonn, Beuel' })
  await shows(ui.card('List').getByRole('alert'), /^Attributes: .* write a comma in a value as \\,$/)

  await ui.follow('Queues and streams')
  await ui.act(main, 'Create queue', 'Topic filter: write several as', { Name: 'jobs', 'Topic filter': '["a/#",' })
  await ui.follow('log')
  await press(main, 'Add group')
  await fill(dialog, { Group: 'audit', Position: '1' })
  await shows(alert, /requires a partition; for all partitions, use earliest/)
  await press(dialog, 'Cancel')

  await ui.follow('Delayed messages')
  await ui.act(main, 'Schedule message', /^Topic: /, { Topic: 'lamps/#', Delay: '1h' })
  await ui.act(main, 'Schedule message', 'in 1h', { Topic: 'lamps/off', Delay: '1h' })
  await press(rows(main), 'Delete')
  await shows(dialog, '1 delayed message')
  await call(api.delayed.deleteAll, { all: true })
  await press(dialog, 'Delete')
  await shows(dialog.getByRole('alert'), 'it may already have been published or deleted')
  await press(dialog, 'Cancel')

  await device(url, 'pump')
  await call(api.sessions.disconnect, { id: 'pump' })
  await call(api.messages.publish, { messages: [{ topic: 'pump/set', payload: 'x', qos: 1 }] })
  await ui.follow('Clients', 'pump')
  await submit(main, 'Explain', { Topic: 'pump/set' })
  await shows(main, /position 1, 1 byte .*administrative action/)
  await shows(ui.card('Takeovers and other events'), 'taken over')
  expect(await main.innerText()).not.toMatch(/administrativeAction|sessionTakenOver/)
})
