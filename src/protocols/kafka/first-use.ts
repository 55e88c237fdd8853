import { Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { createTopics } from './admin/apis.ts'
import type { TopicAdmin } from './admin/topic-admin.ts'
import type { KafkaContext } from './api.ts'
import type { KafkaConnection } from './connection.ts'
import { operationsOn } from './metadata.ts'
import { ErrorCode } from './wire/errors.ts'
import { Operation } from './wire/operations.ts'

/** A client asks again for the topics that are still missing, so one answer need not wait for all of them. */
const maxTopicsPerRequest = 100

/** Creates the missing topics that a client wants to use, or reports why they stay missing. */
export class FirstUse {
  readonly #context: KafkaContext
  readonly #admin: Pick<TopicAdmin, 'create'>

  constructor(context: KafkaContext, admin: Pick<TopicAdmin, 'create'>) {
    this.#context = context
    this.#admin = admin
  }

  /** @param missing valid names of topics that do not exist */
  create(client: KafkaConnection, missing: readonly string[], then: () => void): void {
    const allowed: string[] = []
    for (const name of missing) {
      if (!client.listener.autoCreateTopics)
        this.#report(client, name, 'the listener does not create topics on first use', remedies.kafkaTopic)
      // Readers often wait for a topic. Each attempt to create it would be a line in the audit log.
      else if (!this.#mayCreate(client, name))
        this.#report(client, name, 'only a user who may write and read it can create it', remedies.kafkaTopicRefused)
      else allowed.push(name)
    }
    if (allowed.length === 0) return then()
    const topics = allowed
      .slice(0, maxTopicsPerRequest)
      .map((name) => ({ name, partitions: -1, replicationFactor: -1, assignments: [], configs: [] }))
    this.#admin.create(
      { ...createTopics.request.fallback, topics },
      {
        client,
        respond: (response) => {
          for (const { name = '', errorCode, errorMessage } of response?.topics ?? []) {
            // Another client may have used the topic at the same time.
            if (errorCode === ErrorCode.none || errorCode === ErrorCode.topicAlreadyExists) continue
            this.#report(client, name, `creating it failed: ${errorMessage}`, remedies.kafkaTopicRefused)
          }
          then()
        },
      },
    )
  }

  #mayCreate(client: KafkaConnection, name: string): boolean {
    const operations = operationsOn(this.#context.broker, client, this.#context.topics.baseOf(client, name)!)
    return (operations & Operation.read) !== 0 && (operations & Operation.write) !== 0
  }

  #report(client: KafkaConnection, name: string, why: string, remedy: string): void {
    const message = `the topic ${name} does not exist, and ${why}`
    const refusal = { reason: Reason.topicNameInvalid, message, facts: { remedy } }
    this.#context.broker.parts.refusals.message(client, `$stream/${name}`, refusal, 'invalid-topic')
  }
}
