// The shapes of what several kinds of frame and announcement have in common.
import {
  array,
  boolean,
  nullable,
  number,
  object,
  oneOf,
  optional,
  record,
  type Shape,
  string,
  tuple,
} from '../coordination/port/wire/shapes.ts'
import { parseJson } from '../base/util/attempt.ts'
import {
  type Binding,
  type DeadLetterExchange,
  type Declaration,
  type Definition,
  type OutputBufferDefinition,
  overflows,
  type QueueDefinition,
  strategies,
  type StreamDefinition,
} from './definition.ts'
import type { DestinationOrigin, OffsetRange } from './tables.ts'

/** A limit or a time. JSON has null in place of Infinity, in a frame as in the store. */
export const quantity = nullable(number) as Shape<number>

export const offsetRanges = array(tuple<OffsetRange>(number, number))
export const originShape = oneOf<DestinationOrigin>('configuration', 'api', 'client')

/** A field of a stored row. A node sends its rows as it has read them, and the release that wrote one may not have had the field. */
export function storedField<Value>(shape: Shape<Value>): Shape<Value> {
  return optional(shape) as Shape<Value>
}

/** A value that has both shapes. */
export function both<First, Second>(first: Shape<First>, second: Shape<Second>): Shape<First & Second> {
  return { fault: (value) => first.fault(value) ?? second.fault(value) }
}

/** Undefined: the key is wrong, and must be ignored. Announcements are stored, so an error would come again at each start. */
export function announcedJson<Value>(shape: Shape<Value>, key: string): Value | undefined {
  const value = parseJson(key)
  return shape.fault(value) === undefined ? (value as Value) : undefined
}

const storage = { node: optional(string), maxBytes: optional(quantity), compress: storedField(boolean) }

const common = {
  ...storage,
  prefetch: optional(quantity),
  ackSeconds: storedField(quantity),
  maxDeliveries: storedField(quantity),
  retrySeconds: storedField(quantity),
  maxRetrySeconds: storedField(quantity),
  allowQos0: optional(boolean),
  partitions: optional(number),
  bindings: optional(
    array(object<Binding>({ filter: string, conditions: optional(array(tuple<[string, string]>(string, string))) })),
  ),
  filter: optional(string),
  key: storedField(string),
  maxMessages: optional(quantity),
  declared: optional(
    object<Declaration>({
      type: oneOf('classic', 'quorum', 'stream'),
      isDurable: boolean,
      isExclusive: boolean,
      isAutoDelete: boolean,
      isServerNamed: optional(oneOf(true)),
      unusedMs: optional(number),
      isProvisional: optional(oneOf(true)),
      arguments: string,
      policy: optional(string),
    }),
  ),
}

const definitions = {
  queue: object<QueueDefinition>({
    ...common,
    kind: oneOf('queue'),
    strategy: storedField(oneOf(...strategies)),
    overflow: storedField(oneOf(...overflows)),
    priorities: storedField(boolean),
    lastValue: storedField(boolean),
    maxPriority: optional(number),
    messageTtlMs: optional(number),
    deadLetterExchange: optional(object<DeadLetterExchange>({ exchange: string, routingKey: optional(string) })),
  }),
  stream: object<StreamDefinition>({
    ...common,
    kind: oneOf('stream'),
    account: optional(string),
    maxAgeSeconds: optional(quantity),
    compact: storedField(boolean),
    compactAfterSeconds: storedField(quantity),
    keepsKeys: optional(boolean),
    hasRetentionBytes: optional(oneOf(true)),
    incarnation: optional(number),
    kafka: optional(
      object<NonNullable<StreamDefinition['kafka']>>({
        settings: record(string),
        tombstoneMs: optional(quantity),
        maxBatchBytes: optional(quantity),
        usesAppendTime: optional(boolean),
        maxPastMs: optional(quantity),
        maxFutureMs: optional(quantity),
      }),
    ),
  }),
  buffer: object<Omit<OutputBufferDefinition, 'filter' | 'partitions'>>({
    ...storage,
    kind: oneOf('buffer'),
    filters: array(string),
    overflow: storedField(oneOf('reject', 'drop-oldest')),
    keepSeconds: optional(quantity),
  }),
}

export function definitionShape<Kind extends Definition['kind']>(
  ...kinds: Kind[]
): Shape<Extract<Definition, { kind: Kind }>> {
  const head = object({ kind: oneOf(...kinds) })
  return { fault: (value) => head.fault(value) ?? definitions[(value as Definition).kind].fault(value) }
}
