// node bench/replica.mjs [--rounds N] [--mqload PROGRAM] [--only rate,latency,failover]
// Acknowledgements with a replica in one local PostgreSQL, and without a replica. Needs `npm run build` and Debian's postgresql.
// The database shares the cores and the disk with the broker and the load generator.
import { randomBytes } from 'node:crypto'
import { chmodSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import pg from 'pg'
import { Client } from './cluster.client.mjs'
import { startCluster } from './cluster.nodes.mjs'
import { godwit } from './contenders.mjs'
import { godwitGenerator, mqloadGenerator } from './generators.mjs'
import { measure } from './measure.mjs'
import { freePorts, removeFolder, runToEnd, startServer, temporaryFolder } from './processes.mjs'
import { median } from './report.mjs'

const main = fileURLToPath(new URL('../dist/main.js', import.meta.url))
const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    mqload: { type: 'string' },
    only: { type: 'string', default: 'rate,latency,failover' },
  },
})
// The probe is also the warm-up: V8 needs some seconds to optimize the broker's code.
const pace = { seconds: 4, warmupSeconds: 1, probe: 1_000_000 }
const pairs = { mode: 'pairs', publishers: 10, subscribers: 10, qos: 1, sessions: 'persistent' }
const rows = [
  ['acknowledged/s, 10 -> 10, 1024 in flight each', { window: 1024 }, 'inPerSecond'],
  ['PUBACK p50 at 200/s, us', { rate: 200 }, 'ackP50Us'],
  ['PUBACK p50 at 20,000/s, us', { rate: 20_000 }, 'ackP50Us'],
]

const folder = temporaryFolder()
const [port] = await freePorts(1)
const url = `postgres://godwit@127.0.0.1:${port}/postgres`
const server = await startPostgres()
try {
  print('', 'replica', 'no replica')
  for (const [at, [title, load, figure]] of rows.entries()) {
    if (!values.only.includes(load.rate ? 'latency' : 'rate')) continue
    const [replicated, local] = [[], []]
    for (let round = 0; round < Number(values.rounds); round++) {
      replicated.push(await figureOf({ replica: { url, schema: `run${at}_${round}` } }, load, figure))
      await dropSchema(`run${at}_${round}`)
      local.push(await figureOf({}, load, figure))
    }
    print(title, median(replicated), median(local))
  }
  print('the database alone: commit of 4 KiB, p50, us', await commitUs(4096))
  if (values.only.includes('failover'))
    for (let round = 0; round < Number(values.rounds); round++)
      print('failover after 1 M messages, ms', await failoverMs(`failover${round}`))
} finally {
  await server.stop('SIGQUIT')
  removeFolder(folder)
}

async function startPostgres() {
  const version = Math.max(...readdirSync('/usr/lib/postgresql').map(Number))
  // PostgreSQL refuses to run as root.
  const user = process.getuid() === 0 ? ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'] : []
  const command = (name, ...args) => [
    ...user,
    `/usr/lib/postgresql/${version}/bin/${name}`,
    '-D',
    path.join(folder, 'data'),
    ...args,
  ]
  chmodSync(folder, 0o1777)
  const { code, stderr } = await runToEnd(
    undefined,
    command('initdb', '-U', 'godwit', '-A', 'trust', '--no-locale'),
    60,
  )
  if (code !== 0) throw new Error(`initdb has failed: ${stderr}`)
  const started = await startServer(
    undefined,
    command('postgres', '-h', '127.0.0.1', '-p', `${port}`, '-k', ''),
    port,
    folder,
  )
  while (started.isAlive() && !started.log().includes('ready to accept')) await delay(20)
  return started
}

async function figureOf(config, load, figure) {
  const scenario = { group: 'disk', load: { ...pairs, ...load } }
  // mqload leaves more of the cores to the database, but does not measure the time until PUBACK.
  const generator = values.mqload && !load.rate ? mqloadGenerator(values.mqload) : godwitGenerator(main)
  const { figures, fault } = await measure(godwit(main, config), scenario, generator, pace)
  if (fault) throw new Error(fault)
  return figures[figure]
}

/** Time from the kill of a node until one of its clients finds its session at another node. */
async function failoverMs(schema) {
  const cluster = await startCluster(main, ['a', 'b', 'c'], { replica: { url, schema } })
  try {
    const [failing, other] = cluster.nodes
    const { fault } = await godwitGenerator(main).run(
      undefined,
      failing.port,
      { ...pairs, window: 1024, count: 1e6 },
      120,
    )
    if (fault) throw new Error(fault)
    const connect = (node) => Client.connect(node.port, 'device', { clean: false, expirySeconds: 3600 })
    await (await connect(failing)).subscribe('commands')
    const startMs = performance.now()
    await failing.end('SIGKILL')
    for (; performance.now() - startMs < 60_000; await delay(100)) {
      const client = await connect(other).catch(() => undefined)
      if (client?.connack.sessionPresent) return performance.now() - startMs
    }
    throw new Error('the session was not taken over')
  } finally {
    await cluster.stop()
    await dropSchema(schema)
  }
}

/** Between rounds, so that none of them shares the machine with the vacuum of the one before. */
async function dropSchema(name) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query(`drop schema ${name} cascade; checkpoint`)
  await client.end()
}

async function commitUs(bytes) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query('create table probe (bytes bytea); alter table probe alter bytes set storage external')
  const insert = { name: 'insert', text: 'insert into probe values ($1)', values: [randomBytes(bytes)] }
  const timesUs = []
  while (timesUs.length < 1000) {
    const startMs = performance.now()
    await client.query(insert)
    timesUs.push((performance.now() - startMs) * 1000)
  }
  await client.end()
  return median(timesUs)
}

function print(title, ...cells) {
  const texts = cells.map((cell) => cell.toLocaleString('en', { maximumFractionDigits: 0 }).padStart(12))
  console.log(title.padEnd(48) + texts.join(''))
}
