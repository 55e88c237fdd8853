// The messages and the format from which columns and types are proposed.

import { contentBytesOf } from '../../payloads/expressions/decoded-payload.ts'
import { type Splitter, withElement } from '../../payloads/expressions/each.ts'
import type { Expression, Value } from '../../payloads/expressions/expression.ts'
import { inTurns } from '../../payloads/expressions/pausable.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import type { Formats, PayloadFormat } from '../../payloads/formats/formats.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { OutputSource } from '../source/source.ts'

export interface Samples {
  readonly records: readonly OutputRecord[]
  /** Undefined: the topics have none, or different ones. */
  readonly format: PayloadFormat | undefined
}

const maxRecords = 50
/** The message that exceeds it is the last one. */
const maxBytes = 512 * 1024
/** Of each message. */
export const maxElements = 100

/** @param filters with the prefix of the tenant; they decide the format if there is no message */
export function samplesOf(found: Iterable<OutputRecord>, filters: readonly string[], formats?: Formats): Samples {
  const records: OutputRecord[] = []
  let bytes = 0
  for (const record of found) {
    // An empty payload deletes a retained message.
    if (record.message.payloadLength > 0) {
      record.message.keep()
      records.push(record)
    }
    bytes += Math.max(contentBytesOf(record), maxBytes / maxRecords)
    if (bytes >= maxBytes) break
  }
  const topics = records.length > 0 ? records.map(({ message }) => message.topic.name) : filters
  const [format, ...others] = new Set(topics.map((topic) => formats?.ofTopic(topic)))
  return { records, format: others.length === 0 ? format : undefined }
}

/** The messages that an output sends next. */
export function* waitingRecords(source: Pick<OutputSource, 'progress' | 'read'>): Generator<OutputRecord> {
  for (let record = source.read(source.progress.offset, true); record; record = source.read(record.offset + 1, true))
    if (record.isDone !== true) yield record
}

/** What an expression gives for each record. Records for which it fails are left out. */
export function* valuesOf(expression: Expression, records: readonly OutputRecord[]): Steps<Value[]> {
  const values: Value[] = []
  for (const record of records) {
    const value = yield* unlessFailing(() => expression.evaluate(record))
    if (value !== undefined) values.push(value)
  }
  return values
}

/** A record for each of the first elements of the messages. */
export function* elementRecords(each: Splitter, records: readonly OutputRecord[]): Steps<OutputRecord[]> {
  const elements: OutputRecord[] = []
  for (const record of records) {
    const shared = new Map<unknown, unknown>()
    let index = 0
    for (const [key, item] of (yield* unlessFailing(() => each.entries(record))) ?? []) {
      elements.push(withElement(record, { key, item, index, shared }))
      if (++index === maxElements) break
    }
  }
  return elements
}

export function* unlessFailing<T>(run: () => T): Steps<T | undefined> {
  yield
  try {
    return yield* inTurns(run)
  } catch (error) {
    if (error instanceof RecordError) return undefined
    throw error
  }
}
