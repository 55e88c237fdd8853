import type { Message } from '../../base/message/message.ts'
import { MqttError, Reason, orRefusal } from '../../base/message/reason.ts'
import {
  type Attachment,
  type AttachRequest,
  type Consumer,
  Detached,
  type Outcome,
  type PacketRun,
  type StreamStart,
  type Ticket,
} from '../consumer.ts'
import { noSuchDestination, partitionAddress } from '../address.ts'
import type { Destinations } from '../destinations.ts'
import { qos0NotAllowed } from '../qos0-consumers.ts'
import { resolvedStart } from '../stream/start.ts'
import { PartitionTurns } from './partition-turns.ts'

/** Where the messages of a feed go. */
export interface FeedTarget extends Pick<Consumer, 'ready' | 'admitsLarge' | 'admits' | 'takesRuns' | 'takeRun'> {
  /** Replaces `AttachRequest.fixedPrefetch`. Call `Feed.prefetchChanged` after a change. */
  readonly prefetch?: number | undefined
  /** The destination is deleted or lost, or has got an exclusive consumer during an interruption. */
  ended?(): void
  /** As `Consumer.take`. Without a result, it calls `link.settle` later. */
  take(message: Message, ticket: Ticket, link: FeedLink): Outcome | undefined
  /** See `Attachment.setBehind`. */
  isBehind?(link: FeedLink): boolean
}

/**
 * @param offset where reading begins, if exactly one node has the stream and has answered
 * @param starts the same for each of several partitions. One that has not answered has the Unix time in milliseconds
 */
export type FeedOpened = (refusal: MqttError | undefined, offset?: number, warning?: string, starts?: number[]) => void

export interface FeedRequest extends AttachRequest {
  /** Reads only this one. */
  readonly partition?: number | undefined
  /** Replaces `start`, by partition. The last one is for all further partitions. */
  readonly starts?: readonly StreamStart[] | undefined
}

/** `answered`: the target was offered a message. */
export type PullResult = 'answered' | 'empty' | 'unreachable'

/** A subscription to a destination:  Feed ─▶ a PartitionFeed for each partition ─▶ a FeedLink for each node that has it. */
export class Feed<Target extends FeedTarget = FeedTarget> {
  readonly request: FeedRequest
  readonly #destinations: Destinations
  readonly target: Target
  readonly #turns: PartitionTurns
  /** By index. */
  readonly #partitions = new Map<number, PartitionFeed>()
  #wasGone = false
  #isQos0Refused = false
  #pulls = 0
  /** `FeedLink.settled` of all links at the last refresh. */
  #settled = 0

  constructor(destinations: Destinations, target: Target, request: FeedRequest) {
    this.#destinations = destinations
    this.target = target
    this.request = request
    this.#turns = new PartitionTurns(target, destinations.tasks)
  }

  /** The number of its partitions. It grows only in `open` and `refresh`. */
  get size(): number {
    return Math.max(1, this.#partitions.size)
  }

  get links(): FeedLink[] {
    return [...this.#partitions.values()].flatMap(({ links }) => links)
  }

  get isAttached(): boolean {
    return this.links.some(({ attachment }) => attachment !== undefined)
  }

  /**
   * @param opened called once, perhaps at once: all reachable nodes have answered
   * @param before the feed whose positions it continues
   */
  open(opened: FeedOpened, before?: Feed): void {
    const { address, partition } = this.request
    const count = this.#destinations.partitions.countOf(address)
    const why = whyInvalid(this.request, count)
    if (why !== undefined) return opened(new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', why))
    if (partition === undefined) this.#grow(count)
    else this.#add(partition)
    const answerOf = this.size === 1 ? () => opened : this.#collect(opened)
    for (const [index, feed] of this.#partitions) {
      const earlier = before && before.#partitions.get(index)
      // The earlier feed has not noticed this partition yet.
      const isNew = before !== undefined && before.request.partition === undefined && earlier === undefined
      feed.open(answerOf(index), isNew ? feed : earlier, count > 1)
    }
  }

  /** Attaches to new partitions, and to nodes that have become reachable or have got the destination. Call it regularly. */
  refresh(): void {
    const { address, partition } = this.request
    const { partitions, clock } = this.#destinations
    if (partition === undefined) this.#grow(partitions.countOf(address))
    else if (this.#partitions.size === 0) this.#add(partition)
    for (const feed of this.#partitions.values()) feed.refresh()
    if (!this.#turns.isActive) return
    this.#turns.tick(clock.now())
    if (!this.#competes) return
    const { links } = this
    const settled = links.reduce((sum, link) => sum + link.settled, 0)
    for (const link of links) {
      link.attachment?.returnWaiting?.()
      if (settled !== this.#settled) link.extendIfBehind()
    }
    this.#settled = settled
  }

  /** True once after its destination was deleted or lost, unless the configuration creates it again. */
  noticeDeletion(): boolean {
    const wasGone = this.#wasGone
    this.#wasGone = this.#partitions.get(this.request.partition ?? 0)?.isGone === true && !this.isAttached
    return this.#wasGone && !wasGone
  }

  /** True once when it has been refused because of its QoS. Without a SUBSCRIBE, there is no SUBACK that could tell the client. */
  noticeQos0Refusal(): boolean {
    const wasRefused = this.#isQos0Refused
    if (this.request.competesWithQos0 !== true) return false
    this.#isQos0Refused = this.links.some((link) => link.isQos0Refused || (wasRefused && link.isAttaching))
    return this.#isQos0Refused && !wasRefused
  }

  prefetchChanged(): void {
    for (const { attachment } of this.links) attachment?.setPrefetch(this.target.prefetch!)
  }

  /** With `AttachRequest.pulls`: asks its links for a message, until one has any. They take turns to be first. */
  pull(then: (result: PullResult) => void): void {
    const links = this.links.filter(({ attachment, isAttaching }) => attachment !== undefined && !isAttaching)
    const first = this.#pulls++
    const ask = (at: number, before: PullResult): void => {
      if (at === links.length || before === 'answered') return then(before)
      links[(first + at) % links.length]!.pull((result) => ask(at + 1, result === 'unreachable' ? before : result))
    }
    ask(0, 'unreachable')
  }

  wake(): void {
    if (this.#turns.isActive) this.#turns.wake()
    else this.#partitions.get(this.request.partition ?? 0)?.wake()
  }

  cancel(): void {
    for (const feed of this.#partitions.values()) feed.cancel()
  }

  close(hasCrashed = false): void {
    for (const feed of this.#partitions.values()) feed.close(hasCrashed)
  }

  get #competes(): boolean {
    return this.request.group !== undefined || this.request.address.startsWith('$queue/')
  }

  #grow(count: number): void {
    while (this.#partitions.size < Math.max(1, count)) this.#add(this.#partitions.size)
    if (count <= 1 || this.request.pulls === true) return
    // A link that already waits must ask for its turn.
    if (!this.#turns.isActive) this.wake()
    this.#turns.isActive = true
    const { address, prefetch } = this.request
    const fixedPrefetch = this.target.prefetch ?? this.request.fixedPrefetch
    const most = this.#competes ? this.#destinations.partitions.definitionOf(address)?.prefetch : Math.max(1, prefetch)
    this.#turns.window.fixed = fixedPrefetch === undefined ? most : Math.min(fixedPrefetch, most ?? Infinity)
  }

  #add(index: number): void {
    const { starts, partition: _, ...request } = this.request
    const own = {
      ...request,
      address: partitionAddress(request.address, index),
      start: starts?.[index] ?? starts?.at(-1) ?? request.start,
    }
    this.#partitions.set(index, new PartitionFeed(this.#destinations, this.target, own, this.#turns))
  }

  /** Joins the answers of all partitions. One that cannot be read for now is tried again later. */
  #collect(opened: FeedOpened): (index: number) => FeedOpened {
    const starts = new Array<number>(this.size).fill(Math.floor(this.#destinations.clock.wall()))
    let missing = this.size
    let firstRefusal: MqttError | undefined
    let firstWarning: string | undefined
    return (index) => (refusal, offset, warning) => {
      if (refusal?.reason !== Reason.unspecifiedError) firstRefusal ??= refusal
      firstWarning ??= warning
      if (offset !== undefined) starts[index] = offset
      if (--missing === 0) opened(firstRefusal, undefined, firstWarning, starts)
    }
  }
}

function whyInvalid({ address, partition, start = 'latest', starts }: FeedRequest, count: number): string | undefined {
  if (partition !== undefined) return partition < count ? undefined : `${address} has no partition ${partition}`
  if (count <= 1 || starts !== undefined || address.startsWith('$queue/')) return undefined
  const place = resolvedStart(start, 0)
  if (typeof place === 'string' || !('offset' in place)) return undefined
  return `each partition of ${address} has its own offsets: give a time, or select one with stream-partition`
}

/** It attaches to each node that has the partition, and again when such a node returns. */
class PartitionFeed {
  readonly links: FeedLink[] = []
  readonly #destinations: Destinations
  readonly #target: FeedTarget
  readonly request: AttachRequest
  /** `Directory.version` when all nodes were last tried. */
  #version = -1
  /** A node has accepted it. */
  #hasBegun = false
  readonly #turns: PartitionTurns
  /** See `AttachRequest.positions`. */
  readonly #positions: Record<string, number> = {}
  #opened: FeedOpened | undefined = undefined

  constructor(destinations: Destinations, target: FeedTarget, request: AttachRequest, turns: PartitionTurns) {
    this.#turns = turns
    this.#destinations = destinations
    this.#target = target
    this.request = request
  }

  /** As `Feed.open`. @param isAwaited it is one of several partitions, which no subscription creates */
  open(opened: FeedOpened, before: PartitionFeed | undefined, isAwaited: boolean): void {
    const destinations = this.#destinations
    const { address, create } = this.request
    const nodes = destinations.directory.nodesOf(address)
    if (nodes.length === 0 && isAwaited) {
      // A link to no node keeps the start.
      this.#linkTo(undefined, before ? before.#resumptionAt(undefined) : this.request)
      return opened(undefined)
    }
    if (nodes.length === 0 && create === undefined && !destinations.configured.has(address))
      return opened(noSuchDestination(address))
    if (nodes.length === 0) this.#linkTo(destinations.creation.creatorOf(address), this.request)
    for (const node of nodes) {
      const { start, positions } = before === undefined ? this.request : before.#resumptionAt(node)
      this.#linkTo(node, { ...this.request, start, positions, create: undefined })
    }
    this.#opened = opened
    this.#answered()
  }

  refresh(): void {
    for (const link of this.links) link.reportBehind()
    const { directory } = this.#destinations
    const isRefused = this.#turns.isActive && this.links.every(({ refusal }) => refusal !== undefined)
    // A change of `allowQos0` is not announced.
    if (this.#version === directory.version && !isRefused && !this.links.some((link) => link.isQos0Refused)) return
    this.#version = directory.version
    for (const node of directory.nodesOf(this.request.address)) {
      const link = this.links.find((known) => known.node === node)
      if (link?.attachment !== undefined || link?.isComplete) continue
      this.#linkTo(node, { ...this.#resumptionAt(node), create: undefined, expects: undefined })
    }
  }

  get isGone(): boolean {
    const { directory, configured } = this.#destinations
    const { address } = this.request
    if (!this.#hasBegun || this.links.some(({ attachment }) => attachment !== undefined)) return false
    if (this.request.isAmqp && this.links.some(({ refusal }) => refusal?.reason === Reason.notAuthorized)) return true
    return !configured.has(address) && directory.nodesOf(address).length === 0
  }

  wake(): void {
    for (let i = 0; i < this.links.length; i++) this.links[i]!.attachment?.wake()
  }

  cancel(): void {
    for (const link of this.links) link.cancel()
    this.#report(undefined)
  }

  close(hasCrashed = false): void {
    for (const link of this.links) link.close(hasCrashed)
    this.#report(undefined)
  }

  get #mayReturn(): boolean {
    const { configured, directory } = this.#destinations
    const { address } = this.request
    return this.#turns.isActive || configured.has(address) || directory.nodesOf(address).length > 1
  }

  #resumptionAt(node: string | undefined): AttachRequest {
    const { links } = this
    // A subscription that began during a move has its start from the old node.
    const same = links.find((link) => link.node === node) ?? (this.#hasBegun ? undefined : links[0])
    for (const { streamId, next } of links)
      if (streamId !== undefined) this.#positions[streamId] = Math.max(next, this.#positions[streamId] ?? 0)
    // All messages of a new destination were published after the subscription.
    return {
      ...(same?.resumption(this.#destinations.clock.now()) ?? { ...this.request, start: 'earliest' }),
      positions: { ...(same?.node === undefined && same?.request.positions), ...this.#positions },
    }
  }

  #linkTo(node: string | undefined, request: AttachRequest): void {
    const link: FeedLink = new FeedLink(node, request, this.#target, this.#turns, (isDetached) => {
      if (isDetached) this.#version = -1
      else this.#hasBegun ||= link.next >= 0
      this.#answered()
      // The name may be in use again before the next tick.
      if (link.isDeleted && this.links.length === 1 && !this.#mayReturn) this.#target.ended?.()
    })
    const at = this.links.findIndex((known) => (known.node ?? node) === node)
    this.links[at < 0 ? this.links.length : at] = link
    link.attach(this.#destinations)
  }

  #answered(): void {
    const { links } = this
    if (links.some((link) => link.isAttaching)) return
    this.#report(links.every(({ refusal }) => refusal !== undefined) ? links[0]?.refusal : undefined)
  }

  #report(refusal: MqttError | undefined): void {
    const opened = this.#opened
    this.#opened = undefined
    const [link, second] = this.links
    opened?.(refusal, link?.streamId === undefined || second ? undefined : link.next, link?.warning)
  }
}

/** One attachment of a feed. */
export class FeedLink implements Consumer {
  /** Undefined: it has ended, or the node was not reachable. */
  attachment: Attachment | undefined = undefined
  refusal: MqttError | undefined = undefined
  warning: string | undefined = undefined
  isComplete = false
  isDeleted = false
  lastTurn = 0
  /** Messages that the client has answered. */
  settled = 0
  /** Undefined for a queue. */
  streamId: string | undefined = undefined
  /** The offset after the last message; -1: the destination has not answered yet. */
  next = -1
  /** Unix time. */
  #requestedMs = 0
  #requestedMonotonicMs = 0
  #unsettled = 0
  #isCancelled = false
  #isBehind = false
  #wasBehind = false
  #pulled: ((result: PullResult) => void) | undefined = undefined

  constructor(
    readonly node: string | undefined,
    readonly request: AttachRequest,
    readonly target: FeedTarget,
    readonly turns: PartitionTurns,
    readonly changed: (isDetached: boolean) => void,
  ) {}

  get isAttaching(): boolean {
    return this.attachment !== undefined && this.next < 0
  }

  get isQos0Refused(): boolean {
    return this.refusal?.reason === qos0NotAllowed.reason
  }

  get ready(): boolean {
    return this.next >= 0 && this.turns.allows(this)
  }

  attach(destinations: Destinations): void {
    this.#requestedMs = Math.floor(destinations.clock.wall())
    this.#requestedMonotonicMs = destinations.clock.now()
    const { node } = this
    if (node === undefined) return
    const { prefetch } = this.target
    const request = prefetch === undefined ? this.request : { ...this.request, fixedPrefetch: prefetch }
    const result = orRefusal(() => destinations.attach(node, this, request, (...answer) => this.#attached(...answer)))
    if (result instanceof MqttError) this.refusal = result
    else this.attachment = result
  }

  /** The request that continues where this link has ended. */
  resumption(nowMs: number): AttachRequest {
    const { request } = this
    if (this.next >= 0) return { ...request, start: { offset: this.next }, resets: false }
    const { start = 'latest' } = request
    const since = start === 'latest' ? { atMs: this.#requestedMs, agoMs: 0 } : start
    if (typeof since === 'string' || 'offset' in since || since.agoMs === undefined) return request
    return { ...request, start: { atMs: since.atMs, agoMs: since.agoMs + nowMs - this.#requestedMonotonicMs } }
  }

  take(message: Message, ticket: Ticket): Outcome | undefined {
    this.next = ticket.offset + 1
    const outcome = this.target.take(message, ticket, this)
    this.turns.served(this)
    if (outcome === undefined && this.attachment !== undefined) {
      this.#unsettled++
      this.turns.unsettled++
    }
    this.#answerPull('answered')
    return outcome
  }

  pull(then: (result: PullResult) => void): void {
    if (this.attachment === undefined) return then('unreachable')
    this.#pulled = then
    this.attachment.pull()
  }

  foundEmpty(): void {
    this.#answerPull('empty')
  }

  admitsLarge(bytes: number): boolean {
    if (this.target.admitsLarge?.(bytes) !== false) return true
    this.turns.wait(this)
    return false
  }

  admits(message: Message): boolean {
    if (this.target.admits?.(message) !== false) return true
    this.turns.wait(this)
    return false
  }

  get takesRuns(): boolean {
    return this.target.takesRuns === true
  }

  takeRun(run: PacketRun): boolean {
    const isTaken = this.target.takeRun!(run)
    if (isTaken) this.next = run.end
    return isTaken
  }

  settle(ticket: Ticket, outcome: Outcome, confirmed?: (isAccepted: boolean) => void, error?: string): void {
    if (this.attachment === undefined) return confirmed?.(false)
    this.settled++
    this.#unsettled--
    this.turns.settled()
    this.attachment.settle(ticket, outcome, confirmed, error)
    if (this.#unsettled === 0 && this.#isCancelled) this.close()
  }

  detached(why: Detached): void {
    this.isComplete = why === Detached.complete
    this.isDeleted = why === Detached.deleted
    if (this.isDeleted) this.next = 0
    else if (this.next < 0 && this.request.create !== undefined)
      this.refusal = new MqttError(
        Reason.unspecifiedError,
        'MQTT-3.9.3',
        `node ${this.node} is unreachable; subscribe again`,
      )
    this.close()
    this.changed(true)
  }

  cancel(): void {
    this.#isCancelled = true
    this.attachment?.cancel()
    if (this.#unsettled === 0) this.close()
  }

  /** The client is making progress with messages of other partitions, so the time for those behind them has not begun. */
  extendIfBehind(): void {
    if (this.#unsettled > 0 && this.#wasBehind) this.attachment?.extend(0)
  }

  reportBehind(): void {
    const isBehind = this.target.isBehind?.(this) === true
    if (isBehind !== this.#isBehind) this.attachment?.setBehind(isBehind)
    this.#wasBehind = this.#isBehind
    this.#isBehind = isBehind
  }

  close(hasCrashed = false): void {
    if (hasCrashed) this.reportBehind()
    const { attachment } = this
    this.attachment = undefined
    attachment?.close(hasCrashed)
    if (attachment) this.turns.closed(this, this.#unsettled)
    this.#answerPull('unreachable')
  }

  #answerPull(result: PullResult): void {
    const pulled = this.#pulled
    this.#pulled = undefined
    pulled?.(result)
  }

  #attached(result: number | MqttError, streamId?: string, warning?: string): void {
    this.warning = warning
    this.streamId = streamId
    if (typeof result === 'number') this.next = result
    else {
      this.refusal = result
      this.close()
    }
    this.attachment?.wake()
    this.changed(false)
  }
}
