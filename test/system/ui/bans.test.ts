// @run full
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { device } from './broker.ts'
import { rows, shows, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'

useBrowser()

test('bans a device that is connected to another node, and lists a reconnect loop', { tags: ['full'] }, async () => {
  const { ui, urls, login } = await startFleet('reconnectLoops: { connections: 3 }\n')
  const visit = async (url: string, clientId: string): Promise<void> =>
    (await connectAsync(url, { ...login, clientId, protocolVersion: 5, reconnectPeriod: 0 })).endAsync()
  const lamp = await device(urls.b, 'lamp-7', 'lamp/7', login)
  const ended = new Promise((resolve) => lamp.once('disconnect', resolve))
  for (let at = 0; at < 4; at++) await visit(urls.c, 'fan-2')

  await ui.follow('Clients', 'lamp-7')
  ui.expectedErrors = /404/
  await ui.act(ui.main, 'Ban', 'Banned client lamp-7.', { Duration: 'until removed', Reason: 'floods the broker' })
  expect(await ended).toMatchObject({ reasonCode: 0x98 })
  for (const url of Object.values(urls))
    await expect
      .poll(() => visit(url, 'lamp-7').catch(({ code }: { code: number }) => code), { timeout: 20_000 })
      .toBe(0x8a)

  await shows(ui.main, /Banned until .*: client lamp-7, no tenant\./)
  await ui.follow('Show the bans')
  await ui.act(ui.main, 'Add ban', 'Banned address 192.0.2.0/24.', { 'Address or range': '192.0.2.9/24' })
  await ui.act(ui.main, 'Add ban', 'Banned client pump.', { 'Client ID': 'pump ' })
  const fingerprint = 'ab'.repeat(32)
  const pasted = { 'Certificate fingerprint (SHA-256)': `sha256 Fingerprint=${Array(32).fill('AB').join(':')}` }
  await ui.act(ui.main, 'Add ban', `Banned fingerprint ${fingerprint}.`, pasted)
  await shows(ui.card('Reconnect loops'), /fan-2 operator .* 4 Ban/)
  await ui.inspect('bans', 'floods the broker')
  await ui.act(rows(ui.main, fingerprint), 'Remove', `Removed the ban on fingerprint ${fingerprint}.`)
  await ui.act(rows(ui.main, 'lamp-7'), 'Remove', 'Removed the ban on client lamp-7, no tenant.')
  await expect.poll(() => visit(urls.c, 'lamp-7'), { timeout: 20_000 }).toBeUndefined()
})
