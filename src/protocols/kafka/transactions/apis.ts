import type { Api } from '../api.ts'
import { array, boolean, int16, int32, int64, string, struct } from '../wire/fields.ts'

const producer = { transactionalId: string, producerId: int64, producerEpoch: int16 }
const plainResponse = struct({ throttleMs: int32.or(0), errorCode: int16 })

export const addPartitionsToTxn = {
  key: 24,
  maxVersion: 3,
  flexibleFrom: 3,
  request: struct({ ...producer, topics: array(struct({ name: string, partitions: array(int32) })) }),
  response: struct({
    throttleMs: int32.or(0),
    topics: array(struct({ name: string, partitions: array(struct({ index: int32, errorCode: int16 })) })),
  }),
} satisfies Api

export const addOffsetsToTxn = {
  key: 25,
  maxVersion: 3,
  flexibleFrom: 3,
  request: struct({ ...producer, group: string }),
  response: plainResponse,
} satisfies Api

export const endTxn = {
  key: 26,
  maxVersion: 3,
  flexibleFrom: 3,
  request: struct({ ...producer, commits: boolean }),
  response: plainResponse,
} satisfies Api
