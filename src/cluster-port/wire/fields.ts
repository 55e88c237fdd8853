// The fields from which frames between nodes are declared. One declaration writes and reads a frame, and gives its type:
//
//   const grant = struct({ id: varint, nodes: list(text), isRenewal: flag, reason: trailing(text, '') })
//
// Reading throws CorruptRecordError for a malformed frame, which closes the link. Bytes after the last field are ignored.
import { CorruptRecordError, type RecordWriter } from '../../store/records/codec.ts'
import { numberCodec, textCodec } from '../../store/tables/codecs.ts'
import type { Codec } from '../../store/tables/table.ts'
import { checkedJson, type Shape } from './shapes.ts'

export type ValueOf<Field> = Field extends Codec<infer Value> ? Value : never

type Fields = Readonly<Record<string, Codec<unknown>>>
type Struct<Table extends Fields> = { readonly [Name in keyof Table]: ValueOf<Table[Name]> }

export const u8: Codec<number> = { write: (writer, value) => writer.u8(value), read: (reader) => reader.u8() }
export const u16: Codec<number> = { write: (writer, value) => writer.u16(value), read: (reader) => reader.u16() }
export const u32: Codec<number> = { write: (writer, value) => writer.u32(value), read: (reader) => reader.u32() }
export const f64 = numberCodec
export const text = textCodec

export const varint: Codec<number> = {
  write: (writer, value) => writer.varint(value),
  read: (reader) => reader.varint(),
}

export const flag: Codec<boolean> = {
  write: (writer, value) => writer.u8(Number(value)),
  read: (reader) => reader.u8() !== 0,
}

/** Bytes after their length. What is read is a view of the frame. */
export const block: Codec<Uint8Array> = {
  write: (writer, value) => writer.block(value, 0, value.length),
  read: (reader) => reader.block(),
}

/** One of the names, as its position (u8). */
export function choice<const Name>(names: readonly Name[]): Codec<Name> {
  return {
    write: (writer, name) => writer.u8(names.indexOf(name)),
    read(reader) {
      const position = reader.u8()
      if (position >= names.length) throw new CorruptRecordError(`${position} stands for none of ${names.join(', ')}`)
      return names[position]!
    },
  }
}

/** Items after their number. Each item must take at least one byte. */
export function list<Item>(item: Codec<Item>): Codec<readonly Item[]> {
  return {
    write: (writer, items) => writer.list(items, (value) => item.write(writer, value)),
    read: (reader) => reader.list(() => item.read(reader)),
  }
}

/** The fields in their order on the wire. */
export function struct<Table extends Fields>(table: Table): Codec<Struct<Table>> {
  const fields = Object.entries(table)
  return {
    write(writer, values) {
      for (const [name, field] of fields) field.write(writer, values[name])
    },
    read(reader) {
      const values: Record<string, unknown> = {}
      for (const [name, field] of fields) values[name] = field.read(reader)
      return values as Struct<Table>
    },
  }
}

/** A field at the end of a frame that a sender may leave out. Undefined is not written. */
export function trailing<Value, Absent = Value>(field: Codec<Value>, absent: Absent): Codec<Value | Absent> {
  return {
    write: (writer, value) => (value === undefined ? undefined : field.write(writer, value as Value)),
    read: (reader) => (reader.left > 0 ? field.read(reader) : absent),
  }
}

/** A text with JSON, which is checked when it is read. */
export function json<Value>(shape: Shape<Value>): Codec<Value> {
  return {
    write: (writer, value) => writer.text(JSON.stringify(value)),
    read: (reader) => checkedJson(shape, reader.text()),
  }
}

type Variants = Readonly<Record<string, readonly [code: number, fields: Codec<object>]>>
type Variant<Table extends Variants> = {
  [Type in keyof Table]: { readonly type: Type } & ValueOf<Table[Type][1]>
}[keyof Table]

/** The frames of one channel, each after its code (u8). An unknown code is read as undefined, so that a newer node can add frames. */
export function variants<Table extends Variants>(table: Table): Codec<Variant<Table> | undefined> {
  const types = new Map(Object.entries(table).map(([type, [code]]) => [code, type]))
  return {
    write(writer, value) {
      const [code, fields] = table[value!.type]!
      writer.u8(code)
      fields.write(writer, value!)
    },
    read(reader) {
      const type = types.get(reader.u8())
      return type === undefined ? undefined : ({ ...table[type]![1].read(reader), type } as Variant<Table>)
    },
  }
}

/** The content for `Channel.send` or `NodeCalls.call`. */
export function writing<Value>(field: Codec<Value>, value: NoInfer<Value>): (writer: RecordWriter) => void {
  return (writer) => field.write(writer, value)
}
