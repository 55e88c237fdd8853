// Varies one thing at a time around a realistic fleet, and compares the rate with Mosquitto's.
//
//   npm run bench:sweep -- [--rounds N] [--only point,…] [--chart FILE.svg] [--main FILE] [--before FILE]
//
// Each run has a new broker on core 0 and the generator on core 1, and follows a warm-up with the same load. A point for which Mosquitto
// lacks the feature is compared with godwit's base case. The figures are medians. The exit code is 1 when a message was lost.
// With `--before`, the comparison is with the dist/main.js of another build.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { startCluster } from './cluster/nodes.mjs'
import { createKeyPair, load, median } from './load/mqload.mjs'
import { freePorts, memoryOf, processorNs, removeFolder, startServer, temporaryFolder } from './support/processes.mjs'
import { chartOf } from './mqtt/sweep-chart.mjs'
import { sized } from './support/size.mjs'

/** 1,000 devices with 10 topics and one subscriber each. A device has one message of 1 KiB in flight, with QoS 1. */
const base = `-m fleet ${sized('-P 1000 -S 1000', '-P 20 -S 20')} -t 10 -w 1 -s 1024`
const logIn = '-u fleet -W secret'
const tls = await createKeyPair()

/** `load`: arguments of mqload that replace those of the base. `godwit`, `mosquitto`: more configuration; false: it lacks the feature. */
const points = {
  base: { title: 'base case' },
  'size-64': { title: 'payload of 64 bytes', load: '-s 64' },
  'size-4k': { title: 'payload of 4 KiB', load: '-s 4096' },
  'size-16k': { title: 'payload of 16 KiB', load: '-s 16384', messages: 30_000 },
  'size-128k': { title: 'payload of 128 KiB', load: '-s 131072', messages: 8000 },
  'topics-1': { title: 'one topic for each device', load: '-t 1' },
  'topics-new': { title: 'a new topic for each message', load: '-t 1000', messages: 80_000 },
  'topics-long': { title: 'topics of 200 bytes', load: '-l 187' },
  wildcards: { title: '20,000 more wildcard filters', load: '-f 20' },
  subscribers: { title: '4 subscribers for each topic', load: '-S 4000', messages: 16_000 },
  backends: { title: '10 backends share all topics', load: '-m shared -S 10' },
  'qos-0': { title: 'QoS 0', load: '-q 0', messages: 200_000 },
  'qos-2': { title: 'QoS 2', load: '-q 2', messages: 30_000 },
  'mqtt-5': { title: 'MQTT 5 with properties and aliases', load: '-a' },
  retained: { title: 'retained; only godwit syncs', load: '-R' },
  persistent: { title: 'persistent; only godwit syncs', load: '-c 0' },
  tls: { title: 'TLS', load: '-L', scheme: 'tls', mosquitto: [`certfile ${tls.cert}`, `keyfile ${tls.key}`] },
  'tls-piped': {
    title: 'TLS, pipelined small messages',
    load: '-L -P 10 -S 10 -w 256 -s 64',
    messages: 400_000,
    scheme: 'tls',
    mosquitto: [`certfile ${tls.cert}`, `keyfile ${tls.key}`],
  },
  websocket: { title: 'WebSocket', load: '-X', scheme: 'ws', mosquitto: ['protocol websockets', 'socket_domain ipv4'] },
  acl: {
    title: 'ACL file of 100 lines',
    load: logIn,
    prepare: writeMosquittoAccess,
    godwit: { auth: { mosquitto: { password_file: 'passwd', acl_file: 'acl' } } },
    mosquitto: ['password_file passwd', 'acl_file acl'],
  },
  tenant: {
    title: 'a tenant',
    load: logIn,
    prepare: writeTenantUser,
    godwit: { auth: { users: 'users.yaml' }, tenants: { north: {} } },
    mosquitto: false,
  },
  output: {
    title: 'an output stores and sends each message',
    godwit: { outputs: { copy: { filter: '+/t/#', to: 'topic', topic: "'copy/' + levels[2]" } } },
    mosquitto: false,
  },
  cluster: { title: 'from node to node, both on one core', start: startNodes, mosquitto: false },
}

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    only: { type: 'string', default: Object.keys(points).join() },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
    before: { type: 'string' },
    chart: { type: 'string' },
  },
})
const [ids, rounds, main] = [values.only.split(','), Number(values.rounds), path.resolve(values.main)]
if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds must be a whole number, 1 or more')
if (values.before && values.chart) throw new Error('--chart shows the comparison with Mosquitto: leave out --before')
for (const id of ids) if (!Object.hasOwn(points, id)) throw new Error(`--only: there is no point ${id}`)

const bars = []
printRow('point', ['ratio', 'to', 'per second', 'other', 'CPU µs', 'other', 'peak MB', 'other', 'lost'])
for (const id of ids) {
  const point = points[id]
  const [otherName, measureOther] = comparisonOf(point)
  const runs = []
  for (let round = 0; round < rounds; round++)
    runs.push([await measure(point.start ?? startGodwit, point), await measureOther()])
  const ratio = median(runs.map(([own, other]) => own.rate / other.rate))
  const both = (figure) => [0, 1].map((at) => Math.round(median(runs.map((run) => run[at][figure]))))
  const lost = runs.flat().reduce((sum, run) => sum + run.lost, 0)
  printRow(id, [ratio.toFixed(2), otherName, ...['rate', 'cpuUs', 'peakMb'].flatMap(both), lost])
  bars.push({ title: point.title, ratio, isToBase: otherName === 'base' })
  if (lost > 0) process.exitCode = 1
}
if (values.chart) writeFileSync(values.chart, chartOf(bars))

function comparisonOf(point) {
  if (values.before) return ['before', () => measure(point.start ?? startGodwit, point, path.resolve(values.before))]
  if (point.mosquitto === false) return ['base', () => measure(startGodwit, points.base)]
  return ['Mosquitto', () => measure(startMosquitto, point)]
}

async function measure(start, point, program = main) {
  const messages = sized(point.messages ?? 50_000, 400)
  const folder = temporaryFolder()
  point.prepare?.(folder)
  const { port, subscriberPort = port, pids, stop } = await start(point, folder, program)
  const total = (figureOf) => pids.reduce((sum, pid) => sum + figureOf(pid), 0)
  const scenario = `${base} -b ${subscriberPort} ${point.load ?? ''}`.trim()
  await load(port, `${scenario} -x warm -n ${messages / 2}`)
  let beforeNs
  const result = await load(port, `${scenario} -n ${messages}`, () => (beforeNs = total(processorNs)))
  const cpuUs = (total(processorNs) - beforeNs) / 1000 / result.got
  const peakMb = total((pid) => memoryOf(pid).peakBytes) / 2 ** 20
  await stop('SIGKILL')
  removeFolder(folder)
  return { rate: result.out_per_s, cpuUs, peakMb, lost: Math.max(0, result.want - result.got) }
}

async function startGodwit({ scheme = 'tcp', godwit }, folder, program) {
  const [port] = await freePorts(1)
  const url = `${scheme}://127.0.0.1:${port}${scheme === 'ws' ? '/mqtt' : ''}`
  const listeners = [scheme === 'tls' ? { url, tls } : { url }]
  writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify({ listeners, ...godwit }))
  const command = [process.execPath, program, 'start', '--config', 'godwit.yaml', '--data', 'data', '--admin', 'off']
  const { pid, stop } = await startServer(0, command, port, folder)
  return { port, pids: [pid], stop }
}

async function startNodes(_point, _folder, program) {
  const { nodes, stop } = await startCluster(program, ['a', 'b'], { core: 0 })
  return { port: nodes[0].port, subscriberPort: nodes[1].port, pids: nodes.map(({ pid }) => pid), stop }
}

async function startMosquitto({ mosquitto = [] }, folder) {
  const [port, unused] = await freePorts(2)
  const lines = ['allow_anonymous true', 'max_inflight_messages 0', 'max_queued_messages 0', 'set_tcp_nodelay true']
  // Version 2.0.11 does not start with only a WebSocket listener.
  lines.push('log_dest none', 'user root', `listener ${unused} 127.0.0.1`, `listener ${port} 127.0.0.1`, ...mosquitto)
  writeFileSync(path.join(folder, 'mosquitto.conf'), `${lines.join('\n')}\n`)
  const { pid, stop } = await startServer(0, ['mosquitto', '-c', 'mosquitto.conf'], port, folder)
  return { port, pids: [pid], stop }
}

function writeMosquittoAccess(folder) {
  const lines = Array.from({ length: 98 }, (_, at) => `topic readwrite site-${at}/#`)
  writeFileSync(path.join(folder, 'acl'), ['user fleet', ...lines, 'topic readwrite +/t/#', ''].join('\n'))
  writeFileSync(path.join(folder, 'passwd'), '', { mode: 0o600 })
  execFileSync('mosquitto_passwd', ['-b', 'passwd', 'fleet', 'secret'], { cwd: folder })
}

function writeTenantUser(folder) {
  const add = ['users', 'add', 'fleet', '--tenant', 'north', '--file', 'users.yaml']
  execFileSync(process.execPath, [main, ...add], { cwd: folder, input: 'secret', stdio: 'pipe' })
}

function printRow(point, cells) {
  console.log(point.padEnd(12) + cells.map((cell) => String(cell).padStart(11)).join(''))
}
