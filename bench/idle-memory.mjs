// node bench/idle-memory.mjs [--clients 15000] [--tls 1.2|1.3] [--client-certificate] [--rounds 1] [--main FILE] [--other FILE]
// The memory of an idle connection: how much a new broker grows for each client. The first row is the resident memory 10 seconds after
// the last connect. The other rows follow full garbage collections.
// With --tls, the broker has an ECDSA certificate and one core, so it starts no I/O thread. Each client also subscribes, and receives one
// message of its own. With --other, the dist/main.js of another build, each round also runs that build and Mosquitto.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import 'reflect-metadata'
import { generate } from 'selfsigned'
import { Client } from './support/client.mjs'
import { sideBySide } from './contenders/contenders.mjs'
import { freePorts, memoryOf, removeFolder, startServer, temporaryFolder } from './support/processes.mjs'
import { printSideBySide } from './support/report.mjs'
import { countOption, sized } from './support/size.mjs'

const own = fileURLToPath(new URL('../dist/main.js', import.meta.url))
const { values } = parseArgs({
  options: {
    clients: { type: 'string', default: '15000' },
    tls: { type: 'string' },
    'client-certificate': { type: 'boolean', default: false },
    rounds: { type: 'string', default: '1' },
    main: { type: 'string', default: own },
    other: { type: 'string' },
  },
})
const count = countOption(values, 'clients')
if (![undefined, '1.2', '1.3'].includes(values.tls)) throw new Error('--tls must be 1.2 or 1.3')
if (values['client-certificate'] && !values.tls) throw new Error('--client-certificate needs --tls')
const connectsAtOnce = 200

/** Runs in the broker, whose working directory is `folder`. */
const probe = `import { renameSync, writeFileSync } from 'node:fs'
const collect = globalThis.gc
process.on('SIGWINCH', () => {
  collect()
  collect()
  writeFileSync('usage.part', JSON.stringify(process.memoryUsage()))
  renameSync('usage.part', 'usage.json')
})`

const tls = values.tls && (await tlsSettings(`TLSv${values.tls}`, values['client-certificate']))
console.log('Bytes for each client')
await printSideBySide(sideBySide(values), countOption(values, 'rounds'), measure)

async function measure(contender) {
  const folder = temporaryFolder()
  const [port] = await freePorts(1)
  const command = contender.command({ port, folder, group: 'memory', tls: tls?.listener })
  if (contender.main) command.splice(1, 0, '--expose-gc', `--import=data:text/javascript,${encodeURIComponent(probe)}`)
  const broker = await startServer(tls ? 0 : undefined, command, port, folder)
  const resident = () => ({ rss: memoryOf(broker.pid).residentBytes })
  const collected = () => (contender.main ? collectedUsage(broker.pid, folder) : resident())
  const clients = []
  try {
    await delay(sized(3000, 0))
    const started = resident()
    const empty = await collected()
    // The first clients also cause compiled code, and fill the log of events.
    const first = Math.floor(count / 3)
    await connectUpTo(first, clients, port)
    const partly = await collected()
    await connectUpTo(count, clients, port)
    await delay(sized(10_000, 0))
    const idle = resident()
    const full = await collected()
    // A broker that has closed connections would seem to need less.
    await Promise.all(clients.map((client) => client.ping()))
    return {
      resident: (idle.rss - started.rss) / count,
      ...growth(`clients 1 to ${count}`, empty, full, count),
      ...growth(`clients ${first + 1} to ${count}`, partly, full, count - first),
    }
  } finally {
    for (const client of clients) client.end()
    await broker.stop('SIGKILL')
    removeFolder(folder)
  }
}

/** The listener's certificate is also the CA of the clients' certificate. */
async function tlsSettings(version, requestCert) {
  const pems = await generate([{ name: 'commonName', value: 'localhost' }], {
    keyType: 'ec',
    algorithm: 'sha256',
    clientCertificate: { cn: 'device' },
    extensions: [{ name: 'basicConstraints', cA: true }],
  })
  const folder = temporaryFolder()
  const [cert, key] = [path.join(folder, 'cert.pem'), path.join(folder, 'key.pem')]
  writeFileSync(cert, pems.cert)
  writeFileSync(key, pems.private)
  const identity = requestCert && { cert: pems.clientcert, key: pems.clientprivate }
  const secureContext = createSecureContext({ ...identity, ca: pems.cert, minVersion: version, maxVersion: version })
  return {
    listener: { cert, key, ...(requestCert && { ca: cert, requestCert }) },
    client: { secureContext, servername: 'localhost' },
  }
}

async function connectUpTo(total, clients, port) {
  while (clients.length < total) {
    const length = Math.min(connectsAtOnce, total - clients.length)
    const some = Array.from({ length }, (_, at) => connect(port, `device-${clients.length + at}`))
    clients.push(...(await Promise.all(some)))
  }
}

async function connect(port, id) {
  const client = await Client.connect(port, id, { tls: tls?.client })
  if (!tls) return client
  const received = new Promise((resolve) => (client.message = () => resolve(true)))
  await client.subscribe(`d/${id}`, 0)
  await client.publish(`d/${id}`, 'x'.repeat(100))
  const isLost = !(await Promise.race([received, delay(60_000, false, { ref: false })]))
  if (isLost) throw new Error(`${id} has not received its message`)
  return client
}

async function collectedUsage(pid, folder) {
  const file = path.join(folder, 'usage.json')
  rmSync(file, { force: true })
  await delay(500)
  process.kill(pid, 'SIGWINCH')
  while (!existsSync(file)) await delay(50)
  const { heapUsed, external, rss } = JSON.parse(readFileSync(file, 'utf8'))
  return { held: heapUsed + external, rss }
}

function growth(name, before, after, added) {
  const each = (key) => (key in after ? (after[key] - before[key]) / added : undefined)
  return { [`${name}, resident`]: each('rss'), [`${name}, heap + external`]: each('held') }
}
