import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../support/broker.ts'
import { startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0' }]
admin:
  listen: 127.0.0.1:0
  tokens: [{ file: read-token, scope: read }]
streams:
  orders: { filter: 'orders/#' }
devices:
  topics: [{ topic: 'zigbee2mqtt/%d', group: sensors, silentAfter: 1s }]
  attributes:
    battery: { filter: 'zigbee2mqtt/+', value: payload.battery }
`

/** Starts a broker with a gateway whose two sensors have reported, and opens the list of devices. */
async function start(moreConfiguration = '') {
  const folder = temporary()
  const data = join(folder, 'data')
  writeFileSync(join(folder, 'godwit.yaml'), configuration + moreConfiguration)
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const hub = await device(`mqtt://127.0.0.1:${port}`, 'hub', 'zigbee2mqtt/+/set')
  const report = (path: string, payload: object) =>
    hub.publishAsync(`zigbee2mqtt/${path}`, JSON.stringify(payload), { qos: 1 })
  await report('cellar', { battery: 3 })
  await report('door', { battery: 90 })
  const ui = await Dashboard.open(data)
  await ui.follow('Devices')
  // The page asks for devices rarely, and at once after a search.
  const lists = (text: RegExp) =>
    expect
      .poll(() => press(ui.main, 'Search').then(() => ui.main.innerText()), { timeout: 30_000, interval: 300 })
      .toMatch(text)
  return { ui, folder, hub, report, lists }
}

test('a silent sensor leads to its last message, which the offered stream has kept', async () => {
  const { ui, folder, hub, report, lists } = await start()
  const { page, main } = ui
  const messages = ui.card('Last messages')
  ui.expectedErrors = /status of 40[14]/
  await ui.follow('door')
  await shows(messages, 'No stream stores messages from this device.')
  await ui.act(messages, 'Create stream', 'The stream orders already exists.', { Name: 'orders' })
  await ui.act(messages, 'Create stream', 'The stream device-messages was created.')
  await shows(messages, /^Last messages Refresh No messages from this device were found/)
  expect(await page.evaluate(`fetch('v1/streams/device-messages').then((answer) => answer.json())`)).toMatchObject({
    settings: { filter: 'zigbee2mqtt/+', maxBytes: 100 * 2 ** 20, maxAge: '30d' },
  })
  await report('cellar', { battery: 3, note: 'earlier' })
  await report('cellar', { battery: 3, note: '<img>' })
  for (let count = 0; count < 12; count++) await report('door', { battery: 90 })
  await press(messages, 'Refresh')
  await shows(rows(messages).getByRole('link', { name: 'door' }), /^(zigbee2mqtt\/door ?){10}$/)

  await ui.follow('Devices')
  await lists(/2\ssilent/)
  await press(main, 'Columns')
  await page.getByRole('dialog').getByLabel('battery').check()
  await ui.inspect('device-columns', 'Choose the attributes')
  await submit(page.getByRole('dialog'), 'Save', { 'Another attribute': 'constructor' })
  await shows(main.locator('thead'), /Groups battery constructor$/)
  await page.reload()
  await ui.card('States').getByTitle('2 silent').click()
  await ui.inspect(
    'sensors',
    /List: silent .* cellar silent Its gateway is connected.* through hub .* sensors 3 – door/,
  )
  await ui.follow('cellar')
  await shows(rows(messages).locator('[data-label=Payload]'), /^\S+"<img>"} \S+"earlier"}$/)
  expect(await main.locator('img').count()).toBe(0)

  // The gateway itself is found as the publisher.
  await ui.follow('hub')
  await shows(rows(messages).first(), 'zigbee2mqtt/door {"battery":90} hub device-messages')
  await hub.endAsync()
  await ui.follow('Devices')
  await lists(/Its gateway hub is offline/)
  await ui.follow('cellar')
  await press(main, 'Send command')
  await submit(page.getByRole('dialog'), 'Preview', { Topic: 'zigbee2mqtt/%d/set' })
  await press(page.getByRole('dialog'), 'Send')
  await ui.follow('cellar')
  await ui.inspect(
    'sensor',
    /Its gateway hub is offline .*<img>.* zigbee2mqtt\/%d\/set the token .* waiting the device/,
  )

  await press(page.getByRole('banner'), 'Log out')
  await submit(main, 'Log in', { Token: readFileSync(join(folder, 'read-token'), 'utf8').trim() })
  await shows(rows(messages).first(), /cellar 28 B hub device-messages$/)
})

test('the offered stream gets a name that no other stream has', async () => {
  const { ui } = await start()
  const messages = ui.card('Last messages')
  ui.expectedErrors = /status of 404/
  await ui.follow('door')
  await ui.act(messages, 'Create stream', 'The stream device-messages was created.', { 'Topic filter': 'tele/#' })
  await ui.page.reload()
  await ui.act(messages, 'Create stream', 'The stream device-messages-2 was created.')
})

test('a roll-out stops at an error in an answer, and is sent to the remaining sensor', async () => {
  const { ui, hub, report } = await start()
  const { page, main } = ui
  const dialog = page.getByRole('dialog')
  const topics: string[] = []
  hub.on('message', (topic) => {
    const path = `${topic.split('/')[1]}/result`
    const ok = topics.push(topic) > 1
    void report(path, { transaction: 6, ok: !ok })
    void report(path, { transaction: 7, ok })
  })
  await submit(main, 'Search', { Group: 'sensors' })
  await shows(ui.card('States'), '2 devices')
  await press(main, 'Send command')
  await dialog.getByText('Expect an answer', { exact: true }).click()
  await submit(dialog, 'Preview', {
    Topic: 'zigbee2mqtt/%d/set',
    'Devices per minute': '1',
    'Stop after failures': '1',
    'On this topic (also MQTT 3.1.1)': 'zigbee2mqtt/%d/+',
    'A message is the answer if': 'payload.transaction == 7',
    'The answer is a success if': 'payload.ok',
  })
  await ui.inspect('roll-out-form', 'goes to 2 devices')
  await press(dialog, 'Send')
  await ui.inspect(
    'roll-out',
    /stopped automatically.* State stopped .*Succeeds if payload.ok .*"transaction":7,"ok":false/,
  )
  await shows(ui.card('Status'), /0 succeeded .* 1 failed .* 1 not sent/)
  await shows(ui.card('Command').locator('.badge.bad'), /^stopped 1 failed$/)
  const failedPart = ui.card('Status').getByTitle('1 failed')
  expect(await page.evaluate(`getComputedStyle(document.querySelector('[title="1 failed"]')).backgroundColor`)).toBe(
    'rgb(201, 56, 44)',
  )
  await failedPart.click()
  await shows(rows(ui.card('Recipients: failed')).locator('[data-label=Status]'), /^failed$/)
  await ui.act(main, 'End rollout', 'The rollout was ended.')
  await ui.card('Command').getByRole('button', { name: 'Resume' }).waitFor({ state: 'detached' })

  await press(main, 'Send to remaining devices')
  await shows(dialog, 'goes to 1 device')
  await press(dialog, 'Send')
  await shows(ui.card('Command'), /Status 1 succeeded .*== 7 Succeeds if payload.ok Stop after failures 1/)
  expect(topics.sort()).toEqual(['zigbee2mqtt/cellar/set', 'zigbee2mqtt/door/set'])

  await ui.follow('Devices', 'door')
  await press(ui.card('Device'), 'Send command')
  await submit(dialog, 'Preview', { Topic: 'zigbee2mqtt/%d/set' })
  await press(dialog, 'Send')
  await shows(rows(ui.card('Recipients')), /^door unconfirmed .*only the gateway has acknowledged/)
})

test('a search rejects an ambiguous bound, and a sensor behind a bridge links to that bridge', async () => {
  const url = `mqtt://127.0.0.1:${(await startBroker()).port}`
  const { ui } = await start(`bridges: { site: { url: '${url}', in: ['zigbee2mqtt/#'] } }`)
  const remote = await device(url, 'remote', 'unused')
  ui.expectedErrors = /status of 400.*where=battery%3C2/
  await submit(ui.main, 'Search', { Attributes: 'battery<2.5' })
  await shows(ui.main, 'write battery<+2.5 to compare decimal numbers')
  await submit(ui.main, 'Search', { Attributes: 'battery<+2.5' })
  const reportAndList = async (): Promise<string> => {
    await remote.publishAsync('zigbee2mqtt/shed', '{"battery":1}', { qos: 1 })
    await press(ui.main, 'Search')
    return ui.main.innerText()
  }
  await expect.poll(reportAndList, { timeout: 30_000, interval: 300 }).toContain('shed')
  await ui.follow('shed', '$bridge/site')
  await shows(ui.main, url)
})
