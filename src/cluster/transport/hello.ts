import { CorruptRecordError, type RecordReader, RecordWriter } from '../../store/records/codec.ts'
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
  /** Where other nodes dial it. */
  readonly address: string
  /** Window for publish frames to this node, in bytes. */
  readonly creditBytes: number
}

export const maxHelloBytes = 4096

/** Distinguishes the frame from all others and from other protocols. */
const magic = 0x7469_77d6

/** Returns the frame with its length. */
export function writeHello(hello: Hello): Uint8Array {
  const writer = new RecordWriter()
  writer.u32(0)
  writer.u32(magic)
  writer.text(hello.clusterId)
  writer.varint(hello.oldest)
  writer.varint(hello.newest)
  // Number of texts that follow: reserved for optional features.
  writer.varint(0)
  writer.text(hello.node)
  writer.varint(hello.incarnation)
  writer.text(hello.address)
  writer.varint(hello.creditBytes)
  writer.buffer.writeUInt32LE(writer.at - 4, 0)
  return writer.view()
}

/** Reads the frame after its length. Ignores fields that newer versions have added at the end. @throws WireError */
export function readHello(reader: RecordReader): Hello {
  try {
    if (reader.u32() !== magic) throw new WireError('not a hello of a node')
    const clusterId = reader.text()
    const oldest = reader.varint()
    const newest = reader.varint()
    if (oldest > newest) throw new WireError(`a hello with wire versions ${oldest} to ${newest}`)
    for (let left = reader.varint(); left > 0; left--) reader.text()
    const node = reader.text()
    const incarnation = reader.varint()
    const address = reader.text()
    const creditBytes = reader.varint()
    if (creditBytes === 0) throw new WireError('a hello without credit')
    return { clusterId, oldest, newest, node, incarnation, address, creditBytes }
  } catch (error) {
    throw error instanceof CorruptRecordError ? new WireError('an incomplete hello') : error
  }
}
