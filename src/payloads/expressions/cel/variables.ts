import { setMember } from '../../formats/heap-cost.ts'
import type { Message } from '../../../base/message/message.ts'
import { decodeMessageProperties } from '../../../base/message/message-properties.ts'
import type { Value } from '../expression.ts'
import { payloadOf } from '../payload.ts'
import type { OutputRecord } from '../record.ts'

interface CelVariable {
  readonly type: string
  readonly read: (record: OutputRecord) => Value | undefined
  /** It is one of the `PublisherFacts`, which an output does not get from a named stream. */
  readonly isOfPublisher?: true
}

/** Computes a value once for all expressions that read the same message. */
function shared<T>(compute: (message: Message) => T): (record: Pick<OutputRecord, 'message' | 'element'>) => T {
  let last: Message | undefined
  let value: T
  return ({ message, element }) => {
    // Other outputs run between two elements.
    if (element?.shared.has(compute)) return element.shared.get(compute) as T
    if (message !== last) {
      value = compute(message)
      last = message
    }
    element?.shared.set(compute, value)
    return value
  }
}

function payload(record: OutputRecord): Value {
  if (record.decoded) return record.decoded.value(record)
  const readings = payloadOf(record)
  const value = readings.value()
  // An id such as 12E345 is a number in JSON, but no double can hold it.
  const isText = value === undefined || value === Infinity || value === -Infinity
  return isText ? (readings.plainText ?? record.message.payload()) : value
}

/** User properties by name. Of several with one name, the first counts. */
const properties = shared((message): Value => {
  const { userProperties = [], payloadFormatIndicator, ...standard } = decodeMessageProperties(message.properties) ?? {}
  const format = payloadFormatIndicator === undefined ? undefined : { payloadFormatIndicator }
  const all = Object.assign(Object.create(null), standard, format) as Record<string, Value>
  for (const [name, value] of userProperties) setMember(all, name, all[name] ?? value)
  return all
})

export const variables: ReadonlyMap<string, CelVariable> = new Map<string, CelVariable>([
  ['topic', { type: 'string', read: ({ message }) => message.topic.shown }],
  ['levels', { type: 'list<string>', read: shared(({ topic }) => topic.shown.split('/')) }],
  ['payload', { type: 'dyn', read: payload }],
  ['text', { type: 'string', read: (record) => payloadOf(record).text }],
  ['raw', { type: 'bytes', read: ({ message }) => message.payload() }],
  ['properties', { type: 'map<string, dyn>', read: properties }],
  ['qos', { type: 'int', read: ({ message }) => BigInt(message.qos) }],
  ['retain', { type: 'bool', read: ({ message }) => message.retain }],
  ['client', { type: 'string', read: ({ message }) => message.origin.client, isOfPublisher: true }],
  ['user', { type: 'string', read: ({ message }) => message.origin.user, isOfPublisher: true }],
  ['time', { type: 'google.protobuf.Timestamp', read: ({ atMs }) => new Date(atMs) }],
  ['item', { type: 'dyn', read: ({ element }) => element?.item }],
  ['key', { type: 'dyn', read: ({ element }) => element?.key }],
])

export const publisherVariables: readonly string[] = [...variables.keys()].filter(
  (name) => variables.get(name)?.isOfPublisher,
)
