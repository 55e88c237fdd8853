// The transactions of KafkaJS, with the steps and the output that transactions.test.ts describes.
import { Kafka } from 'kafkajs'

const [broker, name] = process.argv.slice(2)
const [source, target] = [`${name}-in`, `${name}-out`]
const partitions = [0, 1, 2]
const logCreator = () => (entry) => console.error(JSON.stringify(entry.log))
const kafka = new Kafka({ brokers: [broker], logCreator })

const inEachPartition = (value) => partitions.map((partition) => ({ partition, value }))
const isLast = ({ value }) => value === 'last'

async function startProducer() {
  const producer = kafka.producer({ transactionalId: name, idempotent: true, maxInFlightRequests: 1 })
  await producer.connect()
  return producer
}

async function begin(producer, topic, messages) {
  const transaction = await producer.transaction()
  await transaction.send({ topic, messages })
  return transaction
}

/** The records up to `last` in each partition. */
async function read(consumer) {
  const records = []
  await consumer.subscribe({ topic: source, fromBeginning: true })
  return new Promise((resolve, reject) => {
    const eachMessage = async ({ partition, message }) => {
      records.push({ partition, value: String(message.value), offset: Number(message.offset) })
      if (records.filter(isLast).length === partitions.length) resolve(records)
    }
    consumer.run({ autoCommit: false, eachMessage }).catch(reject)
  })
}

const consumer = kafka.consumer({ groupId: name, maxWaitTimeInMs: 100 })
const admin = kafka.admin()
await Promise.all([consumer.connect(), admin.connect()])
const reading = read(consumer)

const older = await startProducer()
await (await begin(older, source, inEachPartition('first'))).commit()
await (await begin(older, source, inEachPartition('aborted'))).abort()
const fenced = await begin(older, source, inEachPartition('fenced'))
const producer = await startProducer()
const last = await begin(producer, source, inEachPartition('last'))
const error = await fenced.commit().catch((cause) => cause)
const result = { isFenced: error?.type === 'INVALID_PRODUCER_EPOCH', offsets: [] }
await last.commit()

const records = await reading
const offsets = records.filter(isLast).map(({ partition, offset }) => ({ partition, offset: String(offset + 1) }))
for (const end of ['abort', 'commit']) {
  const transaction = await begin(producer, target, records)
  await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic: source, partitions: offsets }] })
  await transaction[end]()
  // KafkaJS cannot ask for stable offsets. A further transaction begins only when this one has ended everywhere.
  await (await begin(producer, target, inEachPartition('aborted'))).abort()
  const [committed] = await admin.fetchOffsets({ groupId: name, topics: [source] })
  result.offsets.push(committed.partitions.map(({ offset }) => Number(offset)))
}
await Promise.all([older, producer, consumer, admin].map((client) => client.disconnect()))
console.log(JSON.stringify(result))
