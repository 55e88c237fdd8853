// The messages and the format from which columns and types are proposed.

import { contentBytesOf } from '../../payloads/expressions/decoded-payload.ts'
import { type Splitter, withElement } from '../../payloads/expressions/each.ts'
import type { Expression, Value } from '../../payloads/expressions/expression.ts'
import { type OutputRecord, unlessFailing } from '../../payloads/expressions/record.ts'
import type { Formats, PayloadFormat } from '../../payloads/formats/formats.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import type { OutputSource } from '../source/source.ts'
import { eachResult, isLarge } from '../../payloads/expressions/jobs.ts'
import { outlineOf } from '../../payloads/expressions/outline.ts'
import { workerFunction } from '../../payloads/formats/portable.ts'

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

/** What an expression gives for each record, or for each of its first elements. Those for which it fails are left out. */
export function* valuesOf(
  expression: Expression,
  records: readonly OutputRecord[],
  each?: Splitter,
): WaitingSteps<Value[]> {
  const values: Value[] = []
  for (const record of records)
    yield* eachResult((value) => value === undefined || values.push(value), sampleValues, record, expression, each)
  return values
}

const sampleValues = workerFunction(
  'sampleValues',
  function* (record: OutputRecord, expression: Expression, each: Splitter | undefined): Generator<Value | undefined> {
    for (const row of each ? (unlessFailing(() => elementRecords(each, record)) ?? []) : [record]) {
      const value = unlessFailing(() => expression.evaluate(row))
      yield isLarge(record) ? outlineOf(value) : value
    }
  },
)

function elementRecords(each: Splitter, record: OutputRecord): OutputRecord[] {
  const shared = new Map<unknown, unknown>()
  const entries = Iterator.from(each.entries(record)).take(maxElements)
  return entries.map(([key, item], index) => withElement(record, { key, item, index, shared })).toArray()
}
