// Time, pauses and memory of the list of devices.
//   npm run -s build && node --expose-gc bench/devices.mjs [--devices 200000] [--rounds 5]
// Each device has a stored user in one of ten groups. It connects, reports two attributes, and disconnects. The clients are real
// to the broker, but for their sockets: their packets go to `broker.accept` in this process.
// All devices do this twice, first while their groups are not listed. The growth of the heap in the second pass is that of the list.
// devices/fleet.mjs describes the bystander, whose longest wait is measured.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { addUsers, reportAll, withBroker, withWorkers } from './devices/fleet.mjs'

const requests = [
  '/v1/device-counts',
  '/v1/device-counts?by=firmware',
  '/v1/devices?state=active&group=group-3&where=firmware%3D1.2',
  '/v1/devices?sort=lastMessage&descending=true',
]
const timerSeconds = 3

const { values } = parseArgs({
  options: { devices: { type: 'string', default: '200000' }, rounds: { type: 'string', default: '5' } },
})
if (!globalThis.gc) throw new Error('run Node with --expose-gc')

await withBroker('os', settingsOf(false), async (site) => {
  const { node } = site
  const count = Number(values.devices)
  await addUsers(node, count, (at) => [`device-${at}`, `group-${at % 10}`])
  const before = await heapAfterReports(node.broker, count)
  await site.reload(settingsOf(true))
  const bytes = ((await heapAfterReports(node.broker, count)) - before) / count
  console.log(`${count} devices: ${bytes.toFixed(0)} bytes for each, on the heap and in buffers`)
  await withWorkers(site, (workers) => measureWaits(node.broker, workers, Number(values.rounds)))
})

function settingsOf(listed) {
  const groups = Object.fromEntries(Array.from({ length: 10 }, (_, at) => [`group-${at}`, { listed }]))
  const attribute = (field) => ({ filter: 'devices/+/info', value: `payload.${field}` })
  const devices = { groups, attributes: { firmware: attribute('fw'), site: attribute('site') } }
  // The timers of closed connections stay in memory until these times are over.
  return { devices, limits: { connectSeconds: timerSeconds, stallSeconds: timerSeconds } }
}

async function measureWaits(broker, { request, longestWaitMs }, rounds) {
  for (const target of requests) {
    const answers = []
    for (let round = 0; round < rounds; round++) answers.push(await request(target))
    const ms = answers.map((one) => one.ms.toFixed(0)).sort((a, b) => a - b)
    const waitMs = (await longestWaitMs()).toFixed(1)
    const times = `median ${ms[rounds >> 1]} ms, slowest ${ms.at(-1)} ms`
    console.log(`${target}: ${times}, longest wait ${waitMs} ms; ${answers[0].total} found`)
  }
  const scanMs = await nextScan(broker)
  console.log(`background scan: ${scanMs.toFixed(0)} ms, longest wait ${(await longestWaitMs()).toFixed(1)} ms`)
}

/** @returns the time from the first device to the end of the next scan */
function nextScan(broker) {
  let beganMs
  const begin = () => void (beganMs ??= performance.now())
  return new Promise((resolve) =>
    broker.devices.observe({
      visited: begin,
      counted: begin,
      scanEnded: () => beganMs && resolve(performance.now() - beganMs),
    }),
  )
}

async function heapAfterReports(broker, count) {
  await reportAll(broker, count)
  await sleep(timerSeconds * 1000)
  for (const _ of broker.devices.refresh()) await nextTurn()
  await new Promise((resolve) => broker.devices.whenConfirmed(resolve))
  // Until a checkpoint, the store also has the changed rows in memory.
  const { store } = broker.parts
  for (const wanted = store.stats.checkpoints + 2; store.stats.checkpoints < wanted; await sleep(50))
    store.maintenance.startCheckpoint()
  globalThis.gc()
  await sleep(500)
  globalThis.gc()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}
