// node bench/amqp-delayed.mjs [--messages N] [--payload BYTES] [--seconds N] [--main FILE]
// Whether many messages wait in a delayed exchange with the default limits and the memory of a container of 512 MiB. The broker is
// killed while they wait for `seconds`. Then a consumer checks that all arrive, in their order, and that the first is not early.
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { memoryOf, removeFolder, startServer } from './support/processes.mjs'
import { prepareBroker } from './queues/amqp-container.mjs'
import { long, method, short } from './queues/amqp.mjs'
import { check, connect, declareQueue, fill, take } from './queues/amqp-numbered.mjs'
import { join, u16, u32 } from './queues/wire.mjs'

const { values } = parseArgs({
  options: {
    messages: { type: 'string', default: '1000000' },
    payload: { type: 'string', default: '1000' },
    seconds: { type: 'string', default: '120' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
  },
})
const [count, bytes, delayMs] = [Number(values.messages), Number(values.payload), Number(values.seconds) * 1000]
const mib = 2 ** 20
const containerBytes = 512 * mib
let firstDueMs = 0

async function publish(peer) {
  const routing = long(join(short('x-delayed-type'), 'S', long('fanout')))
  await peer.ask(method(1, 'declareExchange', u16(0), short('later'), short('x-delayed-message'), [2], routing))
  await declareQueue(peer)
  await peer.ask(method(1, 'bind', u16(0), short('backlog'), short('later'), short(''), [0], long('')))
  firstDueMs = Date.now() + delayMs
  await fill(peer, count, bytes, 'later', join(short('x-delay'), 'I', u32(delayMs)))
  check(Date.now() < firstDueMs, 'the first message was due before the last was confirmed: raise --seconds')
}

async function deliver(peer) {
  peer.socket.setTimeout(delayMs + 60_000)
  const lateMs = (await take(peer, 0, count, bytes, true)) - firstDueMs
  check(lateMs >= 0, `the first message came ${-lateMs} ms early`)
  console.log(
    `the first message came ${lateMs} ms after its time, and the last ${Date.now() - firstDueMs - lateMs} ms later`,
  )
}

const { folder, port, command } = await prepareBroker(values.main, containerBytes)
for (const [name, step] of Object.entries({ publish, 'restart, wait and deliver': deliver })) {
  const server = await startServer(undefined, command, port, folder)
  try {
    const startMs = performance.now()
    const peer = await connect(port)
    await step(peer)
    peer.socket.destroy()
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1)
    const { peakBytes } = memoryOf(server.pid)
    if (peakBytes > containerBytes) process.exitCode = 1
    console.log(`${count} messages of ${bytes} B, ${name}: ${seconds} s, at most ${Math.ceil(peakBytes / mib)} MiB`)
  } finally {
    await server.stop('SIGKILL')
  }
}
removeFolder(folder)
