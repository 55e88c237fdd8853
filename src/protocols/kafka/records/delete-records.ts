import { authorizeChange } from '../admin/permissions.ts'
import { type Done, isCreatedBy } from '../admin/topic-changes.ts'
import { type Api, handler, type Handler, type KafkaContext, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, int16, int32, int64, string, struct, type Written } from '../wire/fields.ts'
import { answerInTurns, ledPartition, logStartOf, whenSynced } from './leader.ts'

const partitionAnswer = struct({ index: int32, lowWatermark: int64.or(-1), errorCode: int16 })
type PartitionAnswer = Written<typeof partitionAnswer>
type AskedPartition = RequestOf<typeof deleteRecords>['topics'][number]['partitions'][number]

export const deleteRecords = {
  key: 21,
  maxVersion: 2,
  flexibleFrom: 2,
  request: struct({
    topics: array(struct({ name: string, partitions: array(struct({ index: int32, offset: int64 })) })),
    timeoutMs: int32,
  }),
  response: struct({
    throttleTimeMs: int32.or(0),
    topics: array(struct({ name: string, partitions: array(partitionAnswer) })),
  }),
} satisfies Api

const highWatermark = -1

export function deleteRecordsHandler(context: KafkaContext): Handler {
  return handler(deleteRecords, ({ topics }, { client, respond }) => {
    const ask = (name: string, { index, offset }: AskedPartition, done: (answer: PartitionAnswer) => void): void => {
      const refuse: Done = ({ errorCode }) => done({ index, errorCode })
      authorizeChange(context, client, name, refuse, () => trim(context, client, name, { index, offset }, done))
    }
    whenSynced(context, client, topics, () => answerInTurns(context, client, topics, ask, respond))
  })
}

function trim(
  context: KafkaContext,
  client: KafkaConnection,
  name: string,
  { index, offset }: AskedPartition,
  done: (answer: PartitionAnswer) => void,
): void {
  const refuse = (errorCode: ErrorCode): void => done({ index, errorCode })
  const hosted = ledPartition(context, client, name, index)
  if (typeof hosted === 'number') return refuse(hosted)
  const { audit } = context.broker.parts
  if (!isCreatedBy(context, hosted, client.session!.owner)) {
    audit.refused(client, 'trim', `$stream/${name}`, 'its user has not created the topic')
    return refuse(ErrorCode.topicAuthorizationFailed)
  }
  // The new node may have copied these records already.
  if (!hosted.life.allows('serve')) return refuse(ErrorCode.notLeaderOrFollower)
  const stream = hosted.destination
  const end = offset === highWatermark ? stream.log.durable : offset
  if (end < 0 || end > stream.log.durable) return refuse(ErrorCode.offsetOutOfRange)
  stream.trim(end)
  stream.flush()
  audit.changedStream(client, 'trim', `$stream/${name}`)
  context.holders.of(stream.address).awaitStore(
    (recorded) => stream.whenRecorded(recorded),
    (outcome) => {
      if (outcome === 'stored') done({ index, errorCode: ErrorCode.none, lowWatermark: logStartOf(stream) })
      else refuse(ErrorCode.requestTimedOut)
    },
  )
}
