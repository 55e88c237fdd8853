// node bench/desired.mjs [--devices 1000000] [--awake 100000] [--rounds 4] [--only gateways|connections]
// What desired values cost while all devices are in sync, and how a change for all awake devices delays another client.
//
// A process can open only some ten thousand sockets, so the devices are simulated inside the broker's process: `--devices` behind 100
// gateways, and `--awake` with a connection each. Without system calls a reading is cheaper than usual, which raises the ratio.
// Two brokers read the same attribute, and only one has a desired value. They take turns, and their background work counts.
// The other client is simulated too. It publishes to itself every 5 ms, and its wait counts from when the message was due.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { countOption, isTiny, sized } from './support/size.mjs'

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '1000000' },
    awake: { type: 'string', default: '100000' },
    rounds: { type: 'string', default: '4' },
    only: { type: 'string' },
  },
})
const counts = { gateways: countOption(values, 'devices'), connections: countOption(values, 'awake') }
if (values.only !== undefined && !Object.hasOwn(counts, values.only))
  throw new Error('--only must be gateways or connections')
const rounds = countOption(values, 'rounds')
const readingsPerTurn = 25_000
/** The registry writes the rows of the last readings within this time. */
const settleMs = sized(5000, 100)
const memorySamples = sized(5, 2)

function start(kind, hasDesired) {
  const data = mkdtempSync(join(tmpdir(), 'godwit-bench-'))
  const settings = JSON.stringify({ kind, count: counts[kind], hasDesired, data })
  const child = fork(new URL('devices/desired-fleet.mjs', import.meta.url), [settings], { execArgv: ['--expose-gc'] })
  const exited = once(child, 'exit')
  return {
    async call(step, ...rest) {
      child.send([step, ...rest])
      const ended = exited.then(([code]) => Promise.reject(new Error(`the broker has exited with ${code} in ${step}`)))
      return (await Promise.race([once(child, 'message'), ended]))[0].result
    },
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await exited
      rmSync(data, { recursive: true })
    },
  }
}

function record(title, figure, unit, limit, detail = '') {
  const isMet = figure < limit
  console.log(`${title}: ${figure.toFixed(1)} ${unit} (under ${limit}: ${isMet ? 'met' : 'short'}) ${detail}`)
  if (!isMet && !isTiny) process.exitCode = 1
}

async function measureInSync(kind, pair) {
  const count = counts[kind]
  const all = (...step) => Promise.all(pair.map((broker) => broker.call(...step)))
  await all('report', 0, count)
  await all('list')
  await pair[1].call('set', 900)
  await all('report', 0, count)
  await pair[1].call('untilInSync')

  // Setting the value has caused two scans and garbage in only one broker, which are no cost of a reading.
  await all('list')
  await sleep(settleMs)
  await all('bytes')
  const before = await all('cpuMicroseconds')
  for (let round = 0; round < rounds; round++)
    for (let from = 0; from < count; from += readingsPerTurn)
      for (const broker of (round + from / readingsPerTurn) % 2 === 0 ? pair : pair.toReversed())
        await broker.call('report', from, Math.min(count, from + readingsPerTurn))
  const after = await all('cpuMicroseconds')
  const [plain, desired] = after.map((total, at) => (total - before[at]) / (rounds * count))
  const title = `${count.toLocaleString('en-US')} devices in sync, ${kind}`
  const times = `${plain.toFixed(2)} µs without, ${desired.toFixed(2)} µs with desired values`
  record(`${title}: more CPU time for a reading`, 100 * (desired / plain - 1), '%', 5, times)

  await all('list')
  // Recent reports and the store's buffers are freed at different times in the two brokers, so the least figure counts.
  const bytes = [Infinity, Infinity]
  for (let sample = 0; sample < memorySamples; sample++) {
    await sleep(2 * settleMs)
    for (const [at, held] of (await all('bytes')).entries()) bytes[at] = Math.min(bytes[at], held)
  }
  record(`${title}: more memory for a device`, (bytes[1] - bytes[0]) / count, 'bytes', 50)
  const copies = await pair[1].call('received')
  if (copies > 0) throw new Error(`devices that were in sync have received ${copies} messages`)
}

async function measureChange(broker) {
  const { longestMs, seconds } = await broker.call('change', 300)
  const copies = await broker.call('received')
  const title = `a change for ${counts.connections.toLocaleString('en-US')} awake devices: longest wait of another client`
  record(title, longestMs, 'ms', 100, `in sync after ${seconds.toFixed(1)} s and ${copies} messages`)
}

for (const kind of values.only === undefined ? Object.keys(counts) : [values.only]) {
  await using desired = start(kind, true)
  {
    await using plain = start(kind, false)
    await measureInSync(kind, [plain, desired])
  }
  if (kind === 'connections') await measureChange(desired)
}
