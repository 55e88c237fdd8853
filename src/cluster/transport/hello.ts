import { CorruptRecordError, type RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { helloFrame, helloMagic } from './frames.ts'
import { WireError } from './wire.ts'
import type { ValueOf } from '../../coordination/port/wire/fields.ts'

export type Hello = Omit<ValueOf<typeof helloFrame>, 'magic' | 'features'>

export const maxHelloBytes = 4096

/** Returns the frame with its length. */
export function writeHello(hello: Hello): Uint8Array {
  const writer = new RecordWriter()
  writer.u32(0)
  helloFrame.write(writer, { ...hello, magic: helloMagic, features: [] })
  writer.buffer.writeUInt32LE(writer.at - 4, 0)
  return writer.view()
}

/** Reads the frame after its length. Ignores fields that newer versions have added at the end. @throws WireError */
export function readHello(reader: RecordReader): Hello {
  try {
    const { magic: _magic, features: _features, ...hello } = helloFrame.read(reader)
    return hello
  } catch (error) {
    throw error instanceof CorruptRecordError ? new WireError('an incomplete hello') : error
  }
}
