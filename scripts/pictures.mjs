// npm run pictures: makes the pictures of the dashboard in docs/images, from a simulated fleet of pumps on loopback.
// Needs Chromium and PostgreSQL (`scripts/install-peers.sh ui`), and pngquant. CHROMIUM names another executable of the browser.
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { connect, connectAsync } from 'mqtt'
import { chromium } from 'playwright-core'
import { startPostgres } from '../bench/support/postgres.mjs'
import { freePorts, startServer, temporaryFolder } from '../bench/support/processes.mjs'

const root = join(import.meta.dirname, '..')
const main = join(root, 'dist/main.js')
const folder = temporaryFolder()
const [port, databasePort] = await freePorts(2)
const url = `mqtt://127.0.0.1:${port}`
const password = 'only for the pictures'
/** The charts need a history, and the alarms need time to begin. */
const historyMs = 70_000
const faults = { 2: 'offline', 4: 'password', 5: 'unused', 7: 'mute', 23: 'offline', 31: 'password', 52: 'unused' }
const pumps = Array.from({ length: 120 }, (_, at) => ({
  name: `pump-${at + 1}`,
  site: ['north', 'south', 'west'][at % 3],
  firmware: at % 5 === 1 ? '1.9.4' : '2.0.3',
  fault: faults[at + 1],
}))
const clients = []
const timers = []
let updates = 0

const database = await startPostgres(temporaryFolder(), databasePort)
const broker = await startBroker()
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium-headless-shell' })
try {
  await startFleet()
  await sleep(historyMs)
  await takePictures(await browser.newPage({ viewport: { width: 1280, height: 800 }, locale: 'en-US' }))
} finally {
  await browser.close()
  for (const timer of timers) clearInterval(timer)
  for (const client of clients) client.end(true)
  await broker.stop()
  await database.stop('SIGINT')
}

function startBroker() {
  const configuration = {
    listeners: [{ url: `tcp://127.0.0.1:${port}` }],
    admin: { listen: '127.0.0.1:0' },
    auth: { stored: true },
    devices: { groups: { pumps: { silentAfter: '30s' }, backends: { listed: false } } },
    connectors: { plant: { to: `postgres://godwit@127.0.0.1:${databasePort}/postgres` } },
  }
  writeFileSync(join(folder, 'godwit.yaml'), JSON.stringify(configuration))
  return startServer(undefined, [process.execPath, main, 'start'], port, folder)
}

async function godwit(...args) {
  const { stdout } = await promisify(execFile)(process.execPath, [main, ...args], { cwd: folder })
  return stdout.trim()
}

async function logIn(name, filter, options) {
  const client = await connectAsync(url, { clientId: name, username: name, password, reconnectPeriod: 0, ...options })
  clients.push(client)
  await client.subscribeAsync(filter, { qos: 1 })
  return client
}

async function startFleet() {
  const users = [
    ...pumps.map(({ name, site, firmware }) => `${name},${password},pumps,${site},${firmware}`),
    ...['control-room', 'archiver'].map((name) => `${name},${password},backends,,`),
  ]
  writeFileSync(join(folder, 'users.csv'), ['name,password,groups,site,firmware', ...users].join('\n'))
  await godwit('users', 'import', 'users.csv', '--stored')
  await logIn('control-room', 'pumps/+/telemetry')
  const neverAcknowledges = {
    protocolVersion: 5,
    keepalive: 0,
    customHandleAcks() {},
    properties: { receiveMaximum: 10 },
  }
  await logIn('archiver', 'pumps/+/status', neverAcknowledges)
  for (const [at, pump] of pumps.entries()) if (pump.fault !== 'unused') await startPump(pump, at)
}

async function startPump({ name, fault }, number) {
  const client = await logIn(name, `pumps/${name}/set`)
  await client.publishAsync(`pumps/${name}/status`, 'running', { qos: 1, retain: true })
  if (fault === 'offline' || fault === 'password') await client.endAsync(fault === 'offline')
  if (fault === 'password')
    connect(url, { clientId: name, username: name, password: 'outdated', reconnectPeriod: 0 }).on('error', () => {})
  if (fault !== undefined) return
  await client.subscribeAsync(`pumps/${name}/update`, { qos: 1 })
  client.on('message', (topic) => {
    if (!topic.endsWith('/update')) return
    // One pump fails, and the fourth stage is still in progress in the screenshot.
    const result = ++updates === 12 ? { error: 'checksum' } : updates <= 36 ? { ok: true } : { percent: 40 }
    client.publish(`pumps/${name}/result`, JSON.stringify(result), { qos: 1 })
  })
  let step = number
  const report = () => {
    const around = (mean, range) => Number((mean + range * Math.sin(step / 5)).toFixed(2))
    const reading = { pressure: around(4.2, 0.3), flow: around(118, 9), running: true }
    client.publish(`pumps/${name}/telemetry`, JSON.stringify(reading), { qos: 1 }, () => step++)
  }
  timers.push(setInterval(report, 1000 + 10 * number))
}

async function takePictures(page) {
  const follow = (name) => page.getByRole('link', { name, exact: true }).first().click()
  const press = (name) => page.locator('main').getByRole('button', { name, exact: true }).first().click()
  const post = (path, body) =>
    page.evaluate(
      ([path, body]) => fetch(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body }),
      [path, JSON.stringify(body)],
    )
  /** Waits for a text, so that a changed dashboard gives an error instead of a wrong picture. */
  const save = async (name, text, fullPage = false) => {
    await page.locator('main').getByText(text).first().waitFor()
    await page.mouse.move(0, 0)
    // Rates appear with the second update of a page.
    await sleep(3000)
    await page.evaluate('scrollTo(0, 0)')
    const path = join(root, `docs/images/dashboard-${name}.png`)
    await page.screenshot({ path, fullPage })
    // The pictures are in the package, and take less than half of the space with a palette.
    await promisify(execFile)('pngquant', ['--force', '--ext', '.png', '--nofs', '--strip', path])
  }
  await page.goto(await godwit('dashboard'))
  await save('overview', 'Connected clients', true)
  await follow('Devices')
  await save('devices', 'wrong password')
  const id = await godwit('commands', 'send', '--group', 'pumps', '--topic', 'pumps/%u/set', '-m', 'off')
  await follow('Commands')
  await page.locator(`main a[href*="${id}"]`).first().click()
  await save('command', 'pump-1')
  await post('v1/commands', {
    name: 'firmware-2.1',
    to: { group: 'pumps', connected: true },
    topic: 'pumps/%u/update',
    payload: '2.1',
    answerTopic: 'pumps/%u/result',
    anyAnswer: true,
    succeedsIf: 'has(payload.ok)',
    failsIf: 'has(payload.error)',
    answerWithin: '10m',
    stopAfterFailures: 3,
  })
  await follow('Commands')
  await follow('firmware-2.1')
  await page.getByText('35 succeeded').first().waitFor()
  await post('v1/commands/firmware-2.1/pause', {})
  await save('rollout', 'Sending is paused')
  await follow('Clients')
  await follow('archiver')
  await page.getByLabel('Topic', { exact: true }).fill('pumps/pump-20/status')
  await press('Explain')
  await save('client', 'What to change')
  await follow('Topics')
  await press('Topics below pumps')
  await press('Topics below pumps/pump-1')
  await save('topics', 'pressure')
  await follow('telemetry')
  // The preview has a row for each message that this page has seen.
  await sleep(3000)
  await press('Store')
  await save('store', 'Create table and save', true)
}
