import { describe, expect, it } from 'vitest'
import { readerOf } from '../../../../src/coordination/port/node-calls.ts'
import * as field from '../../../../src/coordination/port/wire/fields.ts'
import * as shape from '../../../../src/coordination/port/wire/shapes.ts'
import { CorruptRecordError } from '../../../../src/store/records/codec.ts'
import type { Codec } from '../../../../src/store/tables/table.ts'

const bytesOf = (codec: Codec<unknown>, value: unknown) => {
  const reader = readerOf(field.writing(codec, value))
  return [...reader.bytes(reader.left)]
}
const read = (codec: Codec<unknown>, bytes: number[]) =>
  codec.read(readerOf((writer) => writer.bytes(Uint8Array.from(bytes), 0, bytes.length)))

const frames = field.variants({
  ask: [3, field.struct({ id: field.varint })],
  answer: [4, field.struct({ id: field.varint, reason: field.trailing(field.text, undefined) })],
})

describe('declared fields', () => {
  it.each([
    [field.u16, 258, [2, 1]],
    [field.u32, 2 ** 32 - 1, [255, 255, 255, 255]],
    [field.flag, true, [1]],
    [field.block, Buffer.of(7, 8), [2, 7, 8]],
    [field.choice(['low', 'high']), 'high', [1]],
    [field.list(field.varint), [1, 300], [2, 1, 172, 2]],
    [field.struct({ b: field.u8, a: field.text }), { a: 'x', b: 9 }, [9, 1, 120]],
    [field.json(shape.array(shape.number)), [1], [3, 91, 49, 93]],
    [field.i32, -2, [254, 255, 255, 255]],
    [field.bits(['a', 'b', 'c']), { a: true, b: false, c: true }, [5]],
    [field.row(field.text, field.u8), ['x', 9], [1, 120, 9]],
    [field.flagged(field.text), '', [1, 0]],
    [field.flagged(field.text), undefined, [0]],
    [field.remaining(field.u8), [7, 8], [7, 8]],
    [field.converted(field.u8, (text: string) => Number(text), String), '7', [7]],
    [frames, { type: 'ask', id: 5 }, [3, 5]],
    [frames, { type: 'answer', id: 5, reason: undefined }, [4, 5]],
    [frames, { type: 'answer', id: 5, reason: 'x' }, [4, 5, 1, 120]],
  ])('write and read case %#', (codec, value, bytes) => {
    expect(bytesOf(codec, value)).toEqual(bytes)
    expect(read(codec, bytes)).toEqual(value)
  })

  it('ignore the frames and trailing fields of a newer node', () => {
    expect(read(frames, [9, 1, 2])).toBeUndefined()
    expect(read(frames, [3, 5, 1, 2])).toEqual({ type: 'ask', id: 5 })
  })

  it.each([
    [frames, [3]],
    [field.choice(['low', 'high']), [2]],
    [field.list(field.u8), [200, 1, 0]],
    [field.json(shape.anything), [1, 123]],
  ])('refuse malformed case %#', (codec, bytes) => {
    expect(() => read(codec, bytes)).toThrow(CorruptRecordError)
  })
})

describe('shapes of JSON', () => {
  const frame = shape.byType({
    rows: shape.object({
      rows: shape.array(shape.tuple(shape.string, shape.nullable(shape.number))),
      mode: shape.optional(shape.oneOf('all', 'some')),
    }),
    marks: shape.object({ marks: shape.record(shape.either(shape.boolean, shape.string)) }),
  })

  it.each([
    { type: 'rows', rows: [['a', null]], added: 1 },
    { type: 'rows', rows: [], mode: 'all' },
    { type: 'marks', marks: { a: true, b: '' } },
    { type: 'constructor' },
  ])('accept %j unchanged', (value) => {
    expect(shape.checkedJson(frame, JSON.stringify(value))).toEqual(value)
  })

  it.each([
    [null, '$'],
    [[], '$'],
    [{}, '$.type'],
    [{ type: 'rows' }, '$.rows'],
    [{ type: 'rows', rows: [['a', 1], ['b']] }, '$.rows[1][1]'],
    [{ type: 'rows', rows: [], mode: 'none' }, '$.mode'],
    [{ type: 'marks', marks: { a: 1 } }, '$.marks.a'],
  ])('refuse %j, and name %s', (value, path) => {
    expect(() => shape.checkedJson(frame, JSON.stringify(value))).toThrow(
      new CorruptRecordError(`JSON from another node has an invalid value at ${path}`),
    )
  })
})
