import { TopicAdmin } from './admin/topic-admin.ts'
import { describeClusterHandler } from './describe-cluster.ts'
import { FirstUse } from './first-use.ts'
import { groupService } from './groups/service.ts'
import { metadataHandler } from './metadata.ts'
import { deleteRecordsHandler } from './records/delete-records.ts'
import { fetchService } from './records/fetch.ts'
import { listOffsetsHandler } from './records/list-offsets.ts'
import { Producers } from './records/produce.ts'
import { transactionService } from './transactions/service.ts'
import type { KafkaContext, KafkaService } from './api.ts'

/** Everything that a client can ask for after its log-in. */
export function createServices(context: KafkaContext): readonly KafkaService[] {
  const admin = new TopicAdmin(context)
  return [
    // Topics
    { handlers: [metadataHandler(context, new FirstUse(context, admin)), describeClusterHandler(context)] },
    admin,

    // Records
    new Producers(context),
    fetchService(context),
    { handlers: [listOffsetsHandler(context), deleteRecordsHandler(context)] },
    transactionService(context),

    // Groups
    groupService(context),
  ]
}
