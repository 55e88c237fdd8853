import { gather } from '../../../coordination/port/node-calls.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { type Api, type Call, type Handler, handler } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, boolean, bytes, int16, int32, nullableString, string, struct, type Written } from '../wire/fields.ts'
import { Operation } from '../wire/operations.ts'
import { type Coordinator, firstError } from './coordinator.ts'
import type { Group } from './group.ts'
import { consumerProtocol, metadataOf, noBytes } from './member.ts'
import { groupsReading } from './named-groups.ts'
import type { OffsetResult } from './offset-call.ts'
import { deniedTopics, topicOf, topicsOfOthers } from './permissions.ts'
import { tryAgain } from './stored-offsets.ts'

const description = struct({
  errorCode: int16,
  group: string,
  state: string.or(''),
  protocolType: string.or(''),
  protocol: string.or(''),
  members: array(
    struct({
      memberId: string,
      instanceId: nullableString.from(4),
      clientId: string,
      host: string,
      metadata: bytes,
      assignment: bytes,
    }),
  ).or([]),
  authorizedOperations: int32.or(-(2 ** 31)).from(3),
})
type Description = Omit<Written<typeof description>, 'group' | 'errorCode'> & { group: string; errorCode: ErrorCode }

export const describeGroups = {
  key: 15,
  maxVersion: 5,
  flexibleFrom: 5,
  request: struct({ groups: array(string), includesOperations: boolean.from(3) }),
  response: struct({ throttleMs: int32.from(1), groups: array(description) }),
} satisfies Api

export const listGroups = {
  key: 16,
  maxVersion: 4,
  flexibleFrom: 3,
  request: struct({ states: array(string).from(4) }),
  response: struct({
    throttleMs: int32.from(1),
    errorCode: int16,
    groups: array(struct({ group: string, protocolType: string.or(''), state: string.from(4) })),
  }),
} satisfies Api

export const deleteGroups = {
  key: 42,
  maxVersion: 2,
  flexibleFrom: 2,
  request: struct({ groups: array(string) }),
  response: struct({ throttleMs: int32.or(0), groups: array(struct({ group: string, errorCode: int16 })) }),
} satisfies Api

export function administrationHandlers(coordinator: Coordinator): Handler[] {
  return [
    handler(listGroups, ({ states }, call) => list(coordinator, states, call)),
    handler(describeGroups, ({ groups: names, includesOperations }, { client, respond }) => {
      const ask = (group: string, answer: (result: Description) => void, stored: Stored): void =>
        describe(coordinator, client, group, stored, (found) =>
          answer(includesOperations ? withOperations(found) : found),
        )
      forGroups(coordinator, client, names, ask, (groups) => respond({ groups }))
    }),
    handler(deleteGroups, ({ groups: names }, { client, respond }) => {
      const ask = (group: string, answer: (result: Description) => void, stored: Stored): void =>
        remove(coordinator, client, group, stored, (errorCode) => answer({ group, errorCode }))
      forGroups(coordinator, client, names, ask, (groups) => respond({ groups }))
    }),
  ]
}

function withOperations(found: Description): Description {
  const all = Operation.read | Operation.describe | Operation.delete
  return { ...found, authorizedOperations: found.errorCode === ErrorCode.none ? all : 0 }
}

/** The addresses of the partitions in which a group has offsets, or why they are not known. */
type Stored = readonly string[] | ErrorCode

/** Asks the nodes once, however many groups a request names. @param names undefined: all that this node coordinates */
function forGroups(
  coordinator: Coordinator,
  client: Client,
  names: readonly string[] | undefined,
  ask: (group: string, answer: (result: Description) => void, stored: Stored) => void,
  then: (results: Description[], error: ErrorCode) => void,
): void {
  coordinator.list(client, names?.length === 1 ? names[0] : undefined, (rows) => {
    const error = typeof rows === 'number' ? rows : ErrorCode.none
    const stored = new Map<string, string[]>()
    for (const [group, address] of typeof rows === 'number' ? [] : rows) stored.getOrInsert(group, []).push(address)
    gather<string, Description>(
      [...new Set(names ?? [...coordinator.names(client), ...stored.keys()])],
      (group, answer) => {
        const errorCode = coordinator.refusal(client, group)
        if (errorCode === undefined) ask(group, answer, error || (stored.get(group) ?? []))
        else answer({ group, errorCode })
      },
      (results) => then(results, error),
    )
  })
}

function list(coordinator: Coordinator, states: readonly string[], { client, respond }: Call<typeof listGroups>): void {
  const wanted = new Set(states.map((state) => state.toLowerCase()))
  const isListed = ({ errorCode, state = '' }: Description): boolean =>
    errorCode === ErrorCode.none && (wanted.size === 0 || wanted.has(state.toLowerCase()))
  forGroups(
    coordinator,
    client,
    undefined,
    (group, answer, stored) => describe(coordinator, client, group, stored, answer),
    (groups, errorCode) => respond({ errorCode, groups: groups.filter(isListed) }),
  )
}

function describe(
  coordinator: Coordinator,
  client: Client,
  name: string,
  stored: Stored,
  then: (result: Description) => void,
): void {
  const groups = coordinator
    .groups(client, name)
    .map((group) => ({ topics: topicsOfOthers(client, [group]), found: describeMembers(group) }))
  const idle = typeof stored === 'number' ? [] : stored.map(topicOf)
  const asked = [...idle, ...groups.flatMap(({ topics }) => topics ?? [])]
  deniedTopics(coordinator.context, client, name, asked, 'filter', (denied) => {
    const isAllowed = (topic: string): boolean => !denied.has(topic)
    const visible = groups.filter(({ topics }) => topics?.every(isAllowed)).map(({ found }) => found)
    const isPartlyVisible = groups.some(({ topics }) => topics?.some(isAllowed))
    const known = { group: name, errorCode: ErrorCode.none }
    if (visible.length > 0) then({ ...visible[0], ...known, members: visible.flatMap(({ members = [] }) => members) })
    else if (typeof stored === 'number') then({ group: name, errorCode: stored })
    else if (!isPartlyVisible && idle.some(isAllowed))
      then({ ...known, state: 'Empty', protocolType: consumerProtocol })
    else if (groups.length + idle.length === 0) then({ ...known, state: 'Dead' })
    else then({ group: name, errorCode: ErrorCode.groupAuthorizationFailed })
  })
}

function describeMembers(group: Group): Omit<Description, 'group' | 'errorCode'> {
  const { state, protocolType } = group
  const protocol = state === 'Stable' ? group.protocol : ''
  const members = Array.from(group.members.values(), ({ id, request, assignment }) => ({
    ...request,
    memberId: id,
    metadata: metadataOf(request, protocol) ?? noBytes,
    assignment,
  }))
  return { state, protocolType, protocol, members }
}

function remove(
  coordinator: Coordinator,
  client: Client,
  name: string,
  stored: Stored,
  then: (error: ErrorCode) => void,
): void {
  if (typeof stored === 'number') return then(stored)
  // The offsets on an unreachable node cannot be deleted, and the group must not lose only the others.
  if (!coordinator.knowsAllStreams) return then(tryAgain.error)
  deniedTopics(coordinator.context, client, name, stored.map(topicOf), 'use', (denied) => {
    const permitted = stored.filter((address) => !denied.has(topicOf(address)))
    if (denied.size > 0 && permitted.length === 0) return then(ErrorCode.groupAuthorizationFailed)
    const groups = coordinator.groups(client, name)
    const active = stored.length === 0 ? groups : groupsReading(groups, permitted.map(topicOf))
    if (active.length > 0 || coordinator.group(client, name)) return then(ErrorCode.nonEmptyGroup)
    if (stored.length === 0) return then(ErrorCode.groupIdNotFound)
    gather<string, OffsetResult>(
      permitted,
      (address, answer) => coordinator.offsetsOf(client, name)(address, { type: 'delete' }, answer),
      (results) => then(firstError(results) ?? ErrorCode.none),
    )
  })
}
