// node bench/amqp-backlog.mjs [--payload BYTES,…] [--megabytes N] [--main FILE]
// Whether an AMQP queue returns a large backlog after a kill, with the memory of a container of 256 MiB. Each message has other
// properties. One consumer has no prefetch limit and takes the first half; after another kill, one without acknowledgements takes the rest.
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { memoryOf, removeFolder, startServer } from './support/processes.mjs'
import { prepareBroker } from './queues/amqp-container.mjs'
import { connect, declareQueue, fill, take } from './queues/amqp-numbered.mjs'

const { values } = parseArgs({
  options: {
    payload: { type: 'string', default: '100,1000,100000' },
    megabytes: { type: 'string', default: '1000' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
  },
})
const mib = 2 ** 20
const containerBytes = 256 * mib

async function run(bytes) {
  const count = Math.ceil((Number(values.megabytes) * 1e6) / bytes)
  const half = Math.floor(count / 2)
  const { folder, port, command } = await prepareBroker(values.main, containerBytes)
  const steps = {
    publish: (peer) => declareQueue(peer).then(() => fill(peer, count, bytes)),
    'no prefetch limit': (peer) => take(peer, 0, half, bytes, true),
    'no acknowledgements': (peer) => take(peer, half, count, bytes, false),
  }
  for (const [name, step] of Object.entries(steps)) {
    const server = await startServer(undefined, command, port, folder)
    try {
      const startMs = performance.now()
      const peer = await connect(port)
      await step(peer)
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1)
      // Acknowledgements reach the disk with the next tick.
      await new Promise((resolve) => setTimeout(resolve, 1000))
      peer.socket.destroy()
      const { peakBytes } = memoryOf(server.pid)
      if (peakBytes > containerBytes) process.exitCode = 1
      console.log(`${count} messages of ${bytes} B, ${name}: ${seconds} s, at most ${Math.ceil(peakBytes / mib)} MiB`)
    } finally {
      await server.stop('SIGKILL')
    }
  }
  removeFolder(folder)
}

for (const bytes of values.payload.split(',')) await run(Number(bytes))
