// node bench/connects.mjs [--only waves,busy] [--clients 15000] [--rounds 3] [--main FILE] [--other FILE]
// The rate at which a broker accepts connections. Each round starts a new broker for each scenario:
// - waves: after some messages, all clients connect, 200 at a time, and disconnect a second later. Then they do so again. The broker and
//   the load generator, mqload, each have a core. The CPU time includes the disconnects.
// - busy: 2,000 clients connect at once while the broker is idle, and again while other clients publish as fast as they can.
// With --other, the dist/main.js of another build, each round also runs that build and Mosquitto.
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { Client } from './support/client.mjs'
import { sideBySide } from './contenders/contenders.mjs'
import { godwitGenerator } from './load/generators.mjs'
import { load as mqload } from './load/mqload.mjs'
import { freePorts, processorNs, removeFolder, startServer, temporaryFolder } from './support/processes.mjs'
import { printSideBySide } from './support/report.mjs'
import { countOption, sized } from './support/size.mjs'

const own = fileURLToPath(new URL('../dist/main.js', import.meta.url))
const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'waves,busy' },
    clients: { type: 'string', default: '15000' },
    rounds: { type: 'string', default: '3' },
    main: { type: 'string', default: own },
    other: { type: 'string' },
  },
})
const waveClients = countOption(values, 'clients')
const clients = sized(2000, 20)
const load = { mode: 'pairs', publishers: 100, subscribers: 100, qos: 1, window: 1000, count: 1e12 }

const scenarios = { waves: { core: 0, measure: measureWaves }, busy: { core: undefined, measure: measureBusy } }
const chosen = values.only.split(',').map((name) => {
  if (!Object.hasOwn(scenarios, name)) throw new Error(`--only takes waves and busy, not "${name}"`)
  return scenarios[name]
})

await printSideBySide(sideBySide(values), countOption(values, 'rounds'), async (contender) => {
  const figures = {}
  for (const { core, measure } of chosen) Object.assign(figures, await withBroker(contender, core, measure))
  return figures
})

async function measureWaves(port, pid) {
  await mqload(port, `-x warm -m p2p -P 20 -S 20 -w 4 -n ${sized(30_000, 200)}`)
  const figures = {}
  for (const wave of ['first wave', 'second wave']) {
    const beganNs = processorNs(pid)
    const { connected, dropped, connect_s: seconds } = await mqload(port, `-i ${waveClients} -K 1`)
    if (connected < waveClients || dropped > 0)
      throw new Error(`${wave}: ${connected} of ${waveClients} clients connected, and ${dropped} were disconnected`)
    await delay(300)
    figures[`connections/s, ${wave}`] = connected / seconds
    figures[`CPU µs per connection, ${wave}`] = (processorNs(pid) - beganNs) / 1000 / connected
  }
  return figures
}

async function measureBusy(port) {
  await connectsPerSecond(port)
  const idle = await connectsPerSecond(port)
  let ended
  // The load ends with the broker.
  void godwitGenerator(own)
    .run(undefined, port, load, 120)
    .then((result) => (ended = result))
  await delay(sized(3000, 1000))
  const busy = await connectsPerSecond(port)
  if (ended) throw new Error(`the load has ended too early: ${ended.fault}`)
  return { 'connections/s, idle broker': idle, 'connections/s, busy broker': busy }
}

/** Counts for at most 5 s. */
async function connectsPerSecond(port) {
  const startMs = performance.now()
  const connected = []
  const connect = async (at) => connected.push(await Client.connect(port, `device-${at}`))
  const all = Promise.all(Array.from({ length: clients }, (_, at) => connect(at)))
  await Promise.race([all, delay(5000, undefined, { ref: false })])
  const rate = (1000 * connected.length) / (performance.now() - startMs)
  for (const client of connected) client.end()
  return rate
}

async function withBroker(contender, core, use) {
  const folder = temporaryFolder()
  const [port] = await freePorts(1)
  const command = contender.command({ port, folder, group: 'memory' })
  const broker = await startServer(core, command, port, folder)
  try {
    return await use(port, broker.pid)
  } finally {
    await broker.stop()
    removeFolder(folder)
  }
}
