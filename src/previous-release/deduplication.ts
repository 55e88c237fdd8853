import type { MeshKey } from '../publish/deduplication/bridge-mesh.ts'
import type { DeduplicationFrame, SharedId } from '../publish/deduplication/frames.ts'
import type { AcceptedOffset } from '../publish/deduplication/producer-offsets.ts'
import type { RecordReader, RecordWriter } from '../store/records/codec.ts'

// A call of 0.4.0 is a sequence of text · seconds left (f64). With -Infinity seconds, the text is the scope of the following keys.
// With NaN, the text is JSON: the keys of the bridge mesh, the offset of a producer, or a request for that offset.

type JsonCall = MeshKey[] | { key: string; mark: AcceptedOffset } | { key: string; by: string }

export function writePreviousFrame(writer: RecordWriter, frame: DeduplicationFrame): void {
  const write = (text: string, seconds: number): void => {
    writer.text(text)
    writer.f64(seconds)
  }
  switch (frame.type) {
    case 'meshKeys':
      return write(JSON.stringify(frame.keys), Number.NaN)
    case 'offset':
      return write(JSON.stringify({ key: frame.key, mark: frame.accepted }), Number.NaN)
    case 'offsetRequest':
      return write(JSON.stringify({ key: frame.key, by: frame.by }), Number.NaN)
    case 'messageIds':
      for (const [at, [key, secondsLeft, scope]] of frame.ids.entries()) {
        if (scope !== frame.ids[at - 1]?.[2]) write(scope, -Infinity)
        write(key, secondsLeft)
      }
  }
}

export function readPreviousFrame(reader: RecordReader): DeduplicationFrame {
  const ids: SharedId[] = []
  for (let scope = ''; reader.left > 0;) {
    const [text, seconds] = [reader.text(), reader.f64()]
    if (Number.isNaN(seconds)) return frameOf(JSON.parse(text) as JsonCall)
    if (seconds === -Infinity) scope = text
    else ids.push([text, seconds, scope])
  }
  return { type: 'messageIds', ids }
}

function frameOf(call: JsonCall): DeduplicationFrame {
  if (Array.isArray(call)) return { type: 'meshKeys', keys: call }
  return 'mark' in call ? { type: 'offset', key: call.key, accepted: call.mark } : { type: 'offsetRequest', ...call }
}
