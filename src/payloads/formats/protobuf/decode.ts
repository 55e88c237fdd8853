import { checkKeyCount, dateOf, type Decoded, type DecodedMap, FormatError, type ValueBudget } from '../decoded.ts'
import { inField } from '../field-error.ts'
import { heapCost, memberBytes } from '../heap-cost.ts'
import { type MessageType, type ProtobufField, readMessage } from './fields.ts'
import { wireLibrary } from './wire.ts'

export function decodeProtobuf(type: MessageType, bytes: Buffer, budget: ValueBudget): Decoded {
  const sent = readMessage(bytes, type, budget)
  // It is valid, but most likely of another type, and would be a reading of zeros.
  if (bytes.length > 0 && Object.keys(sent).length === 0)
    throw new FormatError(
      `none of its fields is in the schema; the first has the number ${wireLibrary().Reader.create(bytes).tag() >>> 3}`,
    )
  return messageValue(type, sent, budget)
}

const onlyField = (message: DecodedMap): Decoded => Object.values(message)[0] ?? null
const wrappers = ['Double', 'Float', 'Int64', 'UInt64', 'Int32', 'UInt32', 'Bool', 'String', 'Bytes', 'List', '']

const wellKnownTypes = new Map<string, (message: DecodedMap) => Decoded>([
  [
    'google.protobuf.Timestamp',
    ({ seconds, nanos }) => {
      const ms = Math.floor(Number(nanos) / 1e6)
      return dateOf(Number(seconds) * 1000 + ms, Number(nanos) - ms * 1e6)
    },
  ],
  ['google.protobuf.Duration', ({ seconds, nanos }) => Number(seconds) + Number(nanos) / 1e9],
  ['google.protobuf.Struct', onlyField],
  ...wrappers.map((name) => [`google.protobuf.${name}Value`, onlyField] as const),
])

/** Adds defaults, and converts enums, maps and well-known types. */
function messageValue(type: MessageType, sent: DecodedMap, budget: ValueBudget): Decoded {
  const message: DecodedMap = {}
  budget.spend(type.fields.size)
  for (const field of type.fields.values()) {
    const { name } = field
    const value = Object.hasOwn(sent, name) ? sent[name] : field.fallback
    // The JSON of the result repeats each name.
    if (field.isRepeated || value !== undefined) budget.hold(heapCost.entry + memberBytes(name))
    if (field.isRequired && value === undefined) throw inField(new FormatError('it is required, but missing'), name)
    try {
      if (field.isRepeated) message[name] = repeatedValue(field, (value ?? []) as Decoded[], budget)
      else if (value !== undefined) message[name] = fieldValue(field, value, budget)
    } catch (error) {
      throw inField(error, name)
    }
  }
  const convert = wellKnownTypes.get(type.name)
  return convert ? convert(message) : message
}

function repeatedValue(field: ProtobufField, items: Decoded[], budget: ValueBudget): Decoded {
  if (field.isMap) checkKeyCount(items.length)
  if ('wire' in field.type && field.enumNames === undefined) return items
  for (const [at, item] of items.entries()) {
    try {
      items[at] = fieldValue(field, item, budget)
    } catch (error) {
      throw inField(error, at)
    }
    budget.spend()
  }
  if (!field.isMap) return items
  const map = budget.emptyMap()
  for (const { key, value } of items as { key: string | number | bigint | boolean; value: Decoded }[]) {
    budget.set(map, String(key), value)
    budget.spend()
  }
  return map
}

function fieldValue({ type, enumNames }: ProtobufField, value: Decoded, budget: ValueBudget): Decoded {
  if ('fields' in type) return messageValue(type, value as DecodedMap, budget)
  const name = enumNames?.[value as number]
  return name === undefined ? value : budget.member(name)
}
