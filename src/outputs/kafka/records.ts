import {
  isRecord,
  isTombstone,
  type RecordHeader,
  recordHeaders,
  recordKeyOf,
  timestampOf,
} from '../../payloads/formats/kafka-record.ts'
import type { RecordFields } from '../../protocols/kafka/records/write-batch.ts'
import type { Message } from '../../base/message/message.ts'
import { decodeMessageProperties } from '../../base/message/message-properties.ts'
import type { Splitter } from '../../payloads/expressions/each.ts'
import { type Expression, type Value, whyNoValue } from '../../payloads/expressions/expression.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { portable } from '../../payloads/formats/portable.ts'

export interface RecordSettings {
  readonly each: Splitter | undefined
  /** Undefined: the topic. */
  readonly key: Expression | undefined
  /** Undefined: the payload, or the element. */
  readonly value: Expression | undefined
}

export interface OutgoingRecord extends RecordFields {
  readonly id: string
  readonly offset: number
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly RecordHeader[]
  readonly bytes: number
}

interface DefaultParts {
  readonly key: Value
  readonly value: Value
  readonly headers: readonly RecordHeader[]
}

const idName = Buffer.from('godwit-id')

export const recordConverter = portable(
  'recordConverter',
  (key: RecordSettings['key'], value: RecordSettings['value']) => (record: OutputRecord) =>
    outgoingRecord(record, { each: undefined, key, value }),
)

/** @throws RecordError */
export function outgoingRecord(record: OutputRecord, settings: RecordSettings): OutgoingRecord {
  const { message, element, offset, atMs } = record
  const bytesOf = (name: 'key' | 'value', otherwise: Value): Buffer | null => {
    const expression = settings[name]
    const result = expression ? expression.evaluate(record) : otherwise
    if (result === undefined) throw new RecordError(`${name}: ${whyNoValue(expression!, record)}`)
    if (result === null) return null
    if (result instanceof Uint8Array) return Buffer.from(result)
    return Buffer.from(typeof result === 'string' ? result : toJson(result))
  }
  const id = record.id()
  const given = isRecord(message) ? producedParts(message) : publishedParts(message)
  const key = bytesOf('key', given.key)
  const value = bytesOf('value', element ? element.item : given.value)
  // Consumers drop records by this header, so a publisher cannot set it.
  const headers: RecordHeader[] = [...given.headers.filter(([name]) => !name.equals(idName)), [idName, Buffer.from(id)]]
  const bytes = [key, value, ...headers].flat().reduce((sum, field) => sum + (field?.length ?? 0) + 5, 0)
  return { id, offset, key, value, headers, timestamp: Math.floor(timestampOf(message, atMs)), bytes }
}

export function bytesOfRecords(records: readonly OutgoingRecord[]): number {
  return records.reduce((sum, { bytes }) => sum + bytes, 0)
}

export function describeRecord({ key, value, headers }: OutgoingRecord): string {
  const lines = headers.map(([name, text]) => `${String(name)}: ${String(text)}`)
  return [`key ${String(key)}`, ...lines, '', String(value)].join('\n')
}

function publishedParts(message: Message): DefaultParts {
  const topic = message.topic.shown
  const { userProperties = [] } = decodeMessageProperties(message.properties) ?? {}
  const properties = userProperties.filter(([name]) => name !== 'mqtt-topic')
  properties.push(['mqtt-topic', topic])
  const headers = properties.map(([name, text]): RecordHeader => [Buffer.from(name), Buffer.from(text)])
  return { key: topic, value: message.payload(), headers }
}

/** The parts of a record that a Kafka client has written to a stream. */
function producedParts(message: Message): DefaultParts {
  const key = recordKeyOf(message) ?? null
  return {
    key: key?.startsWith('\0') ? Buffer.from(key.slice(1), 'base64') : key,
    value: isTombstone(message) ? null : message.payload(),
    headers: [...recordHeaders(message.properties!)],
  }
}
