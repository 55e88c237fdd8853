// How fast a search reads a stream, and how long it keeps the event loop from serving clients.
//   npm run -s build && node bench/search.mjs [--messages 1000000] [--partitions 3]
// The broker runs in this process. It stores the small readings of 1,000 meters, and then restarts, so that it must read its files.
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Message } from '../dist/base/message/message.js'
import { loadConfig } from '../dist/node/config/config.js'
import { startNode } from '../dist/node/node.js'
import { removeFolder, temporaryFolder } from './support/processes.mjs'

const { values } = parseArgs({
  options: { messages: { type: 'string', default: '1000000' }, partitions: { type: 'string', default: '3' } },
})
const meters = 1000
const rounds = Math.ceil(Number(values.messages) / meters)
const folder = temporaryFolder()
const file = JSON.stringify({ streams: { history: { filter: 'meters/+', partitions: Number(values.partitions) } } })
const flags = { config: 'godwit.yaml', listen: ['tcp://127.0.0.1:0'], data: folder, admin: '127.0.0.1:0' }
const config = loadConfig({ flags, env: {}, readFile: () => file, adminByDefault: true })
const start = () => startNode(config, { debug() {}, info() {}, warn() {}, error: console.error })

await fill()
const node = await start()
// The first request loads the routes and the library for expressions.
await request({ where: 'true', limit: 1 })
for (const newest of [false, true]) {
  await measure({ filter: 'meters/7', newest }, rounds)
  await measure({ publisher: 'meter-7', newest }, rounds)
  await measure({ where: 'payload.order == "o-7-0"', newest }, 1)
}
await node.close()
removeFolder(folder)

/** The publisher changes with each message, as in a fleet. */
async function fill() {
  const first = await start()
  const { publishing, parts } = first.broker
  for (let round = 0; round < rounds; round++) {
    for (let meter = 0; meter < meters; meter++) {
      const topic = parts.topics.named(`meters/${meter}`)
      const payload = Buffer.from(`{"order":"o-${meter}-${round}","watts":21.5}`)
      const publisher = { clientId: `meter-${meter}` }
      const message = new Message(topic, 1, false, payload, 0, payload.length, undefined, Infinity, publisher)
      const result = publishing.submit('library', message)
      if (result instanceof Error) throw result
    }
    await new Promise((resolve) => parts.store.whenDurable(parts.store.sync(), resolve))
  }
  await first.close()
}

function request(query) {
  return node.api.call('GET', `/v1/streams/history/messages?${new URLSearchParams(query).toString()}`)
}

async function measure(query, expected) {
  const delays = monitorEventLoopDelay({ resolution: 1 })
  delays.enable()
  const [beganMs, beganCpu] = [performance.now(), process.cpuUsage()]
  let found = 0
  let cursor
  do {
    const page = await request({ ...query, limit: 1000, ...(cursor && { cursor }) })
    found += page.items.length
    cursor = page.next
    await nextTurn()
  } while (cursor !== undefined)
  const rate = Math.round((rounds * meters * 1000) / (performance.now() - beganMs))
  const { user, system } = process.cpuUsage(beganCpu)
  delays.disable()
  if (found !== expected) throw new Error(`${JSON.stringify(query)} has found ${found} messages, not ${expected}`)
  const cost = ((user + system) / (rounds * meters)).toFixed(2)
  const [p99, longest] = [delays.percentile(99), delays.max].map((ns) => (ns / 1e6).toFixed(1))
  console.log(
    `${JSON.stringify(query)}: ${rate} messages/s, ${cost} µs of CPU each; loop delay p99 ${p99} ms, longest ${longest} ms`,
  )
}
