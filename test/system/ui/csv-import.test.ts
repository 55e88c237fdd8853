// @run first
import { readFileSync, writeFileSync } from 'node:fs'
import { EOL } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, useBrowser } from './browser.ts'

useBrowser()

test('import a CSV file over plain HTTP in the local network, and connect with a generated password', async () => {
  const folder = temporary()
  const configuration = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nadmin: { listen: 'lan:0' }\nauth: { users: users.yaml }`
  writeFileSync(join(folder, 'godwit.yaml'), configuration)
  writeFileSync(join(folder, 'users.yaml'), 'users: {}', { mode: 0o600 })
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', 'data'], { cwd: folder })
  const ui = await Dashboard.open(join(folder, 'data'), 'raspberrypi.local')
  ui.expectedErrors = /Cross-Origin-Opener-Policy header has been ignored/
  expect(await ui.page.evaluate('isSecureContext')).toBe(false)
  const dialog = ui.page.getByRole('dialog')

  await ui.follow('Devices')
  await press(ui.main, 'Import CSV')
  const buffer = Buffer.from('Name;Password;Site\r\nlamp-1;;Köln\r\n=<b>pump;;north\r\n', 'latin1')
  await dialog.getByLabel('File').setInputFiles({ name: 'devices.csv', mimeType: 'text/csv', buffer })
  await press(dialog, 'Preview')
  await shows(
    dialog,
    /2 lines cannot be used.*Line 2: "lamp-1" has no password.* The same applies to 1 other line: 3\./,
  )
  await dialog.getByLabel('Generate missing passwords').check()
  await press(dialog, 'Preview')
  await ui.inspect('csv-import', 'Import CSV')
  await shows(dialog, /Windows-1252.*Adds 2 users: lamp-1, =<b>pump.*site.*2 generated passwords/)

  const [saved] = await Promise.all([ui.page.waitForEvent('download'), press(dialog, 'Import')])
  await shows(dialog, 'Imported 2 users.')
  const passwords = readFileSync(await saved.path(), 'utf8')
  expect(passwords).toMatch(new RegExp(`^name,password${EOL}lamp-1,\\w{32}${EOL}"'=<b>pump",\\w{32}${EOL}$`))
  await press(dialog, 'Close')
  await shows(rows(ui.main, 'lamp-1'), /never seen.*Köln/i)
  await device(`mqtt://127.0.0.1:${port}`, 'lamp-1', undefined, {
    username: 'lamp-1',
    password: /\w{32}/.exec(passwords)![0],
  })

  await press(ui.main, 'Import CSV')
  const longer = Buffer.from('name\r\n=<b>pump\r\nfan\r\n')
  await dialog.getByLabel('File').setInputFiles({ name: 'devices.csv', mimeType: 'text/csv', buffer: longer })
  await dialog.getByLabel('Generate missing passwords').check()
  await dialog.getByLabel('Replace existing users').check()
  await press(dialog, 'Preview')
  await shows(dialog, /Adds 1 user: fan.*Skips 1 unchanged user/)
  await dialog.getByLabel('Rotate existing passwords').check()
  await press(dialog, 'Preview')
  await shows(dialog, /password of 1 user is replaced.*including offline ones/)
  expect(await dialog.innerText()).not.toContain('No client would be disconnected')
  await press(dialog, 'Cancel')

  await press(ui.main, 'Import CSV')
  const edited = Buffer.from('DEVICE,STATE,CONNECTED,USER,site\r\nlamp-1,active,yes,lamp-1,Bonn\r\n')
  await dialog.getByLabel('File').setInputFiles({ name: 'export.csv', mimeType: 'text/csv', buffer: edited })
  await press(dialog, 'Preview')
  await shows(dialog, /no user is changed.*attributes of 1 device/)
  await press(dialog, 'Import')
  await shows(rows(ui.main, 'lamp-1'), /Bonn/)
})
