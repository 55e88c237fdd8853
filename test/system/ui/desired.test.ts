import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startGodwit, temporary } from '../../support/program.ts'
import { type Device, device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
admin: { listen: '127.0.0.1:0' }
devices:
  attributes:
    interval: { filter: 'devices/+/status', value: payload.interval }
    site: { filter: 'devices/+/status', value: payload.site }
  desired:
    config: { attributes: [interval], topic: 'devices/%c/config', payload: "{'interval': int(desired.interval)}" }
`

async function report(meter: Device, status: object): Promise<void> {
  await meter.publishAsync(`devices/${meter.options.clientId}/status`, JSON.stringify(status), { qos: 1 })
}

/** Waits until the meter has received this interval last, and then reports it. */
async function obey(meter: Device, interval: number): Promise<void> {
  await expect.poll(() => meter.payloads.at(-1)).toBe(JSON.stringify({ interval }))
  await report(meter, { interval })
}

/** The meters 1 to 3 are in the north. */
async function start() {
  const folder = temporary()
  const data = join(folder, 'data')
  writeFileSync(join(folder, 'godwit.yaml'), configuration)
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const meters: Device[] = []
  for (const [at, site] of ['north', 'north', 'north', 'south'].entries()) {
    meters.push(await device(`mqtt://127.0.0.1:${port}`, `meter-${at + 1}`, `devices/meter-${at + 1}/config`))
    await report(meters[at]!, { interval: 900, site })
  }
  const ui = await Dashboard.open(data)
  ui.expectedErrors = /status of 40[04]/
  return { ui, meters }
}

test('a value for a selection converges, and can be removed', async () => {
  const { ui, meters } = await start()
  const dialog = ui.page.getByRole('dialog')
  await ui.follow('Desired values')
  await shows(ui.main, 'No desired values yet.')
  await press(ui.main, 'Set values')
  await submit(dialog, 'Preview', { interval: '300' })
  await shows(dialog.getByRole('alert'), 'or check All devices')
  await submit(dialog, 'Preview', { Attributes: 'north' })
  await shows(dialog.getByRole('alert'), /^Attributes: /)
  await submit(dialog, 'Preview', { Attributes: 'site=north' })
  await ui.inspect('desired-form', /applies to 3 devices .* 3 must change/)
  await press(dialog, 'Save')
  await shows(ui.card('Convergence'), /0% in sync .* 3 pending/)

  for (const meter of meters.slice(0, 2)) await obey(meter, 300)
  await ui.inspect('desired-change', /66% in sync .*meter-2 in sync interval=300 .*meter-3 pending interval=900/)
  await ui.card('Convergence').getByRole('link', { name: '1 pending' }).click()
  await shows(rows(ui.card('Devices: pending')), /^meter-3 .* has not reported them$/)
  await obey(meters[2]!, 300)
  await shows(ui.card('Convergence'), '100% in sync')
  expect(meters[3]!.payloads).toEqual([])

  await ui.follow('Desired values')
  await ui.inspect('desired', /interval=300 site=north .* 3 in sync/)
  await ui.follow('interval=300')
  await ui.act(ui.main, 'Remove', 'The change was removed.')
  await shows(ui.main, 'No desired values yet.')
})

test("a device's page sets a value, shows it converge, and removes it", async () => {
  const { ui, meters } = await start()
  const card = ui.card('Desired values')
  await ui.follow('Devices', 'meter-4')
  await shows(rows(card), /^interval – 900 – Set$/)
  await ui.act(card, 'Set', /interval.*often/, { Value: 'often' }, 'Save')
  await ui.act(card, 'Set', 'Set the desired interval.', { Value: '60' }, 'Save')
  await ui.inspect('desired-device', /pending since .* has not reported them\. .*interval 60 900 .* this device/)
  await obey(meters[3]!, 60)
  await shows(card, /in sync since .*interval 60 60 /)
  await ui.act(card, 'Remove', 'Removed the desired interval.')
  await shows(rows(card), /^interval – 60 – Set$/)
})

test('a staged change shows how many devices it has reached', async () => {
  const { ui, meters } = await start()
  const dialog = ui.page.getByRole('dialog')
  await ui.follow('Desired values')
  await press(ui.main, 'Set values')
  await dialog.getByLabel('All devices').check()
  await submit(dialog, 'Preview', { interval: '300', 'Stop after failures': '1', 'Report within': '1s' })
  await shows(dialog, 'applies to 4 devices')
  await press(dialog, 'Save')
  await ui.inspect('desired-stopped', /stopped at its failure limit.* 0 succeeded, 0 in progress, 1 failed/)
  const reached = (): number => meters.filter(({ payloads }) => payloads.length > 0).length
  expect(reached()).toBe(1)
  await ui.act(ui.card('Change'), 'Resume', 'The change continues.')
  await expect.poll(reached).toBe(2)
})
