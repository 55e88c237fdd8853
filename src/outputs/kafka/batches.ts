import { lz4Compress, snappyCompress } from '@platformatic/wasm-utils/bundled'
import { gzip } from '../../base/platform/compression.ts'
import { BatchField } from '../../protocols/kafka/records/batch-format.ts'
import { Compression } from '../../protocols/kafka/records/compression.ts'
import { BatchWriter, type RecordFields, sealBatch } from '../../protocols/kafka/records/write-batch.ts'
import type { BatchNumbers } from './producer.ts'
import { bytesOfRecords, type OutgoingRecord } from './records.ts'

/** Records by partition, in order. No list is empty. */
export type Batches = Map<number, OutgoingRecord[]>

/** Snappy has no framing here, which Kafka does not require. The library's memory stays as large as its largest batch has needed. */
export const compressors = { gzip, snappy: snappyCompress, lz4: lz4Compress }

export type CompressionName = 'none' | keyof typeof compressors

/** A request is encoded in one turn. */
const requestRecords = 500
/** The partition, the length and the header of a batch. */
const batchHeadBytes = 69

/** The first of the waiting records that fit into a request, and at least one. */
export function nextRequest(waiting: Batches, maxBytes: number): Batches {
  const request: Batches = new Map()
  let bytes = 0
  let count = 0
  for (const [partition, records] of waiting) {
    const batch: OutgoingRecord[] = []
    bytes += batchHeadBytes
    for (const record of records) {
      bytes += record.bytes
      if (count === requestRecords || (count > 0 && bytes > maxBytes)) return request
      if (batch.push(record) === 1) request.set(partition, batch)
      count++
    }
  }
  return request
}

export function bytesOfBatches(batches: Iterable<readonly OutgoingRecord[]>): number {
  return [...batches].reduce((sum, records) => sum + batchHeadBytes + bytesOfRecords(records), 0)
}

/** @param numbers undefined: the batch is not idempotent */
export function encodeBatch(
  records: readonly RecordFields[],
  compression: CompressionName,
  numbers?: BatchNumbers,
): Buffer {
  const writer = new BatchWriter()
  for (const record of records) writer.addFields(record)
  let batch = writer.finish(records.length)
  if (compression !== 'none') {
    const compressed = compressors[compression](batch.subarray(BatchField.records))
    batch = Buffer.concat([batch.subarray(0, BatchField.records), compressed])
    batch.writeInt16BE(Compression[compression], BatchField.attributes)
  }
  if (numbers) {
    batch.writeBigInt64BE(numbers.producerId, BatchField.producerId)
    batch.writeInt16BE(numbers.producerEpoch, BatchField.producerEpoch)
    batch.writeInt32BE(numbers.sequence, BatchField.baseSequence)
  }
  return sealBatch(batch)
}
