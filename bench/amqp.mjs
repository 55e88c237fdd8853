// Compares godwit with RabbitMQ 4.2: confirmed persistent messages of 1 kB through 1 queue and through 100, with consumers that
// acknowledge each message. The broker has one core, and the generator amqpload.c has another. Each round starts a new broker and
// warms it up; the time ends when the last message has arrived. The figures are medians of the rounds.
// Usage: node bench/amqp.mjs [--rounds 3] [--seconds 10] [--warm-up 3] [--queues 1,100] [--brokers godwit,classic,quorum] [--window N]
// `classic` and `quorum` are RabbitMQ with that type of queue. Needs a C compiler, and RabbitMQ from scripts/install-peers.sh.
import { startRabbitmq } from './queues/brokers.mjs'
import { compare, startGodwit } from './queues/comparison.mjs'

const brokers = new Map([
  ['godwit', { title: 'godwit', type: 'classic', start: (folder) => startGodwit('amqp', folder) }],
  ['classic', { title: 'RabbitMQ, classic', type: 'classic', start: rabbitmq }],
  ['quorum', { title: 'RabbitMQ, quorum', type: 'quorum', start: rabbitmq }],
])

async function rabbitmq(folder) {
  const server = await startRabbitmq(folder, { hasStreams: false })
  return { ...server, port: server.queue.port }
}

await compare('amqpload.c', brokers)
