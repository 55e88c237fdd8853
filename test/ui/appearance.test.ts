// @run first
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { Cluster } from '../support/cluster.ts'
import { root } from '../support/program.ts'
import { device, keepPublishing, populate, startBroker } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser, wide } from './browser.ts'
import { bySize } from '../support/size.ts'

useBrowser()

const narrow = { width: 390, height: 800 }
/** axe-core is slow, so it sees each theme and each width once. */
const views = [
  ['light', 'wide', true],
  ['light', 'narrow', false],
  ['dark', 'narrow', true],
  ['dark', 'wide', false],
] as const
const hasAllViews = bySize(false, false, true)

/** Waits for the text, checks accessibility and width, and writes a screenshot of each view. */
async function inspect(ui: Dashboard, name: string, text: string | RegExp): Promise<void> {
  const { page } = ui
  await shows(ui.main, text)
  await shows(page.locator('[aria-busy=true]'), /^$/)
  for (const [colorScheme, width, runsAxe] of views) {
    if (!runsAxe && !hasAllViews) continue
    const view = `${name}-${colorScheme}-${width}`
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ wide, narrow }[width])
    await page.screenshot({ path: join(root, 'test/ui/screenshots', `${view}.png`), fullPage: true, caret: 'initial' })
    expect.soft(await page.evaluate('document.documentElement.scrollWidth - innerWidth'), view).toBe(0)
    if (runsAxe) expect.soft(await ui.violations(), view).toEqual([])
  }
}

test('the bundle has less than 70 kB gzipped without mqtt.js, and the licences of its libraries', () => {
  const folder = join(root, 'dist/dashboard')
  const assets = readdirSync(join(folder, 'assets')).filter((name) => !name.startsWith('mqtt'))
  const sizes = ['../index.html', ...assets].map((name) => gzipSync(readFileSync(join(folder, 'assets', name))).length)
  expect(sizes.reduce((a, b) => a + b)).toBeLessThan(70_000)
  expect(readFileSync(join(folder, 'licenses.txt'), 'utf8')).toMatch(/## mqtt .*## preact .*## uplot /s)
})

test('the pages of a single node are accessible, and fit narrow screens', async () => {
  const { url, data } = await startBroker()
  const ui = await Dashboard.open(data)
  await inspect(ui, 'empty', 'There are no clients yet')
  keepPublishing(await populate(url))
  await ui.follow('Clients')
  await inspect(ui, 'clients', 'gateway')
  await ui.follow('archiver')
  await submit(ui.main, 'Explain', { Topic: 'doors/north' })
  await inspect(ui, 'client', 'What to change')
  await ui.follow('Topics')
  await ui.expand('plant', 'line-1')
  await ui.expand('plant/line-1', 'valve')
  await inspect(ui, 'topics', /21.5\} 1 [1-9]/)
  await ui.follow('temperature')
  await inspect(ui, 'topic', 'control-room')
  await ui.follow('Queues and streams')
  await inspect(ui, 'queues', 'billing')
  await ui.follow('history')
  await inspect(ui, 'stream', 'locked')
  await ui.follow('Outputs')
  await inspect(ui, 'outputs', 'archive')
  await ui.follow('archive')
  await inspect(ui, 'output', 'Retries')
  await ui.follow('Diagnostics')
  await submit(ui.main, 'Start trace', { 'Client id, topic filter or address': 'lamp' })
  await shows(ui.main, 'Recording.')
  await device(url, 'lamp', 'plant/line-1/valve')
  await inspect(ui, 'diagnostics', 'SUBSCRIBE')
  await ui.follow('Users and permissions')
  await submit(ui.card('Rule test'), 'Test', { User: 'ann', 'Topic or filter': 'plant/line-1/valve' })
  await inspect(ui, 'access', 'Denied.')
  await ui.follow('Configuration')
  await ui.page.getByLabel('Hide defaults').check()
  await inspect(ui, 'configuration', 'godwit.yaml')
  await ui.follow('Test client')
  await press(ui.main, 'Connect')
  await submit(ui.main, 'Subscribe', { 'Topic filter': 'plant/+/valve' })
  await inspect(ui, 'test-client', 'line-3')
  await ui.follow('Overview')
  await inspect(ui, 'overview', 'Delivered')
  ui.expectedErrors = /status of 401/
  await press(ui.page.getByRole('banner'), 'Log out')
  await inspect(ui, 'login', 'Log in')
})

test('the cluster page is accessible, shows the traffic of links, and drains another node', async () => {
  const cluster = await Cluster.start(['a', 'b'])
  const [a, b] = [cluster.node('a'), cluster.node('b')]
  const ui = await Dashboard.open(a.data)
  await device(b.url, 'control-room', 'plant/#')
  keepPublishing(await device(a.url, 'gateway'))
  await ui.follow('Cluster')
  await inspect(ui, 'cluster', /a → b alive yes [1-9]/)
  await press(rows(ui.card('Nodes')).last(), 'Drain')
  await inspect(ui, 'dialog', 'sessions of node b')
  await press(ui.page.getByRole('dialog'), 'Drain')
  await shows(ui.page.getByRole('status'), 'Node b was drained: 1 session moved.')
  await ui.follow('Clients')
  await shows(rows(ui.main, 'control-room'), /offline .* a 1 /)
})
