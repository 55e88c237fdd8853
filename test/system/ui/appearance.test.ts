// @run first
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { Cluster } from '../../support/cluster.ts'
import { root } from '../../support/program.ts'
import { device, keepPublishing, populate, startBroker } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const loadedOnDemand =
  /^(mqtt|csv-import|csv-export|access|cluster|command|configuration|dead-letters|delayed|desired|diagnostics|exchanges|output-form|outputs|test-client|tokens)\b/

test('the bundle has less than 90 kB gzipped without the parts that are loaded on demand, and the licences of its libraries', () => {
  const folder = join(root, 'dist/dashboard')
  const assets = readdirSync(join(folder, 'assets')).filter((name) => !loadedOnDemand.test(name))
  const sizes = ['../index.html', ...assets].map((name) => gzipSync(readFileSync(join(folder, 'assets', name))).length)
  expect(sizes.reduce((a, b) => a + b)).toBeLessThan(90_000)
  expect(readFileSync(join(folder, 'licenses.txt'), 'utf8')).toMatch(/## mqtt .*## preact .*## uplot /s)
})

test('the first page loads none of those parts, and a part that is missing asks for a reload', async () => {
  const ui = await Dashboard.open((await startBroker()).data)
  const { page, main } = ui
  const urls = await page.evaluate<string[]>(`performance.getEntriesByType('resource').map(({ name }) => name)`)
  const assets = urls.flatMap((url) => url.split('/assets/').slice(1))
  expect(assets).not.toEqual([])
  expect(assets.filter((name) => loadedOnDemand.test(name))).toEqual([])

  ui.expectedErrors = /status of 404/
  await page.route('**/assets/configuration-*', (route) => route.fulfill({ status: 404 }), { times: 1 })
  await ui.follow('Configuration')
  await shows(main.getByRole('alert'), 'Reload the page.')
  await page.reload()
  await shows(main, 'listeners')
})

test('the pages of a single node are accessible, and fit narrow screens', async () => {
  const { url, data } = await startBroker()
  const ui = await Dashboard.open(data)
  await ui.inspect('empty', 'There are no clients yet')
  keepPublishing(await populate(url))
  await ui.follow('Clients')
  await ui.inspect('clients', 'gateway')
  await ui.follow('archiver')
  await submit(ui.main, 'Explain', { Topic: 'doors/north' })
  await ui.inspect('client', 'What to change')
  await ui.follow('Topics')
  await ui.expand('plant', 'line-1')
  await ui.expand('plant/line-1', 'valve')
  await ui.inspect('topics', /21.5\} [\d:]+ 1 [1-9]/)
  await ui.follow('temperature')
  await ui.inspect('topic', 'control-room')
  await ui.follow('Queues and streams')
  await ui.inspect('queues', /jobs .*0 letters/)
  await ui.follow('history')
  await ui.inspect('stream', 'locked')
  await ui.follow('Outputs')
  await ui.inspect('outputs', 'archive')
  await ui.follow('archive')
  await ui.inspect('output', 'Retries')
  await ui.follow('Diagnostics')
  await submit(ui.main, 'Start trace', { 'Client ID, topic filter or address': 'lamp' })
  await shows(ui.main, 'Recording.')
  await device(url, 'lamp', 'plant/line-1/valve')
  await ui.inspect('diagnostics', 'SUBSCRIBE')
  await ui.follow('Users and permissions')
  await submit(ui.card('Test ACL rules'), 'Test', { User: 'ann', 'Topic or filter': 'plant/line-1/valve' })
  await ui.inspect('access', 'Denied.')
  await ui.follow('Configuration')
  await ui.page.getByLabel('Hide defaults').check()
  await ui.inspect('configuration', 'godwit.yaml')
  await ui.follow('Test client')
  await press(ui.main, 'Connect')
  await submit(ui.main, 'Subscribe', { 'Topic filter': 'plant/+/valve' })
  await ui.inspect('test-client', 'line-3')
  await ui.follow('Overview')
  await ui.inspect('overview', 'Delivered')
  ui.expectedErrors = /status of 401/
  await press(ui.page.getByRole('banner'), 'Log out')
  await ui.inspect('login', 'Log in')
})

test(
  'the cluster page is accessible, shows the traffic of links, and drains another node',
  { tags: ['full'] },
  async () => {
    const cluster = await Cluster.start(['a', 'b'])
    const [a, b] = [cluster.node('a'), cluster.node('b')]
    const ui = await Dashboard.open(a.data)
    await device(b.url, 'control-room', 'plant/#')
    keepPublishing(await device(a.url, 'gateway'))
    await ui.follow('Cluster')
    await ui.inspect('cluster', /a → b alive yes [1-9]/)
    await press(rows(ui.card('Nodes')).last(), 'Drain')
    await ui.inspect('dialog', 'sessions of node b')
    await press(ui.page.getByRole('dialog'), 'Drain')
    await shows(ui.page.getByRole('status'), 'Node b was drained: 1 session moved.')
    await ui.follow('Clients')
    await shows(rows(ui.main, 'control-room'), /offline .* a 1 /)
  },
)
