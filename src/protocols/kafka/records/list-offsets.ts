import { firstOfLatest, firstSince, type TimedOffset } from '../../../destinations/log/timestamps.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import { type Api, type Call, handler, type Handler, type KafkaContext, type RequestOf } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, int16, int32, int64, int8, type Read, string, struct, type Written } from '../wire/fields.ts'
import { answerInTurns, authorizeReading, logStartOf, readablePartition, readCommitted, whenSynced } from './leader.ts'

const partitionRequest = struct({
  index: int32,
  leaderEpoch: int32.or(-1).from(4),
  timestamp: int64,
  maxOffsets: int32.until(0),
})
const partitionAnswer = struct({
  index: int32,
  errorCode: int16,
  offsets: array(int64).until(0),
  timestamp: int64.or(-1).from(1),
  offset: int64.or(-1).from(1),
  leaderEpoch: int32.or(-1).from(4),
})
type PartitionAnswer = Written<typeof partitionAnswer>

export const listOffsets = {
  key: 2,
  maxVersion: 7,
  flexibleFrom: 6,
  request: struct({
    replicaId: int32,
    isolationLevel: int8.from(2),
    topics: array(struct({ name: string, partitions: array(partitionRequest) })),
  }),
  response: struct({
    throttleTimeMs: int32.from(2),
    topics: array(struct({ name: string, partitions: array(partitionAnswer) })),
  }),
} satisfies Api

const Place = { latest: -1, earliest: -2, maxTimestamp: -3 } as const

export function listOffsetsHandler(context: KafkaContext): Handler {
  return handler(listOffsets, (request, call) => {
    const names = request.topics.map(({ name }) => name)
    const answer = (): void => list(context, request, call)
    authorizeReading(context, call.client, names, () => whenSynced(context, call.client, request.topics, answer))
  })
}

function list(
  context: KafkaContext,
  request: RequestOf<typeof listOffsets>,
  { client, respond }: Call<typeof listOffsets>,
): void {
  const seen = new Set<object>()
  const answer = (name: string, { index, timestamp }: Read<typeof partitionRequest>): PartitionAnswer => {
    const hosted = readablePartition(context, client, name, index)
    if (typeof hosted === 'number') return { index, errorCode: hosted }
    if (seen.has(hosted) || timestamp < Place.maxTimestamp) return { index, errorCode: ErrorCode.invalidRequest }
    seen.add(hosted)
    const found = find(hosted.destination, timestamp, request.isolationLevel)
    return { index, errorCode: ErrorCode.none, offsets: found.offset < 0 ? [] : [found.offset], ...found }
  }
  answerInTurns(context, client, request.topics, (name, asked, done) => done(answer(name, asked)), respond)
}

function find(stream: MessageStream, timestamp: number, isolationLevel: number): TimedOffset {
  const { log } = stream
  const end = isolationLevel === readCommitted ? log.committed.stableEnd : log.durable
  if (timestamp === Place.latest) return { offset: end, timestamp: -1 }
  if (timestamp === Place.earliest) return { offset: logStartOf(stream), timestamp: -1 }
  const found = timestamp === Place.maxTimestamp ? firstOfLatest(log) : firstSince(log, timestamp)
  return found.offset < end ? found : { offset: -1, timestamp: -1 }
}
