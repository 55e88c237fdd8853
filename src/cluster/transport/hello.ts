import { CorruptRecordError, type RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { helloFrame, helloMagic } from './frames.ts'
import type { NodeId } from './peers.ts'
import { WireError } from './wire.ts'

/** The first frame in each direction. */
export interface Hello {
  readonly clusterId: string
  /** The supported wire versions. */
  readonly oldest: number
  readonly newest: number
  readonly node: NodeId
  /** Increases with each start of the node. */
  readonly incarnation: number
  /** Where other nodes dial the node. */
  readonly address: string
  /** Window for publish frames to this node, in bytes. */
  readonly creditBytes: number
}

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
