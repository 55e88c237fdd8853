import type { Client } from '../../../clients/connections/client.ts'
import { ChannelKind } from '../../../coordination/port/channel.ts'
import { gather, NodeCalls, servingJson } from '../../../coordination/port/node-calls.ts'
import { topicPrefixOf } from '../../../destinations/address.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import type { KafkaContext } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import type { Reach } from '../../../coordination/quorum/majority.ts'
import { Barriers } from './barriers.ts'
import { CopiedStreams } from './copied-streams.ts'
import { Group, type GroupContext } from './group.ts'
import type { Answer, Joined, JoinRequest } from './member.ts'
import { groupOfOwner, isOccupied, joinOneOf } from './named-groups.ts'
import {
  type GroupPartition,
  offsetCall,
  type OffsetCall,
  type OffsetResult,
  type PartitionAction,
  type PartitionCall,
} from './offset-call.ts'
import { PendingOffsets } from './pending-offsets.ts'
import { GroupPlacement } from './placement.ts'
import { groupKey, StoredOffsets, tryAgain } from './stored-offsets.ts'

type OffsetAnswer = (result: OffsetResult) => void
type OffsetAccess = (address: string, action: PartitionAction, then: OffsetAnswer) => void

const maxKeepSeconds = 600
const reviewMs = 1000
const answerMs = 4000
/** The estimated memory of an open call, without its texts. */
const callBytes = 1000
const maxOpenCallBytes = 64 * 1024 * 1024

/** The groups that this node coordinates. Members are only in memory: when the coordinator changes, they join again. */
export class Coordinator {
  readonly context: KafkaContext
  readonly pendingOffsets: PendingOffsets
  /** By `groupKey`. */
  readonly #groups = new Map<string, readonly Group[]>()
  readonly #placement = new GroupPlacement()
  readonly #calls: NodeCalls
  readonly #barriers: Barriers
  readonly #copied: CopiedStreams
  readonly #offsets: StoredOffsets
  readonly #openCallQuota: Quota
  readonly #groupContext: GroupContext
  /** The highest one that was used or seen here. */
  #epoch = 0
  #keptMs = 0
  #reviewedMs = 0

  constructor(context: KafkaContext) {
    this.context = context
    const { sessions, host, memory, now, clock } = context.broker.parts
    this.#openCallQuota = sessions.quotas.unlisted('open requests for offsets', () =>
      Math.min(maxOpenCallBytes, memory.tableBytes / 4),
    )
    this.#calls = new NodeCalls(ChannelKind.kafkaGroups, context.broker.parts, {
      called: servingJson(offsetCall, (call, answer, from) => this.#offsets.serve(from, call, answer)),
      // The key of a group begins with a tenant or a hash.
      announced: (node, key, value) =>
        (key.startsWith('$stream/') ? this.#copied : this.#placement).announced(node, key, value),
    })
    this.#barriers = new Barriers(this.#calls, context.broker.parts.voters, clock)
    this.#copied = new CopiedStreams(context.broker, this.#calls.channel)
    this.#offsets = new StoredOffsets(context.broker, this.#copied, (key) => this.#nodeOf(key))
    this.pendingOffsets = new PendingOffsets(this.#copied)
    const { kafkaGroups } = context.broker.destinations.readers
    kafkaGroups.changed = (stream, name) => this.#copied.write(stream, name)
    kafkaGroups.members = (address, name) =>
      this.#placement.membersOf(context.brokers.nodes(), groupKey(topicPrefixOf(address)?.tenant, name))
    const newMemberId = (): string => Buffer.from(host.random.bytes(16)).toString('hex')
    this.#groupContext = { memory: sessions.sessionMemory, now, newMemberId }
  }

  /** Undefined: this node does not know the others yet. */
  nodeOf(client: Client, name: string): string | undefined {
    return this.#nodeOf(keyOf(client, name))
  }

  /** Why this node takes no requests for a group. */
  refusal(client: Client, name: string): ErrorCode | undefined {
    if (name === '') return ErrorCode.invalidGroupId
    return this.nodeOf(client, name) === this.context.brokers.self ? undefined : ErrorCode.notCoordinator
  }

  /** Any node reads committed offsets, because librdkafka does not repeat that request after NOT_COORDINATOR. */
  fetchRefusal(client: Client, name: string): ErrorCode | undefined {
    if (name === '') return ErrorCode.invalidGroupId
    return this.nodeOf(client, name) === undefined ? tryAgain.error : undefined
  }

  /** The groups of all users. */
  groups(client: Client, name: string): Group[] {
    return this.#groups.get(keyOf(client, name))?.filter(isOccupied) ?? []
  }

  /** Undefined: the client's user has no members in it. */
  group(client: Client, name: string): Group | undefined {
    return groupOfOwner(this.groups(client, name), client.session!.owner)
  }

  /** For the request of a member. */
  find(client: Client, name: string): Group | ErrorCode {
    return this.refusal(client, name) ?? this.group(client, name) ?? ErrorCode.unknownMemberId
  }

  /** The groups of a client's tenant that have members here. */
  names(client: Client): string[] {
    const prefix = keyOf(client, '')
    const own = [...this.#groups].flatMap(([key, groups]) => (key.startsWith(prefix) ? groups : []))
    return own.flatMap(({ members }) => members.values().next().value?.request.group ?? [])
  }

  join(client: Client, name: string, request: JoinRequest, answer: Answer<Joined>): void {
    const key = keyOf(client, name)
    this.#placement.follow(this.context.brokers.nodes(), this.#groupContext.now())
    const create = (): Group => new Group(this.#nextEpoch(), this.#groupContext, this.#placement.formerMembersOf(key))
    const groups = joinOneOf(this.groups(client, name), request, answer, create)
    if (groups.length === 0) return
    this.#groups.set(key, groups)
    this.#announce(key, groups)
  }

  /** Reads or changes the offsets of a group on the nodes of its partitions. All calls have one epoch, also after one was fenced. */
  offsetsOf(client: Client, name: string): OffsetAccess {
    const group = this.group(client, name)
    const { owner } = client.session!
    return (address, action, then) => {
      const sent = action.type === 'prepare' ? { ...action, isUnfenced: group?.unfenced.has(address) } : action
      const call = { ...sent, address, group: name, owner, epoch: group?.epoch }
      const bytes = 2 * (name.length + textCharsOf(action))
      const fencing: OffsetAnswer = (result) => {
        if (result.fencedBy !== undefined) {
          this.#epoch = Math.max(this.#epoch, result.fencedBy)
          group?.dissolve()
        }
        if (group && isOccupied(group) && !this.context.broker.parts.cluster.alone && result.error === ErrorCode.none) {
          if (action.type !== 'fetch') group.unfenced.delete(address)
          else if (action.isStable && result.isUnfenced) group.unfenced.add(address, owner)
        }
        then(result)
      }
      this.#withinQuota(owner, bytes, (answer) => this.#callPartition(call, answer), fencing)
    }
  }

  /** Whether a stream that is not known here does not exist. */
  get knowsAllStreams(): boolean {
    return this.#calls.channel.knowsAll() && this.#calls.channel.reachesAll()
  }

  /** Where the groups of a tenant have offsets. The copies answer for unreachable nodes. @param group undefined: all */
  list(client: Client, group: string | undefined, then: Answer<readonly GroupPartition[]>): void {
    const { channel } = this.#calls
    if (!this.context.broker.parts.cluster.ready) return then(tryAgain.error)
    const call = { type: 'list', tenant: client.topicPrefix?.tenant, group } as const
    const askNodes = (copied: OffsetResult[]): void =>
      gather<string, OffsetResult>(
        [channel.self, ...channel.nodes()],
        (node, answer) => this.#withinQuota(client.session!.owner, 0, (end) => this.#call(node, call, end), answer),
        (results) =>
          then(firstError([...results, ...copied]) ?? [...results, ...copied].flatMap(({ rows = [] }) => rows)),
      )
    if (channel.reachesAll()) return askNodes([])
    this.#barriers.pass((reach) => {
      if (reach !== 'majority' || !channel.knowsAll()) return then(tryAgain.error)
      const absent = channel.members().filter(({ isReachable, hasFeature }) => hasFeature && !isReachable)
      askNodes(absent.map(({ node }) => this.#offsets.listCopies(node, call)))
    })
  }

  tick(nowMs: number): void {
    const { brokers, broker } = this.context
    const nodes = brokers.nodes()
    this.#placement.follow(nodes, nowMs)
    this.#copied.tick(nowMs)
    const isReviewDue = nowMs >= this.#reviewedMs + reviewMs
    if (isReviewDue) this.#reviewedMs = nowMs
    for (const [key, groups] of this.#groups) {
      for (const group of groups) {
        if (isReviewDue) group.expelRevoked()
        if (this.#placement.nodeOf(nodes, key) === brokers.self) group.tick(nowMs)
        else group.dissolve()
      }
      const isEmpty = !groups.some(isOccupied)
      if (isEmpty) this.#groups.delete(key)
      if (isEmpty || isReviewDue) this.#announce(key, groups)
    }
    const keepSeconds = Math.min(maxKeepSeconds, broker.parts.limits.unusedSeconds / 4 || Infinity)
    if (this.#groups.size === 0 || nowMs < this.#keptMs + keepSeconds * 1000) return
    this.#keptMs = nowMs
    for (const node of brokers.nodesAndStandIns())
      this.#call(node, { type: 'keep', keys: [...this.#groups.keys()] }, () => {})
  }

  /**
   * A call begins with the copies of a majority, and a change is confirmed when a majority has it. So no answer misses a confirmed commit,
   * whether it comes from the partition's node or from the copies. Half of the nodes are enough if that node is among them.
   */
  #callPartition(call: PartitionCall, then: OffsetAnswer): void {
    const { brokers, topics } = this.context
    this.#barriers.pass((before) => {
      const node = topics.leaderOf(call.address)
      if (node === undefined) return then(tryAgain)
      const isReachable = brokers.nodesAndStandIns().includes(node)
      const isEnough = (reach: Reach): boolean => reach === 'majority' || (reach === 'half' && isReachable)
      const confirm: OffsetAnswer = (result) => {
        if (call.type === 'fetch' || result.error !== ErrorCode.none) then(result)
        else this.#barriers.pass((after) => then(isEnough(after) ? result : tryAgain))
      }
      if (!isEnough(before)) then(tryAgain)
      else if (isReachable) this.#call(node, call, confirm)
      else confirm(this.#offsets.fromCopies(node, call))
    })
  }

  /** Calls the `StoredOffsets` of a node, which may be this one. */
  #call(node: string, call: OffsetCall, then: OffsetAnswer): void {
    this.#calls.callJson(node, answerMs, offsetCall, call, (result) => then(result ?? tryAgain))
  }

  /** Counts the memory of a call until it ends. */
  #withinQuota(owner: string, textBytes: number, begin: (end: OffsetAnswer) => void, then: OffsetAnswer): void {
    const quota = this.#openCallQuota
    const bytes = callBytes + textBytes
    if (quota.refuse(owner, bytes)) return then(tryAgain)
    quota.take(owner, bytes)
    begin((result) => {
      quota.release(owner, bytes)
      then(result)
    })
  }

  #announce(key: string, groups: readonly Group[]): void {
    const count = groups.reduce((sum, { members }) => sum + members.size, 0)
    this.#placement.announce(this.#calls.channel, key, count)
  }

  #nodeOf(key: string): string | undefined {
    const { broker, brokers } = this.context
    return broker.parts.cluster.ready ? this.#placement.nodeOf(brokers.nodes(), key) : undefined
  }

  /** The time is a guess at an epoch above all stored ones. A wrong guess costs one rebalance. Random digits keep those of two nodes apart. */
  #nextEpoch(): number {
    const { clock, host } = this.context.broker.parts
    const ms = Math.floor(Math.max(this.#epoch / 1000 + 1, clock.wall()))
    return (this.#epoch = ms * 1000 + host.random.below(1000))
  }
}

function keyOf({ topicPrefix }: Client, name: string): string {
  return groupKey(topicPrefix?.tenant, name)
}

function textCharsOf(action: PartitionAction): number {
  if (action.type === 'prepare') return action.metadata.length + action.transaction.id.length
  return action.type === 'commit' ? action.metadata.length : 0
}

export function firstError(results: readonly OffsetResult[]): ErrorCode | undefined {
  return results.find(({ error }) => error !== ErrorCode.none)?.error
}
