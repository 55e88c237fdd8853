// How many sleeping devices 1, 3 and 6 nodes hold, and what each new device costs them.
//   npm run -s build && node bench/scale-out.mjs [--nodes 1,3,6] [--memory-limit 192MiB,512MiB] [--devices N]
//                                                [--at-once 180] [--main dist/main.js] [--before OTHER/dist/main.js]
// The default memory limit is 192MiB. With 512MiB, six nodes hold several times as many devices, and the run takes that much longer.
// All other settings are the defaults, and a single node belongs to no cluster. The devices are those of large-fleet.mjs,
// and connect to the nodes in turn, `--at-once` at a time. Refused devices try again after a pause. The nodes count as full when they
// refuse those again, or need a third pause. `--devices` stops earlier. Then 200 known devices resume their sessions, and a new client
// on the next node sends each a message. That is repeated after a restart of all nodes.
// "Relative" compares the devices with the first entry of `--nodes`. The alarms of the full nodes name the limit that was reached.
// CPU time and bytes are sums over all nodes, from the first device until two seconds after the last. "Stored" is the growth of the data
// folders, and "disk" is what the kernel writes, in whole pages for each sync. The bytes on the links include TLS, and need `ss`.
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { startAlone, startCluster } from './cluster/nodes.mjs'
import { connectFirstTime, idOf, topicOf } from './devices/first-connect.mjs'
import { Client } from './support/client.mjs'
import { folderBytes, memoryOf, processorNs, writtenBytes } from './support/processes.mjs'
import { aligned } from './support/report.mjs'
import { isTiny, sized } from './support/size.mjs'

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '1,3,6' },
    'memory-limit': { type: 'string', default: '192MiB' },
    devices: { type: 'string' },
    'at-once': { type: 'string', default: '180' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
    before: { type: 'string' },
  },
})
const nodeCounts = values.nodes.split(',').map((text) => count('nodes', text))
const memoryLimits = values['memory-limit'].split(',')
const wantedDevices = values.devices === undefined ? Infinity : count('devices', values.devices)
const devicesAtOnce = count('at-once', values['at-once'])
const builds = Object.entries({ before: values.before, this: values.main }).filter(([, main]) => main !== undefined)
const pauseMs = 8000
const mostPauses = 2
const answerMs = 10_000
const knownDevices = 200
const knownAtOnce = 20

const rows = []
for (const limit of memoryLimits)
  for (const nodeCount of nodeCounts)
    for (const [build, main] of builds) {
      const { devices, ...costs } = await measure(path.resolve(main), nodeCount, limit)
      const first = rows.find((row) => row.limit === limit && row.build === build)
      const relative = (devices / (first?.devices ?? devices)).toFixed(2)
      const row = { limit, nodes: nodeCount, build, devices, relative, ...costs }
      console.error(JSON.stringify(row))
      rows.push(row)
    }
const lines = [Object.keys(rows[0]), ...rows.map((row) => Object.values(row).map(String))]
console.log(aligned(lines, () => false))

function count(name, text) {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${name} takes whole numbers above 0, not "${text}"`)
  return Number(text)
}

async function measure(main, nodeCount, limitBytes) {
  const settings = { memory: { limitBytes } }
  const names = Array.from({ length: nodeCount }, (_, at) => `n${at + 1}`)
  const cluster = await (nodeCount > 1 ? startCluster(main, names, { settings }) : startAlone(main, settings))
  const { nodes, stop } = cluster
  try {
    const before = totalsOf(nodes)
    const devices = await fill(nodes)
    await sleep(sized(2000, 0))
    const after = totalsOf(nodes)
    const each = (name, digits = 0) => {
      const value = (after[name] - before[name]) / devices
      return Number.isFinite(value) ? value.toFixed(digits) : '-'
    }
    const memory = nodes.map((node) =>
      node.isRunning ? Math.round(memoryOf(node.pid).residentBytes / 2 ** 20) : 'ended',
    )
    if (devices < wantedDevices) await printAlarms(nodes)
    const asked = Math.min(knownDevices, devices)
    const served = await countServed(nodes, devices, asked)
    const servedAgain = (await restart(cluster)) ? await countServed(nodes, devices, asked) : 'no start'
    if (isTiny && (served !== knownDevices || servedAgain !== knownDevices)) process.exitCode = 1
    return {
      devices,
      'known served': `${served} of ${asked}`,
      'after a restart': servedAgain,
      'CPU ms/device': each('cpuMs', 2),
      'stored B/device': each('storedBytes'),
      'disk B/device': each('diskBytes'),
      'link B/device': each('linkBytes'),
      'memory MiB': memory.join(' '),
    }
  } finally {
    await stop()
  }
}

async function printAlarms(nodes) {
  const status = await nodes.find((node) => node.isRunning)?.get('/v1/status')
  for (const { node, alarms } of status?.nodes ?? []) for (const { text } of alarms) console.error(`${node}: ${text}`)
}

/** The nodes are killed, because nodes that stop in order would move their sessions. @returns whether all have started */
async function restart({ nodes, whole }) {
  await Promise.all(nodes.map((node) => node.end('SIGKILL')))
  try {
    await Promise.all(nodes.map((node) => node.start()))
    await whole?.()
    return true
  } catch (error) {
    console.error(error.message)
    return false
  }
}

/** @returns the number of devices before the first that stayed refused */
async function fill(nodes) {
  let pauses = 0
  for (let first = 0; first < wantedDevices; first += devicesAtOnce) {
    const length = Math.min(devicesAtOnce, wantedDevices - first)
    let refusals = await connectAll(
      nodes,
      Array.from({ length }, (_, at) => first + at),
    )
    if (refusals.length > 0 && pauses++ < mostPauses) {
      await sleep(pauseMs)
      refusals = await connectAll(
        nodes,
        refusals.map(({ device }) => device),
      )
    }
    if (refusals.length === 0) continue
    const [{ device, refusal }] = refusals
    console.error(`device ${device + 1} was refused: ${refusal}`)
    return device
  }
  return wantedDevices
}

/** @returns the refused devices, each with the answer of its node */
async function connectAll(nodes, devices) {
  const answers = await Promise.all(devices.map((device) => connectFirstTime(portOf(nodes, device), device, answerMs)))
  return answers.flatMap((refusal, at) => (refusal === undefined ? [] : [{ device: devices[at], refusal }]))
}

function portOf(nodes, device) {
  return nodes[device % nodes.length].port
}

/** The asked devices are the first and the last ones, so they are on all nodes. */
async function countServed(nodes, devices, asked) {
  const left = Array.from({ length: asked }, (_, at) => (at < asked / 2 ? at : devices - asked + at))
  let served = 0
  const work = async () => {
    while (left.length > 0) if (await isServed(nodes, left.pop())) served++
  }
  await Promise.all(Array.from({ length: knownAtOnce }, work))
  return served
}

async function isServed(nodes, device) {
  const clients = []
  const exchange = async () => {
    let message
    const arrived = new Promise((resolve) => (message = resolve))
    const options = { clean: false, expirySeconds: 2 ** 32 - 1, message }
    clients.push(await Client.connect(portOf(nodes, device), idOf(device), options))
    const backend = await Client.connect(portOf(nodes, device + 1), `backend-${device}`)
    clients.push(backend)
    const topic = topicOf(device, 'set')
    return (await backend.publish(topic, 'off')) === 0 && (await arrived) === topic
  }
  // A refused or closed connection is a result, not a failure of the benchmark.
  const result = await Promise.race([exchange().catch(() => false), sleep(answerMs, false, { ref: false })])
  for (const client of clients) client.end()
  return result
}

/** A total is NaN if a node has ended. */
function totalsOf(nodes) {
  const sum = (figureOf) => nodes.reduce((total, node) => total + figureOf(node), 0)
  return {
    cpuMs: sum((node) => processorNs(node.pid) / 1e6),
    storedBytes: sum((node) => folderBytes(node.data)),
    diskBytes: sum((node) => writtenBytes(node.pid)),
    linkBytes: sum(acceptedLinkBytes),
  }
}

/** Bytes in both directions of the open links that this node has accepted. NaN without `ss`. */
function acceptedLinkBytes({ link }) {
  if (link === undefined) return 0
  const { status, stdout } = spawnSync('ss', ['-tinH', `sport = :${link}`], { encoding: 'utf8' })
  if (status !== 0) return NaN
  return [...stdout.matchAll(/bytes_(?:acked|received):(\d+)/g)].reduce((total, [, bytes]) => total + Number(bytes), 0)
}
