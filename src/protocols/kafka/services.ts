import { TopicAdmin } from './admin/topic-admin.ts'
import { describeClusterService } from './describe-cluster.ts'
import { FirstUse } from './first-use.ts'
import { groupService } from './groups/service.ts'
import { metadataService } from './metadata.ts'
import { deleteRecordsService } from './records/delete-records.ts'
import { fetchService } from './records/fetch.ts'
import { listOffsetsService } from './records/list-offsets.ts'
import { Producers } from './records/produce.ts'
import { transactionService } from './transactions/service.ts'
import type { KafkaContext, KafkaService } from './api.ts'

/** Everything that a client can ask for after its log-in. */
export function createServices(context: KafkaContext): readonly KafkaService[] {
  const admin = new TopicAdmin(context)
  const firstUse = new FirstUse(context, admin)
  return [
    // Topics
    metadataService(context, (client, names, then) => firstUse.create(client, names, then)),
    describeClusterService(context),
    admin,

    // Records
    new Producers(context),
    fetchService(context),
    listOffsetsService(context),
    deleteRecordsService(context),
    transactionService(context),

    // Groups
    groupService(context),
  ]
}
