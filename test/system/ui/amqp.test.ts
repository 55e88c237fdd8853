import { join } from 'node:path'
import { connect } from 'amqplib'
import { onTestFinished, test } from 'vitest'
import { freePort, startGodwit, temporary } from '../../support/program.ts'
import { Dashboard, shows, useBrowser } from './browser.ts'

useBrowser()

test('a declared queue shows its name, flags, bindings and consumers, and keeps them in a change', async () => {
  const data = join(temporary(), 'data')
  const url = `amqp://127.0.0.1:${await freePort()}`
  await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', url, '--data', data])
  const connection = await connect(url, { clientProperties: { connection_name: 'billing' } })
  onTestFinished(() => connection.close())
  const channel = await connection.createChannel()
  const name = '<b>jobs</b>@host'
  await channel.assertQueue(name, { messageTtl: 600_000, arguments: { 'x-queue-type': 'quorum' } })
  await channel.bindQueue(name, 'amq.topic', '<i>plant</i>.#')
  await channel.consume(name, () => {})

  const ui = await Dashboard.open(data)
  await ui.follow('Queues and streams')
  await shows(ui.card('Queues'), '1 binding')
  await shows(ui.card('Queues'), 'one copy, no replica')
  await ui.follow(name)
  await shows(ui.page.locator('h1'), name)
  await ui.act(ui.main, 'Settings', `The settings of ${name} were saved`, { 'Max messages': '5' }, 'Save')
  await ui.inspect('amqp-queue', `${name} (quorum, one copy, durable)`)
  await shows(ui.card('Summary'), '"x-message-ttl":600000')
  await shows(ui.card('Bindings'), 'amq.topic <i>plant</i>.#')
  await shows(ui.card('Consumers'), 'billing')
})

test('an exchange shows its bindings, and the queues that a routing key reaches', async () => {
  const data = join(temporary(), 'data')
  const url = `amqp://127.0.0.1:${await freePort()}`
  await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', url, '--data', data])
  const connection = await connect(`${url}/shop`)
  onTestFinished(() => connection.close())
  const channel = await connection.createChannel()
  await channel.assertExchange('orders', 'topic')
  await channel.assertQueue('<b>new</b>')
  await channel.bindQueue('<b>new</b>', 'orders', '*.new')

  const ui = await Dashboard.open(data)
  await ui.follow('Exchanges')
  await ui.inspect('exchanges', 'orders')
  await ui.follow('orders')
  const preview = ui.card('Which queues does a message reach?')
  for (const [key, result] of Object.entries({ 'eu.old': 'No queue or stream', 'eu.new': '<b>new</b>' })) {
    await preview.getByLabel('Routing key').fill(key)
    await preview.getByRole('button', { name: 'Show queues' }).click()
    await shows(preview, result)
  }
  await ui.inspect('exchange', '*.new')
  await preview.getByRole('link').click()
  await shows(ui.card('Summary'), 'classic')
})
