import { join } from 'node:path'
import { connect } from 'amqplib'
import { expect, onTestFinished, test } from 'vitest'
import { freePort, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, useBrowser } from './browser.ts'

useBrowser()

test('tenants, exchanges and the cluster are hidden while unused, but direct links work', async () => {
  const data = join(temporary(), 'data')
  const amqp = `amqp://127.0.0.1:${await freePort()}`
  const { port } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', amqp, '--data', data])
  await device(`mqtt://127.0.0.1:${port}`, 'panel', 'plant/#')
  const ui = await Dashboard.open(data)
  const { page, main } = ui
  const menu = page.getByRole('navigation', { name: 'Pages' })
  const tenant = main.getByLabel('Tenant', { exact: true })
  const open = (hash: string) => page.goto(new URL(hash, page.url()).href)

  const checked = page.waitForResponse(/by=tenant/)
  await ui.follow('Subscriptions')
  await (await checked).finished()
  await shows(rows(main), 'panel')
  expect(await main.innerText()).not.toMatch(/Tenant|Node/i)
  expect(await menu.innerText()).not.toMatch(/Exchanges|Cluster/)
  await ui.follow('Queues and streams')
  await press(main, 'Create queue')
  await shows(page.locator('dialog'), 'Topic filter')
  expect(await page.getByLabel('Node', { exact: true }).count()).toBe(0)
  await press(page.locator('dialog'), 'Cancel')

  await open('#/cluster')
  await shows(main, 'There are no other nodes.')
  await shows(menu.locator('[aria-current]'), 'Cluster')
  await open('#/exchanges')
  await shows(rows(main), 'amq.topic')
  await open('#/retained?tenant=shop')
  await shows(page.locator('h1'), 'Retained messages')
  expect(await tenant.inputValue()).toBe('shop')

  const connection = await connect(`${amqp}/shop`)
  onTestFinished(() => connection.close())
  await (await connection.createChannel()).assertExchange('orders', 'topic')
  await ui.follow('Subscriptions')
  await page.reload()
  await shows(menu, 'Exchanges')
  await tenant.waitFor()
  expect(await menu.innerText()).not.toMatch('Cluster')
})
