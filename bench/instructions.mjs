// Counts the CPU instructions for a message in several builds, to find differences that are below the noise of a timer.
// It covers parsing, routing and delivery, without sockets and disk. Needs valgrind.
//   node bench/instructions.mjs CHECKOUT …
// REWRITE adds 100 rewrite rules, which match no message (unused), each PUBLISH (publish), or also the subscription (both).
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { generate } from 'mqtt-packet'
import { sized } from './support/size.mjs'

const perTurn = 500
/** The difference of the two runs leaves out the start and the compiler. */
const turns = sized({ short: 200, long: 1000 }, { short: 1, long: 2 })

const rewriting = process.env.REWRITE
const unusedRules = Array.from({ length: 99 }, (_, at) => ({ from: `v1/+/kind-${at}`, to: `devices/$1/kind-${at}` }))
const rewrite = rewriting ? [...unusedRules, { from: 'v1/+', to: 'site/$1' }] : undefined
const published = rewriting === 'publish' || rewriting === 'both' ? 'v1' : 'site'
const subscribed = rewriting === 'both' ? 'v1/+' : 'site/+'

async function publish(checkout, count) {
  // 0.8.0 names the directory `clients` differently.
  const filesOf = (name) =>
    [name, name.replace(/^clients\//, 'peers/')].map((one) => path.resolve(checkout, `dist/${one}.js`))
  const load = (name) => import(pathToFileURL(filesOf(name).find(existsSync)).href)
  const host = (await load('base/platform/host')).nodeHost({ ...console, debug() {}, info() {} })
  // Up to 0.7.0, each broker has the fleet.
  const Broker = filesOf('fleet/fleet-broker').some(existsSync)
    ? (await load('fleet/fleet-broker')).FleetBroker
    : (await load('broker/broker')).Broker
  const broker = new Broker({
    // Time slices and ticks would otherwise depend on the speed of the machine.
    host: { ...host, clock: { ...host.clock, now: () => 1, every: () => () => {} } },
    limits: { ...(await load('clients/limits/limits')).defaultLimits, sysSeconds: 0 },
    store: new (await load('store/memory-store')).MemoryStore(),
    cluster: (await load('cluster/alone')).alone,
    rewrite,
    hooks: {},
    observer: {},
    version: 'bench',
    heapBytes: () => 0,
  })
  const stream = { remote: 'bench', write: (_, done) => queueMicrotask(done), pause() {}, end() {}, destroy() {} }
  const [publisher, subscriber] = ['p', 's'].map((clientId) => {
    const client = broker.accept(stream)
    client.data(generate({ cmd: 'connect', clientId, keepalive: 0 }))
    return client
  })
  subscriber.data(generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: subscribed, qos: 0 }] }))
  const packetAt = (_, at) =>
    generate({
      cmd: 'publish',
      topic: `${published}/${at % 10}`,
      qos: at % 2,
      messageId: at + 1,
      payload: 'x'.repeat(100),
    })
  const chunk = Buffer.concat(Array.from({ length: perTurn }, packetAt))
  for (let left = count; left > 0; left--) {
    publisher.data(chunk)
    await turn()
  }
  if (broker.parts.ledger.delivered !== count * perTurn) throw new Error('messages are missing')
  broker.stop()
}

function instructions(checkout, count) {
  const tool = ['--tool=cachegrind', '--cache-sim=no', '--cachegrind-out-file=/dev/null']
  const node = [process.execPath, '--predictable', fileURLToPath(import.meta.url), '--run', checkout, String(count)]
  const { status, stderr, error } = spawnSync('valgrind', [...tool, ...node], { encoding: 'utf8' })
  if (status !== 0) throw error ?? new Error(stderr)
  return Number(/refs:\s+([\d,]+)/.exec(stderr)[1].replaceAll(',', ''))
}

const args = process.argv.slice(2)
if (args[0] === '--run') await publish(args[1], Number(args[2]))
else
  for (const checkout of args) {
    const total = instructions(checkout, turns.long) - instructions(checkout, turns.short)
    console.log(`${checkout}: ${(total / (turns.long - turns.short) / perTurn).toFixed(1)} instructions per message`)
  }
