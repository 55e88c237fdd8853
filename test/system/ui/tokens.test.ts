import { expect, test } from 'vitest'
import { startBroker } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

test('adds a token, shows it once, and revokes it', async () => {
  const ui = await Dashboard.open((await startBroker()).data)
  const dialog = ui.page.getByRole('dialog')
  await ui.follow('API tokens')
  await press(ui.main, 'Add token')
  await submit(dialog, 'Add token', { Name: 'prices', Scope: 'publish', 'Topic filters': 'tariffs/#\n news \n' })
  const token = await dialog.locator('code').innerText()
  await press(dialog, 'Close')
  await ui.inspect('tokens', 'prices publish tariffs/#, news')
  expect(await ui.page.content()).not.toContain(token)

  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' }
  const body = JSON.stringify({ messages: [{ topic: 'news', payload: 'x' }] })
  const publish = async () => (await fetch(new URL('v1/messages', ui.link), { method: 'POST', headers, body })).status
  expect(await publish()).toBe(200)
  await ui.act(rows(ui.main, 'prices'), 'Revoke', 'Revoked the token prices.')
  await shows(ui.main, 'No stored tokens.')
  expect(await publish()).toBe(401)
})
