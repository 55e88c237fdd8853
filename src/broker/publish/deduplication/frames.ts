import { CorruptRecordError, type RecordReader, type RecordWriter } from '../../../store/records/codec.ts'
import type { MeshKey } from './bridge-mesh.ts'
import { acceptedOffsetShape, type OffsetFrame } from './producer-offsets.ts'
import { json } from '../../../coordination/port/wire/fields.ts'
import { array, byType, number, object, oneOf, string, tuple } from '../../../coordination/port/wire/shapes.ts'

// The content of a call between nodes:
//
//   message ids   0 (u8) · count (varint) · ( the scope changes (u8) · [scope (text)] · key (text) · seconds left (f64) )…
//   the others    1 (u8) · the frame as JSON (text)

/** The time is relative, because the clocks of nodes differ. The scope is the tenant and the user. */
export type SharedId = readonly [key: string, secondsLeft: number, scope: string]

export type DeduplicationFrame =
  | { readonly type: 'messageIds'; readonly ids: readonly SharedId[] }
  | { readonly type: 'meshKeys'; readonly keys: readonly MeshKey[] }
  | OffsetFrame

const Encoding = { messageIds: 0, json: 1 } as const

const jsonFrame = json(
  byType<DeduplicationFrame>({
    messageIds: object({ ids: array(tuple(string, number, string)) }),
    meshKeys: object({ keys: array(tuple(string, oneOf('id', 'origin'))) }),
    offset: object({
      key: string,
      accepted: acceptedOffsetShape,
    }),
    offsetRequest: object({ key: string, by: string }),
  }),
)

export function writeFrame(writer: RecordWriter, frame: DeduplicationFrame): void {
  if (frame.type !== 'messageIds') {
    writer.u8(Encoding.json)
    return jsonFrame.write(writer, frame)
  }
  writer.u8(Encoding.messageIds)
  let lastScope = ''
  writer.list(frame.ids, ([key, secondsLeft, scope]) => {
    writer.u8(scope === lastScope ? 0 : 1)
    if (scope !== lastScope) writer.text((lastScope = scope))
    writer.text(key)
    writer.f64(secondsLeft)
  })
}

/** @throws CorruptRecordError */
export function readFrame(reader: RecordReader): DeduplicationFrame {
  const encoding = reader.u8()
  if (encoding === Encoding.json) return jsonFrame.read(reader)
  if (encoding !== Encoding.messageIds) throw new CorruptRecordError(`unknown deduplication frame ${encoding}`)
  let scope = ''
  const ids = reader.list((): SharedId => {
    if (reader.u8() === 1) scope = reader.text()
    return [reader.text(), reader.f64(), scope]
  })
  return { type: 'messageIds', ids }
}
