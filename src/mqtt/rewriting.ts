import type { Topic } from '../base/message/topic.ts'
import type { TopicMapping } from '../base/message/topic-mapping.ts'

/** One of the subscriptions that replace a client's filter. */
export interface RewrittenFilter {
  /** Without the prefix of a tenant. */
  readonly filter: string
  /** As in `SentFilter`. */
  readonly mappings: readonly TopicMapping[]
  /** It is the client's own filter, for the topics that no rule rewrites. */
  readonly isRest: boolean
}

/** The `rewrite` rules, applied to what one client sends. */
export interface Rewriter {
  /** Both topics have the prefix of the client's tenant. @throws MqttError 0x90 */
  topic(sent: Topic): Topic
  /** As `topic`, for names without that prefix. */
  topicName(sent: string): string
  /** The name under which the client can publish to this topic; the topic itself if there is no other. */
  sentName(topic: string): string
  /** The rest comes last. @returns undefined if no rule changes the subscription @throws MqttError as `parseFilter`, and 0x8F */
  filters(sent: string): readonly RewrittenFilter[] | undefined
}

/** The topics under which a client with rewritten subscriptions expects its messages. */
export interface ExpectedTopics {
  /** At least one. */
  of(topic: Topic): readonly Topic[]
}
