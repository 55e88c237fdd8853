// Time, pauses and memory of the list of devices.
//   npm run -s build && node --expose-gc bench/devices.mjs [--devices 200000] [--rounds 5]
// Each device has a stored user in one of ten groups. It connects, reports two attributes, and disconnects. The clients are real
// to the broker, but for their sockets: their packets go to `broker.accept` in this process.
// All devices do this twice, first while their groups are not listed. The growth of the heap in the second pass is that of the list.
// One worker sends the requests. Another is the bystander: a client that sends PINGREQ over TCP each millisecond, and awaits the answer.
// The bystander does nothing else, because a pause of its own thread would count as a wait.
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import packets from 'mqtt-packet'
import { freePorts, removeFolder, temporaryFolder } from './processes.mjs'

const requests = [
  '/v1/device-counts',
  '/v1/device-counts?by=firmware',
  '/v1/devices?state=active&group=group-3&where=firmware%3D1.2',
  '/v1/devices?sort=lastMessage&descending=true',
]
const timerSeconds = 3
const password = Buffer.from('secret')
const salt = Buffer.alloc(12)
/** The cheapest kind of hash, so that the log-ins take little time. */
const hash = `$6$${salt.toString('base64')}$${createHash('sha512').update(password).update(salt).digest('base64')}`
const connectOf = (name) =>
  packets.generate({ cmd: 'connect', clientId: name, username: name, password, clean: true, keepalive: 0 })

await (isMainThread ? main() : workerData.url ? requester() : bystander())

/** In a worker: sends the request that each message names, and answers with its time. */
function requester() {
  const { url, authorization } = workerData
  parentPort.on('message', async (target) => {
    const beganMs = performance.now()
    const answer = await fetch(url + target, { headers: { authorization } })
    if (!answer.ok) throw new Error(`${target} was refused`)
    const { total } = await answer.json()
    parentPort.postMessage({ ms: performance.now() - beganMs, total })
  })
}

/** In a worker: answers each message with the longest wait since the last one. */
async function bystander() {
  const socket = net.connect({ port: workerData.port, host: '127.0.0.1', noDelay: true })
  socket.write(connectOf('bystander'))
  const [connack] = await once(socket, 'data')
  if (connack[3] !== 0) throw new Error('the bystander was refused')
  let waitMs = 0
  let ping
  parentPort.on('message', async () => {
    await ping
    parentPort.postMessage({ waitMs })
    waitMs = 0
  })
  for (;;) {
    const sentMs = performance.now()
    socket.write(packets.generate({ cmd: 'pingreq' }))
    await (ping = once(socket, 'data').then(() => (waitMs = Math.max(waitMs, performance.now() - sentMs))))
    await sleep(1)
  }
}

async function main() {
  const { values } = parseArgs({
    options: { devices: { type: 'string', default: '200000' }, rounds: { type: 'string', default: '5' } },
  })
  if (!globalThis.gc) throw new Error('run Node with --expose-gc')
  const { loadConfig } = await import('../dist/config/config.js')
  const { startNode } = await import('../dist/node.js')
  const count = Number(values.devices)
  const folder = temporaryFolder()
  const [port] = await freePorts(1)
  const configOf = (listed) => {
    const groups = Object.fromEntries(Array.from({ length: 10 }, (_, at) => [`group-${at}`, { listed }]))
    const attribute = (field) => ({ filter: 'devices/+/info', value: `payload.${field}` })
    const devices = {
      groups: { ...groups, staff: { listed: false } },
      attributes: { firmware: attribute('fw'), site: attribute('site') },
    }
    const listen = [`tcp://127.0.0.1:${port}`]
    const flags = { config: 'godwit.yaml', listen, data: folder, durability: 'os', admin: '127.0.0.1:0' }
    // The timers of closed connections stay in memory until these times are over.
    const limits = { connectSeconds: timerSeconds, stallSeconds: timerSeconds }
    return loadConfig({ flags, env: {}, readFile: () => JSON.stringify({ auth: { stored: true }, devices, limits }) })
  }
  const node = await startNode(configOf(false), { debug() {}, info() {}, warn() {}, error: console.error })
  try {
    await node.stored.change({ users: [['bystander', { password: hash, groups: ['staff'] }]] })
    const userOf = (at) => [`device-${at}`, { password: hash, groups: [`group-${at % 10}`] }]
    for (const batch of batchesOf(count, 1000)) await node.stored.change({ users: batch.map(userOf) })
    const before = await heapAfterReports(node.broker, count)
    await node.reload(configOf(true))
    const bytes = ((await heapAfterReports(node.broker, count)) - before) / count
    console.log(`${count} devices: ${bytes.toFixed(0)} bytes for each, on the heap and in buffers`)
    const authorization = `Bearer ${readFileSync(path.join(folder, 'admin-token'), 'utf8').trim()}`
    await measureWaits(node.broker, { port, url: node.admin, authorization }, Number(values.rounds))
  } finally {
    await node.close()
    removeFolder(folder)
  }
}

async function measureWaits(broker, { port, ...admin }, rounds) {
  const workers = [admin, { port }].map((workerData) => new Worker(new URL(import.meta.url), { workerData }))
  const call = async (worker, message) => (worker.postMessage(message), (await once(worker, 'message'))[0])
  const ask = async (target) => ({ ...(target && (await call(workers[0], target))), ...(await call(workers[1], '')) })
  try {
    // The first request loads the routes.
    await ask('/v1/status')
    for (const target of requests) {
      const answers = []
      for (let round = 0; round < rounds; round++) answers.push(await ask(target))
      const ms = answers.map((one) => one.ms.toFixed(0)).sort((a, b) => a - b)
      const waitMs = Math.max(...answers.map((one) => one.waitMs)).toFixed(1)
      const times = `median ${ms[rounds >> 1]} ms, slowest ${ms.at(-1)} ms`
      console.log(`${target}: ${times}, longest wait ${waitMs} ms; ${answers[0].total} found`)
    }
    const scanMs = await nextScan(broker)
    console.log(`background scan: ${scanMs.toFixed(0)} ms, longest wait ${(await ask('')).waitMs.toFixed(1)} ms`)
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()))
  }
}

/** @returns the time from the first device to the end of the next scan */
function nextScan(broker) {
  let beganMs
  return new Promise((resolve) =>
    broker.devices.observe({
      visited: () => void (beganMs ??= performance.now()),
      scanEnded: () => beganMs && resolve(performance.now() - beganMs),
    }),
  )
}

function* batchesOf(count, size) {
  for (let first = 0; first < count; first += size)
    yield Array.from({ length: Math.min(size, count - first) }, (_, at) => first + at)
}

async function heapAfterReports(broker, count) {
  for (const batch of batchesOf(count, 200)) await Promise.all(batch.map((at) => report(broker, at)))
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

/** One short connection of a device. */
function report(broker, at) {
  return new Promise((resolve, reject) => {
    const close = () => setImmediate(() => resolve(client.closed()))
    const publish = () => {
      const payload = JSON.stringify({ fw: `1.${at % 7}`, site: `site-${at % 500}` })
      client.data(packets.generate({ cmd: 'publish', topic: `devices/device-${at}/info`, payload }))
      client.data(packets.generate({ cmd: 'disconnect' }))
    }
    const stream = {
      remote: `10.${at >> 16}.${(at >> 8) & 255}.${at & 255}:40000`,
      write(connack, written) {
        if (connack[3] !== 0) reject(new Error(`device-${at} was refused`))
        setImmediate(() => (written?.(), publish()))
      },
      pause() {},
      end: close,
      destroy: close,
    }
    const client = broker.accept(stream, 'os')
    client.data(connectOf(`device-${at}`))
  })
}
