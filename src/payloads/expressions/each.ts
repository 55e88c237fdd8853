// One message can give several rows, points, requests or messages. It stays the unit of progress and of dead letters: a batch gets
// all its parts, or none.

import { isMap, typeName } from './cel/types.ts'
import { contentBytesOf } from './decoded-payload.ts'
import { type Expression, type Value, whyNoValue } from './expression.ts'
import { keysIn, memberOf } from './large-object.ts'
import { isList } from './json.ts'
import { inTurns, largeSize } from './pausable.ts'
import { isDeletion, NothingToSend, type OutputRecord, RecordError } from './record.ts'

export const maxElements = 10_000
/** Each part may repeat the whole message. */
const maxPartsMiB = 16

/** Divides a message into elements. */
export interface Splitter {
  /** Names an element in errors, before its key. */
  readonly noun: string
  readonly source: string
  /** @throws RecordError */
  entries(record: OutputRecord): Iterable<readonly [key: bigint | string, item: Value]>
}

/** How a sink converts messages. */
export interface ElementConversion<P> {
  /** Undefined: a message gives one part. */
  readonly each: Splitter | undefined
  /** The target has no retained messages, so a deletion that cannot be converted is skipped. */
  readonly skipsDeletions?: boolean
  /** @throws RecordError */
  part(record: OutputRecord): P
  /** In bytes or characters. */
  sizeOf(part: P): number
  /** It can pause, unless the message is small and gives one part. */
  keep(parts: P[], record: OutputRecord): void
}

/** For the key `each`. */
export function elementsOf(expression: Expression): Splitter {
  return {
    noun: 'element',
    source: expression.source,
    entries(record) {
      const value = expression.evaluate(record)
      if (value === undefined) throw new NothingToSend(`each: ${whyNoValue(expression, record)}`)
      if (value === null) return []
      if (!isList(value) && !isMap(value))
        throw new RecordError(`each: ${expression.source} is of type ${typeName(value)}, not a list or map`)
      const { length } = isList(value) ? value : keysIn(value)
      if (length > maxElements)
        throw new RecordError(`each: ${expression.source} has ${length} elements, and the limit is ${maxElements}`)
      return membersOf(value)
    },
  }
}

function* membersOf(value: readonly Value[] | Record<string, Value>): Generator<[bigint | string, Value]> {
  if (isList(value)) for (const [at, item] of value.entries()) yield [BigInt(at), item]
  else for (const key of keysIn(value)) yield [key, memberOf(value, key)!]
}

/** Begins an error about an element. */
export function elementLabel({ noun }: Splitter, key: bigint | string): string {
  return `${noun} ${typeof key === 'string' ? JSON.stringify(key.slice(0, 100)) : key}: `
}

/** Does the work of `Batch.add`. */
export function convert<P>(record: OutputRecord, conversion: ElementConversion<P>): Iterator<void> | undefined {
  const { each } = conversion
  if (each === undefined && !isLarge(record)) return void conversion.keep([onlyPart(record, conversion)], record)
  // The steps continue in later turns.
  record.message.keep()
  return each === undefined ? convertWhole(record, conversion) : convertElements(record, each, conversion)
}

function onlyPart<P>(record: OutputRecord, conversion: ElementConversion<P>): P {
  try {
    return conversion.part(record)
  } catch (error) {
    if (error instanceof RecordError && conversion.skipsDeletions && isDeletion(record.message))
      throw new NothingToSend('it deletes a retained message')
    throw error
  }
}

/** Its expressions and its conversion need pauses. */
export const isLarge = (record: OutputRecord): boolean => contentBytesOf(record) >= largeSize

function* convertWhole<P>(record: OutputRecord, conversion: ElementConversion<P>): Generator<void> {
  const part = yield* inTurns(() => conversion.part(record))
  yield
  yield* inTurns(() => conversion.keep([part], record))
}

function* convertElements<P>(record: OutputRecord, each: Splitter, conversion: ElementConversion<P>): Generator<void> {
  const parts: P[] = []
  const shared = new Map<unknown, unknown>()
  let size = 0
  let index = 0
  let nothing: NothingToSend | undefined
  const entries = (): ReturnType<Splitter['entries']> => entriesOf(record, each)
  for (const [key, item] of isLarge(record) ? yield* inTurns(entries) : entries()) {
    yield
    try {
      const element = withElement(record, { key, item, index: index++, shared })
      const part = isLarge(record) ? yield* inTurns(() => conversion.part(element)) : conversion.part(element)
      parts.push(part)
      size += conversion.sizeOf(part)
    } catch (error) {
      if (!(error instanceof RecordError)) throw error
      if (!(error instanceof NothingToSend))
        throw new RecordError(elementLabel(each, key) + error.message, error.summary)
      nothing = error
    }
    if (size > maxPartsMiB * 2 ** 20)
      throw new RecordError(`the ${each.noun}s of the message produce more than ${maxPartsMiB} MiB`)
  }
  if (parts.length === 0) throw nothing ?? new NothingToSend(`the message has no ${each.noun}s`)
  yield* inTurns(() => conversion.keep(parts, record))
}

/** An empty payload deletes a retained message, so it is no error if it has no list. */
function entriesOf(record: OutputRecord, each: Splitter): ReturnType<Splitter['entries']> {
  try {
    return each.entries(record)
  } catch (error) {
    if (error instanceof RecordError && record.message.payloadLength === 0) return []
    throw error
  }
}

export function withElement(record: OutputRecord, element: OutputRecord['element'] & {}): OutputRecord {
  const { message, offset, partition = 0, firstOffset, atMs, fields, decoded } = record
  const id = (): string => `${record.id()}-${element.index}`
  return { message, offset, partition, firstOffset, atMs, fields, decoded, element, id }
}
