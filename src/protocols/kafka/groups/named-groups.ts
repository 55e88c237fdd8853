import { ErrorCode } from '../wire/errors.ts'
import { type Group, maxMembers } from './group.ts'
import { type Answer, consumerProtocol, type Joined, type JoinRequest } from './member.ts'

// Permissions are for topics, so anybody with some topic can use any group name. Users without a common topic therefore get separate
// groups under one name, and cannot block each other. Each user and each topic is in at most one of them.

export function groupOfOwner(groups: readonly Group[], owner: string): Group | undefined {
  return groups.find((group) => hasMember(group, (request) => request.owner === owner))
}

export function groupsReading(groups: readonly Group[], topics: readonly string[]): Group[] {
  const wanted = new Set(topics)
  return groups.filter((group) => hasMember(group, (request) => request.topics.some((topic) => wanted.has(topic))))
}

/** The groups that a join unites. The first one remains. */
export function affectedGroups(groups: readonly Group[], { owner, protocolType, topics }: JoinRequest): Group[] {
  const common =
    protocolType === consumerProtocol
      ? groupsReading(groups, topics)
      : groups.filter((group) => group.protocolType === protocolType)
  const own = groupOfOwner(groups, owner)
  return own === undefined || common.includes(own) ? common : [...common, own]
}

/** @returns the groups that have members afterwards */
export function joinOneOf(
  groups: readonly Group[],
  request: JoinRequest,
  answer: Answer<Joined>,
  create: () => Group,
): Group[] {
  const [group = create(), ...others] = affectedGroups(groups, request)
  const all = [...new Set([...groups, group])]
  if (all.length > maxMembers) answer(ErrorCode.groupMaxSizeReached)
  else group.join(request, answer)
  if (hasMember(group, (each) => each === request))
    for (const other of others) other.dissolve(ErrorCode.unknownMemberId)
  return all.filter(isOccupied)
}

export function isOccupied({ state }: Group): boolean {
  return state !== 'Empty'
}

function hasMember({ members }: Group, test: (request: JoinRequest) => boolean): boolean {
  return members.values().some(({ request }) => test(request))
}
