// The failover of a node with many sessions, for replica.mjs.
import { setTimeout as delay } from 'node:timers/promises'
import { Client } from './cluster.client.mjs'

const queuedMessages = 10
/** As in mqtt.js. */
const reconnectMs = 1000
/** Each needs a socket in this process. Further sessions stay offline. */
const maxClients = 10_000
const limitMs = 300_000
const persistent = { clean: false, expirySeconds: 3600 }

/**
 * Kills a node whose sessions have queued messages. Their clients then connect to the other nodes, again and again.
 * @returns the times until the first and the last client has its messages, and the longest wait of a client of another node
 */
export async function failOverFleet([failing, ...others], sessions) {
  const ids = Array.from({ length: sessions }, (_, at) => `device-${at}`)
  await fill(failing.port, ids)
  const probes = await Promise.all(others.map(startProbe))
  const startMs = performance.now()
  await failing.end('SIGKILL')
  const timesMs = await Promise.all(
    ids.slice(0, maxClients).map(async (id, at, { length }) => {
      await delay((at / length) * reconnectMs)
      await resume(others[at % others.length].port, id, startMs + limitMs)
      return performance.now() - startMs
    }),
  )
  timesMs.sort((a, b) => a - b)
  return [timesMs[0], timesMs.at(-1), Math.max(...(await Promise.all(probes.map((stop) => stop()))))]
}

async function fill(port, ids) {
  await inGroups(ids, async (id) => {
    const client = await Client.connect(port, id, persistent)
    await client.subscribe(`commands/${id}`)
    client.end()
  })
  const backend = await Client.connect(port, 'backend')
  for (let round = 0; round < queuedMessages; round++)
    await inGroups(ids, async (id) => {
      if ((await backend.publish(`commands/${id}`, Buffer.alloc(64))) !== 0) throw new Error('a message was refused')
    })
  backend.end()
}

async function inGroups(items, work) {
  for (let at = 0; at < items.length; at += 500) await Promise.all(items.slice(at, at + 500).map(work))
}

/** Ends when the client has received its queue. */
async function resume(port, id, endMs) {
  for (let received = 0; performance.now() < endMs; await delay(reconnectMs)) {
    const { promise, resolve } = withResolve()
    const message = () => ++received === queuedMessages && resolve()
    const client = await Client.connect(port, id, { ...persistent, message }).catch(() => undefined)
    if (client === undefined) continue
    if (!client.connack.sessionPresent) throw new Error(`${id} has lost its session`)
    const timer = setTimeout(resolve, endMs - performance.now())
    await promise
    clearTimeout(timer)
    client.end()
    if (received >= queuedMessages) return
  }
  throw new Error(`${id} did not get its messages`)
}

function withResolve() {
  let resolve
  return { promise: new Promise((yes) => (resolve = yes)), resolve }
}

/** A client that publishes 20 messages a second. @returns a function that stops it, and gives its longest wait */
async function startProbe({ port, name }) {
  const client = await Client.connect(port, `probe-${name}`)
  let [longestMs, isRunning] = [0, true]
  const running = (async () => {
    for (; isRunning; await delay(50)) {
      const startMs = performance.now()
      await client.publish('probe', '')
      longestMs = Math.max(longestMs, performance.now() - startMs)
    }
  })()
  return async () => {
    isRunning = false
    await running
    client.end()
    return longestMs
  }
}
