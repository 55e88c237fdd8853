// A destination is a queue or a stream: a named store of messages that consumers read. Definitions are stored as JSON.
import { decodeTable, emptyTable, type FieldTable } from '../base/message/amqp/field-table.ts'
import {
  array,
  boolean,
  number,
  object,
  objectWith,
  type ObjectWith,
  oneOf,
  optional,
  record,
  type Shape,
  string,
  tuple,
  type TypeOf,
} from '../coordination/port/wire/shapes.ts'
import { quantity, storedField } from './shapes.ts'

export const strategies = ['least-in-flight', 'round-robin', 'key', 'single-active'] as const
export type Strategy = (typeof strategies)[number]

export const overflows = ['reject', 'drop-oldest', 'dead-letter'] as const

/** How many messages a consumer holds, and what happens when it does not acknowledge one. */
export type Redelivery = ObjectWith<typeof redelivery>
const redelivery = {
  /** Most messages that a consumer has not acknowledged. Default: as many as it completes in a second. */
  prefetch: optional(quantity),
  ackSeconds: storedField(quantity),
  /** Then the message becomes a dead letter. */
  maxDeliveries: storedField(quantity),
  /** Delay before the second delivery. It doubles with each further one, up to `maxRetrySeconds`. */
  retrySeconds: storedField(quantity),
  maxRetrySeconds: storedField(quantity),
}

/** Takes the messages that match a filter, and have one of the listed values for each user property in `conditions`. */
export type Binding = TypeOf<typeof bindingShape>
const bindingShape = objectWith({
  filter: string,
  conditions: optional(array(tuple<[name: string, value: string]>(string, string))),
})

export const maxPartitions = 256

/** For an `ackSeconds` or `maxDeliveries` that is never reached. JSON cannot store Infinity. */
export const unlimited = 2 ** 31 - 1

/** What an AMQP client has asked for, apart from the effects that other fields of the definition have. */
export type Declaration = TypeOf<typeof declarationShape>
const declarationShape = objectWith({
  type: oneOf('classic', 'quorum', 'stream'),
  /** False: it is deleted when its node starts. */
  isDurable: boolean,
  /** The queue is temporary: it is only in the memory of its connection's node, and ends with that connection. */
  isExclusive: boolean,
  /** The queue is deleted when its last consumer has left. */
  isAutoDelete: boolean,
  /** The broker has named it. Unless it is durable, it is temporary too. */
  isServerNamed: optional(oneOf(true)),
  /** The queue is deleted when nobody has used it for this time. */
  unusedMs: optional(number),
  /** Its creator may not consume it, so the limits that remove messages wait for a declaration by a user who may. */
  isProvisional: optional(oneOf(true)),
  /** The result of `encodeTable`, in base64. */
  arguments: string,
  /** In the same form: arguments from the operator, which take precedence and which clients do not repeat. */
  policy: optional(string),
})

const commonFields = {
  ...redelivery,
  /** With a number, also with 1, the node of a publisher applies the filters and selects the partition. */
  partitions: optional(number),
  /** In place of `filter`. Only together with `partitions`. */
  bindings: optional(array(bindingShape)),
  /** Messages that match it are added, besides those that are published to the address. */
  filter: optional(string),
  /** The node that stores the messages. Default: the cluster selects one. */
  node: optional(string),
  /** The key of a message: `topic`, `level:N` (from 1) or `property:NAME`. Without such a part it is the topic. */
  key: storedField(string),
  maxMessages: optional(quantity),
  /** The most bytes of topics, properties and payloads, before compression. */
  maxBytes: optional(quantity),
  /** MQTT clients may consume the queue, or join a consumer group, with QoS 0. */
  allowQos0: optional(boolean),
  /** Compresses closed segments. */
  compress: storedField(boolean),
  /** Undefined: no AMQP client has declared it. */
  declared: optional(declarationShape),
}

/** Where a queue publishes the messages that it gives up. */
export type DeadLetterExchange = TypeOf<typeof deadLetterExchangeShape>
const deadLetterExchangeShape = objectWith({
  exchange: string,
  /** Default: that of the message. */
  routingKey: optional(string),
})

export type QueueDefinition = TypeOf<typeof queueShape>
const queueShape = objectWith({
  ...commonFields,
  kind: oneOf('queue'),
  strategy: storedField(oneOf(...strategies)),
  overflow: storedField(oneOf(...overflows)),
  /** Delivers by the user property `priority`, from 9 down to 0. Not together with `lastValue`. */
  priorities: storedField(boolean),
  /** A message replaces the waiting one with the same key. */
  lastValue: storedField(boolean),
  /** With `priorities`: higher ones count as this one. */
  maxPriority: optional(number),
  /** A message expires when it has been in the queue for this time. */
  messageTtlMs: optional(number),
  deadLetterExchange: optional(deadLetterExchangeShape),
})

/** What only a Kafka client can set. */
export type KafkaRules = ObjectWith<typeof kafkaRules>
const kafkaRules = {
  /** How long compaction keeps a tombstone. Default: a day. */
  tombstoneMs: optional(quantity),
  /** The size of a produced batch, as it is sent. */
  maxBatchBytes: optional(quantity),
  /** The broker's time replaces the timestamp of each produced record. */
  usesAppendTime: optional(boolean),
  /** How far the timestamp of a produced record may be from the broker's time. */
  maxPastMs: optional(quantity),
  maxFutureMs: optional(quantity),
}

export type StreamDefinition = TypeOf<typeof streamShape>
const streamShape = objectWith({
  ...commonFields,
  kind: oneOf('stream'),
  /** The account of the Kafka client that has created it. See `Accounts`. */
  account: optional(string),
  maxAgeSeconds: optional(quantity),
  /** A message removes earlier ones with the same key, once it is `compactAfterSeconds` old. */
  compact: storedField(boolean),
  compactAfterSeconds: storedField(quantity),
  /** At `maxBytes` it refuses messages, because the oldest may be the only ones of their keys. */
  keepsKeys: optional(boolean),
  /** A Kafka client or an operator has asked for the `maxBytes` of a Kafka topic. See `withoutImpliedSize`. */
  hasRetentionBytes: optional(oneOf(true)),
  /** A random number, which tells a topic that a Kafka client has created from earlier ones with its name (KIP-516). */
  incarnation: optional(number),
  /** The settings that a Kafka client has given it, by Kafka's names, and those of their effects that no other field has. */
  kafka: optional(objectWith({ settings: record(string), ...kafkaRules })),
})

/** The stream that an output has for itself. */
export type OutputBufferDefinition = TypeOf<typeof bufferShape> & {
  readonly filter?: undefined
  readonly partitions?: undefined
}
const bufferShape = objectWith({
  kind: oneOf('buffer'),
  node: commonFields.node,
  maxBytes: commonFields.maxBytes,
  compress: commonFields.compress,
  /** A message that matches several is added once. */
  filters: array(string),
  overflow: storedField(oneOf('reject', 'drop-oldest')),
  /** How long after their arrival confirmed messages stay. Undefined: until space is needed. */
  keepSeconds: optional(quantity),
})

/** The definition of a destination that clients can use. */
export type ClientDefinition = QueueDefinition | StreamDefinition

export type Definition = ClientDefinition | OutputBufferDefinition

/** By address: `$queue/NAME` or `$stream/NAME`. */
export type Definitions = ReadonlyMap<string, Definition>

export function definitionShape<Kind extends Definition['kind']>(
  ...kinds: Kind[]
): Shape<Extract<Definition, { kind: Kind }>> {
  const shapes = { queue: queueShape, stream: streamShape, buffer: bufferShape }
  const head = object({ kind: oneOf(...kinds) })
  return { fault: (value) => head.fault(value) ?? shapes[(value as Definition).kind].fault(value) }
}

export function bindingsOf({ bindings, filter }: ClientDefinition): readonly Binding[] {
  return bindings ?? (filter === undefined ? [] : [{ filter }])
}

export function declarationOf(definition: Definition): Declaration | undefined {
  return definition.kind === 'buffer' ? undefined : definition.declared
}

export function argumentsOf(declared: Declaration): FieldTable {
  return decodeTable(Buffer.from(declared.arguments, 'base64'))
}

export function policyOf({ policy }: Declaration): FieldTable {
  return policy === undefined ? emptyTable : decodeTable(Buffer.from(policy, 'base64'))
}

/**
 * Whether a message that the full queue refuses also goes to its dead-letter exchange. This is no value of `overflow`, because stored
 * definitions have only the argument. It decodes the arguments, so ask only for a full queue.
 */
export function deadLettersRefused({ overflow, deadLetterExchange, declared }: QueueDefinition): boolean {
  if (overflow !== 'reject' || deadLetterExchange === undefined || declared === undefined) return false
  return (policyOf(declared).get('x-overflow') ?? argumentsOf(declared).get('x-overflow')) === 'reject-publish-dlx'
}

export function isExclusive(definition: Definition): boolean {
  return declarationOf(definition)?.isExclusive === true
}

/** A temporary queue is only in the memory of one node, and ends with the connection that has declared it. */
export function isTemporary(definition: Definition): boolean {
  const declared = declarationOf(definition)
  return declared !== undefined && (declared.isExclusive || (declared.isServerNamed === true && !declared.isDurable))
}

const common = { key: 'topic', ackSeconds: 30, maxDeliveries: 5, retrySeconds: 1, maxRetrySeconds: 60 } as const

export const queueDefaults: QueueDefinition = {
  ...common,
  kind: 'queue',
  strategy: 'least-in-flight',
  overflow: 'reject',
  priorities: false,
  lastValue: false,
  compress: false,
}

export const streamDefaults: StreamDefinition = {
  ...common,
  kind: 'stream',
  compact: false,
  compactAfterSeconds: 60,
  compress: false,
}
