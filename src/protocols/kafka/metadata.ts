import { shownAddress, topicOfAddress } from '../../destinations/address.ts'
import { handler, type Handler, type KafkaContext, type RequestOf, type ResponseOf } from './api.ts'
import type { KafkaEndpoint } from './brokers.ts'
import type { KafkaConnection } from './connection.ts'
import type { FirstUse } from './first-use.ts'
import { metadata, type topicMetadata } from './tables/metadata.ts'
import { ErrorCode } from './wire/errors.ts'
import { uuid, type Written } from './wire/fields.ts'
import { Operation } from './wire/operations.ts'

const describing = Operation.describe | Operation.describeConfigs
export const clusterOperations = describing

export function metadataHandler(context: KafkaContext, firstUse: FirstUse): Handler {
  return handler(metadata, (sent, { client, version, respond }) => {
    const request = version === 0 && sent.topics?.length === 0 ? { ...sent, topics: null } : sent
    // Earlier versions lack the field, and Kafka creates their topics.
    const used = version < 4 || request.allowsCreation ? (request.topics ?? []) : []
    const names = new Set(used.flatMap(({ name }) => name ?? []))
    const missing = [...names].filter((name) => topicError(context, client, name) === ErrorCode.unknownTopicOrPartition)
    firstUse.create(client, missing, () =>
      respond(client.state === 'closed' ? undefined : describeTopics(context, client, request)),
    )
  })
}

/** Why a client cannot see a topic. It does not learn whether one exists that it may neither read nor write. */
export function topicError({ broker, topics }: KafkaContext, client: KafkaConnection, name: string): ErrorCode {
  const base = topics.baseOf(client, name)
  if (base === undefined) return ErrorCode.invalidTopic
  if (operationsOn(broker, client, base) === 0) return ErrorCode.topicAuthorizationFailed
  if (topics.partitionsOf(base).length > 0) return ErrorCode.none
  return broker.parts.cluster.ready ? ErrorCode.unknownTopicOrPartition : ErrorCode.leaderNotAvailable
}

export function operationsOn({ parts }: KafkaContext['broker'], client: KafkaConnection, base: string): number {
  const { rights } = client.session!
  const reading = rights?.mayConsume(shownAddress(base), undefined) === false ? 0 : Operation.read
  const writing = rights?.publishes(parts.topics.named(topicOfAddress(base))) === false ? 0 : Operation.write
  return reading || writing ? reading | writing | describing : 0
}

/** With null as `topics`, all of them. */
function describeTopics(
  context: KafkaContext,
  client: KafkaConnection,
  { topics: asked, includesClusterOperations, includesTopicOperations }: RequestOf<typeof metadata>,
): ResponseOf<typeof metadata> {
  const { broker, brokers, topics } = context
  const endpoints = new Map(brokers.nodes().map((node) => [node, brokers.endpointOf(node, client)]))
  if (brokers.isWithdrawn) endpoints.delete(brokers.self)
  for (const node of brokers.nodesAndStandIns()) endpoints.set(node, endpoints.get(brokers.serverOf(node)))
  // A set, because a repeated name would multiply the size of the answer.
  const names = new Set(asked ? [] : topics.namesOf(client).values())
  const answers: Written<typeof topicMetadata>[] = []
  for (const { id, name } of asked ?? []) {
    const found = id === uuid.fallback || name ? (name ?? '') : visibleName(context, client, id)
    if (found === undefined) answers.push({ errorCode: ErrorCode.unknownTopicId, name, id })
    else names.add(found)
  }
  for (const name of names) {
    const errorCode = topicError(context, client, name)
    if (errorCode === ErrorCode.none) {
      const leaders = topics.partitionsOf(topics.baseOf(client, name)!).map((address) => topics.leaderOf(address))
      const partitions = leaders.map((node, at) =>
        describePartition(at, node === undefined ? node : endpoints.get(node)),
      )
      answers.push({ errorCode, name, id: topics.idOf(client, name), partitions })
    } else if (asked) answers.push({ errorCode, name })
  }
  if (includesTopicOperations)
    for (const answer of answers)
      answer.authorizedOperations = answer.partitions
        ? operationsOn(broker, client, topics.baseOf(client, answer.name!)!)
        : 0
  return {
    ...nodesFor(context, client),
    authorizedOperations: includesClusterOperations ? clusterOperations : undefined,
    topics: answers,
  }
}

/** The reachable nodes that have a listener for this client. */
export function nodesFor(
  { broker, brokers }: KafkaContext,
  client: KafkaConnection,
): { readonly brokers: readonly KafkaEndpoint[]; readonly clusterId: string; readonly controllerId: number } {
  return {
    brokers: brokers.nodes().flatMap((node) => brokers.endpointOf(node, client) ?? []),
    clusterId: broker.parts.cluster.id || 'godwit',
    // Every node takes the requests for a controller.
    controllerId: brokers.endpointOf(brokers.self, client)?.nodeId ?? -1,
  }
}

/** The name of the topic with this id, if the client can see it. */
export function visibleName(context: KafkaContext, client: KafkaConnection, id: string): string | undefined {
  const name = context.topics.nameOfId(client, id)
  return name !== undefined && topicError(context, client, name) === ErrorCode.none ? name : undefined
}

function describePartition(index: number, leader: KafkaEndpoint | undefined) {
  const replicas = leader ? [leader.nodeId] : []
  const errorCode = leader ? ErrorCode.none : ErrorCode.leaderNotAvailable
  return { errorCode, index, leaderId: leader?.nodeId ?? -1, replicas, inSyncReplicas: replicas }
}
