// @run alone first
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { connect as connectAmqp } from 'amqplib'
import { connect, type IClientOptions } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster } from '../support/cluster.ts'
import { Kafka, logLevel } from '../support/kafkajs.ts'
import { freePort, godwit, startGodwit, temporary, Transcript } from '../support/program.ts'

// The system tests of `npm test`: one message through the built program for each protocol, for a restart and for a cluster.

async function device(url: string, options: IClientOptions = {}) {
  const client = connect(url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
  onTestFinished(() => void client.end(true))
  const received = new Transcript()
  client.on('message', (topic, payload) => received.add(`${topic} ${payload.toString()}\n`))
  await new Promise((resolve, reject) => client.once('connect', resolve).once('error', reject))
  return { client, received }
}

/** Starts a node with a listener for MQTT and one for the scheme. */
async function nodeWith(scheme: string) {
  const [port, data] = [await freePort(), join(temporary(), 'data')]
  const url = `${scheme}://127.0.0.1:${port}`
  const { urls } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', url, '--data', data])
  const { client } = await device(urls[0]!)
  return { url, port, data, publish: () => client.publishAsync('readings/lamp', '21.5', { qos: 1 }) }
}

test('an MQTT 3.1.1 client gets the message of a device over WebSocket', async () => {
  const { url, publish } = await nodeWith('ws')
  const { client, received } = await device(url, { protocolVersion: 4 })
  await client.subscribeAsync('readings/+', { qos: 1 })
  await publish()
  expect(await received.until('\n')).toBe('readings/lamp 21.5\n')
})

test('DEBUG=* does not print the password of a client', async () => {
  const { program, urls } = await startGodwit(undefined, { env: { DEBUG: '*' } })
  await device(urls[0]!, { username: 'u', password: 'secret' })
  await program.kill()
  expect(program.err.text).not.toMatch(/secret|73 65 63 72 65 74/)
})

test('DEBUG=* does not print the password of godwit pub', async () => {
  const { port } = await startGodwit()
  const args = ['pub', '-p', String(port), '-t', 'a', '-m', 'x', '-u', 'u', '-P', 'secret']
  const program = godwit(args, { env: { DEBUG: '*' } })
  await program.code
  expect(program.err.text).not.toMatch(/secret|73 65 63 72 65 74/)
})

test('an AMQP client gets the message of a device', async () => {
  const { url, publish } = await nodeWith('amqp')
  const connection = await connectAmqp(url)
  onTestFinished(() => connection.close())
  const channel = await connection.createChannel()
  await channel.assertQueue('jobs')
  await channel.bindQueue('jobs', 'amq.topic', 'readings.*')
  const received = new Transcript()
  await channel.consume('jobs', (job) => received.add(`${job!.fields.routingKey} ${job!.content.toString()}\n`))
  await publish()
  expect(await received.until('\n')).toBe('readings.lamp 21.5\n')
})

test('a STOMP client gets the message of a device', async () => {
  const { port, publish } = await nodeWith('stomp')
  const socket = createConnection(port, '127.0.0.1').setEncoding('utf8')
  onTestFinished(() => void socket.destroy())
  const received = new Transcript()
  socket.on('data', (text: string) => received.add(text))
  await once(socket, 'connect')
  socket.write('CONNECT\naccept-version:1.2\nhost:/\n\n\0')
  await received.until('CONNECTED')
  socket.write('SUBSCRIBE\nid:1\ndestination:/topic/readings.*\nreceipt:subscribed\n\n\0')
  await received.until('receipt-id:subscribed')
  await publish()
  expect(await received.until('\n\n21.5\0')).toContain('\ndestination:/topic/readings.lamp\n')
})

test('a Kafka client gets the message of a device', async () => {
  const { port, data, publish } = await nodeWith('kafka')
  const added = await godwit(['streams', 'add', 'readings', '--filter', 'readings/#', '--data', data]).ended()
  expect(added.code, added.err).toBe(0)
  await publish()
  const kafka = new Kafka({ brokers: [`127.0.0.1:${port}`], logLevel: logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'readers', maxWaitTimeInMs: 100 })
  onTestFinished(() => consumer.disconnect())
  await consumer.subscribe({ topic: 'readings', fromBeginning: true })
  const received = new Transcript()
  await consumer.run({ eachMessage: ({ message }) => Promise.resolve(received.add(`${String(message.value)}\n`)) })
  expect(await received.until('\n')).toBe('21.5\n')
})

test('a session and its acknowledged message survive a kill', async () => {
  const flags = ['--listen', 'tcp://127.0.0.1:0', '--data', join(temporary(), 'data')]
  const session = { clientId: 'away', clean: false, protocolVersion: 4 } as const
  const first = await startGodwit(flags)
  const away = await device(first.urls[0]!, session)
  await away.client.subscribeAsync('readings/+', { qos: 1 })
  await away.client.endAsync()
  const { client } = await device(first.urls[0]!)
  await client.publishAsync('readings/lamp', '21.5', { qos: 1 })
  await client.endAsync()
  await first.program.kill()

  const second = await startGodwit(flags)
  const back = await device(second.urls[0]!, session)
  expect(await back.received.until('\n')).toBe('readings/lamp 21.5\n')
})

test('a cluster of three nodes forwards a message', async () => {
  const cluster = await Cluster.start(['a', 'b', 'c'])
  const subscribers = await Promise.all(['b', 'c'].map((name) => device(cluster.node(name).url)))
  for (const { client } of subscribers) await client.subscribeAsync('readings/+', { qos: 1 })
  await cluster.untilConsistent()
  const { client } = await device(cluster.node('a').url)
  await client.publishAsync('readings/lamp', '21.5', { qos: 1 })
  for (const { received } of subscribers) expect(await received.until('\n')).toBe('readings/lamp 21.5\n')
})
