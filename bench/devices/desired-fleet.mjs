// A broker with simulated devices in its process, for desired.mjs, which calls the `steps`. The devices obey each desired value.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { generate } from 'mqtt-packet'
import { loadConfig } from '../../dist/node/config/config.js'
import { startNode } from '../../dist/node/node.js'

const { kind, count, hasDesired, data } = JSON.parse(process.argv[2])
const hasGateways = kind === 'gateways'
const connections = hasGateways ? Math.min(100, count) : count
/** As many as a busy socket loop reads in one turn. */
const packetsPerTurn = 256
const file = JSON.stringify({
  data,
  listeners: [{ url: 'tcp://127.0.0.1:0' }],
  admin: { listen: '127.0.0.1:0' },
  devices: {
    attributes: { interval: { filter: 'devices/+/status', value: 'payload.interval' } },
    topics: hasGateways ? ['devices/%d/status'] : undefined,
    desired: hasDesired ? { config: { attributes: ['interval'], topic: 'devices/%d/config' } } : undefined,
  },
})
const log = { debug() {}, info() {}, warn: console.error, error: console.error }
const node = await startNode(loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file }), log)

let received = 0
/** The devices that have received a value, and have not responded yet. */
const responses = []
let paused = 0

/** @param onPublish gets the bytes of a write that begins with a PUBLISH */
function connect(clientId, filter, qos, onPublish) {
  let isPaused = false
  const connection = node.broker.accept({
    remote: '127.0.0.1:1',
    write(bytes, written) {
      if (bytes[0] >> 4 === 3) onPublish?.(Buffer.from(bytes))
      queueMicrotask(written)
    },
    pause(pauses) {
      paused += Number(pauses) - Number(isPaused)
      isPaused = pauses
    },
    end: () => fail(`the broker has disconnected ${clientId}`),
    destroy: () => fail(`the broker has disconnected ${clientId}`),
  })
  connection.data(generate({ cmd: 'connect', clientId, keepalive: 0 }))
  connection.data(generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos }] }))
  return connection
}

function fail(why) {
  console.error(why)
  process.exit(1)
}

/** mqtt-packet would take more time than the broker. */
function reading(device, interval) {
  const [topic, payload] = [`devices/meter-${device}/status`, `{"interval":${interval},"kwh":21.5,"volts":231}`]
  const head = String.fromCharCode(0x30, 2 + topic.length + payload.length, 0, topic.length)
  return Buffer.from(head + topic + payload, 'latin1')
}

function respond([device, packet]) {
  const idAt = 4 + packet[3]
  const { interval } = JSON.parse(packet.toString('utf8', idAt + 2, 2 + packet[1]))
  const puback = Buffer.of(0x40, 2, packet[idAt], packet[idAt + 1])
  clients[device].data(Buffer.concat([puback, reading(device, interval)]))
}

async function endTurn() {
  do await nextTurn()
  while (paused > 0)
}

async function until(isDone) {
  const endMs = performance.now() + 200_000
  while (!(await isDone())) {
    if (performance.now() > endMs) fail('the devices have not reached the expected state')
    await sleep(500)
  }
}

const clients = []
async function connectAll() {
  connect('backend', 'devices/+/status', 0)
  for (let at = 0; at < connections; at++) {
    const [clientId, filter] = hasGateways
      ? [`gateway-${at}`, 'devices/+/config']
      : [`meter-${at}`, `devices/meter-${at}/config`]
    clients.push(connect(clientId, filter, 1, (packet) => (received++, responses.push([at, packet]))))
    if (at % packetsPerTurn === 0) await endTurn()
  }
  await endTurn()
}

/** @returns stops the probe, and returns its longest wait in milliseconds */
function startProbe() {
  const pauseMs = 5
  const packet = generate({ cmd: 'publish', topic: 'other', payload: '' })
  let [longestMs, dueMs, timer] = [0, 0, undefined]
  const schedule = () => {
    dueMs = performance.now() + pauseMs
    timer = setTimeout(() => client.data(packet), pauseMs)
  }
  const client = connect('other', 'other', 0, () => {
    longestMs = Math.max(longestMs, performance.now() - dueMs)
    schedule()
  })
  schedule()
  return () => {
    clearTimeout(timer)
    return Math.max(longestMs, performance.now() - dueMs)
  }
}

const deviceCounts = () => node.api.call('GET', '/v1/device-counts?id=meter-*')

const steps = {
  received: () => received,
  async report(from, to) {
    if (clients.length === 0) await connectAll()
    for (let device = from; device < to; device++) {
      clients[device % connections].data(reading(device, 900))
      if (device % packetsPerTurn === 0) await endTurn()
    }
    await endTurn()
  },
  list: () => until(async () => (await deviceCounts()).total === count),
  set: (interval) => node.api.call('POST', '/v1/desired', { to: { id: 'meter-*' }, values: { interval } }),
  untilInSync: () => until(async () => (await deviceCounts()).desired?.['in-sync'] === count),
  async change(interval) {
    const startMs = performance.now()
    const stopProbe = startProbe()
    const set = steps.set(interval)
    for (let responded = 0; responded < count; await (responses.length > 0 ? nextTurn() : sleep(1)))
      for (const response of responses.splice(0, packetsPerTurn)) {
        respond(response)
        responded++
      }
    await set
    await steps.untilInSync()
    return { longestMs: stopProbe(), seconds: (performance.now() - startMs) / 1000 }
  },
  cpuMicroseconds() {
    const { user, system } = process.cpuUsage()
    return user + system
  },
  bytes() {
    for (let pass = 0; pass < 3; pass++) globalThis.gc()
    const { heapUsed, external } = process.memoryUsage()
    return heapUsed + external
  },
}

process.on('message', async ([step, ...rest]) => process.send({ result: await steps[step](...rest) }))
process.on('disconnect', () => process.exit())
