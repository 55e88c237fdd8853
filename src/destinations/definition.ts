// A destination is a queue or a stream: a named store of messages that consumers read. Definitions are stored as JSON.
import { decodeTable, emptyTable, type FieldTable } from '../base/message/amqp/field-table.ts'

export const strategies = ['least-in-flight', 'round-robin', 'key', 'single-active'] as const
export type Strategy = (typeof strategies)[number]

export const overflows = ['reject', 'drop-oldest', 'dead-letter'] as const

/** How many messages a consumer holds, and what happens when it does not acknowledge one. */
export interface Redelivery {
  /** Most messages that a consumer has not acknowledged. Default: as many as it completes in a second. */
  readonly prefetch?: number | undefined
  readonly ackSeconds: number
  /** Then the message becomes a dead letter. */
  readonly maxDeliveries: number
  /** Delay before the second delivery. It doubles with each further one, up to `maxRetrySeconds`. */
  readonly retrySeconds: number
  readonly maxRetrySeconds: number
}

/** Takes the messages that match a filter, and have one of the listed values for each user property in `conditions`. */
export interface Binding {
  readonly filter: string
  readonly conditions?: readonly (readonly [name: string, value: string])[] | undefined
}

export const maxPartitions = 256

/** For an `ackSeconds` or `maxDeliveries` that is never reached. JSON cannot store Infinity. */
export const unlimited = 2 ** 31 - 1

interface CommonDefinition extends Redelivery {
  /** With a number, also with 1, the node of a publisher applies the filters and selects the partition. */
  readonly partitions?: number | undefined
  /** In place of `filter`. Only together with `partitions`. */
  readonly bindings?: readonly Binding[] | undefined
  /** Messages that match it are added, besides those that are published to the address. */
  readonly filter?: string | undefined
  /** The node that stores the messages. Default: the cluster selects one. */
  readonly node?: string | undefined
  /** The key of a message: `topic`, `level:N` (from 1) or `property:NAME`. Without such a part it is the topic. */
  readonly key: string
  readonly maxMessages?: number | undefined
  /** The most bytes of topics, properties and payloads, before compression. */
  readonly maxBytes?: number | undefined
  /** MQTT clients may consume the queue, or join a consumer group, with QoS 0. */
  readonly allowQos0?: boolean | undefined
  /** Compresses closed segments. */
  readonly compress: boolean
  /** Undefined: no AMQP client has declared it. */
  readonly declared?: Declaration | undefined
}

/** What an AMQP client has asked for, apart from the effects that other fields of the definition have. */
export interface Declaration {
  readonly type: 'classic' | 'quorum' | 'stream'
  /** False: it is deleted when its node starts. */
  readonly isDurable: boolean
  /** The queue is temporary: it is only in the memory of its connection's node, and ends with that connection. */
  readonly isExclusive: boolean
  /** The queue is deleted when its last consumer has left. */
  readonly isAutoDelete: boolean
  /** The broker has named it. Unless it is durable, it is temporary too. */
  readonly isServerNamed?: true | undefined
  /** The queue is deleted when nobody has used it for this time. */
  readonly unusedMs?: number | undefined
  /** Its creator may not consume it, so the limits that remove messages wait for a declaration by a user who may. */
  readonly isProvisional?: true | undefined
  /** The result of `encodeTable`, in base64. */
  readonly arguments: string
  /** In the same form: arguments from the operator, which take precedence and which clients do not repeat. */
  readonly policy?: string | undefined
}

/** Where a queue publishes the messages that it gives up. */
export interface DeadLetterExchange {
  readonly exchange: string
  /** Default: that of the message. */
  readonly routingKey?: string | undefined
}

export interface QueueDefinition extends CommonDefinition {
  readonly kind: 'queue'
  readonly strategy: Strategy
  readonly overflow: (typeof overflows)[number]
  /** Delivers by the user property `priority`, from 9 down to 0. Not together with `lastValue`. */
  readonly priorities: boolean
  /** A message replaces the waiting one with the same key. */
  readonly lastValue: boolean
  /** With `priorities`: higher ones count as this one. */
  readonly maxPriority?: number | undefined
  /** A message expires when it has been in the queue for this time. */
  readonly messageTtlMs?: number | undefined
  readonly deadLetterExchange?: DeadLetterExchange | undefined
}

export interface StreamDefinition extends CommonDefinition {
  readonly kind: 'stream'
  /** The account of the Kafka client that has created it. See `Accounts`. */
  readonly account?: string | undefined
  readonly maxAgeSeconds?: number | undefined
  /** A message removes earlier ones with the same key, once it is `compactAfterSeconds` old. */
  readonly compact: boolean
  readonly compactAfterSeconds: number
  /** At `maxBytes` it refuses messages, because the oldest may be the only ones of their keys. */
  readonly keepsKeys?: boolean | undefined
  /** A Kafka client or an operator has asked for the `maxBytes` of a Kafka topic. See `withoutImpliedSize`. */
  readonly hasRetentionBytes?: true | undefined
  /** A random number, which tells a topic that a Kafka client has created from earlier ones with its name (KIP-516). */
  readonly incarnation?: number | undefined
  /** The settings that a Kafka client has given it, by Kafka's names, and those of their effects that no other field has. */
  readonly kafka?: (KafkaRules & { readonly settings: Readonly<Record<string, string>> }) | undefined
}

/** What only a Kafka client can set. */
export interface KafkaRules {
  /** How long compaction keeps a tombstone. Default: a day. */
  readonly tombstoneMs?: number | undefined
  /** The size of a produced batch, as it is sent. */
  readonly maxBatchBytes?: number | undefined
  /** The broker's time replaces the timestamp of each produced record. */
  readonly usesAppendTime?: boolean | undefined
  /** How far the timestamp of a produced record may be from the broker's time. */
  readonly maxPastMs?: number | undefined
  readonly maxFutureMs?: number | undefined
}

/** The stream that an output has for itself. */
export interface OutputBufferDefinition extends Pick<CommonDefinition, 'node' | 'maxBytes' | 'compress'> {
  readonly kind: 'buffer'
  readonly filter?: undefined
  readonly partitions?: undefined
  /** A message that matches several is added once. */
  readonly filters: readonly string[]
  readonly overflow: 'reject' | 'drop-oldest'
  /** How long after their arrival confirmed messages stay. Undefined: until space is needed. */
  readonly keepSeconds?: number | undefined
}

/** The definition of a destination that clients can use. */
export type ClientDefinition = QueueDefinition | StreamDefinition

export type Definition = ClientDefinition | OutputBufferDefinition

/** By address: `$queue/NAME` or `$stream/NAME`. */
export type Definitions = ReadonlyMap<string, Definition>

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
