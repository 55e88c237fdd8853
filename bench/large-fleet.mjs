// What a fleet of sleeping devices costs one broker at its default settings.
//   npm run -s build && node bench/large-fleet.mjs [--devices 1000000] [--main dist/main.js] [--idle-seconds 40]
//                                                  [--memory-limit 256MiB] [--kill] [--other FILE] [--rounds N]
// Each device connects once, and leaves a persistent session, three subscriptions and a retained state. Then it gets one message, and
// the broker restarts, after a crash with `--kill`. The idle time begins 10 seconds after the start. If the broker refuses a device, the
// run prints why, and goes on with the devices that it has. A million devices take about ten minutes. `--idle-seconds 0` skips the
// idle time, and still measures the memory after 10 seconds.
// With --other, the dist/main.js of an older build, that build enrols the devices, and Mosquitto enrols its own. Then the three brokers
// start in turn, three times each, always from a new copy of the enrolled directory. Mosquitto is never killed during its enrolment,
// because it saves its sessions when it stops.
import { execFileSync } from 'node:child_process'
import { cpSync, lstatSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { sideBySide } from './contenders/contenders.mjs'
import { connectFirstTime, topicOf, idOf } from './devices/first-connect.mjs'
import { Client } from './support/client.mjs'
import {
  folderBytes,
  freePorts,
  memoryOf,
  processorNs,
  removeFolder,
  startServer,
  temporaryFolder,
} from './support/processes.mjs'
import { printSideBySide } from './support/report.mjs'
import { countOption, sized } from './support/size.mjs'

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '1000000' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
    'idle-seconds': { type: 'string', default: '40' },
    'memory-limit': { type: 'string' },
    kill: { type: 'boolean', default: false },
    other: { type: 'string' },
    rounds: { type: 'string' },
  },
})
values.rounds ??= values.other ? '3' : '1'
const rounds = countOption(values, 'rounds')
const wantedDevices = countOption(values, 'devices')
const idleSeconds = countOption(values, 'idle-seconds', 0)
const connectsAtOnce = 80
const messagesAtOnce = 500
const longestWaitMs = 600_000

const [port, adminPort] = await freePorts(2)
const config = {
  listeners: [{ url: `tcp://127.0.0.1:${port}` }],
  admin: { listen: `127.0.0.1:${adminPort}` },
  data: 'data',
  memory: { limitBytes: values['memory-limit'] },
}

const contenders = sideBySide(values, { persistent: true })
const [own, older = own, mosquitto] = contenders
const godwitFleet = await enrol(older)
const mosquittoFleet = mosquitto && (await enrol(mosquitto))
await printSideBySide(contenders, rounds, (contender) =>
  measureStart(contender, contender.main ? godwitFleet : mosquittoFleet),
)

/** @returns the directory of the stopped broker, and the number of its devices */
async function enrol(contender) {
  console.log(`Enrolment with ${contender.name}`)
  const folder = temporaryFolder()
  const devices = await withBroker(contender, folder, async (broker) => {
    const accepted = await timed('first connect of all devices', () => connectAll(broker))
    console.log(`CPU time until then: ${(processorNs(broker.pid) / 1e9).toFixed(1)} s for ${accepted} devices`)
    await timed('a message for each device', () => sendToAll(accepted))
    printSize('peak memory before the restart', memoryOf(broker.pid).peakBytes)
    await timed('stop', () => broker.stop(values.kill && contender.main ? 'SIGKILL' : 'SIGTERM', longestWaitMs))
    return accepted
  })
  printSize('size on disk', folderBytes(folder))
  console.log()
  return { folder, devices }
}

async function measureStart(contender, fleet) {
  const folder = temporaryFolder()
  cpSync(fleet.folder, folder, { recursive: true, filter: (file) => !lstatSync(file).isSocket() })
  // Otherwise the broker's first sync would wait for the copy.
  execFileSync('sync', ['-f', folder])
  const beganMs = performance.now()
  const figures = await withBroker(contender, folder, async (broker) => {
    await resume(fleet.devices - 1)
    const startSeconds = (performance.now() - beganMs) / 1000
    const startCpuSeconds = processorNs(broker.pid) / 1e9
    console.log(`start of ${contender.name}: ${startSeconds.toFixed(1)} s`)
    await sleep(sized(10_000, 0))
    const idle = await measureIdle(broker, 'first idle time')
    const { residentBytes, peakBytes } = memoryOf(broker.pid)
    return {
      devices: fleet.devices,
      'from the start to the first resumed session, s': startSeconds,
      'CPU time until then, s': startCpuSeconds,
      'memory after the start, MiB': residentBytes / 2 ** 20,
      'peak memory since the start, MiB': peakBytes / 2 ** 20,
      ...idle,
      // After a start, V8 collects the whole heap twice by itself.
      ...(await measureIdle(broker, 'second idle time')),
    }
  })
  removeFolder(folder)
  return figures
}

async function withBroker({ main, command }, folder, use) {
  if (main) writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify(config))
  const line = main ? [process.execPath, main, 'start', '--config', 'godwit.yaml'] : command({ port, folder })
  const broker = await startServer(undefined, line, port, folder, longestWaitMs)
  try {
    return await use(broker)
  } catch (error) {
    console.error(broker.log())
    throw error
  } finally {
    await broker.stop('SIGKILL')
  }
}

/** @returns the number of devices before the first refused one */
async function connectAll(broker) {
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

async function measureIdle(broker, title) {
  if (idleSeconds === 0) return {}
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
  client.end()
  return { [`CPU in the ${title}, %`]: 100 * share, [`longest wait for PINGRESP in the ${title}, ms`]: longestMs }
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
