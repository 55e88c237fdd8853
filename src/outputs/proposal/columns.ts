// Proposes the name, the expression and the type of the column for a field.

import { isMap } from '../../payloads/expressions/cel/types.ts'
import type { Value } from '../../payloads/expressions/expression.ts'
import { isNanText } from '../../payloads/expressions/payload.ts'
import type { SchemaField } from '../../payloads/formats/protobuf/outline.ts'
import type { columnTypes } from '../postgres/table-setup.ts'
import { reservedNames } from './names.ts'
import { expressionOf, type FieldPath } from './paths.ts'
import { isUnixTime } from './unix-times.ts'

export type ProposedType = (typeof columnTypes)[number]

export interface ProposedColumn {
  readonly name: string
  readonly expression: string
  readonly type: ProposedType
}

export interface SeenField extends FieldPath {
  /** Those of a few messages. */
  readonly values: readonly Value[]
  /** From the schema of the format. */
  readonly kind?: SchemaField['kind'] | undefined
}

export const maxFields = 50
const maxDepth = 4
const maxKeyLength = 200
/** PostgreSQL allows 63, and a name may get a suffix. */
const maxNameBytes = 56

/** @param taken the names of the other columns @param nowMs Unix milliseconds */
export function proposeColumn(field: SeenField, taken: ReadonlySet<string>, nowMs: number): ProposedColumn {
  const type = proposeType(field, nowMs)
  const source = expressionOf(field)
  const wanted = columnName(field.path.join('_'))
  let name = wanted
  for (let count = 2; taken.has(name); count++) name = `${wanted}_${count}`
  // For bytea, `payload` alone is the message before it is decoded.
  return { name, expression: type === 'bytea' && source === 'payload' ? 'dyn(payload)' : source, type }
}

/** The fields that any of the values has. It stops after one more than `maxFields`, which shows that there are more. */
export function fieldsOf(root: FieldPath['root'], values: readonly Value[]): SeenField[] {
  const fields: SeenField[] = []
  const visit = (all: readonly Value[], path: readonly string[]): void => {
    const members = path.length < maxDepth ? membersOf(all) : undefined
    if (members === undefined) return void fields.push({ root, path, values: all })
    for (const [key, inner] of members) if (fields.length <= maxFields) visit(inner, [...path, key])
  }
  visit(values, [])
  return fields
}

/** The values by key. Undefined: the values belong into one column. */
function membersOf(values: readonly Value[]): Map<string, Value[]> | undefined {
  const members = new Map<string, Value[]>()
  for (const value of values) {
    if (value === null) continue
    if (!isMap(value)) return undefined
    for (const key of Object.keys(value).slice(0, maxFields + 1)) {
      // An expression cannot have half of a surrogate pair.
      if (key.length > maxKeyLength || /\p{Cs}/u.test(key)) return undefined
      members.getOrInsert(key, []).push(value[key] as Value)
    }
  }
  return members.size > 0 ? members : undefined
}

const typeOfKind: Readonly<Record<SchemaField['kind'], ProposedType>> = {
  integer: 'numeric',
  float: 'double precision',
  boolean: 'boolean',
  text: 'text',
  bytes: 'bytea',
  time: 'timestamptz',
  json: 'jsonb',
}

const zonedTime = /^[1-9]\d{3}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)$/
const isTime = (value: Value): boolean => value instanceof Date || (typeof value === 'string' && zonedTime.test(value))
const isNumber = (value: Value): boolean => typeof value === 'number' || typeof value === 'bigint' || isNanText(value)
const isBytes = (value: Value): boolean => value instanceof Uint8Array

/** Devices send numbers that are not JSON, such as `+07.5` and `nan`, as whole payloads. */
export function isNumberText(value: unknown): boolean {
  return isNanText(value) || (typeof value === 'string' && value.length < 40 && /^\s*[+-]?\d*\.?\d+\s*$/.test(value))
}

/** `jsonb`, which holds any value, if neither a schema nor a value shows the type. */
export function proposeType({ path, values: all, kind }: Omit<SeenField, 'root'>, nowMs: number): ProposedType {
  const values = all.filter((value) => value !== null)
  const mayBeTime = values.length > 0 || kind === 'integer'
  if (mayBeTime && isUnixTime(wordsOf(path.join('_')), values, nowMs)) return 'timestamptz'
  if (kind !== undefined) return typeOfKind[kind]
  if (values.length === 0 || values.some((value) => Array.isArray(value) || isMap(value))) return 'jsonb'
  if (values.some(isBytes)) return 'bytea'
  if (values.every((value) => typeof value === 'boolean')) return 'boolean'
  if (values.every(isTime)) return 'timestamptz'
  if (!values.every((value) => isNumber(value) || (path.length === 0 && isNumberText(value)))) return 'text'
  // 21 may be followed by 21.5, which bigint refuses, or by a 64-bit number, which a double rounds.
  const mustBeExact = values.every(Number.isInteger) || values.some((value) => typeof value === 'bigint')
  return mustBeExact ? 'numeric' : 'double precision'
}

/** A name that SQL needs no quotes for. */
export function columnName(text: string): string {
  const name = wordsOf(text).join('_').replace(/^\d/, '_$&') || 'value'
  if (reservedNames.has(name)) return `${name}_value`
  return name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(maxNameBytes)).read)
}

function wordsOf(text: string): string[] {
  const separated = text.replace(/(\p{Ll}{2})(\p{Lu})/gu, '$1_$2').toLowerCase()
  return separated.match(/[\p{L}\p{M}\d]+/gu) ?? []
}
