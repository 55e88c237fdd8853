import { addressOf, type Client, clientInfo } from '../../../clients/connections/client.ts'
import { type Api, type Call, type Handler, handler, type RequestOf, type ResponseOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, bytes, int16, int32, int8, nullableString, string, struct } from '../wire/fields.ts'
import type { Coordinator } from './coordinator.ts'
import { type Group, maxMembers } from './group.ts'
import { shareNameOf } from './group-ids.ts'
import {
  type Answer,
  consumerProtocol,
  type Joined,
  type JoinRequest,
  type MemberClaim,
  metadataOf,
  noBytes,
  subscribedTopics,
} from './member.ts'
import { affectedGroups } from './named-groups.ts'
import {
  checkWidening,
  deniedTopics,
  isWithin,
  qualifyingTopics,
  revocationTest,
  topicsOfOthers,
  wideningBy,
} from './permissions.ts'
import { transactionServer } from '../transactions/service.ts'

export const findCoordinator = {
  key: 10,
  maxVersion: 4,
  flexibleFrom: 3,
  request: struct({ key: string.until(3), keyType: int8.from(1), keys: array(string).from(4) }),
  response: struct({
    throttleMs: int32.from(1),
    errorCode: int16.until(3),
    errorMessage: nullableString.from(1).until(3),
    nodeId: int32.until(3),
    host: string.until(3),
    port: int32.until(3),
    coordinators: array(
      struct({
        key: string,
        nodeId: int32,
        host: string,
        port: int32,
        errorCode: int16,
        errorMessage: nullableString.or(null),
      }),
    ).from(4),
  }),
} satisfies Api

export const joinGroup = {
  key: 11,
  isForCoordinator: true,
  maxVersion: 7,
  flexibleFrom: 6,
  request: struct({
    group: string,
    sessionMs: int32,
    rebalanceMs: int32.from(1),
    memberId: string,
    instanceId: nullableString.from(5),
    protocolType: string,
    protocols: array(struct({ name: string, metadata: bytes })),
  }),
  response: struct({
    throttleMs: int32.from(2),
    errorCode: int16,
    generation: int32.or(-1),
    protocolType: nullableString.from(7),
    protocol: string.or(''),
    leader: string.or(''),
    memberId: string,
    members: array(struct({ memberId: string, instanceId: nullableString.from(5), metadata: bytes })).or([]),
  }),
} satisfies Api

export const heartbeat = {
  key: 12,
  isForCoordinator: true,
  maxVersion: 4,
  flexibleFrom: 4,
  request: struct({ group: string, generation: int32, memberId: string, instanceId: nullableString.from(3) }),
  response: struct({ throttleMs: int32.from(1), errorCode: int16 }),
} satisfies Api

export const leaveGroup = {
  key: 13,
  maxVersion: 4,
  flexibleFrom: 4,
  request: struct({
    group: string,
    memberId: string.until(2),
    members: array(struct({ memberId: string, instanceId: nullableString })).from(3),
  }),
  response: struct({
    throttleMs: int32.from(1),
    errorCode: int16,
    members: array(struct({ memberId: string, instanceId: nullableString, errorCode: int16 })).from(3),
  }),
} satisfies Api

export const syncGroup = {
  key: 14,
  maxVersion: 5,
  flexibleFrom: 4,
  request: struct({
    group: string,
    generation: int32,
    memberId: string,
    instanceId: nullableString.from(3),
    protocolType: nullableString.from(5),
    protocol: nullableString.from(5),
    assignments: array(struct({ memberId: string, assignment: bytes })),
  }),
  response: struct({
    throttleMs: int32.from(1),
    errorCode: int16,
    protocolType: nullableString.from(5),
    protocol: nullableString.from(5),
    assignment: bytes.or(noBytes),
  }),
} satisfies Api

const sessionLimitMs = { least: 1000, most: 30 * 60_000 }
const maxProtocols = 16
const noEndpoint = { nodeId: -1, host: '', port: -1 }

export function membershipHandlers(coordinator: Coordinator): Handler[] {
  return [
    handler(findCoordinator, ({ key, keyType, keys }, { client, version, respond }) => {
      const find = (name: string) => ({ key: name, ...locate(coordinator, client, keyType, name) })
      const answer = (): void => respond(version < 4 ? find(key) : { coordinators: keys.map(find) })
      if (keyType === CoordinatorType.transaction) coordinator.context.transactions.elect(answer)
      else answer()
    }),
    handler(joinGroup, (request, call) => join(coordinator, request, call)),
    handler(syncGroup, (request, call) => sync(coordinator, request, call)),
    handler(heartbeat, (request, { client, respond }) =>
      respond({ errorCode: checkMember(coordinator, client, request) }),
    ),
    handler(leaveGroup, ({ group: name, memberId, members }, { client, version, respond }) => {
      const refusal = members.length > maxMembers ? ErrorCode.invalidRequest : coordinator.refusal(client, name)
      const leave = (member: Omit<MemberClaim, 'owner'>): ErrorCode =>
        coordinator.group(client, name)?.leave(claimOf(client, member)) ?? ErrorCode.unknownMemberId
      if (refusal !== undefined || version < 3) respond({ errorCode: refusal ?? leave({ memberId, instanceId: null }) })
      else respond({ errorCode: ErrorCode.none, members: members.map((one) => ({ ...one, errorCode: leave(one) })) })
    }),
  ]
}

export function claimOf({ session }: Client, { memberId, instanceId }: Omit<MemberClaim, 'owner'>): MemberClaim {
  return { owner: session!.owner, memberId, instanceId: instanceId || null }
}

const CoordinatorType = { group: 0, transaction: 1 } as const

function locate(coordinator: Coordinator, client: KafkaConnection, keyType: number, name: string) {
  const isForGroup = keyType === CoordinatorType.group
  if (!isForGroup && keyType !== CoordinatorType.transaction)
    return {
      ...noEndpoint,
      errorCode: ErrorCode.unsupportedVersion,
      errorMessage: 'godwit does not support share groups',
    }
  const node = isForGroup ? coordinator.nodeOf(client, name) : transactionServer(coordinator.context)
  const endpoint = node === undefined ? undefined : coordinator.context.brokers.endpointOf(node, client)
  return { ...(endpoint ?? noEndpoint), errorCode: endpoint ? ErrorCode.none : ErrorCode.coordinatorNotAvailable }
}

function join(coordinator: Coordinator, sent: RequestOf<typeof joinGroup>, call: Call<typeof joinGroup>): void {
  const { client, respond } = call
  // The functions below must not refer to `sent`, which holds the whole request.
  const { group: name, memberId, protocolType } = sent
  const answer: Answer<Joined> = (result) => respond(joinResponse(result, memberId, protocolType))
  const request = coordinator.refusal(client, name) ?? parseJoin(client, sent)
  if (typeof request === 'number') return answer(request)
  client.allowance?.charge([name])
  qualifyingTopics(coordinator.context, client, name, request.topics, (topics) => {
    if (topics === undefined) return answer(ErrorCode.groupAuthorizationFailed)
    const isRevoked = revocationTest(coordinator.context, client, name, topics)
    admit(coordinator, name, { ...request, isRevoked }, call, answer)
  })
}

function admit(
  coordinator: Coordinator,
  name: string,
  request: JoinRequest,
  call: Call<typeof joinGroup>,
  answer: Answer<Joined>,
): void {
  const { client } = call
  mayJoin(coordinator, client, name, request, (errorCode) => {
    if (client.state === 'closed') return
    if (errorCode === ErrorCode.groupAuthorizationFailed) coordinator.group(client, name)?.leave(request)
    if (errorCode !== ErrorCode.none) return answer(errorCode)
    call.onClosed = () => coordinator.group(client, name)?.abandon(answer)
    coordinator.join(client, name, request, answer)
  })
}

/** Each user in a group needs the permission for the topics of all others. */
function mayJoin(
  coordinator: Coordinator,
  client: Client,
  name: string,
  request: JoinRequest,
  then: (errorCode: ErrorCode) => void,
): void {
  const { context } = coordinator
  const groups = (): Group[] => affectedGroups(coordinator.groups(client, name), request)
  const asked = new Set([...request.topics, ...(topicsOfOthers(client, groups()) ?? [])])
  const widening = wideningBy(request, groups())
  deniedTopics(context, client, name, [...asked], 'use', (denied) => {
    if (denied.size > 0) return then(ErrorCode.groupAuthorizationFailed)
    checkWidening(context, client, name, widening, (mayAll) => {
      const needed = topicsOfOthers(client, groups())
      if (!mayAll || needed === undefined) return then(ErrorCode.groupAuthorizationFailed)
      // Another user may have joined meanwhile.
      const isChecked = needed.every((topic) => asked.has(topic)) && isWithin(wideningBy(request, groups()), widening)
      then(isChecked ? ErrorCode.none : ErrorCode.coordinatorLoadInProgress)
    })
  })
}

function parseJoin(
  client: KafkaConnection,
  sent: RequestOf<typeof joinGroup>,
): Omit<JoinRequest, 'isRevoked'> | ErrorCode {
  const { sessionMs, rebalanceMs, protocolType, protocols } = sent
  if (sessionMs < sessionLimitMs.least || sessionMs > sessionLimitMs.most) return ErrorCode.invalidSessionTimeout
  if (protocols.length > maxProtocols) return ErrorCode.inconsistentGroupProtocol
  const topics = protocolType === consumerProtocol ? subscribedTopics(protocols) : []
  if (topics === undefined) return ErrorCode.inconsistentGroupProtocol
  const { clientId, username, topicPrefix, remote, version, session } = client
  const transport = { certificate: client.transport.certificate }
  return {
    ...claimOf(client, sent),
    group: sent.group,
    // A copy, so that a member does not keep its closed connection.
    client: { clientId, username, topicPrefix, remote, version, session, transport, info: clientInfo(client) },
    clientId: client.sentClientId,
    host: addressOf(client),
    sessionMs,
    rebalanceMs: rebalanceMs > 0 ? rebalanceMs : sessionMs,
    protocolType,
    protocols: protocols.map(({ name, metadata }) => ({ name, metadata: new Uint8Array(metadata) })),
    topics,
  }
}

function joinResponse(
  result: Joined | ErrorCode,
  memberId: string,
  protocolType: string,
): ResponseOf<typeof joinGroup> {
  if (typeof result === 'number') return { errorCode: result, memberId }
  const members = result.members.map(({ id, request }) => ({
    memberId: id,
    instanceId: request.instanceId,
    metadata: metadataOf(request, result.protocol)!,
  }))
  return { ...result, errorCode: ErrorCode.none, protocolType, members }
}

function sync(
  coordinator: Coordinator,
  sent: RequestOf<typeof syncGroup>,
  { client, respond }: Call<typeof syncGroup>,
): void {
  const group = coordinator.find(client, sent.group)
  if (typeof group === 'number') return respond({ errorCode: group })
  const { protocolType, protocol, generation } = group
  const isOther = (sent.protocolType ?? protocolType) !== protocolType || (sent.protocol ?? protocol) !== protocol
  if (isOther && sent.generation === generation) return respond({ errorCode: ErrorCode.inconsistentGroupProtocol })
  const assignments = new Map(sent.assignments.map(({ memberId, assignment }) => [memberId, assignment]))
  group.sync(claimOf(client, sent), sent.generation, assignments, (result) => {
    if (typeof result === 'number') respond({ errorCode: result })
    else respond({ errorCode: ErrorCode.none, protocolType, protocol, assignment: result })
  })
}

/** A member that has lost a permission leaves, so that others get its partitions. */
function checkMember(coordinator: Coordinator, client: Client, sent: RequestOf<typeof heartbeat>): ErrorCode {
  const group = coordinator.find(client, sent.group)
  if (typeof group === 'number') return group
  const claim = claimOf(client, sent)
  const errorCode = group.heartbeat(claim, sent.generation)
  const shareName = shareNameOf(sent.group)
  const isDenied = (topic: string): boolean =>
    coordinator.context.topics.baseOf(client, topic) !== undefined &&
    client.session!.rights?.mayConsume(`$stream/${topic}`, shareName) === false
  if (errorCode !== ErrorCode.none || !group.members.get(claim.memberId)!.request.topics.some(isDenied))
    return errorCode
  group.leave(claim)
  return ErrorCode.groupAuthorizationFailed
}
