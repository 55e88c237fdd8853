// Compares kcat with pipelined MQTT on a stream, with records of 100 bytes and the broker on one core. Both wait for the sync.
// With `volume`, it instead writes 1 GB to a topic that a client has created with the defaults, restarts the broker, and compares
// every record that it reads back.
// With `transactions`, it compares a producer that commits each 100 ms with an idempotent one.
// With `against`, it compares the CPU time of the loads without transactions with that of another build. Both brokers get each load at
// the same time on the same core, so a slow moment of the machine affects both.
// Usage: node bench/kafka.mjs [ROUNDS | volume | transactions [ROUNDS] | against OTHER/dist/main.js [ROUNDS]].
// Needs kcat, and python3-confluent-kafka for `transactions`.
import { randomBytes } from 'node:crypto'
import { appendFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { Kafka } from 'kafkajs'
import {
  freePorts,
  memoryOf,
  processorNs,
  removeFolder,
  runToEnd,
  startServer,
  temporaryFolder,
} from './support/processes.mjs'
import { median } from './support/report.mjs'
import { sized } from './support/size.mjs'

const messages = sized(1_000_000, 2000)
const payloadBytes = 100
const here = (name) => fileURLToPath(new URL(name, import.meta.url))
const lines = path.join(temporaryFolder(), 'lines')

async function run(command) {
  const { code, stdout, stderr } = await runToEnd(1, command, 600, { PAYLOAD_BYTES: payloadBytes })
  if (code !== 0) throw new Error(`${command[0]} has failed: ${stderr || stdout}`)
  return stdout
}

async function startBroker(folder, main = here('../dist/main.js')) {
  const [port, kafkaPort] = await freePorts(2)
  const listeners = [{ url: `kafka://127.0.0.1:${kafkaPort}` }, { url: `tcp://127.0.0.1:${port}` }]
  writeFileSync(
    path.join(folder, 'godwit.yaml'),
    JSON.stringify({ listeners, streams: { log: { filter: 'log' }, records: {}, spread: { partitions: 6 } } }),
  )
  const start = [process.execPath, main, 'start', '--config', 'godwit.yaml', '--admin', 'off', '--log-level', 'warn']
  return { ...(await startServer(0, start, port, folder)), port, kafkaPort }
}

async function withBroker(use, main) {
  const folder = temporaryFolder()
  const broker = await startBroker(folder, main)
  const result = await use(broker)
  await broker.stop()
  removeFolder(folder)
  return result
}

/** The loads without transactions, in the order in which they must run. */
function loadsOf({ pid, port, kafkaPort }) {
  const job = { protocol: 'mqtt', kind: 'stream', name: 'log', window: 1000, prefetch: 1000, port, pid, messages }
  const mqtt = async (roles) =>
    JSON.parse(await run([process.execPath, here('queues/load.mjs'), JSON.stringify({ ...job, ...roles })]))
  const kcat = async (options, expected) => {
    const [fromMs, fromNs] = [performance.now(), processorNs(pid)]
    const output = await run(['kcat', '-q', '-b', `127.0.0.1:${kafkaPort}`, ...options])
    if (output.length !== expected) throw new Error(`kcat has got ${output.length} of ${expected} records`)
    return {
      perSecond: (messages / (performance.now() - fromMs)) * 1000,
      brokerNs: (processorNs(pid) - fromNs) / messages,
    }
  }
  // With its default, librdkafka pauses for a second whenever 100,000 records wait in its own queue.
  const unpaused = ['-X', `queued.min.messages=${messages}`, '-X', 'queued.max.messages.kbytes=1000000']
  const fetch = (topic) =>
    kcat(['-C', '-t', topic, '-p', '0', '-o', '0', '-c', `${messages}`, '-f', '.', ...unpaused], messages)
  return {
    'MQTT publish': () => mqtt({ producers: 1 }),
    'Kafka produce': () => kcat(['-P', '-t', 'records', '-X', 'enable.idempotence=true', '-l', lines], 0),
    'MQTT replay, QoS 1': () => mqtt({ consumers: 1 }),
    'Kafka fetch of records': () => fetch('records'),
    'Kafka fetch of MQTT messages': () => fetch('log'),
  }
}

/** Runs each load on all brokers at once. @returns for each load, the figures of each broker */
async function runLoads(...brokers) {
  const loads = brokers.map(loadsOf)
  const figures = {}
  for (const name of Object.keys(loads[0])) figures[name] = await Promise.all(loads.map((one) => one[name]()))
  return figures
}

async function repeat(rounds, round) {
  const results = []
  while (results.length < Number(rounds)) results.push(await round())
  return results
}

function writeLines() {
  writeFileSync(lines, `${'x'.repeat(payloadBytes)}\n`.repeat(messages))
}

function ratioText(ratios) {
  const [middle, least, most] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((one) => one.toFixed(2))
  return `${middle} (${least} to ${most})`
}

async function compareRates(rounds = 5) {
  writeLines()
  const results = await repeat(rounds, () => withBroker(runLoads))
  for (const name of Object.keys(results[0])) {
    const middle = (field) => Math.round(median(results.map((one) => one[name][0][field])))
    console.log(`${name}: ${middle('perSecond')} a second, ${middle('brokerNs')} ns of the broker's CPU for each`)
  }
}

async function compareBuilds(otherMain, rounds = 5) {
  if (otherMain === undefined) throw new Error('name the dist/main.js of the other build')
  writeLines()
  const besideOther = (own) => withBroker((other) => runLoads(own, other), path.resolve(otherMain))
  const results = await repeat(rounds, () => withBroker(besideOther))
  for (const name of Object.keys(results[0])) {
    const ratios = results.map(({ [name]: [own, other] }) => own.brokerNs / other.brokerNs)
    console.log(`${name}: ${ratioText(ratios)} of the other's CPU time`)
  }
}

async function compareProducers(rounds = 5) {
  const produce = (topic, mode) =>
    withBroker(async ({ kafkaPort }) => {
      const words = [`127.0.0.1:${kafkaPort}`, topic, `${sized(3, 0.2)}`, mode]
      const { records, commits, seconds } = JSON.parse(
        await run(['/usr/bin/python3', here('kafka/producer.py'), ...words]),
      )
      return { records: records / seconds, commits: commits / seconds }
    })
  for (const [title, topic] of Object.entries({ '1 partition': 'records', '6 partitions': 'spread' })) {
    const results = await repeat(rounds, async () => ({
      idempotent: await produce(topic, 'idempotent'),
      transactional: await produce(topic, 'transactional'),
    }))
    const middle = (mode, field) => Math.round(median(results.map((one) => one[mode][field])))
    const ratios = results.map(({ idempotent, transactional }) => transactional.records / idempotent.records)
    console.log(
      `${title}: ${middle('transactional', 'records')} records in ${middle('transactional', 'commits')} transactions a second, ` +
        `which is ${ratioText(ratios)} of the idempotent rate of ${middle('idempotent', 'records')}`,
    )
  }
}

async function checkVolume() {
  const randomLine = () => `${randomBytes(750).toString('base64')}\n`
  for (let count = 0; count < messages; count += 1000)
    appendFileSync(lines, Array.from({ length: 1000 }, randomLine).join(''))
  const folder = temporaryFolder()
  const peakOf = ({ pid }) => `${Math.round(memoryOf(pid).peakBytes / 2 ** 20)} MiB`

  const first = await startBroker(folder)
  const address = `127.0.0.1:${first.kafkaPort}`
  const admin = new Kafka({ brokers: [address] }).admin()
  await admin.createTopics({ topics: [{ topic: 'volume' }] })
  await admin.disconnect()
  await run(['kcat', '-P', '-b', address, '-t', 'volume', '-X', 'enable.idempotence=true', '-l', lines])
  console.log(`${messages} records of 1000 bytes are confirmed; the broker's peak memory is ${peakOf(first)}`)
  await first.stop()

  const second = await startBroker(folder)
  await run(['sh', '-c', `kcat -C -q -e -b 127.0.0.1:${second.kafkaPort} -t volume -o beginning | cmp - "$0"`, lines])
  console.log(`all are returned unchanged and in order after a restart; the broker's peak memory is ${peakOf(second)}`)
  await second.stop()
}

const [mode, ...words] = process.argv.slice(2)
if (mode === 'volume') await checkVolume()
else if (mode === 'transactions') await compareProducers(...words)
else if (mode === 'against') await compareBuilds(...words)
else await compareRates(mode)
