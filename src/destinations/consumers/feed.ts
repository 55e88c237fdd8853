import type { Message } from '../../message/message.ts'
import { MqttError, Reason, orRefusal } from '../../message/reason.ts'
import {
  type Attachment,
  type AttachRequest,
  type Consumer,
  Detached,
  type Outcome,
  type PacketRun,
  type Ticket,
} from '../consumer.ts'
import { noSuchDestination } from '../address.ts'
import type { Destinations } from '../destinations.ts'

/** Where the messages of a feed go. */
export interface FeedTarget extends Pick<Consumer, 'ready' | 'admitsLarge' | 'takesRuns' | 'takeRun'> {
  /** As `Consumer.take`. Without a result, it calls `link.settle` later. */
  take(message: Message, ticket: Ticket, link: FeedLink): Outcome | undefined
  /** See `Attachment.setBehind`. */
  isBehind?(link: FeedLink): boolean
}

/** @param offset where reading begins, if exactly one node has the stream and has answered */
export type FeedOpened = (refusal: MqttError | undefined, offset?: number, warning?: string) => void

/** A subscription to a destination. It attaches to each node that has it, and again when such a node returns. */
export class Feed {
  readonly links: FeedLink[] = []
  readonly #destinations: Destinations
  readonly #target: FeedTarget
  readonly request: AttachRequest
  /** `Directory.version` when all nodes were last tried. */
  #version = -1
  /** A node has accepted it. */
  #hasBegun = false
  #wasGone = false
  /** See `AttachRequest.positions`. */
  readonly #positions: Record<string, number> = {}
  #opened: FeedOpened | undefined = undefined

  constructor(destinations: Destinations, target: FeedTarget, request: AttachRequest) {
    this.#destinations = destinations
    this.#target = target
    this.request = request
  }

  /**
   * @param opened called once, perhaps at once: all reachable nodes have answered
   * @param before the feed whose positions it continues
   */
  open(opened: FeedOpened, before?: Feed): void {
    const destinations = this.#destinations
    const { address, create } = this.request
    const nodes = destinations.directory.nodesOf(address)
    if (nodes.length === 0 && create === undefined && !destinations.configured.has(address))
      return opened(noSuchDestination(address))
    if (nodes.length === 0) this.#linkTo(destinations.creatorOf(address), this.request)
    for (const node of nodes) {
      const { start, positions } = before === undefined ? this.request : before.#resumptionAt(node)
      this.#linkTo(node, { ...this.request, start, positions, create: undefined })
    }
    this.#opened = opened
    this.#answered()
  }

  /** Attaches to nodes that have become reachable, or have got the destination. Call it regularly. */
  refresh(): void {
    for (const link of this.links) link.reportBehind()
    const { directory } = this.#destinations
    if (this.#version === directory.version) return
    this.#version = directory.version
    for (const node of directory.nodesOf(this.request.address)) {
      const link = this.links.find((known) => known.node === node)
      if (link?.attachment !== undefined || link?.isComplete) continue
      this.#linkTo(node, { ...this.#resumptionAt(node), create: undefined, expects: undefined })
    }
  }

  /** True once after its destination was deleted or lost, unless the configuration creates it again. */
  noticeDeletion(): boolean {
    const { directory, configured } = this.#destinations
    const { address } = this.request
    const wasGone = this.#wasGone
    this.#wasGone =
      this.#hasBegun && !this.isAttached && !configured.has(address) && directory.nodesOf(address).length === 0
    return this.#wasGone && !wasGone
  }

  get isAttached(): boolean {
    return this.links.some(({ attachment }) => attachment !== undefined)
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

  #resumptionAt(node: string): AttachRequest {
    const { links } = this
    // A subscription that began during a move has its start from the old node.
    const same = links.find((link) => link.node === node) ?? (this.#hasBegun ? undefined : links[0])
    for (const { streamId, next } of links)
      if (streamId !== undefined) this.#positions[streamId] = Math.max(next, this.#positions[streamId] ?? 0)
    // All messages of a new destination were published after the subscription.
    return {
      ...(same?.resumption(this.#destinations.clock.now()) ?? { ...this.request, start: 'earliest' }),
      positions: { ...this.#positions },
    }
  }

  #linkTo(node: string, request: AttachRequest): void {
    const link: FeedLink = new FeedLink(node, request, this.#target, (isDetached) => {
      if (isDetached) this.#version = -1
      else this.#hasBegun ||= link.next >= 0
      this.#answered()
    })
    const at = this.links.findIndex((known) => known.node === node)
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
  /** Undefined for a queue. */
  streamId: string | undefined = undefined
  /** The offset after the last message; -1: the destination has not answered yet. */
  #next = -1
  /** Unix time. */
  #requestedMs = 0
  #requestedMonotonicMs = 0
  #unsettled = 0
  #isCancelled = false
  #isBehind = false

  constructor(
    readonly node: string,
    readonly request: AttachRequest,
    readonly target: FeedTarget,
    readonly changed: (isDetached: boolean) => void,
  ) {}

  get next(): number {
    return this.#next
  }

  get isAttaching(): boolean {
    return this.attachment !== undefined && this.#next < 0
  }

  get ready(): boolean {
    return this.#next >= 0 && this.target.ready
  }

  attach(destinations: Destinations): void {
    this.#requestedMs = Math.floor(destinations.clock.wall())
    this.#requestedMonotonicMs = destinations.clock.now()
    const result = orRefusal(() =>
      destinations.attach(this.node, this, this.request, (...answer) => this.#attached(...answer)),
    )
    if (result instanceof MqttError) this.refusal = result
    else this.attachment = result
  }

  /** The request that continues where this link has ended. */
  resumption(nowMs: number): AttachRequest {
    const { request } = this
    if (this.#next >= 0) return { ...request, start: { offset: this.#next }, resets: false }
    const { start = 'latest' } = request
    const since = start === 'latest' ? { atMs: this.#requestedMs, agoMs: 0 } : start
    if (typeof since === 'string' || 'offset' in since || since.agoMs === undefined) return request
    return { ...request, start: { atMs: since.atMs, agoMs: since.agoMs + nowMs - this.#requestedMonotonicMs } }
  }

  take(message: Message, ticket: Ticket): Outcome | undefined {
    this.#next = ticket.offset + 1
    const outcome = this.target.take(message, ticket, this)
    if (outcome === undefined) this.#unsettled++
    return outcome
  }

  admitsLarge(): boolean {
    return this.target.admitsLarge?.() !== false
  }

  get takesRuns(): boolean {
    return this.target.takesRuns === true
  }

  takeRun(run: PacketRun): boolean {
    const isTaken = this.target.takeRun!(run)
    if (isTaken) this.#next = run.end
    return isTaken
  }

  settle(ticket: Ticket, outcome: Outcome, confirmed?: (isAccepted: boolean) => void): void {
    if (this.attachment === undefined) return confirmed?.(false)
    this.attachment.settle(ticket, outcome, confirmed)
    if (--this.#unsettled === 0 && this.#isCancelled) this.close()
  }

  detached(why: Detached): void {
    this.isComplete = why === Detached.complete
    if (why === Detached.deleted) this.#next = 0
    else if (this.#next < 0 && this.request.create !== undefined)
      this.refusal = new MqttError(
        Reason.unspecifiedError,
        'MQTT-3.9.3',
        `node ${this.node} is not reachable; subscribe again`,
      )
    this.close()
    this.changed(true)
  }

  cancel(): void {
    this.#isCancelled = true
    this.attachment?.cancel()
    if (this.#unsettled === 0) this.close()
  }

  reportBehind(): void {
    const isBehind = this.target.isBehind?.(this) === true
    if (isBehind !== this.#isBehind) this.attachment?.setBehind(isBehind)
    this.#isBehind = isBehind
  }

  close(hasCrashed = false): void {
    if (hasCrashed) this.reportBehind()
    const { attachment } = this
    this.attachment = undefined
    attachment?.close(hasCrashed)
  }

  #attached(result: number | MqttError, streamId?: string, warning?: string): void {
    this.warning = warning
    this.streamId = streamId
    if (typeof result === 'number') this.#next = result
    else {
      this.refusal = result
      this.close()
    }
    this.attachment?.wake()
    this.changed(false)
  }
}
