import { join } from 'node:path'
import { expect, test } from 'vitest'
import { writeUsers } from '../../admin/people/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startGodwit } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const scopes = ['read', 'inspect', 'command', 'operate', 'admin']

test('people log in with their passwords, get the controls of their scope, and are logged out when removed', async () => {
  const files = new AuthFiles()
  const users = Object.fromEntries(['metrics', ...scopes].map((scope) => [`${scope}-user`, { groups: [scope] }]))
  writeUsers(files, users)
  const groups = Object.fromEntries(['metrics', ...scopes].map((scope) => [scope, scope]))
  const config = {
    listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }],
    auth: { users: 'users.yaml' },
    admin: { listen: '127.0.0.1:0', groups },
  }
  const data = join(files.folder, 'data')
  const { port, program } = await startGodwit([
    '-c',
    files.write('godwit.yaml', JSON.stringify(config)),
    '--data',
    data,
  ])
  const lamp = await device(`mqtt://127.0.0.1:${port}`, 'lamp')
  await lamp.publishAsync('lamp/state', 'glowing', { qos: 1, retain: true })
  const ui = await Dashboard.open(data)
  const { page, main } = ui
  const banner = page.getByRole('banner')
  const logIn = (Name: string, Password = 'pw'): Promise<void> => submit(main, 'Log in', { Name, Password })
  const isEnabled = (name: string): Promise<boolean> => main.getByRole('button', { name, exact: true }).isEnabled()
  ui.expectedErrors = /status of 40[13]/

  await press(banner, 'Log out')
  await ui.inspect('log-in', 'Name Password')
  await logIn('admin-user', 'wrong')
  await shows(page.getByRole('alert'), 'wrong user name or password')
  await logIn('metrics-user')
  await shows(page.getByRole('alert'), 'the dashboard requires read')

  for (const [rank, scope] of scopes.entries()) {
    if (rank > 0) await press(banner, 'Log out')
    await logIn(`${scope}-user`)
    await shows(banner, `${scope}-user · ${scope}`)
    await ui.follow('Retained messages')
    await shows(main, 'lamp/state')
    const seesPayloads = (await main.innerText()).includes('glowing')
    await ui.follow('Devices')
    await shows(main, 'lamp')
    const sends = await isEnabled('Send command')
    await ui.follow('Clients', 'lamp')
    const operates = await isEnabled('Disconnect')
    expect([seesPayloads, sends, operates], scope).toEqual([rank >= 1, rank >= 2, rank >= 3])
    await ui.follow('Diagnostics')
    await shows(ui.card('Trace'), scope === 'read' ? /requires the inspect scope\.$/ : 'Start trace')
    await ui.follow('Users and permissions')
    await shows(main, scope === 'admin' ? 'read-user' : 'log in with the admin scope')
  }

  await page.reload()
  await ui.follow('Overview')
  writeUsers(files, { other: {} })
  program.signal('SIGHUP')
  await shows(main, 'Name Password')
})
