// Compares kcat with pipelined MQTT on a stream, with records of 100 bytes and the broker on one core. Both wait for the sync.
// Usage: node bench/kafka.mjs [ROUNDS]. Needs kcat.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts, processorNs, removeFolder, runToEnd, startServer, temporaryFolder } from './processes.mjs'

const messages = 1_000_000
const payloadBytes = 100
const rounds = Number(process.argv[2] ?? 5)
const here = (name) => fileURLToPath(new URL(name, import.meta.url))
const lines = path.join(temporaryFolder(), 'lines')
writeFileSync(lines, `${'x'.repeat(payloadBytes)}\n`.repeat(messages))

async function run(command) {
  const { code, stdout, stderr } = await runToEnd(1, command, 120, { PAYLOAD_BYTES: payloadBytes })
  if (code !== 0) throw new Error(`${command[0]} has failed: ${stderr}`)
  return stdout
}

async function round() {
  const folder = temporaryFolder()
  const [port, kafkaPort] = await freePorts(2)
  const listeners = [{ url: `kafka://127.0.0.1:${kafkaPort}` }, { url: `tcp://127.0.0.1:${port}` }]
  writeFileSync(
    path.join(folder, 'godwit.yaml'),
    JSON.stringify({ listeners, streams: { log: { filter: 'log' }, records: {} } }),
  )
  const start = [
    process.execPath,
    here('../dist/main.js'),
    'start',
    '--config',
    'godwit.yaml',
    '--admin',
    'off',
    '--log-level',
    'warn',
  ]
  const { pid, stop } = await startServer(0, start, port, folder)
  const job = { protocol: 'mqtt', kind: 'stream', name: 'log', window: 1000, prefetch: 1000, port, pid, messages }
  const mqtt = async (roles) =>
    JSON.parse(await run([process.execPath, here('queues.load.mjs'), JSON.stringify({ ...job, ...roles })]))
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
  const figures = {
    'MQTT publish': await mqtt({ producers: 1 }),
    'Kafka produce': await kcat(['-P', '-t', 'records', '-X', 'enable.idempotence=true', '-l', lines], 0),
    'MQTT replay, QoS 1': await mqtt({ consumers: 1 }),
    'Kafka fetch of records': await fetch('records'),
    'Kafka fetch of MQTT messages': await fetch('log'),
  }
  await stop()
  removeFolder(folder)
  return figures
}

const results = []
while (results.length < rounds) results.push(await round())
for (const name of Object.keys(results[0])) {
  const median = (field) => Math.round(results.map((one) => one[name][field]).sort((a, b) => a - b)[rounds >> 1])
  console.log(`${name}: ${median('perSecond')} a second, ${median('brokerNs')} ns of the broker's CPU for each`)
}
