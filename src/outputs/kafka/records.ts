import { decodeMessageProperties } from '../../message/message-properties.ts'
import type { Splitter } from '../each.ts'
import { type Expression, type Value, whyNoValue } from '../expression.ts'
import { toJson } from '../json.ts'
import { encodeText } from '../pausable.ts'
import { type OutputRecord, RecordError } from '../sink.ts'

export interface RecordSettings {
  readonly each: Splitter | undefined
  /** Undefined: the topic. */
  readonly key: Expression | undefined
  /** Undefined: the payload, or the element. */
  readonly value: Expression | undefined
}

export interface OutgoingRecord {
  readonly id: string
  readonly offset: number
  readonly key: Buffer | null
  readonly value: Buffer | null
  /** A name can occur several times, because buffers are compared by identity. */
  readonly headers: Map<Buffer, Buffer | null>
  readonly timestamp: bigint
  readonly bytes: number
}

/** @throws RecordError */
export function outgoingRecord(record: OutputRecord, settings: RecordSettings): OutgoingRecord {
  const { message, element, offset, atMs } = record
  const bytesOf = (name: 'key' | 'value', otherwise: Value): Buffer | null => {
    const expression = settings[name]
    const result = expression ? expression.evaluate(record) : otherwise
    if (result === undefined) throw new RecordError(`${name}: ${whyNoValue(expression!, record)}`)
    if (result === null) return null
    if (result instanceof Uint8Array) return Buffer.from(result)
    return Buffer.from(encodeText(typeof result === 'string' ? result : toJson(result)))
  }
  const id = record.id()
  const key = bytesOf('key', message.topic.shown)
  const value = bytesOf('value', element ? element.item : message.payload())
  const own = new Map([
    ['mqtt-topic', message.topic.shown],
    ['godwit-id', id],
  ])
  // Consumers trust these headers, so a publisher cannot set them.
  const given = decodeMessageProperties(message.properties)?.userProperties?.filter(([name]) => !own.has(name)) ?? []
  const headers = new Map([...given, ...own].map(([name, text]) => [Buffer.from(name), Buffer.from(text)]))
  const bytes = [key, value, ...headers].flat().reduce((sum, field) => sum + (field?.length ?? 0) + 5, 0)
  return { id, offset, key, value, headers, timestamp: BigInt(Math.floor(atMs)), bytes }
}

export function describeRecord({ key, value, headers }: OutgoingRecord): string {
  const lines = [...headers].map(([name, text]) => `${String(name)}: ${String(text)}`)
  return [`key ${String(key)}`, ...lines, '', String(value)].join('\n')
}
