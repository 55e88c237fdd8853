// @run first
import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { device } from './broker.ts'
import { press, rows, shows, submit, useBrowser } from './browser.ts'
import { startSite } from './site.ts'

useBrowser()

test('searches, pages and input survive a visit to another page, but a dialog does not', async () => {
  const { ui, dialog, url } = await startSite({ connectors: { hook: { to: 'http://127.0.0.1:9/unused' } } })
  const { page, main } = ui
  const valueOf = (label: string): Promise<string> => main.getByLabel(label, { exact: true }).inputValue()
  await Promise.all(Array.from({ length: 30 }, (_, at) => device(url, `Meter-${at + 1}`)))

  await ui.follow('Clients')
  await submit(main, 'Search', { 'Client ID': 'METER-3', State: 'online' })
  await shows(rows(main).getByRole('link'), /^Meter-3 Meter-30$/)
  await ui.follow('Meter-30')
  await press(main, 'Disconnect')
  await dialog.waitFor()
  await page.goBack()
  await dialog.waitFor({ state: 'detached' })
  await shows(rows(main).getByRole('link'), /^Meter-3 Meter-30$/)
  expect([await valueOf('Client ID'), await valueOf('State')]).toEqual(['METER-3', 'online'])

  await ui.follow('Devices')
  await press(main, 'Next')
  await ui.follow('Meter-27')
  await page.goBack()
  await shows(ui.card('List'), /Meter-26 .* Page 2/)
  await submit(main, 'Search', { 'ID or attribute value': 'meter-7' })
  await ui.follow('Clear the filters')
  await shows(ui.card('List'), '30 in total')
  expect(await valueOf('ID or attribute value')).toBe('')

  await ui.follow('Outputs')
  await press(main, 'New output')
  await main.getByLabel('Send to').selectOption('')
  await main.getByLabel('Name', { exact: true }).fill('copies')
  await main.getByLabel('Topic filters').fill('room/+')
  await ui.follow('Topics')
  await page.goBack()
  expect([await valueOf('Name'), await valueOf('Send to'), await valueOf('Topic filters')]).toEqual([
    'copies',
    '',
    'room/+',
  ])
  await press(main, 'Save')
  await shows(page.locator('h1'), /^copies$/)
  await ui.follow('Outputs')
  await press(main, 'New output')
  expect(await valueOf('Topic filters')).toBe('')

  await page.evaluate(`document.querySelector('.sidebar nav').style.fontSize = '24px'`)
  expect(
    await page.evaluate(
      `(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)(document.querySelector('.sidebar'))`,
    ),
  ).toBe(0)
})

test('the test client stays connected on other pages, until the logout', async () => {
  const listeners = ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0/mqtt'].map((url) => ({ url }))
  const { ui, url, call } = await startSite({ listeners })
  const { page, main } = ui
  const online = async () => (await call(api.sessions.list, { client: 'probe', state: 'online' })).items.length
  await ui.follow('Test client')
  await submit(main, 'Connect', { 'Client ID': 'probe' })
  await submit(main, 'Subscribe', { 'Topic filter': 'room/+' })
  await shows(rows(ui.card('Subscribe')), 'room/+')
  await ui.follow('Clients')
  await (await device(url, 'sensor')).publishAsync('room/1', 'while away', { qos: 1 })
  await page.goBack()
  await shows(main, /Connected as probe .*room\/\+ Unsubscribe .*while away/)

  await call(api.sessions.disconnect, { id: 'probe', reasonCode: 139 })
  await shows(main.getByRole('alert'), /^The broker closed the connection: \D+$/)
  await press(main, 'Connect')
  await expect.poll(online).toBe(1)
  ui.expectedErrors = /status of 401/
  await press(page.getByRole('banner'), 'Log out')
  await expect.poll(online).toBe(0)
})
