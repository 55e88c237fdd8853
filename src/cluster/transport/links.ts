import { type ByteStream, type Clock, destroyed, type Log, type Net, type StreamEvents } from '../../base/host.ts'
import { type LinkFault, linkFault } from '../../base/util/link-fault.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { ClusterOptions } from '../options.ts'
import { Dialer, type DialerOwner, type DialTarget } from './dialer.ts'
import { FramePagePool } from './frame-encoder.ts'
import { type Hello, writeHello } from './hello.ts'
import { Link, type LinkEnd, linkEnds, type LinkOwner } from './link.ts'
import type { NodeId, ClusterModule, Peers } from './peers.ts'
import { type FrameType, isRelease070, releaseRefusal } from './wire.ts'

export const defaultLinkLimits = {
  /**
   * Longest frame that is accepted: the largest MQTT packet and the fields that a frame adds, whatever the packet limit of this node
   * is. The limit of the peer may be higher, and a message that closes the link would be sent again on each new one. Memory is
   * allocated for received bytes only.
   */
  frameBytes: 268_435_460 + 16 * 1024 * 1024,
  /** Window for publish frames to this node. */
  creditBytes: 4 * 1024 * 1024,
  /**
   * The link is closed when more bytes wait for the peer, besides one large frame. It leaves room for frames without credit, such as
   * the snapshot of a table with a million filters.
   */
  unsentBytes: 256 * 1024 * 1024,
  /** Time for the exchange of hello and welcome. */
  helloMs: 5000,
  /** The link is closed when nothing was received for this time. */
  silenceMs: 6000,
  /** First and longest delay between two attempts to dial. Half of each delay is random. */
  dialMinMs: 100,
  dialMaxMs: 1000,
  /** Delay after a node was refused, because its configuration must change first. */
  refusedMs: 5000,
}
export type LinkLimits = Readonly<typeof defaultLinkLimits>

export interface LinksOptions extends Pick<ClusterOptions, 'address' | 'clusterId' | 'host' | 'net' | 'limits'> {
  readonly self: NodeId
  readonly incarnation: number
  /** Called for a new link before the modules learn of it. */
  readonly beforeLinked?: (node: NodeId) => void
  /** Calls `then` when the incarnation is on disk. No link is opened before. */
  readonly whenStored?: (then: () => void) => void
  /** The last start of another node that the store knows, or 0. Earlier ones are refused. */
  readonly storedIncarnationOf?: (node: NodeId) => number
  /** A node refuses this start, because it knows one with this incarnation. */
  readonly superseded?: (incarnation: number) => void
  /** Told of the attempts to dial that show that a node does not run. */
  readonly failures: Pick<DialerOwner, 'refused' | 'turnedAway'>
  readonly wire: { readonly oldest: number; readonly newest: number }
  /** Read when a link comes up, so modules may be added after `Links` was created. */
  readonly modules: readonly ClusterModule[]
}

/** Another process has, or has had, the name of this node. */
export interface NameRejection {
  /** The node that has rejected this one. */
  readonly node: NodeId
  readonly why: string
  /** The other process has a higher incarnation, so this one is also rejected after the other has stopped. */
  readonly needsRestart: boolean
  readonly atMs: number
}

const tickMs = 100
/** The node with the greater name waits before it dials, so that two nodes rarely dial each other at the same time. */
const dialDelayMs = 100
/**
 * Two links that both nodes dialled at the same time come up within this time. A later one means that the peer has lost the first link,
 * and this node has not noticed it yet.
 */
const simultaneousMs = 2000
/** A link counts as delayed when a frame has waited behind others for this time. */
const delayedMs = 1000

const logLevels = {
  closed: 'info',
  duplicate: 'debug',
  itself: 'debug',
  stopped: 'debug',
  broken: 'warn',
  timeout: 'warn',
  silent: 'warn',
  malformed: 'error',
  overfull: 'error',
  refused: 'error',
} as const satisfies Record<LinkEnd, keyof Log>

/** Keeps one link to each other node, and passes their frames to the modules of the cluster. */
export class Links implements Peers, LinkOwner {
  readonly self: NodeId
  readonly pages = new FramePagePool()
  readonly hello: Uint8Array
  readonly creditBytes: number
  readonly frameBytes: number
  /** Number of ended links by reason. */
  readonly endCounts = Object.fromEntries(linkEnds.map((end) => [end, 0])) as Record<LinkEnd, number>
  readonly #options: LinksOptions
  readonly #limits: LinkLimits
  readonly #clock: Clock
  readonly #log: Log
  readonly #dialer: Dialer
  /** Links that are up, in the order in which they came up. */
  readonly #links = new Map<NodeId, Link>()
  /** All links that have not ended. */
  readonly #open = new Set<Link>()
  /** The newest accepted incarnation of each node. */
  readonly #incarnations = new Map<NodeId, { readonly incarnation: number; readonly address: string }>()
  readonly #modulesByFamily: (ClusterModule | undefined)[] = []
  /** The last logged reason for each node without a link. It is logged once. */
  readonly #loggedReasons = new Map<NodeId, string>()
  /** The incarnations that `rejectRelease` was called for. */
  readonly #oldReleases = new Map<NodeId, number>()
  /** The last rejection by each node that has not had a link since. */
  readonly #rejections = new Map<NodeId, NameRejection>()
  readonly #ownAddresses = new Set<string>()
  readonly #stopTicking: () => void
  #dirty: Link[] = []
  /** The link of the frame that is being written. */
  #writing: Link | undefined = undefined
  #isStopped = false
  #isStored = false

  constructor(options: LinksOptions) {
    const { self, incarnation, address, clusterId, wire, host, net, whenStored = (then) => then() } = options
    const limits = { ...defaultLinkLimits, ...options.limits }
    const { creditBytes, frameBytes } = limits
    this.#options = options
    this.#limits = limits
    this.#clock = host.clock
    this.#log = host.log
    this.self = self
    this.creditBytes = creditBytes
    this.frameBytes = frameBytes
    this.hello = writeHello({ clusterId, ...wire, node: self, incarnation, address, creditBytes })
    whenStored(() => (this.#isStored = true))
    const dial: Net['dial'] = (...call) => whenStored(() => (this.#isStopped ? undefined : net.dial(...call)))
    this.#dialer = new Dialer(
      limits,
      host,
      { dial },
      { ...options.failures, opened: (target, stream, node) => this.#opened(target, stream, node) },
    )
    this.#stopTicking = host.clock.every(tickMs, () => this.#tick())
  }

  // ── connecting ─────────────────────────────────────────────────────────────────────────────────────────────────

  /** Keeps a link to `node` until `forget` is called. */
  connect(node: NodeId, address: string): void {
    if (node === this.self || this.#isStopped) return
    this.#dialer.add(node, address, this.self < node ? 0 : dialDelayMs, this.#links.has(node))
  }

  /** Dials a node whose name is not known yet. */
  join(address: string): void {
    if (!this.#isStopped) this.#dialer.addSeed(address)
  }

  /** The number of addresses of `join` at which no node has answered. */
  get unansweredSeeds(): number {
    return this.seeds.size
  }

  /** The attempts to reach those addresses. */
  get seeds(): Dialer['seeds'] {
    return this.#dialer.seeds
  }

  /** The address that a node with a link has announced. */
  addressOf(node: NodeId): string | undefined {
    return this.#links.get(node)?.hello.address
  }

  /** Whether this node announces the address, or has reached itself there. */
  isOwnAddress(address: string): boolean {
    return address === this.#options.address || this.#ownAddresses.has(address)
  }

  /** The start of the node that has a link; 0: it has none. */
  incarnationOf(node: NodeId): number {
    return this.#links.get(node)?.hello.incarnation ?? 0
  }

  /** Rejects this start of a node from now on, because its release is too old. */
  rejectRelease(node: NodeId, incarnation: number): void {
    this.#oldReleases.set(node, incarnation)
    if (this.incarnationOf(node) === incarnation) this.#links.get(node)!.refuse('refused', releaseRefusal(node))
  }

  /** Closes the link to `node`, and does not dial it again. The node may still connect. */
  forget(node: NodeId): void {
    this.#dialer.remove(node)
    this.#incarnations.delete(node)
    this.#loggedReasons.delete(node)
    for (const link of this.#openLinksTo(node)) link.refuse('stopped', 'no link is needed any more')
  }

  /** Takes a stream that a peer has opened. Its certificate has proven that it is `node`. */
  accept(stream: ByteStream, node: NodeId): StreamEvents {
    if (this.#isStopped || !this.#isStored) return destroyed(stream)
    // The peer has given up an earlier attempt that it did not complete.
    for (const link of this.#openLinksTo(node))
      if (link.target === undefined && link.state === 'hello') link.abort('duplicate', 'the peer has reconnected')
    return this.#add(new Link(node, stream, undefined, this))
  }

  /** Whether the node has no link, although it was dialled at this time or later. */
  hasFailedSince(node: NodeId, sinceMs: number): boolean {
    const target = this.#dialer.target(node)
    return target !== undefined && target.state !== 'connected' && target.failedMs >= sinceMs
  }

  /** Why the node has no link, although its address responds. */
  faultOf(node: NodeId): LinkFault | undefined {
    return this.#links.has(node) ? undefined : this.#dialer.target(node)?.fault
  }

  /**
   * Why the cluster does not accept this process. A rejection is repeated at each attempt. Silence does not withdraw that of a member,
   * unless another member has accepted this process.
   */
  get nameRejection(): NameRejection | undefined {
    const isAccepted = this.#links.size > 0
    for (const rejection of this.#rejections.values()) {
      const isRecent = this.#clock.now() - rejection.atMs <= 2 * this.#limits.refusedMs
      // Two processes with one name reject each other, so the other members decide between them.
      if (rejection.node === this.self ? isRecent && !isAccepted : isRecent || !isAccepted) return rejection
    }
    return undefined
  }

  /** Sends pending frames, and closes all links. */
  stop(): void {
    if (this.#isStopped) return
    this.#isStopped = true
    this.#stopTicking()
    for (const link of [...this.#open]) link.refuse('stopped', 'the node is stopping')
  }

  // ── Peers ──────────────────────────────────────────────────────────────────────────────────────────────────────

  linked(): Iterable<NodeId> {
    return this.#links.keys()
  }

  version(to: NodeId): number {
    return this.#links.get(to)?.version ?? 0
  }

  begin(to: NodeId, type: FrameType): RecordWriter | undefined {
    const link = this.#links.get(to)
    if (link === undefined) return undefined
    if (this.#writing !== undefined) throw new Error('a frame was begun before the last one had ended')
    this.#writing = link
    return link.begin(type)
  }

  end(): void {
    const link = this.#writing!
    this.#writing = undefined
    link.end()
  }

  congested(to: NodeId, cannotWait = false): boolean {
    const link = this.#links.get(to)
    return link === undefined || (link.congested && !(cannotWait && link.hasRoomBehindOversized))
  }

  /**
   * Bytes that have arrived from the node while its link was busy in either direction; 0 without a link. They show that the node runs,
   * although a ping or its ack waits behind data. Other bytes do not count, because a node that receives nothing can still send.
   */
  busyBytes(from: NodeId): number {
    return this.#links.get(from)?.busyBytes ?? 0
  }

  /** A large frame or a backlog holds up the frames to or from a node that is not silent, so a missing answer is no failure. */
  isDelayed(node: NodeId): boolean {
    const link = this.#links.get(node)
    if (link === undefined || link.silentTicks * tickMs >= this.#limits.silenceMs / 2) return false
    return link.delayTicks * tickMs >= delayedMs
  }

  /** Bytes of publish frames that may be sent to the node now. */
  credit(to: NodeId): number {
    return this.#links.get(to)?.creditBytes ?? 0
  }

  // ── LinkOwner ──────────────────────────────────────────────────────────────────────────────────────────────────

  helloReceived(link: Link): void {
    const { node, hello } = link
    if (node === this.self && hello.incarnation === this.#options.incarnation)
      return link.refuse('itself', 'it is the node itself')
    const refusal = this.#refusalReason(hello, node)
    if (refusal !== undefined) {
      // That process rejects this one too, but the link ends before its goodbye arrives.
      if (node === this.self && link.target) this.rejected(link, refusal, undefined)
      return link.refuse('refused', refusal)
    }
    const outdated = this.#newerStart(hello)
    if (outdated !== undefined) return link.refuse('refused', outdated, this.#incarnations.get(node)!.incarnation)
    const stored = this.#options.storedIncarnationOf?.(node) ?? 0
    if (hello.incarnation < stored) return link.refuse('refused', earlierStartRefusal(node), stored)
    for (const other of this.#openLinksTo(node)) {
      if (other === link || other.state === 'hello') continue
      if (other.hello.incarnation < hello.incarnation) other.abort('closed', 'the node has restarted')
      else if (this.#keepsOlder(other, link)) return link.refuse('duplicate', 'a link already exists')
      else other.refuse('duplicate', 'there is another link')
    }
    const { incarnation, address } = hello
    this.#incarnations.set(node, { incarnation, address })
    link.welcome(Math.min(this.#options.wire.newest, hello.newest), this.#clock.now())
  }

  /** Both nodes check the cluster and the release, and this one has done so before it reads a goodbye. That leaves the name. */
  rejected({ node }: Link, why: string, laterStart: number | undefined): void {
    this.#rejections.set(node, { node, why, needsRestart: laterStart !== undefined, atMs: this.#clock.now() })
    if (laterStart !== undefined) this.#options.superseded?.(laterStart)
  }

  up(link: Link): void {
    const { node, version, remote, target } = link
    const { address, incarnation } = link.hello
    this.#links.set(node, link)
    this.#rejections.delete(node)
    this.#loggedReasons.delete(node)
    if (target) this.#dialer.identified(target, node, address)
    this.#dialer.linked(node)
    this.#log.info({ node, remote, version, incarnation }, 'linked')
    this.#options.beforeLinked?.(node)
    for (const module of this.#options.modules) {
      this.#modulesByFamily[module.family >>> 4] = module
      // A module may have ended the link.
      if (link.isOpen) module.linked?.(node)
    }
  }

  frame(link: Link, type: number, reader: RecordReader): void {
    this.#modulesByFamily[type >>> 4]?.frame(link.node, type, reader)
  }

  uncongested({ node }: Link): void {
    for (const module of this.#options.modules) module.uncongested?.(node)
  }

  dirty(link: Link): void {
    this.#dirty.push(link)
    if (this.#dirty.length === 1) this.#clock.endOfTurn(this.#flush)
  }

  ended(link: Link, end: LinkEnd, why: string): void {
    const { node, target, remote } = link
    this.endCounts[end]++
    this.#open.delete(link)
    const wasUp = this.#links.get(node) === link
    if (wasUp) this.#links.delete(node)
    const level = end === 'refused' && this.#isOfEndedProcess(link) ? 'warn' : logLevels[end]
    this.#logEnd(
      level,
      { node, remote, end, why },
      wasUp ? 'a cluster link has closed' : 'a link could not be established',
    )
    if (target && !wasUp && end !== 'duplicate') {
      const fault = this.#handshakeFault(link, end, why)
      // A seed and the node's own target may have the same address, and only one of them gets a link.
      for (const dialled of [target, this.#dialer.target(node)])
        if (dialled && (dialled.node ?? node) === node) dialled.fault = fault
    }
    if (end === 'itself' && target) {
      this.#ownAddresses.add(target.address)
      this.#dialer.removeSeed(target)
    }
    if (!this.#isStopped) this.#redial(node, target, end === 'refused')
    if (wasUp) for (const module of this.#options.modules) module.unlinked?.(node)
  }

  // ── beginning and end of links ─────────────────────────────────────────────────────────────────────────────────

  #opened(target: DialTarget, stream: ByteStream, node: NodeId): StreamEvents {
    if (this.#isStopped || !this.#dialer.isWanted(target)) return destroyed(stream)
    if (target.node === undefined || target.node === node) target.state = 'connected'
    else this.#dialer.foundOther(target, node)
    const isConnecting = this.#openLinksTo(node).some(({ state, target }) => state !== 'hello' || target !== undefined)
    if (isConnecting) {
      // The node has connected meanwhile, or was reached at another of its addresses.
      this.#dialer.identified(target, node, target.address)
      return destroyed(stream)
    }
    return this.#add(new Link(node, stream, target, this))
  }

  #add(link: Link): Link {
    this.#open.add(link)
    link.open()
    return link
  }

  /** Why the peer cannot belong to this cluster. */
  #refusalReason(hello: Hello, node: NodeId): string | undefined {
    const { clusterId, self } = this.#options
    const { address } = hello
    if (hello.clusterId !== clusterId) return `it belongs to cluster ${hello.clusterId}, not ${clusterId}`
    if (hello.node !== node) return `it calls itself ${hello.node}, but its certificate says ${node}`
    if (node === self) return `the node at ${address} is also named ${self}: node names must be unique`
    // After a restart at a new address, the old link is closed or falls silent.
    const linked = this.#links.get(node)
    const isAnswering = linked !== undefined && linked.silentTicks * tickMs < this.#limits.silenceMs / 2
    if (isAnswering && linked.hello.address !== address && linked.hello.incarnation < hello.incarnation)
      return `another running node, at ${linked.hello.address}, is also named ${node}: node names must be unique`
    return this.#releaseRefusal(hello)
  }

  #releaseRefusal(hello: Hello): string | undefined {
    const { wire, self } = this.#options
    const { node, oldest, newest } = hello
    if (newest < wire.oldest || isRelease070(hello) || this.#oldReleases.get(node) === hello.incarnation)
      return releaseRefusal(node)
    if (oldest > wire.newest)
      return `${node} supports wire protocol ${rangeText(hello)}, but ${self} supports ${rangeText(wire)}`
    return undefined
  }

  /** Why a link that this node has dialled did not come up; undefined if the network may be the cause. */
  #handshakeFault({ hello }: Link, end: LinkEnd, why: string): LinkFault | undefined {
    if (end === 'refused') return linkFault(why === this.#releaseRefusal(hello) ? 'release' : 'rejected', why)
    // In TLS 1.3, the server checks the client's certificate after the client has completed the handshake.
    if (hello === undefined && (end === 'closed' || end === 'broken'))
      return linkFault(
        'closed',
        "it responds, but closes the connection, as it does when it rejects this node's certificate",
      )
    return undefined
  }

  /** A later start of a node with the same name was accepted before. */
  #newerStart({ node, incarnation, address }: Hello): string | undefined {
    const accepted = this.#incarnations.get(node)
    if (accepted === undefined || incarnation >= accepted.incarnation) return undefined
    if (accepted.address === address) return earlierStartRefusal(node)
    return `another node, at ${accepted.address}, is also named ${node} and started later: node names must be unique`
  }

  /** Which of two links to the same process is kept? Both nodes decide alike: the one that the node with the smaller name dialled. */
  #keepsOlder(older: Link, newer: Link): boolean {
    if (this.#clock.now() - older.welcomedMs > simultaneousMs) return false
    const isOlderOurs = older.target !== undefined
    const isNewerOurs = newer.target !== undefined
    if (isOlderOurs === isNewerOurs) return false
    return isOlderOurs === this.self < older.node
  }

  /** Dials the target of an ended link again, and the node if it has no other link. */
  #redial(node: NodeId, target: DialTarget | undefined, isRefused: boolean): void {
    if (target && target.node !== node && this.#dialer.isWanted(target)) this.#dialer.unlinked(target, isRefused)
    const known = this.#dialer.target(node)
    if (known && this.#openLinksTo(node).every(({ state }) => state === 'hello'))
      this.#dialer.unlinked(known, isRefused)
  }

  /** The hello of a process can arrive after that of its successor, which needs no action of the operator. */
  #isOfEndedProcess({ node, hello }: Link): boolean {
    const accepted = this.#incarnations.get(node)
    return accepted !== undefined && accepted.address === hello?.address && hello.incarnation < accepted.incarnation
  }

  #logEnd(
    level: keyof Log,
    fields: { node: NodeId; remote: string; end: LinkEnd; why: string },
    message: string,
  ): void {
    const { node, why } = fields
    if (level === 'debug' || this.#loggedReasons.get(node) === why) return this.#log.debug(fields, message)
    this.#loggedReasons.set(node, why)
    this.#log[level](fields, message)
  }

  #openLinksTo(node: NodeId): Link[] {
    return [...this.#open].filter((link) => link.node === node)
  }

  // ── turns and ticks ────────────────────────────────────────────────────────────────────────────────────────────

  readonly #flush = (): void => {
    const dirty = this.#dirty
    this.#dirty = []
    for (const link of dirty) {
      link.isDirty = false
      if (link.isOpen) this.#flushOne(link)
    }
  }

  #flushOne(link: Link): void {
    link.encoder.flush()
    const { pendingBytes } = link.encoder
    if (pendingBytes > this.#limits.unsentBytes) link.abort('overfull', `${pendingBytes} bytes are queued for it`)
  }

  // Time is counted in ticks, not by the clock: after a suspension of this process all peers would seem silent.
  #tick(): void {
    const { helloMs, silenceMs } = this.#limits
    for (const link of [...this.#open]) {
      link.tick()
      if (link.state !== 'up') {
        if (link.ticks * tickMs > helloMs) link.abort('timeout', 'no hello or welcome in time')
      } else if (link.silentTicks * tickMs > silenceMs)
        link.abort('silent', `nothing received for ${silenceMs / 1000} s`)
      else if (link.idleTicks * tickMs > silenceMs / 4) link.sendCredit()
    }
    this.#dialer.tick()
  }
}

function rangeText({ oldest, newest }: { readonly oldest: number; readonly newest: number }): string {
  return oldest === newest ? `version ${newest}` : `versions ${oldest} to ${newest}`
}

function earlierStartRefusal(node: NodeId): string {
  return `it is an older instance of ${node}: a newer one has already connected. If that one has stopped, restart ${node}`
}
