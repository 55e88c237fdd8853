import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { WireError } from '../transport/wire.ts'

/** Which version of a node's table a replica has: about 30 bytes in a frame. */
export interface TableDigest {
  /** A hash of the name of the table's owner. */
  readonly nodeHash: number
  readonly incarnation: number
  /** 0: the table of this incarnation is missing or incomplete. */
  readonly version: number
  /** The hash of the table; 0 for an empty one. */
  readonly low: number
  readonly high: number
}

interface DigestSource extends Omit<TableDigest, 'low' | 'high'> {
  readonly table: { readonly low: number; readonly high: number }
}

export function writeTableDigest(writer: RecordWriter, { nodeHash, incarnation, version, table }: DigestSource): void {
  writer.varint(nodeHash)
  writer.varint(incarnation)
  writer.varint(version)
  writer.u32(table.low)
  writer.u32(table.high)
}

/** @throws WireError, CorruptRecordError */
export function readTableDigest(reader: RecordReader): TableDigest {
  return {
    nodeHash: reader.varint(),
    incarnation: readIncarnation(reader),
    version: reader.varint(),
    low: reader.u32() | 0,
    high: reader.u32() | 0,
  }
}

/** Refuses the highest incarnation: a node must always be able to choose a higher one. @throws WireError, CorruptRecordError */
export function readIncarnation(reader: RecordReader): number {
  const incarnation = reader.varint()
  if (incarnation === Number.MAX_SAFE_INTEGER) throw new WireError('the highest incarnation is not allowed')
  return incarnation
}
