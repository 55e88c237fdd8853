import { TopicAdmin } from './admin/topic-admin.ts'
import { groupService } from './groups/service.ts'
import { metadataService } from './metadata.ts'
import type { KafkaContext, KafkaService } from './api.ts'

/** Everything that a client can ask for after its log-in. */
export function createServices(context: KafkaContext): readonly KafkaService[] {
  return [
    // Topics
    metadataService(context),
    new TopicAdmin(context),

    // Records

    // Groups
    groupService(context),
  ]
}
