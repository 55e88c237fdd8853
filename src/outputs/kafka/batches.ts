import { bytesOfRecords, type OutgoingRecord } from './records.ts'

/** Records by partition, in order. No list is empty. */
export type Batches = Map<number, OutgoingRecord[]>

/** A request is encoded in one turn. */
const requestRecords = 500
/** The library encodes only 32 bits of the difference between two timestamps. */
const batchSpanMs = 2 ** 30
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
      if (Math.abs(Number(record.timestamp - records[0]!.timestamp)) >= batchSpanMs) break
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
