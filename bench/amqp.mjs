// Compares godwit with RabbitMQ 4.2: confirmed persistent messages of 1 kB through 1 queue and through 100, with consumers that
// acknowledge each message. The broker has one core, and the generator amqpload.c has another. Each round starts a new broker and
// warms it up; the time ends when the last message has arrived. The figures are medians of the rounds.
// Usage: node bench/amqp.mjs [--rounds 3] [--seconds 10] [--warm-up 3] [--queues 1,100] [--brokers godwit,classic,quorum] [--window N]
// `classic` and `quorum` are RabbitMQ with that type of queue. Needs a C compiler, and RabbitMQ from scripts/install-peers.sh.
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { freePorts, memoryOf, processorNs, removeFolder, runToEnd, startServer, temporaryFolder } from './processes.mjs'
import { startRabbitmq } from './queues/brokers.mjs'

const here = (name) => fileURLToPath(new URL(name, import.meta.url))
const rabbitmqPrefix = here('../.peers/rabbitmq')
const generator = path.join(temporaryFolder(), 'amqpload')

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '10' },
    'warm-up': { type: 'string', default: '3' },
    queues: { type: 'string', default: '1,100' },
    brokers: { type: 'string', default: 'godwit,classic,quorum' },
    window: { type: 'string' },
  },
})

const brokers = new Map([
  ['godwit', { title: 'godwit', type: 'classic', start: godwit }],
  ['classic', { title: 'RabbitMQ, classic', type: 'classic', start: rabbitmq }],
  ['quorum', { title: 'RabbitMQ, quorum', type: 'quorum', start: rabbitmq }],
])

/** The number of unconfirmed messages of each producer, and the prefetch of each consumer. */
const windowOf = (queues) => options.window ?? Math.max(100, Math.round(1000 / queues))

async function godwit(folder) {
  const [port] = await freePorts(1)
  const command = [process.execPath, here('../dist/main.js'), 'start', '--listen', `amqp://127.0.0.1:${port}`]
  command.push('--data', 'data', '--admin', 'off', '--log-level', 'warn')
  return { ...(await startServer(0, command, port, folder)), port }
}

async function rabbitmq(folder) {
  const script = path.join(rabbitmqPrefix, 'lib/rabbitmq/sbin/rabbitmq-server')
  if (!existsSync(script)) throw new Error('RabbitMQ is missing: run scripts/install-peers.sh with micromamba on PATH')
  const environment = {
    PATH: `${rabbitmqPrefix}/bin:${process.env.PATH}`,
    // On one core, more schedulers and their busy waiting would only take time from each other.
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+S 1:1 +SDcpu 1:1 +sbwt none +sbwtdcpu none +sbwtdio none',
  }
  const server = await startRabbitmq(folder, { script, environment, hasStreams: false })
  return { ...server, port: server.queue.port }
}

async function load(port, queues, type, seconds) {
  const command = [generator, port, queues, type, windowOf(queues), seconds].map(String)
  const { code, stdout, stderr } = await runToEnd(1, command, Number(seconds) + 300)
  if (code !== 0) throw new Error(`amqpload has ended with ${code}: ${stderr}`)
  return JSON.parse(stdout)
}

async function round({ start, type }, queues) {
  const folder = temporaryFolder()
  const { pid, port, stop } = await start(folder)
  try {
    await load(port, queues, type, options['warm-up'])
    const fromNs = processorNs(pid)
    const figures = await load(port, queues, type, options.seconds)
    const brokerUs = (processorNs(pid) - fromNs) / figures.messages / 1000
    return { ...figures, brokerUs, peakMib: memoryOf(pid).peakBytes / 2 ** 20 }
  } finally {
    await stop()
    removeFolder(folder)
  }
}

function summary(rounds) {
  const sorted = (field) => rounds.map((one) => one[field]).sort((a, b) => a - b)
  const median = (field) => sorted(field)[rounds.length >> 1]
  return {
    'messages/s': median('perSecond'),
    range: `${sorted('perSecond')[0]} to ${sorted('perSecond').at(-1)}`,
    'confirm p99 ms': median('confirmP99Ms'),
    'delivery p99 ms': median('deliveryP99Ms'),
    'peak RSS MiB': Math.round(median('peakMib')),
    'broker CPU µs': Number(median('brokerUs').toFixed(1)),
    'generator CPU %': Math.round(median('generatorShare') * 100),
  }
}

const selected = options.brokers.split(',').map((name) => {
  if (!brokers.has(name))
    throw new Error(`--brokers must list some of ${[...brokers.keys()].join(', ')}, not "${name}"`)
  return brokers.get(name)
})
execFileSync('cc', ['-O2', '-o', generator, here('amqpload.c')])
for (const queues of options.queues.split(',').map(Number)) {
  const results = new Map(selected.map((broker) => [broker, []]))
  // The brokers take turns, so that a change of the machine's speed affects all of them.
  for (let count = 0; count < Number(options.rounds); count++)
    for (const [broker, rounds] of results) rounds.push(await round(broker, queues))
  console.log(`Queues: ${queues}. Publish window and prefetch of each: ${windowOf(queues)}.`)
  console.table(Object.fromEntries([...results].map(([{ title }, rounds]) => [title, summary(rounds)])))
}
