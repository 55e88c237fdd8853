import { CorruptRecordError, type RecordReader, type RecordWriter } from '../../../store/records/codec.ts'
import { json } from '../../../coordination/port/wire/fields.ts'
import {
  array,
  number,
  objectWith,
  oneOf,
  string,
  tuple,
  type TypeOf,
  unionByType,
} from '../../../coordination/port/wire/shapes.ts'
import type { WriteCall } from '../../../coordination/port/node-calls.ts'

// The content of a call between nodes:
//
//   message ids   0 (u8) · count (varint) · ( the scope changes (u8) · [scope (text)] · key (text) · seconds left (f64) )…
//   the others    1 (u8) · the frame as JSON (text)

/** The time is relative, because the clocks of nodes differ. The scope is the tenant and the user. */
export type SharedId = readonly [key: string, secondsLeft: number, scope: string]

/** How far the messages of one producer were accepted. */
export type AcceptedOffset = TypeOf<typeof acceptedOffsetShape>
const acceptedOffsetShape = objectWith({
  offset: number,
  /** The range of their times. After a restore from a backup, the producer has messages of other times at the same offsets. */
  fromMs: number,
  toMs: number,
  /** How often the offset has gone back for that reason. */
  restores: number,
  /** Tenant and user. */
  scope: string,
})

const frameShape = unionByType('ignored', {
  messageIds: objectWith({ ids: array(tuple(string, number, string)) }),
  meshKeys: objectWith({ keys: array(tuple(string, oneOf('id', 'origin'))) }),
  offset: objectWith({ key: string, accepted: acceptedOffsetShape }),
  offsetRequest: objectWith({ key: string, by: string }),
})
export type DeduplicationFrame = TypeOf<typeof frameShape>

/** An accepted offset for another node, or a request for one. */
export type OffsetFrame = Extract<DeduplicationFrame, { type: 'offset' | 'offsetRequest' }>

const Encoding = { messageIds: 0, json: 1 } as const

const jsonFrame = json(frameShape)

export function writerOf(frame: DeduplicationFrame): WriteCall {
  return (writer) => writeFrame(writer, frame)
}

function writeFrame(writer: RecordWriter, frame: DeduplicationFrame): void {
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
