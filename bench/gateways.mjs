// What `devices.topics` costs.
//   npm run -s build && node bench/gateways.mjs [--devices 100000] [--gateways 10] [--seconds 50]
// Two brokers run, of which one has the setting. They take turns with the same messages of QoS 0, which go to one subscriber: the
// reports of all devices in a random order, and as many other messages on 100 topics. A rate is the number of messages for each second
// of the broker's CPU time. The default time includes the work that the list does once in 45 seconds.
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import packets from 'mqtt-packet'
import {
  freePorts,
  processorNs,
  removeFolder,
  startServer,
  temporaryFolder,
  writtenBytes,
} from './support/processes.mjs'
import { isTiny } from './support/size.mjs'

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '100000' },
    gateways: { type: 'string', default: '10' },
    seconds: { type: 'string', default: '50' },
  },
})
const [devices, gateways, seconds] = [values.devices, values.gateways, values.seconds].map(Number)
const main = fileURLToPath(new URL('../dist/main.js', import.meta.url))
const payload = JSON.stringify({ battery: 97, humidity: 44.7, linkquality: 120, temperature: 21.3 })
const messagesPerWrite = 250
const sensorTopic = (at) => `zigbee2mqtt/0x00158d00${at.toString(16).padStart(8, '0')}`
const loads = [
  { name: 'reports', maxLoss: 0.15, batches: batchesOf(sensorTopic) },
  { name: 'other messages', maxLoss: 0.03, batches: batchesOf((at) => `plant/${at % 100}/temperature`) },
]

const cleanUps = []
try {
  const brokers = [await start([]), await start(['zigbee2mqtt/%d', 'application/+/device/%d/event/up'])]
  // Another order than that of the measurement, so that the order in memory does not help.
  const first = batchesOf(sensorTopic)
  for (const broker of brokers) for (const batches of [first, loads[1].batches]) await broker.send(batches)
  const listed = await brokers[1].countSensors()
  if (listed !== devices) throw new Error(`${listed} of ${devices} devices are listed`)
  await compare(brokers)
} finally {
  for (const cleanUp of cleanUps) await cleanUp()
}

async function compare(brokers) {
  const bytesBefore = writtenBytes(brokers[1].pid)
  const times = loads.map(() => [0, 0])
  let messages = 0
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; messages += devices)
    for (const [at, { batches }] of loads.entries())
      for (const side of [0, 1]) times[at][side] += await brokers[side].send(batches)
  console.log(`${devices} devices behind ${gateways} gateways`)
  for (const [at, { name, maxLoss }] of loads.entries()) {
    const [without, withTopics] = times[at].map((ns) => Math.round((messages * 1e9) / ns))
    const loss = 1 - withTopics / without
    console.log(`${name}: ${without}/s without the setting, ${withTopics}/s with it, ${(100 * loss).toFixed(1)}% less`)
    if (loss >= maxLoss && !isTiny) process.exitCode = 1
  }
  const bytes = writtenBytes(brokers[1].pid) - bytesBefore
  console.log(
    `disk: ${(bytes / devices).toFixed(0)} bytes for each device, which has sent ${messages / devices} reports`,
  )
}

/** One message for each device. A batch has a write for each gateway. */
function batchesOf(topicOf) {
  const shuffled = Array.from({ length: devices }, (_, at) => [Math.random(), at]).sort(([a], [b]) => a - b)
  const queues = Array.from({ length: gateways }, () => [])
  for (const [, at] of shuffled)
    queues[at % gateways].push(packets.generate({ cmd: 'publish', topic: topicOf(at), payload }))
  const batches = []
  while (queues[0].length > 0) batches.push(queues.map((queue) => Buffer.concat(queue.splice(0, messagesPerWrite))))
  return batches
}

async function start(topics) {
  const folder = temporaryFolder()
  const [port, adminPort] = await freePorts(2)
  const config = {
    listeners: [{ url: `tcp://127.0.0.1:${port}` }],
    data: 'data',
    admin: { listen: `127.0.0.1:${adminPort}` },
    devices: { topics },
  }
  writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify(config))
  const { pid, stop } = await startServer(0, [process.execPath, main, 'start', '--config', 'godwit.yaml'], port, folder)
  cleanUps.push(
    () => stop('SIGKILL'),
    () => removeFolder(folder),
  )
  const senders = await Promise.all(Array.from({ length: gateways }, (_, at) => connect(port, `gateway-${at}`)))
  const subscriber = await connect(port, 'subscriber')
  subscriber.write(packets.generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] }))
  await once(subscriber, 'data')
  let missingBytes = 0
  subscriber.on('data', ({ length }) => (missingBytes -= length) === 0 && subscriber.emit('complete'))
  return {
    pid,
    /** @returns the CPU time of the broker in nanoseconds */
    async send(batches) {
      const beforeNs = processorNs(pid)
      const signal = AbortSignal.timeout(30_000)
      for (const batch of batches) {
        for (const [at, bytes] of batch.entries()) {
          missingBytes += bytes.length
          senders[at].write(bytes)
        }
        await once(subscriber, 'complete', { signal })
      }
      return processorNs(pid) - beforeNs
    },
    async countSensors() {
      const authorization = `Bearer ${readFileSync(path.join(folder, 'data', 'admin-token'), 'utf8').trim()}`
      const answer = await fetch(`http://127.0.0.1:${adminPort}/v1/device-counts?id=0x*`, {
        headers: { authorization },
      })
      return (await answer.json()).total
    },
  }
}

async function connect(port, clientId) {
  const socket = net.connect({ port, host: '127.0.0.1', noDelay: true })
  cleanUps.unshift(() => socket.destroy())
  socket.write(packets.generate({ cmd: 'connect', clientId, clean: true, keepalive: 0 }))
  await once(socket, 'data')
  return socket
}
