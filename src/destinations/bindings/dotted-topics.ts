import { hasDottedLevel, isFlatFilter } from '../../base/message/amqp/dotted-levels.ts'
import { keyOfMqttTopic } from '../../base/message/amqp/names.ts'
import { type Topic, topicMatches } from '../../base/message/topic.ts'
import { userOfOwner } from '../../base/quotas/quotas.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Rights } from '../../sessions/rights.ts'
import type { HostedDestination } from '../hosted-destination.ts'

type DottedParts = Pick<BrokerServices, 'topics' | 'tree' | 'cluster' | 'permissions'>

/**
 * Routing between `amq.topic` and the topics with a dotted level. A message always has its real topic, to which the permissions apply.
 *
 *   MQTT a/b.c ─▶ binding a.b.c    the queue also subscribes to `flatFilterOf`
 *   key a.b.c  ─▶ filter a/b.c     a further copy with the topic from `spellingsOf`
 */
export class DottedTopics {
  readonly #parts: DottedParts
  readonly #hosted: (address: string) => HostedDestination | undefined

  constructor(parts: DottedParts, hosted: (address: string) => HostedDestination | undefined) {
    this.#parts = parts
    this.#hosted = hosted
  }

  /** The topics that have a dot for some slashes of `topic`, because a filter on any node has these dots. */
  spellingsOf(topic: Topic): Topic[] {
    const { tree, cluster, topics } = this.#parts
    const names = [...tree.spellingsOf(topic), ...cluster.forwarding.subscriptions.spellingsOf(topic)]
    return names.length === 0 ? [] : Array.from(new Set(names), (name) => topics.named(name))
  }

  /** The exact keys of the spellings to which a publisher may publish. @param rights undefined: it may publish to all */
  keysFor(topic: Topic, rights: Pick<Rights, 'publishes'> | undefined): string[] {
    const permitted = this.spellingsOf(topic).filter((one) => rights?.publishes(one) !== false)
    return permitted.map(({ shown }) => keyOfMqttTopic(shown))
  }

  /**
   * Whether a queue may give a message a new topic. A binding is authorized for its filter, which does not cover the topics that only
   * its flat filter matches, so those need the permission of everybody who has declared or bound the queue.
   */
  mayPassOn(address: string, topic: Topic): boolean {
    if (!hasDottedLevel(topic)) return true
    const hosted = this.#hosted(address)
    if (hosted === undefined) return false
    const { bindings, state } = hosted
    if (bindings.isOwn(topic)) return true
    for (const filter of bindings.filters.keys())
      if (!isFlatFilter(filter) && topicMatches(filter, topic.name)) return true
    const owners = new Set([state.owner, ...Array.from(bindings, ({ owner }) => owner)])
    return [...owners].every((owner) => owner === undefined || this.mayRead(owner, topic))
  }

  /** False also if the permissions of the owner are known only while it is connected. */
  mayRead(owner: string, topic: Topic): boolean {
    const rights = this.#rightsOf(owner)
    return rights === undefined || (rights.mayConsume(topic.shown, undefined) && rights.receives(topic))
  }

  /** `keysFor` with the permissions of a queue's creator. */
  keysForQueue(address: string, topic: Topic): string[] {
    const hosted = this.#hosted(address)
    if (hosted === undefined) return []
    const { owner } = hosted.state
    return this.keysFor(topic, owner === undefined ? undefined : this.#rightsOf(owner))
  }

  #rightsOf(owner: string): Rights | undefined {
    return this.#parts.permissions.ofAbsent(userOfOwner(owner) || undefined, '')
  }
}
