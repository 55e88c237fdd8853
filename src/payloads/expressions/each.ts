// One message can give several rows, points, requests or messages. It stays the unit of progress and of dead letters: a batch gets
// all its parts, or none.

import { isMap, typeName } from './cel/types.ts'
import { type Expression, type Value, whyNoValue } from './expression.ts'
import { eachResult, isLarge } from './jobs.ts'
import { isList } from './json.ts'
import { isDeletion, NothingToSend, type OutputRecord, RecordError } from './record.ts'
import { portable, workerFunction } from '../formats/portable.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'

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

/** What a message or an element is converted to. It is plain data, because it may come from the payload worker. */
interface Content {
  /** Its size in bytes or characters. */
  readonly bytes: number
}

export interface ElementPlace {
  readonly key: bigint | string
  readonly index: number
}

/** How a sink converts messages. */
export interface ElementConversion<C extends Content, P = C> {
  /** Undefined: a message gives one part. */
  readonly each: Splitter | undefined
  /** The target has no retained messages, so a deletion that cannot be converted is skipped. */
  readonly skipsDeletions?: boolean
  /** Does all that reads the payload. It must be `portable`. @throws RecordError */
  readonly content: (record: OutputRecord) => C
  /** Runs on the main thread. @throws RecordError */
  part(content: C, record: OutputRecord, element: ElementPlace | undefined): P
  /** @returns the rest of its work, if there are many parts */
  keep(parts: P[], record: OutputRecord): Iterable<void> | void
}

/** For the key `each`. */
export const elementsOf = portable('elementsOf', (expression: Expression): Splitter => {
  return {
    noun: 'element',
    source: expression.source,
    entries(record) {
      const value = expression.evaluate(record)
      if (value === undefined) throw new NothingToSend(`each: ${whyNoValue(expression, record)}`)
      if (value === null) return []
      if (!isList(value) && !isMap(value))
        throw new RecordError(`each: ${expression.source} is of type ${typeName(value)}, not a list or map`)
      const { length } = isList(value) ? value : Object.keys(value)
      if (length > maxElements)
        throw new RecordError(`each: ${expression.source} has ${length} elements, and the limit is ${maxElements}`)
      return isList(value) ? value.map((item, at) => [BigInt(at), item]) : Object.entries(value)
    },
  }
})

/** Begins an error about an element. */
export function elementLabel({ noun }: Splitter, key: bigint | string): string {
  return `${noun} ${typeof key === 'string' ? JSON.stringify(key.slice(0, 100)) : key}: `
}

/** Does the work of `Batch.add`. */
export function convert<C extends Content, P>(
  record: OutputRecord,
  conversion: ElementConversion<C, P>,
): WaitingSteps<void> | undefined {
  if (conversion.each === undefined && !isLarge(record))
    return void conversion.keep([onlyPart(record, conversion)], record)
  // The steps continue in later turns.
  record.message.keep()
  return convertInSteps(record, conversion)
}

function onlyPart<C extends Content, P>(record: OutputRecord, conversion: ElementConversion<C, P>): P {
  try {
    return conversion.part(conversion.content(record), record, undefined)
  } catch (error) {
    if (error instanceof RecordError && conversion.skipsDeletions && isDeletion(record.message))
      throw new NothingToSend('it deletes a retained message')
    throw error
  }
}

function* convertInSteps<C extends Content, P>(
  record: OutputRecord,
  conversion: ElementConversion<C, P>,
): WaitingSteps<void> {
  const { each, content } = conversion
  const parts: P[] = []
  const take = (converted: Converted): void => {
    if (converted === undefined) return
    const { element } = converted
    try {
      parts.push(conversion.part(converted.content as C, record, element))
    } catch (error) {
      throw element ? inElement(error, each!, element.key) : error
    }
  }
  yield* eachResult(take, contentsOf, record, each, content)
  yield* conversion.keep(parts, record) ?? []
}

/** Undefined: the element has nothing to send. */
type Converted = { readonly content: Content; readonly element?: ElementPlace } | undefined

const contentsOf = workerFunction(
  'contentsOf',
  function* (
    record: OutputRecord,
    each: Splitter | undefined,
    contentOf: (record: OutputRecord) => Content,
  ): Generator<Converted> {
    if (each === undefined) return void (yield { content: contentOf(record) })
    const shared = new Map<unknown, unknown>()
    let [bytes, count, converted] = [0, 0, 0]
    let nothing: NothingToSend | undefined
    for (const [key, item] of entriesOf(record, each)) {
      const index = count++
      let content: Content | undefined
      try {
        content = contentOf(withElement(record, { key, item, index, shared }))
        converted++
      } catch (error) {
        if (!(error instanceof NothingToSend)) throw inElement(error, each, key)
        nothing = error
      }
      bytes += content?.bytes ?? 0
      if (bytes > maxPartsMiB * 2 ** 20)
        throw new RecordError(`the ${each.noun}s of the message produce more than ${maxPartsMiB} MiB`)
      yield content && { content, element: { key, index } }
    }
    if (converted === 0) throw nothing ?? new NothingToSend(`the message has no ${each.noun}s`)
  },
)

function inElement(error: unknown, each: Splitter, key: bigint | string): unknown {
  return error instanceof RecordError ? new RecordError(elementLabel(each, key) + error.message, error.summary) : error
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
  const { message, offset, partition = 0, firstOffset, atMs, fields, note, decoded } = record
  const id = (): string => `${record.id()}-${element.index}`
  return { message, offset, partition, firstOffset, atMs, fields, note, decoded, element, id }
}
