import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ConfirmChannel, connect } from 'amqplib'
import { expect, onTestFinished, test } from 'vitest'
import { OperatorGuide } from '../../../support/operator-guide.ts'
import { rabbitmqScript, startRabbitmqWithTools } from './brokers.ts'

const page = 'docs/guides/rabbitmq.md'
const vhost = '/shop'
const patience = { timeout: 60_000 }

/** What an application cannot declare. RabbitMQ computes the hash of the password. */
const administration = {
  vhosts: [{ name: vhost }],
  users: [{ name: 'shop', password: 'PASSWORD', tags: [] }],
  permissions: [{ user: 'shop', vhost, configure: '.*', write: '.*', read: '.*' }],
  policies: [
    {
      vhost,
      name: 'short',
      pattern: '^latest$',
      'apply-to': 'queues',
      priority: 0,
      definition: { 'max-length': 2, 'dead-letter-exchange': 'failed' },
    },
    {
      vhost,
      name: 'rest',
      pattern: '^orders$',
      'apply-to': 'exchanges',
      priority: 0,
      definition: { 'alternate-exchange': 'rest' },
    },
  ],
  parameters: [
    {
      vhost,
      name: 'shorter',
      component: 'operator_policy',
      value: { pattern: '^latest$', 'apply-to': 'queues', priority: 0, definition: { 'max-length': 1 } },
    },
  ],
}

const exchanges = { orders: 'topic', sizes: 'headers', failed: 'fanout', rest: 'fanout' }
const queues = {
  'orders.new': { exchange: 'orders', key: '*.new', gets: ['eu.new', 'us.new'] },
  'größe 2@eu': { exchange: 'sizes', key: '', gets: ['eu.paid'] },
  latest: { exchange: 'amq.direct', key: 'price', gets: ['third'] },
  failed: { exchange: 'failed', key: '', gets: ['first', 'second'] },
  rest: { exchange: 'rest', key: '', gets: ['us.paid'] },
}

async function channelTo(port: number): Promise<ConfirmChannel> {
  const connection = await connect(`amqp://shop:PASSWORD@127.0.0.1:${port}/%2Fshop`)
  onTestFinished(() => connection.close())
  return connection.createConfirmChannel()
}

async function declare(channel: ConfirmChannel): Promise<void> {
  for (const [name, type] of Object.entries(exchanges)) await channel.assertExchange(name, type)
  await channel.bindExchange('sizes', 'orders', 'eu.#')
  for (const [name, { exchange, key }] of Object.entries(queues)) {
    await channel.assertQueue(name, {
      messageTtl: 600_000,
      arguments: name === 'orders.new' ? { 'x-queue-type': 'quorum' } : {},
    })
    await channel.bindQueue(name, exchange, key, exchange === 'sizes' ? { 'x-match': 'all', size: 2 } : {})
  }
}

async function expectMessages(channel: ConfirmChannel, queue: string, expected: readonly string[]): Promise<void> {
  const bodies: string[] = []
  const take = async (): Promise<string[]> => {
    for (let one; (one = await channel.get(queue)); channel.ack(one)) bodies.push(String(one.content))
    return bodies
  }
  await expect.poll(take, { ...patience, message: queue }).toEqual(expected)
}

async function expectRouting(channel: ConfirmChannel): Promise<void> {
  for (const [size, key] of ['eu.new', 'us.new', 'eu.paid', 'us.paid'].entries())
    channel.publish('orders', key, Buffer.from(key), { headers: { size } })
  for (const text of ['first', 'second', 'third']) channel.publish('amq.direct', 'price', Buffer.from(text))
  await channel.waitForConfirms()
  for (const [name, { gets }] of Object.entries(queues)) await expectMessages(channel, name, gets)
}

// This is one test, because RabbitMQ is slow to start.
test.runIf(existsSync(rabbitmqScript))(
  'the guide imports a real export, both brokers route alike, and the shovel moves the messages',
  { timeout: 400_000 },
  async () => {
    const { port, tools } = await startRabbitmqWithTools()
    const guide = new OperatorGuide()
    const follow = (from: string, to?: string): Promise<void> =>
      guide.follow(page, (text) =>
        text
          .slice(text.indexOf(from), to === undefined ? undefined : text.indexOf(to))
          .replace(/0\.0\.0\.0|godwit\.example\.com/g, '127.0.0.1')
          .replace(/^rabbitmq/gm, `${tools} $&`),
      )
    writeFileSync(join(guide.folder, 'start.json'), JSON.stringify(administration))
    await guide.type(`${tools} rabbitmqctl import_definitions start.json`)
    const rabbitmq = await channelTo(port)
    await declare(rabbitmq)
    await expectRouting(rabbitmq)

    await follow('## Export', '## Move the messages')
    const config = readFileSync(join(guide.folder, 'godwit.yaml'), 'utf8')
    const godwit = await channelTo(Number(/amqp:\/\/[\d.]+:(\d+)/.exec(config)![1]))
    await expectRouting(godwit)
    await declare(godwit)
    await expectRouting(godwit)
    await guide.type('godwit defs diff definitions.json')

    const waiting = Array.from({ length: 50 }, (_, at) => `order ${at}`)
    for (const text of waiting) rabbitmq.publish('orders', 'us.new', Buffer.from(text))
    await rabbitmq.waitForConfirms()
    await follow('## Move the messages', '## Switch')
    rabbitmq.publish('orders', 'us.new', Buffer.from('late'))
    await expectMessages(godwit, 'orders.new', [...waiting, 'late'])
    await follow('## Switch')
    expect(await rabbitmq.get('orders.new')).toBe(false)
  },
)
