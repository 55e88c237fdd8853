// Composite fields and shapes for the frames of features. The basic ones are in `wire`.
import { type RecordReader, RecordWriter } from '../store/records/codec.ts'
import type { Codec } from '../store/tables/table.ts'
import type { Shape } from './wire/shapes.ts'

/** Fields without names, in their order on the wire. */
export function unnamed<Items extends readonly unknown[]>(
  ...fields: { [At in keyof Items]: Codec<Items[At]> }
): Codec<Readonly<Items>> {
  return {
    write: (writer, items) => fields.forEach((field, at) => field.write(writer, items[at])),
    read: (reader) => fields.map((field) => field.read(reader)) as unknown as Items,
  }
}

/** Items up to the end of the frame, without their number. Each item must take at least one byte. */
export function untilEnd<Item>(item: Codec<Item>): Codec<readonly Item[]> {
  return {
    write: (writer, items) => items.forEach((value) => item.write(writer, value)),
    read: (reader) => readToEnd(reader, () => item.read(reader)),
  }
}

export function readToEnd<Item>(reader: RecordReader, read: () => Item): Item[] {
  const items: Item[] = []
  while (reader.left > 0) items.push(read())
  return items
}

/** The bytes up to the end of the frame, without their length. What is read is a view of the frame. */
export const remainingBytes: Codec<Uint8Array> = {
  write: (writer, bytes) => writer.bytes(bytes, 0, bytes.length),
  read: (reader) => reader.bytes(reader.left),
}

/** As `writing`, but the value is encoded once and at once. So the frame can be sent later, and to several nodes. */
export function encoded<Value>(field: Codec<Value>, value: NoInfer<Value>): (writer: RecordWriter) => void {
  const content = new RecordWriter()
  field.write(content, value)
  return (writer) => remainingBytes.write(writer, content.view())
}

/**
 * Values that are told apart by one property, or by one position of a tuple.
 * @param unknownTags `refused` if the receiver cannot ignore a value whose tag it does not know
 */
export function byTag<Value extends object, Key extends keyof Value>(
  key: Key,
  unknownTags: 'ignored' | 'refused',
  shapes: Readonly<Record<Value[Key] & string, Shape<Value>>>,
): Shape<Value> {
  const known = new Map<unknown, Shape<Value>>(Object.entries(shapes))
  const path = typeof key === 'number' ? `[${key}]` : `.${String(key)}`
  return {
    fault(value) {
      if (typeof value !== 'object' || value === null) return ''
      const shape = known.get(Reflect.get(value, key))
      if (shape !== undefined) return shape.fault(value)
      return unknownTags === 'refused' ? path : undefined
    },
  }
}
