// The routes of other nodes: memory for each of their devices, and the time to add a filter and to find the nodes for a topic.
//   npm run -s build && node --expose-gc bench/routing/remote.mjs [--peers 5] [--devices 200000] [--dist OTHER/dist]
// The devices are those of large-fleet.mjs, and each peer also has a backend for `d/+/state`. Times are CPU times, the best of 5 rounds.
import path from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { topicOf } from '../devices/first-connect.mjs'
import { sized } from '../support/size.mjs'

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '5' },
    devices: { type: 'string', default: String(sized(200_000, 1000)) },
    dist: { type: 'string', default: fileURLToPath(new URL('../../dist', import.meta.url)) },
  },
})
const load = (file) => import(pathToFileURL(path.resolve(values.dist, file)).href)
const { Topic } = await load('base/message/topic.js')
const { KeyedHash } = await load('base/util/keyed-hash.js')
const { RemoteSubscriptions } = await load('cluster/forwarding/subscriptions.js')
const { NodeRows } = await load('store/tables/node-rows.js')
const { Column } = await load('store/tables/packed-keys.js')

const devices = Number(values.devices)
const peers = Array.from({ length: Number(values.peers) }, (_, at) => ({ node: `n${at}` }))
const hash = new KeyedHash('cluster')
const rows = new NodeRows()
rows.useHash(hash)
const subscriptions = new RemoteSubscriptions([1, 2], ({ node }) => rows.keysOf(node))
const matches = sized(200_000, 1000)

for (const peer of peers) announce(peer, 'fd/+/state', 3)
const before = usedBytes()
const addNs = cpuNs(() => {
  for (let device = 0; device < devices; device++) {
    const peer = peers[device % peers.length]
    announce(peer, `c${hash.hash53(String(device)).toString(36)}`, 2 ** 25 + 1)
    for (const leaf of ['set', 'config', 'update/#']) announce(peer, `f${topicOf(device, leaf)}`, 3)
  }
})
console.table({
  'bytes for a device': Math.round((usedBytes() - before) / devices),
  'ns to add a device': Math.round(addNs / devices),
  'ns, new topic of an exact filter': newTopics((device) => topicOf(device, 'set'), 1),
  'ns, new topic below a final #': newTopics((device) => topicOf(device, 'update/firmware'), 1),
  'ns, new topic of the backends': newTopics((device) => topicOf(device, 'state'), peers.length),
  'ns, new topic without a filter': newTopics((device) => `log/${device}`, 0),
  'ns, cached topic': cachedTopics(() => {}),
  'ns, cached topic after a change': cachedTopics((round) => announce(peers[0], `f${topicOf(-1, 'set')}`, round % 2)),
})

/** As gossip, the store and forwarding do. */
function announce(peer, key, value) {
  for (const column of [Column.current, Column.stored]) rows.keysOf(peer.node).set(key, column, value)
  subscriptions.changed(peer, key, value)
}

function usedBytes() {
  for (let i = 0; i < 4; i++) gc()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

function cpuNs(run) {
  const began = process.threadCpuUsage()
  run()
  const { user, system } = process.threadCpuUsage(began)
  return (user + system) * 1000
}

function bestNs(run) {
  return Math.round(Math.min(...Array.from({ length: 5 }, () => cpuNs(run))) / matches)
}

function namesOf(length, nameOf) {
  return Array.from({ length }, (_, at) => Uint8Array.from(Buffer.from(nameOf((at * 7919) % devices))))
}

/** The broker's own tree has the first match on each topic. */
function topicFor(name) {
  const topic = new Topic(undefined, name)
  topic.route = { version: 0, owner: rows, next: undefined }
  return topic
}

function check(topic, nodes) {
  if (subscriptions.match(topic).deliveries.length !== nodes) throw new Error(`wrong nodes for ${topic.name}`)
}

function newTopics(nameOf, nodes) {
  const names = namesOf(matches, nameOf)
  return bestNs(() => {
    for (const name of names) check(topicFor(name), nodes)
  })
}

function cachedTopics(beforeRound) {
  const topics = namesOf(1000, (device) => topicOf(device, 'set')).map(topicFor)
  return bestNs(() => {
    for (let round = 0; round < matches / topics.length; round++) {
      beforeRound(round)
      for (const topic of topics) check(topic, 1)
    }
  })
}
