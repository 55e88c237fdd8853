// node bench/replica.mjs: acknowledgements with a replica in one local PostgreSQL, and without a replica. Needs `npm run build`
// and Debian's postgresql. The database shares the cores and the disk with the broker and the load generator.
import { randomBytes } from 'node:crypto'
import { chmodSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import pg from 'pg'
import { godwit } from './contenders.mjs'
import { godwitGenerator } from './generators.mjs'
import { measure } from './measure.mjs'
import { freePorts, removeFolder, runToEnd, startServer, temporaryFolder } from './processes.mjs'
import { median } from './report.mjs'

const main = fileURLToPath(new URL('../dist/main.js', import.meta.url))
const pace = { seconds: 2, warmupSeconds: 0.4, probe: 50_000 }
const pairs = { mode: 'pairs', publishers: 10, subscribers: 10, qos: 1, sessions: 'persistent' }
const rows = [
  ['acknowledged/s, 10 -> 10, 256 in flight each', { window: 256 }, 'inPerSecond'],
  ['acknowledged/s, 10 -> 10, 1024 in flight each', { window: 1024 }, 'inPerSecond'],
  ['PUBACK p50 at 20,000/s, us', { rate: 20_000 }, 'ackP50Us'],
]

const folder = temporaryFolder()
const [port] = await freePorts(1)
const url = `postgres://godwit@127.0.0.1:${port}/postgres`
const server = await startPostgres()
try {
  print('', 'replica', 'no replica')
  for (const [at, [title, load, figure]] of rows.entries())
    print(
      title,
      await figureOf({ replica: { url, schema: `run${at}` } }, load, figure),
      await figureOf({}, load, figure),
    )
  print('the database alone: commit of 4 KiB, p50, us', await commitUs(4096))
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
  const { figures, fault } = await measure(godwit(main, config), scenario, godwitGenerator(main), pace)
  if (fault) throw new Error(fault)
  return figures[figure]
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
