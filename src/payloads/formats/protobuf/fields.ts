// protobufjs parses the schema and reads the values. Its generated decoders are not used: they have no limit for memory, and skip a
// field of the wrong type, so a device with another version of the schema would seem to send zeros.

import type { Reader } from 'protobufjs'
import { checkDepth, type Decoded, type DecodedMap, FormatError, type ValueBudget } from '../decoded.ts'
import { inField } from '../field-error.ts'
import { heapCost } from '../heap-cost.ts'
import { enterBlock, type ScalarType, Wire, wireError, wireLibrary, wireNames } from './wire.ts'

export interface MessageType {
  readonly name: string
  /** By number. */
  readonly fields: Map<number, ProtobufField>
}

export interface ProtobufField {
  readonly name: string
  readonly type: ScalarType | MessageType
  readonly isRepeated: boolean
  /** Its type has the fields `key` and `value`. */
  readonly isMap?: boolean
  /** The other fields of its `oneof`. */
  readonly excludes?: readonly string[] | undefined
  /** Its value if it is not sent. */
  readonly fallback?: Decoded | undefined
  readonly isRequired?: boolean
  readonly enumNames?: Readonly<Record<number, string | null>> | undefined
}

/** The fields that a message has, by name. @throws FormatError */
export function readMessage(bytes: Buffer, message: MessageType, budget: ValueBudget): DecodedMap {
  const reader = wireLibrary().Reader.create(bytes)
  try {
    return readFields(reader, message, budget)
  } catch (error) {
    throw wireError(error)
  }
}

/** @param into an earlier occurrence of the message, which is merged with this one */
function readFields(
  reader: Reader,
  message: MessageType,
  budget: ValueBudget,
  depth = 0,
  into: DecodedMap = {},
  endTag = 0,
): DecodedMap {
  checkDepth(depth)
  // With the value that it is converted to.
  budget.hold(heapCost.object + heapCost.container)
  while (reader.pos < reader.len || endTag !== 0) {
    budget.spend()
    const tag = reader.tag()
    if (tag < 8) throw new FormatError(`no field begins at byte ${reader.pos}`)
    if (tag === endTag) break
    const field = message.fields.get(tag >>> 3)
    if (field === undefined) {
      reader.skipType(tag & 7, depth, tag >>> 3)
      continue
    }
    const { name, type } = field
    const wire = tag & 7
    const earlier = Object.hasOwn(into, name) ? into[name] : undefined
    if (earlier === undefined) budget.hold(field.isRepeated ? heapCost.container : heapCost.entry)
    const list = field.isRepeated ? ((earlier ?? (into[name] = [])) as Decoded[]) : undefined
    let value: Decoded
    try {
      if ('fields' in type && (wire === Wire.block || wire === Wire.group)) {
        const end = wire === Wire.block ? enterBlock(reader) : reader.len
        const merged = list ? undefined : (earlier as DecodedMap | undefined)
        value = readFields(reader, type, budget, depth + 1, merged, wire === Wire.group ? tag + 1 : 0)
        reader.len = end
      } else if ('wire' in type && wire === type.wire) value = type.read(reader)
      else if ('wire' in type && wire === Wire.block && list) {
        readPacked(reader, type, budget, list)
        continue
      } else throw typeMismatch(field, wire, reader.pos)
    } catch (error) {
      throw inField(list ? inField(wireError(error), list.length) : wireError(error), name)
    }
    if (field.excludes) for (const other of field.excludes) delete into[other]
    budget.member(value)
    if (list) list.push(value)
    else into[name] = value
  }
  return into
}

function typeMismatch({ type, isMap, enumNames }: ProtobufField, wire: number, at: number): FormatError {
  const sent = wireNames.get(wire)
  if (sent === undefined) return new FormatError(`no field begins at byte ${at}`)
  const expected = isMap ? 'map' : enumNames ? 'enum' : type.name
  const text = `the schema has the type ${expected}, but the payload has ${sent}`
  return new FormatError(text, text)
}

function readPacked(reader: Reader, type: ScalarType, budget: ValueBudget, list: Decoded[]): void {
  const end = enterBlock(reader)
  while (reader.pos < reader.len) {
    list.push(budget.member(type.read(reader)))
    budget.spend()
  }
  reader.len = end
}
