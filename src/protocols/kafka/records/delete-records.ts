import { checkClient } from '../../../clients/connections/client.ts'
import { inOrder } from '../../../base/util/in-order.ts'
import { authorizeChange } from '../admin/permissions.ts'
import { isCreatedBy } from '../admin/topic-changes.ts'
import { type Api, handler, type KafkaContext, type KafkaService, type Call, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, int16, int32, int64, string, struct, type Written } from '../wire/fields.ts'
import { ledPartition, logStartOf, whenSynced } from './leader.ts'

const partitionAnswer = struct({ index: int32, lowWatermark: int64.or(-1), errorCode: int16 })
type PartitionAnswer = Written<typeof partitionAnswer>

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

export function deleteRecordsService(context: KafkaContext): KafkaService {
  const deletion = handler(deleteRecords, (request, call) =>
    whenSynced(context, call.client, request.topics, () => trimAll(context, request, call)),
  )
  return { handlers: [deletion] }
}

function trimAll(
  context: KafkaContext,
  request: RequestOf<typeof deleteRecords>,
  { client, respond }: Call<typeof deleteRecords>,
): void {
  const topics = request.topics.map(({ name }) => ({ name, partitions: new Array<PartitionAnswer>() }))
  inOrder(
    request.topics.flatMap(({ partitions }, at) => partitions.map((each) => ({ ...each, topic: topics[at]! }))),
    ({ topic, index, offset }, next) => {
      if (client.state === 'closed') return
      const done = (answer: PartitionAnswer): void => {
        topic.partitions.push(answer)
        // A removal reads a segment, so other clients get a turn.
        context.broker.destinations.tasks.create(() => checkClient(client, next))()
      }
      authorizeChange(
        context,
        client,
        topic.name,
        ({ errorCode }) => done({ index, errorCode }),
        () => trim(context, client, { name: topic.name, index, offset }, done),
      )
    },
    () => respond({ topics }),
  )
}

function trim(
  context: KafkaContext,
  client: KafkaConnection,
  { name, index, offset }: { name: string; index: number; offset: number },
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
