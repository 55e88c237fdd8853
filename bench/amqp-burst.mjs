// node bench/amqp-burst.mjs [--queues N] [--messages N] [--payload BYTES] [--main FILE]
// How much a burst into many queues without consumers delays another client, with the memory of a container of 256 MiB. That client
// sends one persistent message at a time through a queue of its own. The run fails if one takes a second, or a queue lacks messages.
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { memoryOf, removeFolder, startServer } from './support/processes.mjs'
import { prepareBroker } from './queues/amqp-container.mjs'
import { frame, frames, long, method, short } from './queues/amqp.mjs'
import { check, connect, fill } from './queues/amqp-numbered.mjs'
import { join, u16, u32 } from './queues/wire.mjs'

const { values } = parseArgs({
  options: {
    queues: { type: 'string', default: '50' },
    messages: { type: 'string', default: '40000' },
    payload: { type: 'string', default: '100' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
  },
})
const count = Number(values.messages)
const names = Array.from({ length: Number(values.queues) }, (_, at) => `service-${at}`)
const mib = 2 ** 20
const containerBytes = 256 * mib
const declaration = (name) => method(1, 'declare', u16(0), short(name), [2], long(''))

/** @returns the time of each message from its publisher to its consumer, in milliseconds */
async function probe(peer, isOver) {
  const message = join(
    method(1, 'publish', u16(0), short(''), short('probe'), [0]),
    frame(frames.header, 1, join(u16(60), u16(0), u32(0), u32(1), u16(0x1000), [2])),
    frame(frames.body, 1, Buffer.from('x')),
  )
  const delays = []
  while (!isOver()) {
    const startMs = performance.now()
    peer.socket.write(message)
    await peer.until((type) => type === frames.body)
    delays.push(performance.now() - startMs)
    await sleep(10)
  }
  return delays.sort((a, b) => a - b)
}

async function depthOf(peer, name) {
  let depth
  peer.socket.write(declaration(name))
  await peer.until((_, payload) => (depth = payload.readUInt32BE(payload.length - 8)) >= 0)
  return depth
}

const { folder, port, command } = await prepareBroker(values.main, containerBytes)
const server = await startServer(undefined, command, port, folder)
const [publisher, other] = [await connect(port), await connect(port)]
try {
  for (const name of names) {
    await publisher.ask(declaration(name))
    await publisher.ask(method(1, 'bind', u16(0), short(name), short('amq.fanout'), short(''), [0], long('')))
  }
  await other.ask(declaration('probe'))
  await other.ask(method(1, 'consume', u16(0), short('probe'), short('c'), [2], long('')))
  const startMs = performance.now()
  let seconds
  const burst = fill(publisher, count, Number(values.payload), 'amq.fanout').then(() => {
    seconds = ((performance.now() - startMs) / 1000).toFixed(1)
  })
  const [delays] = await Promise.all([probe(other, () => seconds !== undefined), burst])
  for (const name of names) check((await depthOf(publisher, name)) === count, `${name} lacks messages`)
  const { peakBytes } = memoryOf(server.pid)
  const [median, longest] = [delays[delays.length >> 1], delays.at(-1)].map(Math.round)
  console.log(`${count} messages into ${names.length} queues: ${seconds} s, at most ${Math.ceil(peakBytes / mib)} MiB`)
  console.log(`${delays.length} messages of another client: median ${median} ms, at most ${longest} ms`)
  if (longest >= 1000 || peakBytes > containerBytes) process.exitCode = 1
} finally {
  for (const { socket } of [publisher, other]) socket.destroy()
  await server.stop('SIGKILL')
  removeFolder(folder)
}
