// Proposes a whole output for a topic.

import { isUtf8 } from 'node:buffer'
import { isMap } from '../../payloads/expressions/cel/types.ts'
import { compileExpression, type Value } from '../../payloads/expressions/expression.ts'
import { isList } from '../../payloads/expressions/json.ts'
import { payloadOf } from '../../payloads/expressions/payload.ts'
import { type OutputRecord, unlessFailing } from '../../payloads/expressions/record.ts'
import type { SchemaField } from '../../payloads/formats/protobuf/outline.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import { fieldsOf, isNumberText, maxFields, type ProposedColumn, proposeColumn, type SeenField } from './columns.ts'
import { eachMetric, metricFields, metricName, metricTime } from './metrics.ts'
import { maxElements, type Samples, valuesOf } from './samples.ts'
import type { RowSource } from './topic.ts'
import { resultOf } from '../../payloads/expressions/jobs.ts'
import { workerFunction } from '../../payloads/formats/portable.ts'

interface Proposal extends RowSource {
  readonly each?: string
  /** The expression for the time of a row. */
  readonly time: string
  readonly fields: readonly ProposedColumn[]
}

/**
 * @param samples of the topic that was chosen
 * @param others messages of further topics that the filters match, whose devices may send other fields
 * @param nowMs Unix milliseconds
 */
export function* proposeOutput(
  source: RowSource,
  { records, format }: Samples,
  others: readonly OutputRecord[],
  nowMs: number,
): WaitingSteps<Proposal> {
  if (format?.name === 'sparkplug')
    return { ...source, each: eachMetric, time: metricTime, tags: [...source.tags, metricName], fields: metricFields }
  const withFields = (fields: readonly ProposedColumn[]): Proposal => ({ ...source, time: 'time', fields })
  const whole = format === undefined ? yield* wholePayload(records) : undefined
  if (whole) return withFields([whole])

  const payload = compileExpression('payload')
  const all = yield* valuesOf(payload, records)
  // Among objects or lists, a text such as `offline` gets no column. It becomes a dead letter.
  const values = all.some(isStructured) ? all.filter(isStructured) : all
  // A payload of another shape on another topic must not cost the chosen topic its columns.
  if (values.length > 0 && values.every(isMap)) values.push(...(yield* valuesOf(payload, others)).filter(isMap))
  const taken = new Set(['time', ...source.tags.map(({ name }) => name)])
  if (format?.fields?.length) return withFields(columnsOf(schemaFieldsOf(format.fields, values), taken, nowMs))
  const items = values.every(isList) ? values.flatMap((list) => list.slice(0, maxElements)) : []
  if (items.length > 0 && items.every(isMap))
    return { ...withFields(columnsOf(fieldsOf('item', items), taken, nowMs)), each: 'payload' }
  return withFields(columnsOf(fieldsOf('payload', values), taken, nowMs))
}

const isStructured = (value: unknown): boolean => isMap(value) || isList(value)

const payloadKind = workerFunction(
  'payloadKind',
  (record: OutputRecord): 'structured' | 'scalar' | 'text' | 'bytes' => {
    const readings = payloadOf(record)
    const value = isNumberText(readings.plainText) ? readings.plainText : unlessFailing(() => readings.value())
    if (value !== undefined) return isStructured(value) ? 'structured' : 'scalar'
    return isUtf8(readings.bytes) ? 'text' : 'bytes'
  },
)

/** The only column for payloads that are not JSON. Undefined: they are. */
function* wholePayload(records: readonly OutputRecord[]): WaitingSteps<ProposedColumn | undefined> {
  let hasText = false
  let hasBytes = false
  for (const record of records) {
    const kind = yield* resultOf(payloadKind, record)
    if (kind === 'structured') return undefined
    hasText ||= kind === 'text'
    hasBytes ||= kind === 'bytes'
  }
  if (hasBytes) return { name: 'payload', expression: 'raw', type: 'bytea' }
  return hasText ? { name: 'value', expression: 'text', type: 'text' } : undefined
}

function schemaFieldsOf(schema: readonly SchemaField[], payloads: readonly Value[]): SeenField[] {
  const valueAt = (payload: Value, path: readonly string[]): Value =>
    path.reduce((value, key) => (isMap(value) && Object.hasOwn(value, key) ? (value[key] as Value) : null), payload)
  return schema.map(({ path, kind }) => ({
    root: 'payload',
    path,
    kind,
    values: payloads.map((payload) => valueAt(payload, path)),
  }))
}

function columnsOf(fields: readonly SeenField[], taken: Set<string>, nowMs: number): ProposedColumn[] {
  const columns = fields.slice(0, maxFields).map((field) => {
    const column = proposeColumn(field, taken, nowMs)
    taken.add(column.name)
    return column
  })
  const root = fields[maxFields]?.root
  if (root === undefined) return columns
  // The fields without a column must not get lost.
  const { name } = proposeColumn({ root, path: [root], values: [] }, taken, nowMs)
  return [...columns, { name, expression: root, type: 'jsonb' }]
}
