// @run first
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { hashSync } from '@node-rs/bcrypt'
import { expect, test } from 'vitest'
import { datedCertificate } from '../../support/certificates.ts'
import { godwit, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0' }]
admin:
  listen: 127.0.0.1:0
  tokens: [{ file: read-token, scope: read }, { file: command-token, scope: command }]
auth: { users: users.yaml }
devices:
  groups:
    meters: { silentAfter: 1s }
    apps: { identifyBy: user }
    staff: { listed: false }
  attributes:
    firmware: { filter: info, value: payload.fw }
`
const password = 'correct horse'
const hostile = '<img src=x onerror=alert(1)>/a%2Fb%?&#'

/** Starts a broker with stored users, and opens its dashboard. @param groups by user name */
async function start(groups: Record<string, string>) {
  const folder = temporary()
  const data = join(folder, 'data')
  const lines = Object.entries(groups).map(([name, group]) => `${name},${password},${group}\n`)
  writeFileSync(join(folder, 'godwit.yaml'), configuration)
  writeFileSync(join(folder, 'users.yaml'), 'users: {}\n', { mode: 0o600 })
  writeFileSync(join(folder, 'users.csv'), `name,password,groups\n${lines.join('')}`)
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const ui = await Dashboard.open(data)
  const importUsers = async (): Promise<void> => {
    const importing = godwit(['users', 'import', 'users.csv', '--stored', '--data', data], { cwd: folder })
    expect(await importing.ended()).toMatchObject({ code: 0 })
  }
  const connect = (id: string, username: string, options: Parameters<typeof device>[3] = {}) =>
    device(`mqtt://127.0.0.1:${port}`, id, undefined, { username, password, ...options })
  return { ui, folder, importUsers, connect }
}

test('the bar leads to a refused device and its remedy; ids and attributes stay text', async () => {
  const { ui, folder, importUsers, connect } = await start({
    pump: 'pumps',
    valve: 'pumps',
    meter: 'meters',
    spare: 'meters',
    phone: 'apps',
    ann: 'staff',
  })
  const { page, main } = ui
  await ui.follow('Devices')
  await shows(main, 'No devices yet. Each MQTT client is listed')
  await importUsers()
  const report = async (id: string, user: string, fw: string, options = {}) => {
    const client = await connect(id, user, options)
    await client.publishAsync('info', JSON.stringify({ fw }), { qos: 1 })
    return client
  }
  await (await report('meter-1', 'meter', '1.2', { properties: { sessionExpiryInterval: 0 } })).endAsync()
  await report('meter-2', 'meter', '1.3')
  await (await report('pump-1', 'pump', '1.3')).subscribeAsync('pump-1/set')
  await (await report(hostile, 'valve', hostile)).endAsync()
  await expect(connect(hostile, 'valve', { password: 'old' })).rejects.toThrow('refused')
  await connect('random-4711', 'phone')
  await connect('laptop', 'ann')

  // The pages ask for devices rarely, and at once after a search.
  const [states, ids] = [ui.card('States'), rows(main).getByRole('link')]
  const counts = /6 devices, 3 connected .*2 active .*2 silent .*1 refused .*1 never seen/
  await expect
    .poll(() => press(main, 'Search').then(() => states.innerText()), { timeout: 30_000 })
    .toMatch(/2\ssilent/)
  await ui.inspect('devices', counts)
  await ui.follow('Overview')
  await ui.inspect('overview-devices', counts)
  await ui.card('Devices').getByTitle('1 refused').click()
  await shows(states.locator('[aria-current]'), /^1 refused/)
  await shows(rows(main), /^<img [^ ]+ [^ ]+ refused Rejected at [\d :-]+: .*password/)
  await ui.follow(hostile)
  await shows(page.locator('h1'), hostile)
  await shows(ui.card('Attributes'), `firmware ${hostile}`)
  await ui.inspect('device', /Rejected at .*password.* What to do: \w+ .*Name valve Groups pumps .*State offline/)

  await ui.act(main, 'Add attribute', 'Set __proto__.', { Name: '__proto__', Value: '<b>50%/' })
  await shows(rows(ui.card('Attributes'), '__proto__'), '__proto__ <b>50%/')
  await ui.act(rows(main, '__proto__'), 'Edit', 'Set __proto__.', { Value: '<i>' }, 'Save')
  await shows(rows(ui.card('Attributes'), '__proto__'), '__proto__ <i>')
  expect(await main.locator('img, td b, td i').count()).toBe(0)
  await ui.act(rows(main, '__proto__'), 'Remove', 'Removed __proto__.')
  await shows(rows(ui.card('Attributes')), /^firmware [^_]*$/)

  // The keyboard reaches each state, and the search keeps the state.
  await ui.follow('Devices')
  await shows(states, counts)
  for (const key of ['Tab', 'Tab', 'Tab', 'Enter']) await page.keyboard.press(key)
  await shows(rows(main), /^meter-1 silent Offline since .* meter-2 silent Connected, but publishes nothing yes/)
  await submit(main, 'Search', { Attributes: 'firmware=1.3' })
  await shows(ids, /^meter-2$/)
  await shows(states, /2 devices.* 1 active .*1 silent/)
  await page.goto(new URL('#/devices?group=meters', ui.link).href)
  await shows(ids, /^meter-1 meter-2 spare$/)
  await submit(main, 'Search', { 'ID or attribute value': 'r-1' })
  await shows(ids, /^meter-1$/)
  ui.expectedErrors = /status of 404/
  await ui.follow('meter-1')
  await shows(ui.card('Session'), /has no session.* Commands wait for it/)
  await ui.act(main, 'Forget', 'meter-1 was forgotten.')
  await shows(states, '5 devices')

  // Clients and users lead to their devices, whatever identifies these.
  for (const [links, text] of [
    [['Clients', 'pump-1', 'Device'], /Device pump-1 .*State active .*pump-1\/set/],
    [['pump'], /Users .* Actions pump pumps /],
    [['pump'], /Device pump-1 /],
    [['Clients', 'random-4711', 'Device'], /Device phone .*State online/],
    [['Clients', 'laptop', 'Device'], /laptop is not in the device registry/],
    [['Users and permissions', 'spare'], /This user has never connected/],
  ] as const) {
    await ui.follow(...links)
    await shows(main, text)
  }

  const many = { active: 4950, silent: 30, refused: 12, 'never-seen': 8 }
  await page.route('**/v1/device-counts*', (route) =>
    route.fulfill({ json: { total: 5000, connected: 0, states: many } }),
  )
  await ui.follow('Devices')
  expect((await states.getByTitle('8 never seen').boundingBox())!.width).toBeGreaterThanOrEqual(24)

  ui.expectedErrors = /status of (40[14]|503)/
  await page.route('**/v1/device-counts*', (route) => route.fulfill({ status: 503, json: { detail: 'Too busy.' } }))
  await ui.follow('Overview')
  await shows(main, /Connected clients 4 .*Device counts are unavailable\. Too busy\. .*Published messages/)
  await press(page.getByRole('banner'), 'Log out')
  await submit(main, 'Log in', { Token: readFileSync(join(folder, 'read-token'), 'utf8').trim() })
  await ui.follow('Devices', 'pump-1')
  await shows(ui.card('User'), /All its devices Name pump Groups pumps/)
  expect(await ui.card('Attributes').getByRole('button', { name: 'Edit' }).isDisabled()).toBe(true)
})

test('attributes are columns, and can be searched, broken down and exported', async () => {
  const { ui, folder } = await start({})
  const { page, main } = ui
  const sites = ['North Yard', 'Köln, Süd', '=1+1']
  const idOf = (at: number): string => `water-meter-0000-4a7f-9c21-${at}`
  const hash = hashSync(password, 4)
  // More than one page of the REST API.
  const lines = Array.from({ length: 1100 }, (_, at) =>
    [
      idOf(at),
      hash,
      `"${sites[at % 3]}"`,
      `WM-${at % 2}00`,
      `SN${at}X`,
      at === 1 ? 'behind the door '.repeat(8) : '',
    ].join(','),
  )
  writeFileSync(join(folder, 'users.csv'), ['name,password_hash,site,model,serial,note', ...lines].join('\n'))
  const run = (...args: string[]) => godwit([...args, '--data', join(folder, 'data')], { cwd: folder }).ended()
  expect(await run('users', 'import', 'users.csv', '--stored')).toMatchObject({ code: 0 })
  const ids = rows(ui.card('List')).getByRole('link')
  const exported = async (): Promise<string> => {
    const [download] = await Promise.all([page.waitForEvent('download'), press(main, 'Export CSV')])
    expect(download.suggestedFilename()).toBe('devices.csv')
    return readFileSync(await download.path(), 'utf8')
  }

  await ui.follow('Devices')
  await ui.inspect(
    'device-table',
    /model serial site note .*-1 never seen .* WM-100 SN1X Köln, Süd (behind the door ){8}/,
  )
  const linesOf = (link: { getClientRects(): { length: number } }): number => link.getClientRects().length
  expect(await ids.first().evaluate(linesOf)).toBe(1)

  const all = await exported()
  await shows(page.getByRole('status'), 'Exported 1,100 devices')
  const printed = (await run('devices', 'ls', '--csv')).out
  expect(all.split('\r\n').sort()).toEqual(`\ufeff${printed}`.split('\r\n').sort())
  expect(all.split('\r\n')).toHaveLength(1102)
  expect(all).toContain(`,SN2X,"'=1+1"\r\n`)

  // The device is not on the first page.
  await submit(main, 'Search', { 'ID or attribute value': 'sn1077x' })
  await shows(ids, new RegExp(`^${idOf(1077)}$`))
  expect((await exported()).trim().split('\r\n')).toHaveLength(2)
  await submit(main, 'Search', { 'ID or attribute value': 'wm-1' })
  await shows(ui.card('States'), '550 devices')
  await press(main, 'Send command')
  await submit(page.getByRole('dialog'), 'Preview', { Topic: '%d/set' })
  await shows(page.getByRole('dialog'), /all devices with search=wm-1\..*goes to 550 devices/)
  await press(page.getByRole('dialog'), 'Cancel')

  await main.getByLabel('Break down by').selectOption('site')
  await ui.inspect('device-breakdown', /Köln, Süd 184 0 0 0 184 0 =1\+1 183 .* North Yard 183 /)
  await ui.follow('Köln, Süd')
  await shows(ui.card('States'), /184 devices.* Connected Köln, Süd 184 0 0 0 184 0$/)

  ui.expectedErrors = /status of 503/
  await page.route('**/v1/devices?*limit=1000*', (route) =>
    route.fulfill({ status: 503, json: { detail: 'Too busy.' } }),
  )
  await press(main, 'Export CSV')
  await shows(page.getByRole('status'), 'The export failed. Too busy.')
})

test('a command is sent once, is watched until it finishes, and is sent again to the device that failed', async () => {
  const { ui, folder, importUsers, connect } = await start({ p1: 'pumps', p2: 'pumps', p3: 'pumps', ann: 'apps' })
  const { page, main } = ui
  const dialog = page.getByRole('dialog')
  const logIn = async (file: string): Promise<void> => {
    await press(page.getByRole('banner'), 'Log out')
    await submit(main, 'Log in', { Token: readFileSync(join(folder, file), 'utf8').trim() })
  }
  /** @param refusals how many commands the pump refuses first */
  const pump = async (name: string, refusals = 0) => {
    const client = await connect(name, name, {
      customHandleAcks: (_topic, _payload, _packet, done) => done(refusals-- > 0 ? 128 : 0),
    })
    client.on('message', () => client.publish(`${name}/result`, hostile))
    await client.subscribeAsync(`${name}/set`, { qos: 1 })
    return client
  }
  await importUsers()
  const pumps = [await pump('p1'), await pump('p2', 1)]
  await ui.follow('Topics')
  await ui.act(main, 'Publish', 'Published to p3/set, but the message had no recipient.', { Topic: 'p3/set' })
  await press(dialog, 'Close')

  ui.expectedErrors = /status of 40[019]|ERR_FAILED/
  await logIn('command-token')
  await ui.follow('Devices')
  await submit(main, 'Search', { Group: 'pumps' })
  await shows(ui.card('States'), '3 devices')
  await press(main, 'Send command')
  await submit(dialog, 'Preview', { Topic: '%u/#' })
  await shows(dialog.getByRole('alert'), /^Topic: /)
  expect(await dialog.getByRole('button', { name: 'Send' }).isDisabled()).toBe(true)
  await dialog.getByText('Expect an answer', { exact: true }).click()
  await submit(dialog, 'Preview', { Topic: '%u/set', Payload: 'off', 'On this topic (also MQTT 3.1.1)': '%u/result' })
  await shows(dialog.getByRole('alert'), 'a periodic report on this topic')
  await dialog.getByLabel('Any message on that topic is the answer').check()
  await press(dialog, 'Preview')
  await ui.inspect(
    'send-command',
    /all devices with group=pumps\..*goes to 3 devices \(2 connected\)\. The topic for (p\d) is \1\/set\./,
  )

  // The broker accepts the first request, but its answer is lost.
  await page.route('**/v1/commands', (route) => route.fetch().then(() => route.abort()), { times: 1 })
  await press(dialog, 'Send')
  await shows(dialog.getByRole('alert'), 'The broker is not responding.')
  await submit(dialog, 'Preview', { Payload: 'on' })
  await press(dialog, 'Send')
  await shows(dialog.getByRole('alert'), 'already sent with your earlier input')
  await submit(dialog, 'Preview', { Payload: 'off' })
  await dialog.getByRole('button', { name: 'Send' }).dblclick()
  await ui.inspect('command', /p1 succeeded .*<img .* p2 failed .*PUBACK.* p3 waiting .*not connected/)
  expect(await main.locator('img').count()).toBe(0)
  await ui.card('Status').getByTitle('1 waiting').click()
  await shows(rows(main).getByRole('link'), /^p3$/)
  pumps.push(await pump('p3'))
  // The command has waited for this connection, and mqtt.js sends the answer before PUBACK.
  await shows(main, /State finished Status 1 succeeded 1 failed 1 unconfirmed .*No recipient has this status/)
  await ui.card('Status').getByTitle('1 failed').click()
  await shows(rows(main).getByRole('link'), /^p2$/)

  await press(main, 'Retry failed devices')
  await shows(dialog, 'goes to 1 device (1 connected). The topic for p2 is p2/set.')
  await press(dialog, 'Send')
  await shows(main, /State finished Status 1 succeeded Retry of .* p2 succeeded/)
  expect(pumps.map(({ payloads }) => payloads)).toEqual([['off'], ['off'], ['off']])

  await ui.follow('Devices', 'p3')
  await shows(rows(ui.card('Open and recent commands')), /^%u\/set the token .* unconfirmed/)

  await ui.follow('Devices', 'ann')
  await press(ui.card('Device'), 'Send command')
  await submit(dialog, 'Preview', { Topic: 'app', Payload: '01 ff', Format: 'hex' })
  await press(dialog, 'Send')
  await shows(ui.card('Command'), 'Payload hex 01 ff')
  await ui.act(main, 'Cancel command', 'The command was cancelled.', {}, 'Stop sending')
  await shows(rows(main), /^ann not sent/)

  await logIn('read-token')
  expect(await main.getByRole('button', { name: 'Send to remaining devices' }).isDisabled()).toBe(true)
  await ui.follow('Commands')
  await ui.inspect('commands', /app .* cancelled 1 not sent 1 %u\/set .* finished 1 succeeded 1 %u\/set .*pumps/)
  expect(await rows(main).count()).toBe(3)
})

test('the list shows and filters certificates that expire', async () => {
  const folder = temporary()
  const data = join(folder, 'data')
  const authority = await datedCertificate('authority', -400, 400)
  writeFileSync(join(folder, 'cert.pem'), authority.cert)
  writeFileSync(join(folder, 'key.pem'), authority.key, { mode: 0o600 })
  const listener =
    "{ url: 'tls://127.0.0.1:0', tls: { cert: cert.pem, key: key.pem, ca: cert.pem, requestCert: true } }"
  writeFileSync(join(folder, 'godwit.yaml'), `listeners: [${listener}]\nadmin: { listen: '127.0.0.1:0' }`)
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  for (const [id, daysLeft] of Object.entries({ old: 10, young: 300 })) {
    const pair = await datedCertificate(id, -300, daysLeft, authority)
    await device(`mqtts://127.0.0.1:${port}`, id, undefined, { ...pair, rejectUnauthorized: false })
  }
  const ui = await Dashboard.open(data)
  await ui.follow('Devices')
  await ui.inspect('devices-certificates', /Certificate expires .*old active .* renew .*young active/)
  await ui.main.getByLabel('Certificate expiring').check()
  await press(ui.main, 'Search')
  await shows(rows(ui.main).getByRole('link'), /^old$/)
  await ui.follow('old')
  await shows(ui.card('Device'), /Certificate expires [\d :-]+ renew/)
})

test('the page of a device explains a missing Session Expiry Interval', async () => {
  const { ui, importUsers, connect } = await start({ pump: 'pumps' })
  await importUsers()
  const client = await connect('pump-1', 'pump', { properties: { sessionExpiryInterval: 0 } })
  await ui.follow('Devices', 'pump-1')
  await shows(ui.card('Session'), /will end at the disconnect .* set the MQTT 5 property Session Expiry Interval/)
  await client.endAsync()
  ui.expectedErrors = /status of 404/
  await ui.follow('Devices', 'pump-1')
  await shows(ui.card('Session'), /ended at the disconnect .* set the MQTT 5 property Session Expiry Interval/)
})
