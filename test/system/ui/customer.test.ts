import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { godwit, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
auth: { users: users.yaml }
permissions: [{ effect: allow, who: everybody, actions: [publish, subscribe, receive], topics: ['#'] }]
admin:
  listen: 127.0.0.1:0
  groups: { acme: { scope: operate, where: customer=acme } }
devices:
  attributes: { interval: { filter: 'status/+', value: payload.interval } }
  desired: { config: { attributes: [interval], topic: 'set/%c/config', payload: "{'interval': int(desired.interval)}" } }
`

test('a customer logs in, and sees only its devices, their commands and their desired values', async () => {
  const cwd = temporary()
  const data = join(cwd, 'data')
  writeFileSync(join(cwd, 'godwit.yaml'), configuration)
  const adding = godwit(['users', 'add', 'ann', '--file', 'users.yaml', '--group', 'acme'], {
    cwd,
    input: 'correct horse\n',
  })
  expect(await adding.ended()).toMatchObject({ code: 0 })
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd })
  const connect = (id: string) => device(`mqtt://127.0.0.1:${port}`, id, `set/${id}/#`)
  const [own, other] = [await connect('acme-1'), await connect('globex-1')]
  const ui = await Dashboard.open(data)
  const asOperator = async (path: string, body: object): Promise<void> => {
    const headers = { origin: new URL(ui.link).origin }
    expect((await ui.page.request.post(new URL(path, ui.link).href, { data: body, headers })).status()).toBe(200)
  }
  for (const customer of ['acme', 'globex'])
    await asOperator(`v1/devices/${customer}-1/attributes`, { attributes: { customer } })
  await asOperator('v1/commands', {
    name: 'update',
    to: { devices: ['acme-1', 'globex-1'] },
    topic: 'set/%c/update',
    payload: '2',
  })
  await asOperator('v1/commands', { name: 'globex-only', to: { id: 'globex-1' }, topic: 'set/%c/reset', payload: '' })
  await asOperator('v1/desired', { to: { id: 'globex-1' }, values: { interval: 60 } })
  // Any request that the limit denies is an error in the console, and fails the test.
  ui.expectedErrors = /status of 401/
  await press(ui.page.locator('header'), 'Log out')
  await ui.main.getByRole('button', { name: 'Log in', exact: true }).waitFor()
  await submit(ui.main.locator('form').first(), 'Log in', { Name: 'ann', Password: 'correct horse' })

  const inspect = async (name: string, text: string | RegExp): Promise<void> => {
    await shows(ui.main, text)
    expect(await ui.page.content(), name).not.toContain('globex')
  }
  await ui.inspect('customer', 'acme-1')
  await inspect('devices', 'acme-1')
  await shows(ui.page.getByRole('navigation', { name: 'Pages' }), /^Devices Commands Desired values$/)
  await ui.follow('acme-1')
  await inspect('device', /update .* Attributes/)
  expect(await rows(ui.card('Attributes'), 'customer').getByRole('button').count()).toBe(0)
  await ui.act(
    rows(ui.card('Desired values'), 'interval'),
    'Set',
    'Set the desired interval.',
    { Value: '300' },
    'Save',
  )
  await ui.follow('Desired values')
  await inspect('desired', 'id=acme-1')

  await ui.follow('Commands', 'update')
  await inspect('command', /Recipients .*acme-1/)
  expect(await ui.card('Command').getByRole('button').count()).toBe(0)
  await ui.follow('Devices')
  await press(ui.main, 'Send command')
  const dialog = ui.page.getByRole('dialog')
  await submit(dialog, 'Preview', { Topic: 'set/%c/power', Payload: 'off' })
  await shows(dialog, 'goes to 1 device')
  await press(dialog, 'Send')
  await expect.poll(() => own.payloads).toEqual(['2', '{"interval":300}', 'off'])
  expect(other.payloads).not.toContain('off')
  await shows(ui.main, 'Recipients')
  await ui.page.goto(new URL('#/clients', ui.link).href)
  await shows(ui.main, 'Page not found')
})
