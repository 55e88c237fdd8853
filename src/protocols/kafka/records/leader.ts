import { inOrder } from '../../../base/util/in-order.ts'
import { checkClient, type Client } from '../../../clients/connections/client.ts'
import { gather } from '../../../coordination/port/node-calls.ts'
import { baseAddress, publicFilters } from '../../../destinations/address.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import type { KafkaContext } from '../api.ts'
import type { PartitionHolder } from '../holders.ts'
import { ErrorCode } from '../wire/errors.ts'

/** The isolation level of Fetch and ListOffsets that leaves out open and aborted transactions. */
export const readCommitted = 1

export type HostedStream = HostedDestination & { readonly destination: MessageStream }

/** A partition, if this node or one of its stand-ins may give out its offsets now. It checks no permissions. */
export function ledPartition(
  context: KafkaContext,
  client: Client,
  name: string,
  index: number,
): HostedStream | ErrorCode {
  return ledStream(context, context.topics.addressOf(client, name, index))
}

/** As `ledPartition`. @param address undefined: this node knows no such partition */
export function ledStream({ broker, holders }: KafkaContext, address: string | undefined): HostedStream | ErrorCode {
  const { alone, ready } = broker.parts.cluster
  if (!alone && !ready) return ErrorCode.notLeaderOrFollower
  if (address === undefined) return ErrorCode.unknownTopicOrPartition
  const { hosted, directory } = holders.of(address).broker.destinations
  const found = hosted.get(address) as HostedStream | undefined
  if (!found?.life.allows('lead-partition')) return ErrorCode.notLeaderOrFollower
  // Until the old node of a move has deleted its copy, that may still become the stream.
  if (directory.isCopied(address) || directory.isOutranked(address, found)) return ErrorCode.notLeaderOrFollower
  const { log } = found.destination
  return log.readableEnd() < log.inheritedEnd ? ErrorCode.notLeaderOrFollower : found
}

/** Whether a filter or a binding gives it messages besides those for its own address. Each exchange is a prefix of MQTT topics. */
export function takesMqttTopics({ destination: { address }, state, bindings }: HostedDestination): boolean {
  return publicFilters(baseAddress(address), state.definition).length > 1 || bindings.size > 0
}

/** A topic in a request or a response. */
export interface TopicItem<Partition = { readonly index: number }> {
  readonly name: string
  readonly partitions: readonly Partition[]
}

/**
 * Calls `then` when the offsets of these partitions include the messages that have arrived, because a sync that nobody awaits is
 * deferred. During an outage of the replica, it is called without them.
 */
export function whenSynced(
  context: KafkaContext,
  client: Client,
  topics: readonly TopicItem[],
  then: () => void,
): void {
  const behind = new Set<PartitionHolder>()
  for (const { name, partitions } of topics)
    for (const { index } of partitions) {
      const hosted = ledPartition(context, client, name, index)
      if (typeof hosted === 'number') continue
      const { log, address } = hosted.destination
      if (log.durable < log.end) behind.add(context.holders.of(address))
    }
  if (behind.size === 0) return then()
  const sync = (holder: PartitionHolder, synced: (outcome: unknown) => void): void => {
    const { store } = holder.broker.parts
    holder.awaitStore((done) => store.whenDurable(store.sync(), done), synced)
  }
  // The logs learn of the sync after those who wait for it.
  const later = context.broker.destinations.tasks.create(() => checkClient(client, then))
  gather([...behind], sync, later)
}

/** Answers the partitions of a request one after another. Each may read a segment, so other clients get a turn between them. */
export function answerInTurns<Asked, Answer>(
  { broker }: KafkaContext,
  client: Client,
  asked: readonly TopicItem<Asked>[],
  ask: (name: string, partition: Asked, done: (answer: Answer) => void) => void,
  respond: (response: { topics: TopicItem<Answer>[] }) => void,
): void {
  const topics = asked.map(({ name }) => ({ name, partitions: new Array<Answer>() }))
  inOrder(
    asked.flatMap(({ partitions }, at) => partitions.map((partition) => ({ partition, topic: topics[at]! }))),
    ({ topic, partition }, next) => {
      if (client.state === 'closed') return
      ask(topic.name, partition, (answer) => {
        topic.partitions.push(answer)
        broker.destinations.tasks.create(() => checkClient(client, next))()
      })
    },
    () => respond({ topics }),
  )
}

/** Comes before `readablePartition`. */
export function authorizeReading(
  { broker, topics }: KafkaContext,
  client: Client,
  names: readonly string[],
  then: () => void,
): void {
  const bases = names.flatMap((name) => topics.baseOf(client, name) ?? [])
  broker.consuming.port.offsetReaderOf(client).authorize(bases, then)
}

export function readablePartition(
  context: KafkaContext,
  client: Client,
  name: string,
  index: number,
): HostedStream | ErrorCode {
  const base = context.topics.baseOf(client, name)
  const isDenied = base !== undefined && !context.broker.consuming.port.offsetReaderOf(client).mayRead(base)
  return isDenied ? ErrorCode.topicAuthorizationFailed : ledPartition(context, client, name, index)
}

export function logStartOf({ log }: MessageStream): number {
  return Math.min(log.seek(0), log.durable)
}
