// Proposes the types of columns whose expressions are given.

import type { Splitter } from '../../payloads/expressions/each.ts'
import type { Expression } from '../../payloads/expressions/expression.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import { type ProposedType, proposeType } from './columns.ts'
import { metricType } from './metrics.ts'
import { pathOf } from './paths.ts'
import { type Samples, valuesOf } from './samples.ts'

/** By the name of the column. A column is missing if nothing shows its type. */
export type ProposedTypes = ReadonlyMap<string, ProposedType>

const typesByCelType: Readonly<Record<string, ProposedType>> = {
  string: 'text',
  int: 'bigint',
  double: 'double precision',
  bool: 'boolean',
  bytes: 'bytea',
  'google.protobuf.Timestamp': 'timestamptz',
}

/** Undefined: it depends on the message. */
export function fixedType({ type, source }: Expression): ProposedType | undefined {
  // The checker calls `payload.temp / 10` an int, but the field may have a fraction.
  return type === 'int' && /[-+*/%?]/.test(source) ? 'numeric' : typesByCelType[type]
}

/** The expression decides first, then the schema, and then the values in the samples. @param nowMs Unix milliseconds */
export function* proposeTypes(
  columns: ReadonlyMap<string, Expression>,
  each: Splitter | undefined,
  { records, format }: Samples,
  nowMs: number,
): WaitingSteps<ProposedTypes> {
  const types = new Map<string, ProposedType>()
  for (const [name, expression] of columns) {
    const source = expression.source.trim()
    const known = fixedType(expression) ?? (format?.name === 'sparkplug' ? metricType(source) : undefined)
    if (known !== undefined) {
      types.set(name, known)
      continue
    }
    const field = pathOf(source)
    const ofPayload = field?.root === 'payload' ? JSON.stringify(field.path) : undefined
    const kind = format?.fields?.find(({ path }) => JSON.stringify(path) === ofPayload)?.kind
    const values = (yield* valuesOf(expression, records, each)).filter((value) => value !== null)
    if (kind === undefined && values.length === 0) continue
    // The name of the column, as well as that of the field, can say that a number is a time.
    const byColumn = proposeType({ path: [name], values, kind }, nowMs)
    const isDecided = byColumn === 'timestamptz' || field === undefined
    types.set(name, isDecided ? byColumn : proposeType({ path: field.path, values, kind }, nowMs))
  }
  return types
}
