// What a fleet of sleeping devices costs one broker at its default settings.
//   npm run -s build && node bench/large-fleet.mjs [--devices 1000000] [--main dist/main.js] [--idle-seconds 40]
//                                                  [--memory-limit 256MiB] [--kill]
// Each device connects once, and leaves a persistent session, three subscriptions and a retained state. Then it gets one message, and
// the broker restarts, after a crash with `--kill`. The idle time begins 10 seconds after the start. If the broker refuses a device, the
// run prints why, and goes on with the devices that it has. A million devices take about ten minutes.
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { connectFirstTime, topicOf, idOf } from './devices/first-connect.mjs'
import { Client } from './support/client.mjs'
import { folderBytes, freePorts, memoryOf, processorNs, startServer, temporaryFolder } from './support/processes.mjs'
import { sized } from './support/size.mjs'

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '1000000' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
    'idle-seconds': { type: 'string', default: '40' },
    'memory-limit': { type: 'string' },
    kill: { type: 'boolean', default: false },
  },
})
const wantedDevices = countOption('devices')
const idleSeconds = countOption('idle-seconds')
const connectsAtOnce = 80
const messagesAtOnce = 500
const longestWaitMs = 600_000

const folder = temporaryFolder()
const [port, adminPort] = await freePorts(2)
const config = {
  listeners: [{ url: `tcp://127.0.0.1:${port}` }],
  admin: { listen: `127.0.0.1:${adminPort}` },
  data: 'data',
  memory: { limitBytes: values['memory-limit'] },
}
writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify(config))

let broker = await start()
try {
  const devices = await timed('first connect of all devices', connectAll)
  console.log(`CPU time until then: ${(processorNs(broker.pid) / 1e9).toFixed(1)} s for ${devices} devices`)
  await timed('a message for each device', () => sendToAll(devices))
  printSize('peak memory before the restart', memoryOf(broker.pid).peakBytes)
  await timed('stop', () => broker.stop(values.kill ? 'SIGKILL' : 'SIGTERM', longestWaitMs))
  printSize('size on disk', folderBytes(path.join(folder, 'data')))
  await timed('from the start to the first resumed session', async () => {
    broker = await start()
    await resume(devices - 1)
  })
  await sleep(sized(10_000, 0))
  await measureIdle('CPU while no device is connected')
  printSize('memory after the start', memoryOf(broker.pid).residentBytes)
  printSize('peak memory since the start', memoryOf(broker.pid).peakBytes)
  // After a start, V8 collects the whole heap twice by itself.
  await measureIdle('CPU in a second idle time')
} catch (error) {
  console.error(broker.log())
  throw error
} finally {
  await broker.stop('SIGKILL')
}

function countOption(name) {
  if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} must be a whole number above 0`)
  return Number(values[name])
}

function start() {
  const command = [process.execPath, path.resolve(values.main), 'start', '--config', 'godwit.yaml']
  return startServer(undefined, command, port, folder, longestWaitMs)
}

/** @returns the number of devices before the first refused one */
async function connectAll() {
  for (let first = 0; first < wantedDevices; first += connectsAtOnce) {
    const length = Math.min(connectsAtOnce, wantedDevices - first)
    const refusals = await Promise.all(Array.from({ length }, (_, at) => connectFirstTime(port, first + at)))
    const refused = refusals.findIndex((refusal) => refusal !== undefined)
    if (refused < 0) continue
    console.log(`device ${first + refused + 1} was refused: ${refusals[refused]}`)
    console.log(broker.log().trim().split('\n').at(-1))
    return first + refused
  }
  return wantedDevices
}

async function sendToAll(devices) {
  const client = await Client.connect(port, 'backend')
  for (let first = 0; first < devices; first += messagesAtOnce) {
    const length = Math.min(messagesAtOnce, devices - first)
    const sent = Array.from({ length }, (_, at) => client.publish(topicOf(first + at, 'set'), 'off'))
    const code = (await Promise.all(sent)).find((reason) => reason !== 0)
    if (code !== undefined) throw new Error(`a message got the reason code 0x${code.toString(16)}`)
  }
  client.end()
}

async function resume(device) {
  let message
  const arrived = new Promise((resolve) => (message = resolve))
  const client = await Client.connect(port, idOf(device), { clean: false, expirySeconds: 2 ** 32 - 1, message })
  if (!client.connack.sessionPresent) throw new Error('the session is lost')
  const topic = await Promise.race([arrived, sleep(60_000, undefined, { ref: false })])
  if (topic !== topicOf(device, 'set')) throw new Error('the waiting message is lost')
  client.end()
}

async function measureIdle(title) {
  const client = await Client.connect(port, 'probe')
  const beganNs = processorNs(broker.pid)
  const beganMs = performance.now()
  let longestMs = 0
  while (performance.now() - beganMs < idleSeconds * 1000) {
    const sentMs = performance.now()
    await client.ping()
    longestMs = Math.max(longestMs, performance.now() - sentMs)
    await sleep(50)
  }
  const share = (processorNs(broker.pid) - beganNs) / 1e6 / (performance.now() - beganMs)
  console.log(`${title}: ${(100 * share).toFixed(1)}%`)
  console.log(`longest wait for PINGRESP in that time: ${longestMs.toFixed(1)} ms`)
  client.end()
}

async function timed(title, work) {
  const beganMs = performance.now()
  const result = await work()
  console.log(`${title}: ${((performance.now() - beganMs) / 1000).toFixed(1)} s`)
  return result
}

function printSize(title, bytes) {
  console.log(`${title}: ${(bytes / 2 ** 20).toFixed(1)} MiB`)
}
