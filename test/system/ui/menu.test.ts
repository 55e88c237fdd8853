// @run first
import { expect, test } from 'vitest'
import { device, populate, startBroker } from './broker.ts'
import { Dashboard, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

test('the menu and alarms lead to subscriptions, retained messages and dead letters', async () => {
  const { url, data } = await startBroker()
  const [gateway, ui] = await Promise.all([populate(url), Dashboard.open(data)])
  const { page, main } = ui
  const current = page.getByRole('navigation', { name: 'Pages' }).locator('[aria-current]')
  const groups = page.getByRole('navigation', { name: 'Pages' }).getByRole('group')
  await shows(groups, /^Fleet Devices .* Messages Topics .* Delivery Queues .* Administration Diagnostics /)
  await shows(page.getByRole('group', { name: 'Fleet' }).getByRole('link'), /^Devices Commands Clients Subscriptions$/)
  await ui.inspect('alarms', 'new dead letter for client billing')
  await ui.follow('Replay or remove dead letters')
  expect(page.url()).toMatch(/#\/dead-letters\?client=billing$/)
  await shows(current, /^Dead letters$/)
  await shows(rows(main), 'orders/new')

  await device(url, 'panel', '$share/screens/plant/+/valve')
  await ui.follow('Subscriptions')
  await ui.inspect('subscriptions', /billing orders\/# .* panel \$share\/screens\/plant/)
  await submit(main, 'Search', { 'Filter prefix': 'plant/' })
  await shows(rows(main).getByRole('link'), /^control-room panel$/)
  await submit(main, 'Search', { 'Client ID': 'room' })
  await shows(rows(main).getByRole('link'), /^control-room$/)

  await gateway.publishAsync(`notes/${'n'.repeat(200)}`, `<b>${'x'.repeat(5000)}`, { qos: 1, retain: true })
  await ui.follow('Topics')
  await shows(rows(main).getByRole('link'), /^[^$]* plant \$SYS/)
  await ui.follow('Retained messages')
  await ui.inspect('retained', /<b>x+… .* plant\/line-1\/temperature \{"celsius":21.5\}/)
  await ui.act(rows(main, 'line-1/valve'), 'Delete', 'Deleted 1 retained message.')
  await submit(main, 'Search', { 'Topic filter': 'plant/+/valve' })
  await shows(rows(main), /^plant\/line-2\/valve open .* plant\/line-3\/valve open [^/]*$/)
  await ui.act(main, 'Delete in bulk', 'Deleted 2 retained messages.')
  await shows(main, 'No retained message matches.')

  await page.setViewportSize({ width: 390, height: 600 })
  const focused = page.locator(':focus')
  await page.getByRole('button', { name: 'Menu' }).press('Enter')
  await shows(current, /^Retained messages$/)
  await page.keyboard.press('Tab')
  await ui.inspect('menu', 'No retained message matches.')
  await page.setViewportSize({ width: 390, height: 600 })
  await page.keyboard.press('Escape')
  await shows(page.locator('[aria-expanded=false]:focus'), /^Menu$/)
  await page.keyboard.press('Enter')
  await current.waitFor()
  for (const key of ['Tab', 'Tab', 'Tab', 'Tab', 'Tab']) await page.keyboard.press(key)
  await shows(focused, /^Subscriptions$/)
  await page.keyboard.press('Enter')
  await shows(page.locator('h1:focus'), 'Subscriptions')
  expect(await current.isVisible()).toBe(false)
})
