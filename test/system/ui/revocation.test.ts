// @run full
import { X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { quickHash } from '../../support/auth.ts'
import { Authority, type IssuedCertificate } from '../../support/authority.ts'
import { freePort, godwit, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, rows, shows, useBrowser } from './browser.ts'

useBrowser()

/** Starts three nodes that accept certificates and passwords. @returns their URLs, and the data directory of the first */
async function startNodes(authority: Authority) {
  const cwd = temporary()
  const server = await authority.issue('CN=server')
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
    writeFileSync(join(cwd, name), pem, { mode: 0o600 })
  writeFileSync(join(cwd, 'users.yaml'), `users: { meter: { password: '${await quickHash('secret')}' } }`, {
    mode: 0o600,
  })
  expect(await godwit(['cluster', 'init', 'cluster'], { cwd }).code).toBe(0)
  const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`)
  const start = async (node: string, at: number): Promise<string> => {
    const tls = { cert: 'cert', key: 'key', ca: 'ca', requestCert: 'optional' }
    const config = {
      listeners: [{ url: 'tls://127.0.0.1:0', tls }],
      admin: { listen: '127.0.0.1:0' },
      auth: { users: 'users.yaml', certificate: { user: 'cn' } },
      cluster: { directory: 'cluster', node, listen: addresses[at], join: addresses },
    }
    writeFileSync(join(cwd, `${node}.yaml`), JSON.stringify(config))
    const { port } = await startGodwit(['--config', `${node}.yaml`, '--data', node], { cwd })
    return `mqtts://127.0.0.1:${port}`
  }
  const urls = await Promise.all(['a', 'b', 'c'].map(start))
  const status = async () =>
    (await godwit(['cluster', 'status', '--data', 'a'], { cwd }).ended()).out.match(/\balive\b/g)
  await expect.poll(status, { timeout: 60_000 }).toHaveLength(2)
  return { urls, data: join(cwd, 'a') }
}

test('revokes the certificate of a device on three nodes, and lifts the revocation', { tags: ['full'] }, async () => {
  const authority = await Authority.make('Fleet')
  const [stolen, replacement] = [await authority.issue('CN=meter'), await authority.issue('CN=meter')]
  const fingerprint = new X509Certificate(stolen.cert.pem).fingerprint256.replaceAll(':', '').toLowerCase()
  const { urls, data } = await startNodes(authority)
  const connect = (url: string, { cert, key }: IssuedCertificate) =>
    device(url, 'meter', undefined, { ca: authority.cert.pem, cert: cert.pem, key: key.pem })
  const meter = await connect(urls[1]!, stolen)
  const ended = new Promise((resolve) => meter.once('disconnect', resolve))

  const ui = await Dashboard.open(data)
  await ui.follow('Devices', 'meter')
  await shows(ui.card('Device'), new RegExp(`Authentication Certificate .* Certificate fingerprint ${fingerprint}`))
  ui.expectedErrors = /404/
  await ui.act(
    ui.main,
    'Revoke certificate',
    /Revoked the certificate of meter\..*can still authenticate with its password/,
  )
  await ui.page.locator('dialog').getByRole('button', { name: 'Close' }).click()
  expect(await ended).toMatchObject({ reasonCode: 0x98 })
  for (const url of urls) await expect(connect(url, stolen)).rejects.toMatchObject({ code: 0x8a })
  await ui.inspect('revoked-device', 'The certificate that this device last used is revoked.')

  await ui.follow('Show the bans')
  await connect(urls[2]!, replacement)
  await ui.act(rows(ui.main, fingerprint), 'Remove', `Removed the ban on fingerprint ${fingerprint}.`)
  const thief = await device(urls[0]!, 'other', undefined, {
    ca: authority.cert.pem,
    cert: stolen.cert.pem,
    key: stolen.key.pem,
  })
  const thiefEnded = new Promise((resolve) => thief.once('disconnect', resolve))

  ui.expectedErrors = /404|409/
  await ui.follow('Devices', 'meter')
  await ui.main.getByRole('button', { name: 'Revoke certificate' }).click()
  const dialog = ui.page.locator('dialog')
  await ui.inspect('revoke-choice', /client "other".*Choose the one to revoke\./)
  await dialog.getByLabel(fingerprint.slice(0, 16)).check()
  await shows(dialog, /does not cover/)
  await dialog.getByRole('button', { name: 'Revoke certificate' }).click()
  expect(await thiefEnded).toMatchObject({ reasonCode: 0x98 })

  await dialog.getByRole('button', { name: 'Close' }).click()
  await ui.follow('Bans')
  const pasted = { 'Certificate fingerprint (SHA-256)': new X509Certificate(replacement.cert.pem).fingerprint256 }
  await ui.act(ui.main, 'Add ban', 'Banned fingerprint', { ...pasted, Duration: 'until removed' })
  for (const url of urls)
    await expect.poll(() => connect(url, replacement).catch(({ code }: { code: number }) => code)).toBe(0x8a)
})
