// KafkaJS and @platformatic/kafka, with the arguments and output that clients.test.ts describes.
import { once } from 'node:events'
import { text } from 'node:stream/consumers'

const [library, role, broker, topic] = process.argv.slice(2)
const lines = (await text(process.stdin)).split('\n').slice(0, -1)
const messages = lines.map((line) => {
  const [key, value] = line.split(' ').map((part) => Buffer.from(part))
  return { topic, key, value }
})

const show = ({ key, value }, headers) => console.log(`${key} ${value} ${headers.map((pair) => pair.join('=')).join()}`)
const assigned = (partitions = []) => console.error('assigned:', ...partitions.map((index) => `[${index}]`))

await (library === 'kafkajs' ? kafkajs() : platformatic())

async function kafkajs() {
  const { Kafka } = await import('kafkajs')
  const logCreator = () => (entry) => console.error(JSON.stringify(entry.log))
  const kafka = new Kafka({ brokers: [broker], logCreator })
  if (role === 'produce') {
    const producer = kafka.producer()
    await producer.connect()
    await producer.send({ topic, messages })
    return producer.disconnect()
  }
  const consumer = kafka.consumer({ groupId: topic })
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => assigned(payload.memberAssignment[topic]))
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => show(message, Object.entries(message.headers)) })
  await once(process, 'SIGTERM')
  await consumer.disconnect()
}

async function platformatic() {
  const main = '../../../../.peers/platformatic/node_modules/@platformatic/kafka/dist/index.js'
  const { Consumer, Producer } = await import(main)
  const options = { clientId: 'test', bootstrapBrokers: [broker] }
  if (role === 'produce') {
    const producer = new Producer(options)
    await producer.send({ messages })
    return producer.close()
  }
  const consumer = new Consumer({ ...options, groupId: topic })
  // After a rebalance, this client still delivers what its open fetches bring from its former partitions.
  const fetches = []
  const fetch = consumer.fetch.bind(consumer)
  consumer.fetch = (request, callback) => {
    fetches.push(fetch(request).then((answer) => callback(null, answer), callback))
  }
  consumer.on('consumer:group:join', ({ assignments }) => {
    void Promise.all(fetches).then(() => assigned(assignments?.[0]?.partitions))
  })
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' })
  stream.on('data', (message) => show(message, [...message.headers]))
  await once(process, 'SIGTERM')
  // Closing only the consumer would discard the offsets that it has not committed yet.
  await stream.close()
  // The stream waits for a commit that is in flight, but leaves the offsets that were queued behind it.
  const offsets = [...stream.offsetsToCommit.values()]
  if (offsets.length > 0) await consumer.commit({ offsets })
  return consumer.close()
}
