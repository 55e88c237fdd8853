import type { Steps } from '../../util/steps.ts'
import { checkKeyCount, dateOf, type Decoded, type DecodedMap, emptyMap, FormatError, ValueBudget } from '../decoded.ts'
import { type MessageType, type ProtobufField, readFields } from './fields.ts'
import { ProtobufReader } from './wire.ts'

export function* decodeProtobuf(type: MessageType, bytes: Buffer): Steps<Decoded> {
  const budget = new ValueBudget(bytes.length)
  return yield* messageValue(type, yield* readFields(new ProtobufReader(bytes), type, budget), budget)
}

const onlyField = (message: DecodedMap): Decoded => Object.values(message)[0] ?? null
const wrappers = ['Double', 'Float', 'Int64', 'UInt64', 'Int32', 'UInt32', 'Bool', 'String', 'Bytes', 'List', '']

const wellKnownTypes = new Map<string, (message: DecodedMap) => Decoded>([
  [
    'google.protobuf.Timestamp',
    ({ seconds, nanos }) => dateOf(Number(seconds) * 1000 + Math.floor(Number(nanos) / 1e6)),
  ],
  ['google.protobuf.Duration', ({ seconds, nanos }) => Number(seconds) + Number(nanos) / 1e9],
  ['google.protobuf.Struct', onlyField],
  ...wrappers.map((name) => [`google.protobuf.${name}Value`, onlyField] as const),
])

/** Adds defaults, and converts enums, maps and well-known types. */
function* messageValue(type: MessageType, sent: DecodedMap, budget: ValueBudget): Steps<Decoded> {
  const message: DecodedMap = {}
  if (budget.spend(type.fields.size)) yield
  for (const field of type.fields.values()) {
    const { name } = field
    const value = Object.hasOwn(sent, name) ? sent[name] : field.fallback
    if (field.isRepeated) message[name] = yield* repeatedValue(field, (value ?? []) as Decoded[], budget)
    else if (value !== undefined) message[name] = yield* fieldValue(field, value, budget)
    else if (field.isRequired) throw new FormatError(`the required field ${name} of ${type.name} is missing`)
  }
  const convert = wellKnownTypes.get(type.name)
  return convert ? convert(message) : message
}

function* repeatedValue(field: ProtobufField, items: Decoded[], budget: ValueBudget): Steps<Decoded> {
  if (field.isMap) checkKeyCount(items.length)
  if ('wire' in field.type && field.enumNames === undefined) return items
  for (const [at, item] of items.entries()) {
    items[at] = yield* fieldValue(field, item, budget)
    if (budget.spend()) yield
  }
  if (!field.isMap) return items
  const map = emptyMap()
  for (const { key, value } of items as { key: string; value: Decoded }[]) map[key] = value
  return map
}

function* fieldValue({ type, enumNames }: ProtobufField, value: Decoded, budget: ValueBudget): Steps<Decoded> {
  if ('fields' in type) return yield* messageValue(type, value as DecodedMap, budget)
  const name = enumNames?.[value as number]
  return name === undefined ? value : name
}
