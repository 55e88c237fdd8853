// A program with a broker in its process, on Aedes or on godwit. It accepts the clients on its own TCP server, gets each message of
// `bench/…`, and publishes its payload to `answers/bench/…`. Both brokers keep everything in memory.
//
//   node bench/contenders/embedded-program.mjs aedes|godwit PORT
import net from 'node:net'

const brokers = {
  async aedes() {
    const { Aedes } = await import('aedes')
    const broker = await Aedes.createBroker()
    return {
      handle: broker.handle,
      publish: (message) => broker.publish(message, () => {}),
      subscribe: (filter, listener) =>
        new Promise((resolve) =>
          broker.subscribe(
            filter,
            (packet, done) => {
              listener(packet)
              done()
            },
            resolve,
          ),
        ),
    }
  },
  async godwit() {
    const { createBroker } = await import(new URL('../../dist/index.js', import.meta.url).href)
    return createBroker({ listen: [] })
  },
}

const [name, port] = process.argv.slice(2)
const broker = await brokers[name]()
await broker.subscribe('bench/#', ({ topic, payload, qos }) => {
  broker.publish({ topic: `answers/${topic}`, payload, qos })
})
net.createServer({ noDelay: true }, broker.handle).listen(Number(port), '127.0.0.1')
