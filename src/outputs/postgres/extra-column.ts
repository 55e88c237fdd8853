// The value of the column for the fields that no other column takes. It never makes a row fail.

import { isMap } from '../../payloads/expressions/cel/types.ts'
import { variables } from '../../payloads/expressions/cel/variables.ts'
import type { Value } from '../../payloads/expressions/expression.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import { type OutputRecord, unlessFailing } from '../../payloads/expressions/record.ts'
import type { StoredFields, StoredPart } from './stored-fields.ts'

/** The limit of JSON. It also keeps a binary format within the limits of a row and of `jsonb`. */
const maxPayloadBytes = 4 * 1024 * 1024
/** With `each`, a longer rest of the payload is only in the first row, because a message can have 10,000 rows. */
const maxRepeatedCharacters = 1000

/** Matches each escaped backslash too, so that a `u` behind it is not taken for an escape. */
const refusedEscapes = /\\\\|\\u(?:0000|d[89a-f])/g

/**
 * @param isUnicode the database has the encoding UTF8
 * @returns JSON that `jsonb` accepts, or null if the columns take all fields
 */
export function extraCell(record: OutputRecord, stored: StoredFields, isUnicode: boolean): string | null {
  if (record.message.payloadLength > maxPayloadBytes) return null
  const json = record.element ? restOfElement(record, record.element, stored) : restOfPayload(record, stored.payload)
  return json === undefined ? null : storable(json, isUnicode)
}

/** Whether the payload has fields, and the columns read none of them. */
export function hasOnlyOtherFields(record: OutputRecord, { payload: stored }: StoredFields): boolean {
  const value = payloadValue(record)
  return isMap(value) && Object.keys(value).length > 0 && !hasStored(value, stored)
}

function hasStored(value: Value | undefined, stored: StoredPart): boolean {
  if (stored === 'whole' || value === null) return value !== undefined
  if (value === undefined || !isMap(value)) return false
  return [...stored].some(([key, part]) => hasStored(value[key], part))
}

/** Null: it cannot be read. */
export function payloadValue(record: OutputRecord): Value {
  return unlessFailing(() => variables.get('payload')?.read(record)) ?? null
}

function restOfPayload(record: OutputRecord, stored: StoredPart): string | undefined {
  return stored === 'whole' ? undefined : restOfObject(payloadValue(record), stored)
}

function restOfElement(
  record: OutputRecord,
  { item, index, shared }: NonNullable<OutputRecord['element']>,
  stored: StoredFields,
): string | undefined {
  const payload = shared.getOrInsertComputed(restOfPayload, () => restOfPayload(record, stored.payload)) as
    string | undefined
  const hasPayload = payload !== undefined && (index === 0 || payload.length <= maxRepeatedCharacters)
  const ofItem = restOfObject(item, stored.item)
  return objectOf([ofItem && `"item":${ofItem}`, hasPayload ? `"payload":${payload}` : undefined])
}

/** Undefined: the value has no fields, or the columns take them all. */
function restOfObject(value: Value, stored: StoredPart): string | undefined {
  if (stored === 'whole' || !isMap(value)) return undefined
  const members = Object.keys(value).map((key) => {
    const rest = restOfMember(value[key] as Value, stored.get(key))
    return rest && `${toJson(key)}:${rest}`
  })
  return objectOf(members)
}

function restOfMember(value: Value, stored: StoredPart | undefined): string | undefined {
  if (stored === undefined) return toJson(value)
  if (stored === 'whole' || value === null) return undefined
  // The columns read members of this value, so they take nothing if it is no object.
  return isMap(value) ? restOfObject(value, stored) : toJson(value)
}

function objectOf(members: readonly (string | undefined)[]): string | undefined {
  const text = members.filter((member) => member !== undefined).join()
  return text === '' ? undefined : `{${text}}`
}

/** A character that the database would refuse becomes the six characters of its escape. */
function storable(json: string, isUnicode: boolean): string {
  const text = json.includes('\\u') ? json.replace(refusedEscapes, (one) => (one === '\\\\' ? one : `\\${one}`)) : json
  if (isUnicode) return text
  return text.replace(/[^\0-\x7f]/g, (one) => `\\\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
