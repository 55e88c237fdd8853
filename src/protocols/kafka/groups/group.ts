import { cutText } from '../../../base/message/own-text.ts'
import type { ReservedQuota } from '../../../base/quotas/reserved-quota.ts'
import { ErrorCode } from '../wire/errors.ts'
import {
  type Answer,
  consumerProtocol,
  type Joined,
  type JoinRequest,
  type Member,
  type MemberClaim,
  metadataOf,
  noBytes,
  sizeOfMember,
} from './member.ts'
import { UnfencedReads } from './unfenced-reads.ts'

export interface GroupContext {
  /** Members end with their clients, so they use its reserve. */
  readonly memory: ReservedQuota
  now(): number
  newMemberId(): string
}

export const maxMembers = 1000
/** The leader gets the metadata of all members in one response. */
const maxGroupBytes = 32 * 1024 * 1024
/** The default of Kafka's `group.initial.rebalance.delay.ms` (KIP-134). */
const initialDelayMs = 3000
/** A member id must fit into a string of the protocol. */
const maxIdPrefixChars = 1024

/**
 * The members of a consumer group. They assign the partitions themselves, so this only passes their data on.
 *
 *   Empty ─join─▶ PreparingRebalance ─all have joined─▶ CompletingRebalance ─the leader has assigned─▶ Stable
 *                         ▲────────────── a member joins, leaves, changes or times out ──────────────────┘
 *
 * The first rebalance waits for further members, so that those that start together rebalance once. After a change of the
 * coordinator, it waits only until the group has its former size.
 */
export class Group {
  state: 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Stable' = 'Empty'
  generation = 0
  protocolType = ''
  protocol = ''
  readonly members = new Map<string, Member>()
  readonly unfenced: UnfencedReads
  readonly #context: GroupContext
  readonly #createdMs: number
  readonly #formerMembers: number
  #leader = ''
  /** When the current phase of a rebalance ends without the members that are late. */
  #dueMs = Infinity
  /** The assignments count for the user who has sent them. */
  #assigned: readonly [owner: string, bytes: number] | undefined = undefined

  /** @param epoch orders this group after those with its name on earlier coordinators */
  constructor(
    readonly epoch: number,
    context: GroupContext,
    formerMembers = Infinity,
  ) {
    this.#formerMembers = formerMembers
    this.#context = context
    this.unfenced = new UnfencedReads(context.memory)
    this.#createdMs = context.now()
  }

  join(request: JoinRequest, answer: Answer<Joined>): void {
    const known = request.memberId === '' ? this.#instance(request.instanceId) : this.#find(request)
    if (typeof known === 'number') return answer(known)
    const refusal = this.#joinRefusal(request, known)
    if (refusal !== undefined) return answer(refusal)
    const keepsGeneration = known !== undefined && this.#keepsGeneration(known, request)
    const isReplaced = request.memberId === ''
    if (known) this.#remove(known, isReplaced ? ErrorCode.fencedInstanceId : ErrorCode.rebalanceInProgress)
    const member = this.#add(request, known?.assignment ?? noBytes, answer)
    if (keepsGeneration) {
      // A leader that has restarted sees its former id as the leader, so that it does not assign again.
      this.#answerJoin(member, this.#joined(member))
      if (known.id === this.#leader) this.#leader = member.id
    } else this.#rebalance()
    if (this.generation === 0)
      this.#dueMs = Math.min(this.#context.now() + initialDelayMs, this.#createdMs + request.rebalanceMs)
  }

  sync(
    claim: MemberClaim,
    generation: number,
    assignments: ReadonlyMap<string, Uint8Array>,
    answer: Answer<Uint8Array>,
  ): void {
    const member = this.#current(claim, generation)
    if (typeof member === 'number') return answer(member)
    if (this.state === 'PreparingRebalance') return answer(ErrorCode.rebalanceInProgress)
    if (this.state === 'Stable') return answer(member.assignment)
    this.#answerSync(member, ErrorCode.rebalanceInProgress)
    member.synced = answer
    if (member.id === this.#leader) this.#assign(member, assignments)
  }

  heartbeat(claim: MemberClaim, generation: number): ErrorCode {
    const member = this.#current(claim, generation)
    if (typeof member === 'number') return member
    return this.state === 'PreparingRebalance' ? ErrorCode.rebalanceInProgress : ErrorCode.none
  }

  /** Members commit before they join again, so that is allowed while a rebalance is prepared. */
  checkCommit(claim: MemberClaim, generation: number): ErrorCode {
    const member = this.#current(claim, generation)
    if (typeof member === 'number') return member
    return this.state === 'CompletingRebalance' ? ErrorCode.rebalanceInProgress : ErrorCode.none
  }

  /** A static member can be named without its member id. */
  leave(claim: MemberClaim): ErrorCode {
    const member = this.#find({ ...claim, memberId: claim.memberId || (this.#instance(claim.instanceId)?.id ?? '') })
    if (typeof member === 'number') return member
    this.#expel([member], ErrorCode.unknownMemberId)
    return ErrorCode.none
  }

  /** A new member has lost its connection before it got its id, so it cannot come back. */
  abandon(answer: Answer<Joined>): void {
    const isAbandoned = ({ joined, request }: Member): boolean => joined === answer && request.memberId === ''
    this.#expel([...this.members.values()].filter(isAbandoned), ErrorCode.unknownMemberId)
  }

  tick(nowMs: number): void {
    const isOver = nowMs >= this.#dueMs
    // A static member that misses the joining keeps its partitions until its session ends (KIP-345).
    const mayBeAbsent = ({ id, request }: Member): boolean =>
      request.instanceId !== null && (this.state === 'PreparingRebalance' || id !== this.#leader)
    const isLate = (member: Member): boolean =>
      !member.joined &&
      !member.synced &&
      (nowMs >= member.seenMs + member.request.sessionMs || (isOver && !mayBeAbsent(member)))
    this.#expel([...this.members.values()].filter(isLate), ErrorCode.unknownMemberId)
    if (this.state !== 'PreparingRebalance' || nowMs < this.#dueMs) return
    const members = [...this.members.values()]
    if (members.some(({ joined }) => joined)) this.#beginGeneration(members)
  }

  expelRevoked(): void {
    const revoked = [...this.members.values()].filter(({ request }) => request.isRevoked())
    this.#expel(revoked, ErrorCode.unknownMemberId)
  }

  /** Removes all members, by default because another coordinator has or had the group. */
  dissolve(why: ErrorCode = ErrorCode.notCoordinator): void {
    this.#expel([...this.members.values()], why)
  }

  #instance(instanceId: string | null): Member | undefined {
    if (instanceId === null) return undefined
    return [...this.members.values()].find(({ request }) => request.instanceId === instanceId)
  }

  #find({ memberId, instanceId, owner }: MemberClaim): Member | ErrorCode {
    const member = this.members.get(memberId)
    if (member?.request.owner === owner && (instanceId === null || instanceId === member.request.instanceId))
      return member
    // Fencing stops a client for good. An id from another coordinator may be newer than the one that is known here.
    const isReplaced = memberId.includes(`-${this.epoch}-`) && this.#instance(instanceId)?.request.owner === owner
    return isReplaced ? ErrorCode.fencedInstanceId : ErrorCode.unknownMemberId
  }

  #current(claim: MemberClaim, generation: number): Member | ErrorCode {
    const member = this.#find(claim)
    if (typeof member === 'number') return member
    if (generation !== this.generation) return ErrorCode.illegalGeneration
    member.seenMs = this.#context.now()
    return member
  }

  #joinRefusal(request: JoinRequest, known: Member | undefined): ErrorCode | undefined {
    const { owner, protocolType } = request
    if (known && known.request.owner !== owner) return ErrorCode.groupAuthorizationFailed
    const others = [...this.members.values()].filter((member) => member !== known)
    const hasType = protocolType !== '' && (others.length === 0 || protocolType === this.protocolType)
    if (!hasType || commonProtocols(request, others).length === 0) return ErrorCode.inconsistentGroupProtocol
    const bytes = sizeOfMember(request)
    const more = bytes - (known?.bytes ?? 0)
    const isFull = others.length >= maxMembers || others.reduce((sum, one) => sum + one.bytes, bytes) > maxGroupBytes
    return isFull || (more > 0 && this.#context.memory.refuse(owner, true, more))
      ? ErrorCode.groupMaxSizeReached
      : undefined
  }

  /** A static member has restarted, or a member has missed an answer. The leader joins again to assign new partitions. */
  #keepsGeneration({ id, request: before }: Member, request: JoinRequest): boolean {
    const metadata = metadataOf(request, this.protocol)
    if (this.state === 'PreparingRebalance' || !metadata || request.protocolType !== this.protocolType) return false
    const isSame = Buffer.compare(metadata, metadataOf(before, this.protocol)!) === 0
    if (request.memberId !== '') return isSame && (this.state !== 'Stable' || id !== this.#leader)
    const hasSameTopics = this.protocolType === consumerProtocol && before.topics.join() === request.topics.join()
    return this.state === 'Stable' && (isSame || hasSameTopics)
  }

  #add(request: JoinRequest, assignment: Uint8Array, joined: Answer<Joined>): Member {
    const id = request.memberId || this.#newId(request)
    const bytes = sizeOfMember(request)
    const member: Member = { id, request, assignment, bytes, seenMs: this.#context.now(), joined, synced: undefined }
    this.#context.memory.take(request.owner, true, bytes)
    this.members.set(id, member)
    this.protocolType = request.protocolType
    return member
  }

  /** Begins as in Kafka. Assignors sort by the ids, so named clients get the same partitions at each start. */
  #newId({ instanceId, clientId }: JoinRequest): string {
    return `${cutText(instanceId ?? clientId, maxIdPrefixChars)}-${this.epoch}-${this.#context.newMemberId()}`
  }

  #remove(member: Member, why: ErrorCode): void {
    this.members.delete(member.id)
    this.#context.memory.release(member.request.owner, true, member.bytes)
    this.#answerJoin(member, why)
    this.#answerSync(member, why)
  }

  #expel(members: readonly Member[], why: ErrorCode): void {
    if (members.length === 0) return
    for (const member of members) this.#remove(member, why)
    if (this.members.size === 0) this.unfenced.clear()
    this.#rebalance()
  }

  #rebalance(): void {
    const members = [...this.members.values()]
    if (this.state !== 'PreparingRebalance') this.#enter('PreparingRebalance', members)
    if (this.#assigned) this.#context.memory.release(this.#assigned[0], true, this.#assigned[1])
    this.#assigned = undefined
    for (const member of members) {
      member.assignment = noBytes
      this.#answerSync(member, ErrorCode.rebalanceInProgress)
    }
    const awaitsMore = this.generation === 0 && members.length < this.#formerMembers
    if (members.length === 0) this.state = 'Empty'
    else if (!awaitsMore && members.every(({ joined }) => joined)) this.#beginGeneration(members)
  }

  #beginGeneration(members: readonly Member[]): void {
    this.generation++
    if (!this.members.get(this.#leader)?.joined) this.#leader = members.find(({ joined }) => joined)!.id
    this.protocol = electProtocol(members)
    this.#enter('CompletingRebalance', members)
    for (const member of members) this.#answerJoin(member, this.#joined(member))
  }

  #enter(phase: Group['state'], members: readonly Member[]): void {
    this.state = phase
    this.#dueMs = this.#context.now() + Math.max(...members.map(({ request }) => request.rebalanceMs))
  }

  #assign(leader: Member, assignments: ReadonlyMap<string, Uint8Array>): void {
    const { memory } = this.#context
    const { owner } = leader.request
    const bytes = [...this.members.keys()].reduce((sum, id) => sum + (assignments.get(id)?.length ?? 0), 0)
    if (memory.refuse(owner, true, bytes)) return this.#expel([leader], ErrorCode.groupMaxSizeReached)
    memory.take(owner, true, bytes)
    this.#assigned = [owner, bytes]
    this.state = 'Stable'
    this.#dueMs = Infinity
    for (const member of this.members.values()) {
      // A copy, so that the request can be freed.
      member.assignment = new Uint8Array(assignments.get(member.id) ?? noBytes)
      this.#answerSync(member, member.assignment)
    }
  }

  #joined({ id }: Member): Joined {
    const members = id === this.#leader ? [...this.members.values()] : []
    return { generation: this.generation, protocol: this.protocol, leader: this.#leader, memberId: id, members }
  }

  #answerJoin(member: Member, result: Joined | ErrorCode): void {
    this.#answer(member, member.joined, result)
    member.joined = undefined
  }

  #answerSync(member: Member, result: Uint8Array | ErrorCode): void {
    this.#answer(member, member.synced, result)
    member.synced = undefined
  }

  #answer<T>(member: Member, answer: Answer<T> | undefined, result: T | ErrorCode): void {
    if (answer === undefined) return
    // It could send no heartbeat while it waited.
    member.seenMs = this.#context.now()
    answer(result)
  }
}

function commonProtocols({ protocols }: JoinRequest, members: readonly Member[]): string[] {
  return protocols.map(({ name }) => name).filter((name) => members.every(({ request }) => metadataOf(request, name)))
}

/** Of the protocols that all members have, the one that most prefer. */
function electProtocol(members: readonly Member[]): string {
  const votes = new Map(commonProtocols(members[0]!.request, members).map((name) => [name, 0]))
  for (const { request } of members) {
    const { name } = request.protocols.find((protocol) => votes.has(protocol.name))!
    votes.set(name, votes.get(name)! + 1)
  }
  return [...votes].sort(([, a], [, b]) => b - a)[0]![0]
}
