// The topic and the payload with which an output publishes a message again.

import { overheadBytes } from '../base/message/message.ts'
import type { QoS } from '../base/message/topic.ts'
import { userPropertyOf } from '../base/message/user-properties.ts'
import { republishedBy } from '../broker/publish/admission/ingresses.ts'
import type { Splitter } from '../payloads/expressions/each.ts'
import type { Expression } from '../payloads/expressions/expression.ts'
import { toJson } from '../payloads/expressions/json.ts'
import { type OutputRecord, RecordError } from '../payloads/expressions/record.ts'
import { portable } from '../payloads/formats/portable.ts'

export interface TopicSettings {
  readonly name: string
  readonly topic: Expression
  /** The topic is a constant that names a queue or stream. No other may begin with "$". */
  readonly isForDestination: boolean
  readonly each: Splitter | undefined
  /** Undefined: as published, or the element. */
  readonly payload: Expression | undefined
  readonly qos: QoS | undefined
  readonly retain: boolean | undefined
}

export interface TopicContent {
  /** Undefined: the message is in a loop. */
  readonly topic: string | undefined
  /** Undefined: as published. */
  readonly payload: Uint8Array | undefined
  /** The outputs that have published the message, including this one. */
  readonly trail: string
  readonly bytes: number
}

/** Outputs that all read each other's topics would otherwise multiply a message without a useful limit. */
const maxHops = 8
const trailName = Buffer.from(republishedBy)

export const topicConverter = portable(
  'topicConverter',
  (settings: TopicSettings) =>
    (record: OutputRecord): TopicContent => {
      const { message } = record
      const { name, retain = message.retain } = settings
      const earlier = userPropertyOf(message.properties, trailName)?.split(',') ?? []
      const trail = [...earlier, name].join()
      if (earlier.includes(name) || earlier.length >= maxHops)
        return { topic: undefined, payload: undefined, trail, bytes: 0 }
      const topic = topicOf(record, settings)
      // The deletion of a retained message has no fields to compute a payload from.
      const deletes = retain && message.retain && message.payloadLength === 0
      const payload = deletes ? undefined : payloadOf(record, settings)
      const bytes = overheadBytes + topic.length + (payload?.length ?? 0) + (message.properties?.length ?? 0)
      return { topic, payload, trail, bytes }
    },
)

/** A message of a tenant stays in that tenant. */
function topicOf(record: OutputRecord, { topic, isForDestination }: TopicSettings): string {
  const name = topic.evaluate(record)
  if (name === undefined) throw new RecordError(`${topic.source}: a field is missing`)
  if (typeof name !== 'string' || name === '')
    throw new RecordError(`${topic.source}: a topic must be a non-empty string`)
  if (name.startsWith('$') && !isForDestination)
    throw new RecordError(`${topic.source}: a computed topic cannot begin with "$"`)
  const whole = record.message.topic.tenantPrefix + name
  if (Buffer.byteLength(whole) > 0xffff) throw new RecordError(`${topic.source}: the topic is too long`)
  return whole
}

function payloadOf(record: OutputRecord, { payload }: TopicSettings): Uint8Array | undefined {
  if (payload === undefined && record.element === undefined) return undefined
  const value = payload ? payload.evaluate(record) : record.element!.item
  if (value === undefined) throw new RecordError(`${payload?.source ?? 'item'}: a field is missing`)
  return value instanceof Uint8Array ? value : Buffer.from(typeof value === 'string' ? value : toJson(value))
}
