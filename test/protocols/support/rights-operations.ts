// How each protocol performs the operations in the table of rights of docs/reference/access.md.
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import {
  alterConfigs,
  createPartitions,
  createTopics,
  deleteTopics,
  incrementalAlterConfigs,
} from '../../../src/protocols/kafka/admin/apis.ts'
import { deleteRecords } from '../../../src/protocols/kafka/records/delete-records.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { tableOf } from '../amqp/support/client.ts'
import { encodeBatch, fetched, produced } from '../kafka/support/record-batches.ts'
import { subscription } from '../kafka/support/subscription.ts'
import { type Scene, streamType } from './rights-scene.ts'

/** A refusal gives `false`, or throws the error with which the broker has closed the channel or connection. */
export type Step = (scene: Scene) => unknown
export type Ways = Partial<Record<'MQTT' | 'AMQP' | 'STOMP' | 'Kafka', Step | Step[]>>

interface Operation {
  /** The situations in which it is tried. */
  readonly given: Step[]
  readonly ways: Ways
  /** Its success leaves `Scene.state` as it is. */
  readonly changesNothing?: true
}

const nothing: Step = () => {}
const exchanges: Step = (s) => s.withExchanges()
const linked: Step = (s) => s.withExchanges().link(s.exchange, s.other)
const queue: Step = (s) => s.withQueue()
const diverting: Step = (s) => s.withQueue({ 'x-dead-letter-exchange': s.other })
const hashed: Step = (s) => s.withQueue({}, 'owner', 'x-consistent-hash')
const stream: Step = (s) => s.withQueue(streamType)
const ownStream: Step = (s) => s.withQueue(streamType, 'user')
const operatorStream: Step = (s) => s.withOperatorStream()
const mqttStream: Step = (s) => subscribes(s, `$stream/${s.name}/a`)
const topicOf =
  (user: string): Step =>
  (s) => {
    const client = s.kafka(user, 'a')
    client.call(createTopics, { topics: [{ name: s.name, partitions: 1 }] })
    produced(client, record, s.name)
  }

const record = encodeBatch([{ key: 'k', value: 'v', timestamp: 0 }])
const configs = [{ name: 'retention.ms', value: '600000' }]
const succeeded = (results: readonly { errorCode: number }[]): boolean => results[0]!.errorCode === ErrorCode.none

/** Waits for a message that the broker may withhold. */
function arrives(s: Scene, messages: readonly unknown[]): boolean {
  s.cluster.run(500)
  return messages.length > 0
}

function subscribes(s: Scene, filter: string, client = s.mqtt()): boolean {
  client.subscribe(filter, 1, filter.includes('$stream') ? { 'stream-offset': 'earliest' } : undefined)
  s.cluster.until(() => client.granted !== undefined)
  return client.granted === 1
}

function readsMqtt(s: Scene, filter: string): boolean {
  const client = s.mqtt()
  return subscribes(s, filter, client) && arrives(s, client.received)
}

// Kafka clients send records to the node of their partition, and fetch them there.
const readsKafka: Step = (s) => fetched(s.kafka('user', 'a'), 0, { name: s.name }).records.length > 0

const sending = (kind: string): Ways => ({
  MQTT(s) {
    const client = s.mqtt()
    s.cluster.publish(client, `$${kind}/${s.name}`, ['m'])
    return client.acked[0]!.reason === 0
  },
  AMQP: (s) => s.amqp().publish('', s.name) === 'ack',
  STOMP: (s) => s.stomp().call('SEND', { destination: `/amq/queue/${s.name}` }, 'm'),
})

const reading = (kind: string, start = {}): Ways => ({
  MQTT: (s) => readsMqtt(s, `$${kind}/${s.name}`),
  AMQP(s) {
    const { channel } = s.amqp()
    channel.call(methods.basicQos, { prefetchCount: 1 })
    channel.call(methods.basicConsume, { queue: s.name, arguments: tableOf(start) })
    return arrives(s, channel.deliveries)
  },
  STOMP(s) {
    const headers = { id: '1', destination: `/amq/queue/${s.name}`, ack: 'client', 'prefetch-count': '1', ...start }
    return arrives(s, s.stomp().call('SUBSCRIBE', headers).messages)
  },
})

/** STOMP's SUBSCRIBE first declares and binds, and then consumes. So its effect counts, and not its answer. */
function stompChanges(s: Scene, headers: Record<string, string>): boolean {
  const before = s.state
  s.stomp().send('SUBSCRIBE', { id: '1', ack: 'client', ...headers })
  s.cluster.run(500)
  return s.state !== before
}

const declaring = (fieldsOf: (s: Scene) => Record<string, string>, exclusive = false): Ways => ({
  AMQP: (s) =>
    s
      .amqp()
      .channel.call(methods.queueDeclare, { queue: s.name, durable: true, exclusive, arguments: tableOf(fieldsOf(s)) }),
  STOMP: (s) => stompChanges(s, { destination: `/queue/${s.name}`, exclusive: String(exclusive), ...fieldsOf(s) }),
})

const boundWith = (s: Scene, key: string) => ({ destination: `/exchange/${s.exchange}/${key}`, 'x-queue-name': s.name })

const binding: Ways = {
  AMQP: (s) => s.amqp().bind(s.name, s.exchange, '2'),
  STOMP: (s) => stompChanges(s, boundWith(s, '2')),
}

const repeating: Ways = {
  AMQP: (s) => s.amqp().bind(s.name, s.exchange, '1'),
  STOMP(s) {
    const client = s.stomp()
    client.send('SUBSCRIBE', { id: '1', ack: 'client', receipt: 'r', ...boundWith(s, '1') })
    s.cluster.until(() => client.closed || client.receipts.length > 0)
    return !client.closed || client.error!.text.includes('cannot consume')
  },
}

/** A named subscription of STOMP keeps only the binding with its own key, here `2`. */
const unbinding = (given: Step): Operation => ({
  given: [(s) => (given(s), s.amqp('owner').bind(s.name, s.exchange, '2'))],
  ways: {
    AMQP: (s) => s.amqp().unbind(s.name, s.exchange, '1'),
    STOMP: (s) => stompChanges(s, { ...boundWith(s, '2'), 'activemq.subscriptionName': 'name' }),
  },
})

const deleting: Ways = {
  AMQP: (s) => s.amqp().channel.call(methods.queueDelete, { queue: s.name }),
  STOMP: (s) => s.stomp().call('UNSUBSCRIBE', { id: '1', durable: 'true', 'x-queue-name': s.name }),
}

const purging: Ways = { AMQP: (s) => s.amqp().channel.call(methods.queuePurge, { queue: s.name }) }

const changingTopic: Ways = {
  Kafka: [
    (s) => succeeded(s.kafka().call(createPartitions, { topics: [{ name: s.name, count: 2 }] }).topics),
    ...[alterConfigs, incrementalAlterConfigs].map(
      (api): Step =>
        (s) =>
          succeeded(s.kafka().call(api, { resources: [{ type: 2, name: s.name, configs }] }).resources),
    ),
    (s) => {
      const topics = [{ name: s.name, partitions: [{ index: 0, offset: -1 }] }]
      return succeeded(s.kafka('user', 'a').call(deleteRecords, { topics }).topics[0]!.partitions)
    },
    (s) => succeeded(s.kafka().call(deleteTopics, { names: [s.name] }, 5).topics),
  ],
}

export const operations: Record<string, Operation> = {
  'Send to a queue': { given: [queue], ways: sending('queue') },
  'Send to a stream': {
    given: [stream],
    ways: { ...sending('stream'), Kafka: (s) => succeeded([produced(s.kafka('user', 'a'), record, s.name)]) },
  },
  'Send to an exchange': {
    given: [queue],
    ways: {
      AMQP: (s) => s.amqp().publish(s.exchange, '1') === 'ack',
      STOMP: (s) => s.stomp().call('SEND', { destination: `/exchange/${s.exchange}/1` }, 'm'),
    },
  },
  'Consume from a queue': { given: [queue], ways: reading('queue'), changesNothing: true },
  'Read a stream': {
    given: [stream],
    ways: { ...reading('stream', { 'x-stream-offset': 'first' }), Kafka: readsKafka },
    changesNothing: true,
  },
  'Read a stream in a consumer group': {
    given: [stream],
    ways: {
      MQTT: (s) => readsMqtt(s, `$share/g/$stream/${s.name}`),
      Kafka(s) {
        const join = (node: string) => s.kafka('user', node).join({ group: s.name, ...subscription(s.name) })()
        // One of the nodes coordinates the group.
        return ['a', 'b'].some((node) => succeeded([join(node)])) && readsKafka(s)
      },
    },
    changesNothing: true,
  },
  'Create a queue by subscribing': {
    given: [nothing],
    ways: { MQTT: (s) => subscribes(s, `$queue/${s.name}/$amqp/${s.exchange}/#`) },
  },
  'Create a stream by subscribing': {
    given: [nothing],
    ways: { MQTT: (s) => subscribes(s, `$stream/${s.name}/$amqp/${s.exchange}/#`) },
  },
  'Declare a queue': { given: [nothing], ways: declaring(() => ({})) },
  'Declare a stream': { given: [nothing], ways: declaring(() => streamType) },
  'Create an exclusive queue with a name': { given: [nothing], ways: declaring(() => ({}), true) },
  'Create a queue with a dead-letter exchange': {
    given: [exchanges],
    ways: declaring((s) => ({ 'x-dead-letter-exchange': s.exchange, 'x-dead-letter-routing-key': '1' })),
  },
  'Change the arguments of a queue or stream': {
    given: [queue, stream, operatorStream, topicOf('owner')],
    ways: {
      AMQP: [
        (s) => s.amqp().queue(s.name, { ...streamType, 'x-max-age': '1s' }),
        (s) => s.amqp().queue(s.name, { ...streamType, 'x-max-length-bytes': 1 }),
        (s) => s.amqp().queue(s.name, { 'x-expires': 1 }),
        (s) => s.amqp().channel.call(methods.queueDeclare, { queue: s.name, durable: true, autoDelete: true }),
      ],
    },
  },
  'Purge a queue': { given: [queue], ways: purging },
  'Purge a stream': { given: [stream], ways: purging },
  'Delete a queue': { given: [queue], ways: deleting },
  'Delete its own stream': { given: [ownStream], ways: deleting },
  'Delete the stream of another user': { given: [stream], ways: deleting },
  'Delete a queue or stream that was not declared with AMQP or STOMP': {
    given: [operatorStream, mqttStream, topicOf('user')],
    ways: deleting,
  },
  'Create a topic': {
    given: [nothing],
    ways: {
      Kafka: (s) => succeeded(s.kafka().call(createTopics, { topics: [{ name: s.name, partitions: 1 }] }).topics),
    },
  },
  'Grow, configure, trim or delete its own topic': { given: [topicOf('user')], ways: changingTopic },
  'Grow, configure, trim or delete any other stream': {
    given: [topicOf('owner'), stream, ownStream, operatorStream],
    ways: changingTopic,
  },
  'Bind a queue': { given: [queue], ways: binding },
  'Bind a queue that has a dead-letter exchange, or to `x-consistent-hash`': {
    given: [diverting, hashed],
    ways: binding,
  },
  'Bind its own stream': { given: [ownStream], ways: binding },
  'Bind the stream of another user': { given: [stream], ways: binding },
  'Repeat a binding of a queue': { given: [queue, diverting, hashed], ways: repeating, changesNothing: true },
  'Repeat a binding of a stream': { given: [stream], ways: repeating, changesNothing: true },
  'Unbind a queue': unbinding(queue),
  'Unbind its own stream': unbinding(ownStream),
  'Unbind the stream of another user': unbinding(stream),
  'Create an exchange': { given: [nothing], ways: { AMQP: (s) => s.amqp().exchange(s.exchange) } },
  'Create an exchange with the alternate exchange `OTHER`': {
    given: [nothing],
    ways: {
      AMQP(s) {
        const fields = tableOf({ 'alternate-exchange': s.other })
        s.amqp().channel.call(methods.exchangeDeclare, { exchange: s.exchange, type: 'direct', arguments: fields })
      },
    },
  },
  'Delete an exchange': {
    given: [stream],
    ways: { AMQP: (s) => s.amqp().channel.call(methods.exchangeDelete, { exchange: s.exchange }) },
  },
  'Bind the exchange `OTHER` to an exchange': {
    given: [exchanges],
    ways: { AMQP: (s) => s.amqp().link(s.exchange, s.other) },
  },
  'Unbind the exchange `OTHER`': {
    given: [linked],
    ways: { AMQP: (s) => s.amqp().channel.call(methods.exchangeUnbind, { source: s.exchange, destination: s.other }) },
  },
  'Repeat the declaration or a binding of an exchange': {
    given: [linked],
    ways: { AMQP: [(s) => s.amqp().exchange(s.exchange, 'fanout'), (s) => s.amqp().link(s.exchange, s.other)] },
    changesNothing: true,
  },
}
