// @run full
import { createServer, request } from 'node:http'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { freePort, godwit, root } from '../../support/program.ts'
import { startPostgres } from '../postgres/server.ts'
import { device } from './broker.ts'
import { Dashboard, newPage, press, rows, shows, submit, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'
import { startSite } from './site.ts'

useBrowser()

const full = { tags: ['full'] }

test('the cluster page shows the replication to PostgreSQL, its outage, and a rebuild', full, async () => {
  const postgres = await startPostgres()
  const { ui, url, program } = await startSite({ replica: { url: postgres.url, timeoutSeconds: 30 } })
  const replication = ui.card('Replication')
  const copies = (): number => program.err.text.split('the replica is current').length - 1
  const lamp = await device(url, 'lamp')
  await lamp.publishAsync('lamp/state', 'on', { qos: 1, retain: true })
  await ui.follow('Cluster')
  await ui.inspect('replication', /replicating .* [1-9]\d* 0 B Rebuild/)
  const before = copies()
  await ui.act(replication, 'Rebuild', 'started copying its data to the replica.')
  await expect.poll(copies).toBe(before + 1)
  await shows(replication, 'replicating')

  await postgres.stop()
  const published = lamp.publishAsync('lamp/state', 'off', { qos: 1, retain: true })
  await shows(replication, /ECONNREFUSED .* [1-9]\d* B Rebuild/)
  await postgres.start()
  await published
  await shows(replication, /replicating .* 0 B Rebuild/)
})

test('a person whom a reverse proxy has authenticated gets the scope of their groups', full, async () => {
  const port = await freePort()
  const publicUrl = `http://127.0.0.1:${port}/`
  const proxy = { addresses: ['127.0.0.1'], userHeader: 'X-Forwarded-User', groupsHeader: 'X-Forwarded-Groups' }
  const site = await startSite({ admin: { groups: { staff: 'operate' }, proxy } })
  const { page, main } = site.ui
  let groups = 'staff'
  const server = createServer((incoming, response) => {
    const headers = { ...incoming.headers, 'x-forwarded-user': 'zoe', 'x-forwarded-groups': groups }
    const forwarded = request(site.admin + incoming.url, { method: incoming.method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
    )
    incoming.pipe(forwarded).on('error', () => response.destroy())
  })
  await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve))
  onTestFinished(() => server.close().closeAllConnections())
  site.ui.expectedErrors = new RegExp(publicUrl)
  const lamp = await device(site.url, 'lamp')

  await page.goto(publicUrl)
  await shows(page.getByRole('banner'), /zoe · operate/)
  expect(await page.getByRole('button', { name: 'Log out' }).count()).toBe(0)
  await shows(main, 'Connected clients 1 ')
  await site.ui.follow('Clients')
  await site.ui.act(main, 'Disconnect', 'lamp was disconnected.')
  await expect.poll(() => lamp.connected).toBe(false)
  groups = 'visitors'
  await page.reload()
  await shows(main.getByRole('alert'), 'not in any group in admin.groups')
})

test('a link expires after 10 minutes, and a login after 12 hours', full, async () => {
  const clock = pathToFileURL(join(root, 'test/support/shifted-clock.mjs')).href
  const env = { NODE_OPTIONS: `--import=${clock}`, SHIFTS: `601,${12 * 3600 + 1}` }
  const { ui, data, program } = await startSite({}, { env })
  const { page, main } = ui
  const shift = async (seconds: number): Promise<void> => {
    program.signal('SIGUSR2')
    await program.err.until(`the clock is off by ${seconds} s`)
  }
  const link = (await godwit(['dashboard', '--data', data]).ended()).out.trim()
  await shift(601)
  const other = await newPage()
  await other.goto(link)
  await shows(other.getByRole('alert'), 'this link was already used or has expired')

  await ui.follow('Clients')
  await shows(main, 'No sessions yet.')
  ui.expectedErrors = /status of 401/
  await shift(12 * 3600 + 1)
  await shows(page.getByRole('heading', { level: 2 }), /^Log in$/)
})

test("a rollout and an output are paused on one node's dashboard, and resumed on another's", full, async () => {
  const { ui, cluster, urls, login } = await startFleet(
    `outputs: { copy: { filter: 'doors/#', to: topic, topic: "'copy/' + topic", node: c } }`,
  )
  const other = await Dashboard.open(cluster.node('b').data)
  const reader = await device(urls.c, 'reader', 'copy/#', login)
  await ui.follow('Outputs', 'copy')
  await ui.act(ui.main, 'Pause', 'copy was paused.')
  await reader.publishAsync('doors/north', 'open', { qos: 1 })
  await other.follow('Outputs', 'copy')
  await shows(other.card('Summary'), /State paused .* Lag 1 message/)
  expect(reader.payloads).toEqual([])
  await other.act(other.main, 'Resume', 'copy was resumed.')
  await expect.poll(() => reader.payloads).toEqual(['open'])

  const ids = ['pump-1', 'pump-2']
  const pumps = await Promise.all(ids.map((id) => device(urls.c, id, `pumps/${id}/update`, login)))
  const reached = () => pumps.filter(({ payloads }) => payloads.length > 0)
  const command = { name: 'update', to: { id: 'pump-*' }, topic: 'pumps/%d/update', payload: '2.1' }
  const stages = { answerTopic: 'pumps/%d/result', anyAnswer: true, stopAfterFailures: 1 }
  await cluster.node('c').ask(api.commands.send.path, 'POST', { ...command, ...stages })
  await expect.poll(reached).toHaveLength(1)
  await ui.follow('Commands', 'update')
  await ui.act(ui.main, 'Pause', 'The command was paused.')
  const [first] = reached()
  await first!.publishAsync(`pumps/${first!.options.clientId}/result`, 'done', { qos: 1 })
  await other.follow('Commands', 'update')
  await shows(other.card('Command'), /State paused .*1 succeeded/)
  expect(reached()).toHaveLength(1)
  await other.act(other.main, 'Resume', 'The command was resumed.')
  await expect.poll(reached).toHaveLength(2)
})

test('sensors with the same name behind the gateways of two tenants stay apart', full, async () => {
  const { ui, dialog, url, call } = await startSite({
    auth: { stored: true },
    tenants: { north: {}, south: {} },
    permissions: [{ effect: 'allow', who: 'everybody', actions: ['write', 'read'], topics: ['#'] }],
    devices: {
      topics: [{ topic: 'zigbee/%d' }],
      attributes: { battery: { filter: 'zigbee/+', value: 'payload.battery' } },
    },
  })
  const startHub = async (tenant: string, battery: number) => {
    await call(api.access.addUser, { name: `hub-${tenant}`, password: 'pw', tenant })
    const hub = await device(url, 'hub', 'zigbee/+/set', { username: `hub-${tenant}`, password: 'pw' })
    await hub.publishAsync('zigbee/door', JSON.stringify({ battery }), { qos: 1, retain: true })
    return hub
  }
  const [north, south] = [await startHub('north', 11), await startHub('south', 88)]
  await ui.follow('Retained messages')
  await submit(ui.main, 'Search', { Tenant: 'south' })
  await shows(rows(ui.main), /^zigbee\/door \{"battery":88\} [^{]*$/)

  await ui.follow('Devices')
  await ui.inspect('tenant-devices', /door .*\(north\) 11 door .*\(south\) 88/)
  await rows(ui.card('List'), '(south)').getByRole('link', { name: 'door' }).click()
  await shows(ui.card('Attributes'), 'battery 88')
  await press(ui.main, 'Send command')
  await submit(dialog, 'Preview', { Topic: 'zigbee/%d/set', Payload: 'lock' })
  await shows(dialog, 'goes to 1 device')
  await press(dialog, 'Send')
  await expect.poll(() => south.payloads).toEqual(['lock'])
  await north.publishAsync('zigbee/door/set', 'own', { qos: 1 })
  await expect.poll(() => north.payloads).toEqual(['own'])
})
