import type { Clock } from '../base/host.ts'
import type { Message } from '../base/message/message.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import { baseAddress, publicFilters, topicOfAddress } from './address.ts'
import { Bindings } from './bindings/bindings.ts'
import { OutputNodes } from './output/output-nodes.ts'
import { type Channel, ChannelKind } from '../coordination/port/channel.ts'
import { type Attachment, type AttachRequest, type Consumer, Detached } from './consumer.ts'
import { checkTenantLimit, ConsumerFilters } from './consumers/consumer-filters.ts'
import { ClientLimits } from './creation/client-limits.ts'
import { Creation } from './creation/creation.ts'
import { EarlyMessages } from './creation/early-messages.ts'
import { PendingStreams } from './creation/pending-streams.ts'
import { DeclaredQueues } from './declared-queues.ts'
import { allowsQos0, qos0NotAllowed } from './qos0-consumers.ts'
import { declarationOf, type Definition, type Definitions, isTemporary } from './definition.ts'
import { FormerFilters } from './former-filters.ts'
import { ProducerSequences } from './log/producer-sequences.ts'
import { LaterAttachment } from './later-attachment.ts'
import type { StoredState } from './life/codec.ts'
import { OutrankedParts } from './outranked-parts.ts'
import { Moves } from './move/moves.ts'
import { attachReader } from './stream/identity.ts'
import { KnownReaders } from './stream/known-readers.ts'
import { SessionPositions } from './stream/session-positions.ts'
import { addressOfKey, type DestinationOrigin, destinationPrefix } from './tables.ts'
import type { Packings } from './log/packing.ts'
import type { Tasks } from '../base/util/tasks.ts'
import type { RecoveredSession } from '../store/port.ts'
import type { StreamContext } from './stream/stream.ts'
import { StreamTransactions } from './stream/transactions.ts'
import { destinationContext, type DestinationParts, spaceQuota } from './context.ts'
import { Partitions } from './partitions/partitions.ts'
import { Directory } from './remote/directory.ts'
import { type Attach, type Attached, Frame } from './remote/frames.ts'
import { type HostContext, HostedDestination } from './hosted-destination.ts'
import { RemoteConsumers } from './remote/remote-consumers.ts'
import { RemoteDestinations } from './remote/remote-destinations.ts'
import { RestoredDestinations } from './restored-destinations.ts'
import { recoverSessions } from './recovered-sessions.ts'
import { unlessOutage } from '../store/replica-outage.ts'
import type { Steps } from '../base/util/steps.ts'

/** More destinations take turns, so that the cost of a tick does not grow with their number. */
const destinationsPerTick = 1000
const maxWarningChars = 1000

/** The queues and streams of this node, and access to those of other nodes. Each is stored on one node. */
export class Destinations {
  /** By address. */
  readonly hosted = new Map<string, HostedDestination>()
  readonly directory: Directory
  readonly consumerFilters: ConsumerFilters
  readonly clientLimits: ClientLimits
  readonly creation: Creation
  readonly declared: DeclaredQueues
  readonly moves: Moves
  readonly pending: PendingStreams
  readonly earlyMessages: EarlyMessages
  readonly formerFilters: FormerFilters
  readonly bindings: Bindings
  /** The name of this node; empty without a cluster. */
  readonly self: string
  readonly clock: Clock
  readonly tasks: Tasks
  readonly packings: Packings
  readonly outputNodes: OutputNodes
  readonly partitions: Partitions
  readonly restored: RestoredDestinations
  /** What this node knows about the readers of streams, whichever node has the stream. */
  readonly readers: Pick<StreamContext, 'kafkaGroups' | 'groupStarts'> & Pick<HostContext, 'knownReaders'>
  /** With the buffers of outputs, and all partitions. */
  readonly configured: Definitions
  onTick = (): void => {}
  readonly #parts: DestinationParts
  readonly #context: HostContext
  readonly #channel: Channel
  readonly #remote: RemoteDestinations
  readonly #positions: SessionPositions
  readonly #outranked: OutrankedParts
  #ids = 0
  #rotation = this.hosted.values()

  constructor(parts: DestinationParts, configured: Definitions = new Map()) {
    this.#parts = parts
    this.clock = parts.clock
    this.consumerFilters = new ConsumerFilters(parts)
    const channel = (this.#channel = parts.cluster.channel(ChannelKind.queues, {
      frame: (from, reader) => {
        const type = reader.u8()
        if (type < Frame.attached) consumers.frame(from, type, reader.varint(), reader, this.tasks)
        else this.#remote.frame(type, reader.varint(), reader)
      },
      linked: () => {
        this.directory.version++
        parts.absentDestinations.invalidate()
        for (const { stream } of this.hosted.values()) stream?.linked()
      },
      unlinked: (node) => {
        this.declared.linkEnded(() => consumers.unlinked(node))
        this.#remote.unlinked(node)
      },
      announced: (node, key, value) => this.directory.announced(node, key, value),
    }))
    const consumers = new RemoteConsumers(channel, this.#attachHere, parts.now, parts.sessions.messageMemory.limitBytes)
    this.self = channel.self
    this.directory = new Directory(channel, (kind, listener) => parts.cluster.channel(kind, listener), parts.fullQueues)
    this.directory.onChange((address) => parts.absentDestinations.changed(address))
    this.#outranked = new OutrankedParts(this, channel)
    const { votes } = (this.creation = new Creation(parts, this, channel))
    this.restored = new RestoredDestinations(parts, channel, this.directory, votes.ranges)
    const { cluster, store } = parts
    this.formerFilters = new FormerFilters(channel, parts)
    this.bindings = new Bindings(parts, this)
    const isKept = (address: string): boolean => parts.absentDestinations.has(address)
    this.earlyMessages = new EarlyMessages(cluster, store, (address, node) => this.#mayKeepFor(address, node), isKept)
    this.pending = new PendingStreams(parts, votes, this.directory, (...stream) => this.declare(...stream, 'api'))
    this.partitions = new Partitions(parts, this, () => this.creation.follow())
    this.configured = this.partitions.configured
    this.#configure(configured)
    const destinations = destinationContext(parts, channel, this.bindings.dotted)
    this.tasks = destinations.tasks
    this.packings = destinations.packings
    this.#positions = new SessionPositions(parts, this, destinations.groupStarts)
    const knownReaders = new KnownReaders(parts, channel.self)
    this.readers = { kafkaGroups: destinations.kafkaGroups, groupStarts: destinations.groupStarts, knownReaders }
    const space = spaceQuota(parts)
    this.clientLimits = new ClientLimits(parts, this.hosted)
    this.#context = {
      parts,
      destinations,
      knownReaders,
      earlyMessages: this.earlyMessages,
      directory: this.directory,
      formerFilters: this.formerFilters,
      bindings: this.bindings,
      partitions: this.partitions,
      space,
      usesOfCreators: new WeakMap(),
      clientDestinations: this.clientLimits,
    }
    this.declared = new DeclaredQueues(parts, this.#context, this)
    parts.deadLetters.ownerOfDestination = (destination) => this.#ownerOf(destination)
    parts.deadLetters.keyOfDestination = (address) => {
      const definition = this.hosted.get(address)?.state.definition ?? this.partitions.definitionOf(address)
      return definition?.kind === 'buffer' ? undefined : definition?.key
    }
    this.directory.onChange(() => (parts.publisherOrigins.hasDestinations = !this.directory.isEmpty))
    this.#remote = new RemoteDestinations(channel, this.#context.destinations)
    const outputNodes = (this.outputNodes = new OutputNodes(
      cluster.channel,
      (any) => (parts.publisherOrigins.areNeeded = any),
    ))
    const moveContext = { ...this.#context, outputNodes, hosted: this.hosted, newId: () => this.#newId() }
    this.moves = new Moves(moveContext, (address) => this.configured.get(address))
    // Before the first client connects.
    if (!parts.cluster.ready) parts.cluster.whenReady(() => this.creation.createConfigured())
    parts.stored.onRestoreInSteps(destinationPrefix, (sessions) => this.#restore(sessions))
  }

  /** Creates and changes the destinations of a configuration. One that is no longer in it stays, with its messages. */
  configure(configured: Definitions = new Map()): void {
    this.#configure(
      new Map([...configured, ...[...this.partitions.inFile].filter(([, { kind }]) => kind === 'buffer')]),
    )
  }

  /** As `configure`, for the buffers of outputs. */
  configureBuffers(buffers: Definitions): void {
    this.#configure(new Map([...[...this.partitions.inFile].filter(([, { kind }]) => kind !== 'buffer'), ...buffers]))
  }

  /** The filters of a queue or stream on any node, without the topic of its address. @param address may be that of a partition */
  knownFilters(address: string): readonly string[] {
    const base = baseAddress(address)
    const definition =
      this.partitions.definitionOf(base) ?? this.hosted.get(base)?.state.definition ?? this.configured.get(base)
    if (definition !== undefined) return publicFilters(base, definition).filter((one) => one !== topicOfAddress(base))
    return this.directory.nodesOf(base).flatMap((node) => this.#parts.absentDestinations.announcedFilters(node, base))
  }

  /** The buffers of outputs on this node. */
  get buffers(): HostedDestination[] {
    return [...this.directory.buffers].flatMap((address) => this.hosted.get(address) ?? [])
  }

  /** A stored queue also exists while its node is unreachable. The bindings of a temporary one are still known after its end. */
  exists(address: string): boolean {
    return this.hosted.has(address) || this.configured.has(address) || this.directory.has(address)
  }

  isInFile(base: string): boolean {
    return this.partitions.inFile.has(base)
  }

  #configure(inFile = this.partitions.inFile): void {
    this.partitions.configure(inFile)
    this.creation.follow([...this.hosted.keys()])
  }

  /** Creates a destination on this node, or changes it. In a cluster, a new one must have been granted by `StreamVotes`. */
  declare(address: string, definition: Definition, origin: DestinationOrigin, owner?: string): HostedDestination {
    const hosted = this.creation.declare(address, definition, origin, owner)
    if (this.partitions.isChanged) this.creation.follow()
    return hosted
  }

  /** Deletes a destination of this node with its messages. False: there is none. */
  delete(address: string): boolean {
    this.moves.cancel(address)
    const hosted = this.hosted.get(address)
    this.creation.deleted(address, hosted)
    if (hosted) this.declared.deleted(hosted)
    hosted?.delete()
    this.earlyMessages.deleted(address)
    return this.hosted.delete(address)
  }

  /** Adds a message to a destination of this node, without publishing it. */
  add(hosted: HostedDestination, message: Message): void {
    if (hosted.destination.append(message)) this.#parts.store.endMessage(message)
  }

  /** Calls `then` when the changes of a destination are durable, and the other nodes send it their messages. Undefined: a pending stream. */
  whenEffective(hosted: HostedDestination | undefined, then: () => void): void {
    const { store } = this.#parts
    const recorded = (): void => {
      const wait = this.#parts.cluster.subscribeBarrier(store.hasDisk && hosted?.isTemporary !== true)
      if (wait === undefined || wait.over) then()
      else wait.waiter = { over: then }
    }
    if (hosted) hosted.destination.whenRecorded(recorded)
    else store.whenDurable(store.sync(), recorded)
  }

  /** The node that has a destination, or else the one that is known to create it next. */
  holderOf(address: string): string | undefined {
    const { votes } = this.creation
    return this.directory.nodesOf(address)[0] ?? votes.formerHosts.of(address)[0] ?? votes.claimantOf(address)
  }

  /** Whether consumers and changes must wait for a move from or to this node. */
  isMoving(address: string): boolean {
    const hosted = this.hosted.get(address)
    return hosted ? !hosted.life.allows('serve') : this.moves.has(address)
  }

  /** Undefined: the node is not reachable. @throws MqttError */
  attach(node: string, consumer: Consumer, asked: AttachRequest, attached: Attached): Attachment | undefined {
    const request = this.#positions.withSession(asked)
    if (node === this.self) return this.#attachHere(consumer, request, attached)
    const attachment = this.#remote.attach(node, consumer, request, attached)
    if (attachment === undefined) this.#context.destinations.groupStarts.unreached(request)
    return attachment
  }

  tick(nowMs: number): void {
    this.creation.votes.tick(nowMs)
    this.partitions.tick(nowMs)
    this.creation.createConfigured()
    this.pending.tick(nowMs)
    if (this.#parts.cluster.ready) this.earlyMessages.tick()
    this.formerFilters.tick()
    this.moves.tick(nowMs)
    this.#positions.tick(nowMs)
    const wallMs = this.clock.wall()
    for (const hosted of this.#nextToTick()) {
      if (!hosted.life.allows('serve')) continue
      hosted.correctCreation(wallMs)
      hosted.checkRank()
      this.creation.reserveOffsets(hosted)
      hosted.tick(nowMs)
      if (this.declared.awaitsConsumer(hosted, this.#channel)) hosted.markUsed()
      if (hosted.isAbandoned(nowMs)) this.#deleteAbandoned(hosted)
      else if (this.#parts.cluster.ready && !hosted.isTemporary && !this.moves.has(hosted.destination.address)) {
        this.restored.confirm(hosted, nowMs)
        this.moves.follow(hosted)
        this.partitions.returned.follow(hosted)
        this.#outranked.review(hosted, this.#parts.now())
      }
    }
    this.onTick()
  }

  #nextToTick(): Iterable<HostedDestination> {
    // An iterator that is not advanced keeps all earlier tables of its map in memory, with the deleted destinations.
    if (this.hosted.size <= destinationsPerTick) return (this.#rotation = this.hosted.values())
    const next: HostedDestination[] = []
    while (next.length < destinationsPerTick) {
      const { value } = this.#rotation.next()
      if (value === undefined) this.#rotation = this.hosted.values()
      else next.push(value)
    }
    return next
  }

  stop(): void {
    for (const { destination } of this.hosted.values()) destination.flush()
    this.tasks.stop()
  }

  readonly #attachHere: Attach = (consumer, request, attached) => {
    const { address } = request
    if (this.hosted.has(address) || this.moves.has(address) || this.#parts.cluster.alone)
      return this.#attachNow(consumer, request, attached)
    this.#check(request)
    this.creation.definitionFor(request)
    const later = new LaterAttachment(attached)
    this.clock.endOfTurn(() =>
      this.creation.votes.request(address, this.configured.get(address)?.node === this.self, (why) =>
        later.begin(() => {
          if (why === undefined || this.hosted.has(address)) return this.#attachNow(consumer, request, attached)
          throw new MqttError(Reason.unspecifiedError, 'MQTT-3.9.3', `${address} cannot be created now: ${why}`)
        }),
      ),
    )
    return later
  }

  /** @throws MqttError */
  #attachNow(consumer: Consumer, request: AttachRequest, attached: Attached): Attachment {
    const { address } = request
    const warning = this.#check(request)
    const known = this.hosted.get(address)
    if (known) this.declared.checkAccess(known, request)
    // Until the old node has deleted its copy, that may still become the stream, with other messages at the newest offsets.
    const isCopied = known?.stream && this.directory.isCopied(address)
    if (isCopied || this.isMoving(address)) {
      // During a move, a consumer tries again with each tick.
      this.clock.endOfTurn(() => consumer.detached(Detached.interrupted))
      return new LaterAttachment(attached)
    }
    const hosted = known ?? this.declare(address, ...this.creation.definitionFor(request))
    const { destination, stream } = hosted
    const id = stream && hosted.state.id
    const [attachment, offset] = stream
      ? this.#positions.attach(stream, request, () => attachReader(this.#parts, stream, consumer, request))
      : destination.attach(consumer, request)
    hosted.markConsumed()
    const { store } = this.#parts
    const confirm = (): void => attached(offset, id, warning)
    // Consumers must be able to empty a full disk, and to read during an outage of the replica.
    // An AMQP consumer creates nothing that would have to be stored.
    if (store.full || request.isAmqp === true) this.clock.endOfTurn(confirm)
    else this.whenEffective(hosted, unlessOutage(store, confirm, confirm))
    const left = (): void => this.declared.consumerLeft(hosted, request.node)
    return hosted.attachments.add(consumer, attachment, request.pulls ? undefined : left)
  }

  /** Before a destination is created or gets a consumer. @returns a warning @throws MqttError */
  #check(request: AttachRequest): string | undefined {
    const definition = this.hosted.get(request.address)?.state.definition ?? this.configured.get(request.address)
    if (request.competesWithQos0 && !allowsQos0(definition)) throw qos0NotAllowed
    if (!definition && request.create !== undefined) {
      checkTenantLimit(this.#parts, this.hosted, request)
      this.consumerFilters.creates(request)
    }
    return definition && this.consumerFilters.check(request, definition)?.slice(0, maxWarningChars)
  }

  #deleteAbandoned({ destination, stream }: HostedDestination): void {
    const { address, messages } = destination
    const why = 'deleted a client-created queue or stream that nobody had read for limits.unusedSeconds'
    if (declarationOf(destination.definition) === undefined) this.#parts.host.log.warn({ address, messages }, why)
    if (!stream) for (let count = 0; count < messages; count++) destination.lose('expired', undefined)
    this.delete(address)
  }

  /** @param name an address, or `$share/GROUP/ADDRESS` */
  #ownerOf(name: string): string {
    const [, group, ...address] = name.split('/')
    const hosted = this.hosted.get(name) ?? this.hosted.get(address.join('/'))
    return hosted?.stream?.group(group!)?.owner ?? hosted?.shareOwner ?? name
  }

  /** Messages that wait for an unreachable node with a part of the destination are kept if that node is evicted. */
  #mayKeepFor(address: string, host: string): boolean {
    const nodes = this.directory.nodesOf(address)
    const isAway = this.#channel.members().some(({ node, isReachable }) => !isReachable && nodes.includes(node))
    return !this.#parts.cluster.ready || !nodes.includes(host) || isAway || this.#parts.absentDestinations.has(address)
  }

  /** Opens a new or stored destination. */
  host(address: string, state: StoredState, sessions: readonly RecoveredSession[]): HostedDestination {
    const context = isTemporary(state.definition) ? this.declared.temporaryContext() : this.#context
    const hosted = new HostedDestination(address, { ...state, id: state.id ?? this.#newId() }, context, sessions)
    this.hosted.set(address, hosted)
    return hosted
  }

  /**
   * The position of the store differs even if the clock repeats itself. The random part separates equally named nodes of several
   * clusters that start together, whose outputs would otherwise share a position in one database, and their message ids.
   */
  #newId(): string {
    const { store, host } = this.#parts
    const random = Buffer.from(host.random.bytes(6)).toString('base64url')
    return [this.self, Math.floor(this.clock.wall()), store.next, ++this.#ids, random].join('/')
  }

  *#restore(recovered: readonly RecoveredSession[]): Steps<void> {
    const { tables } = this.#context.destinations
    const byAddress = recoverSessions(recovered, this.#context.destinations, this.#parts.store)
    const restored = new Map<string, HostedDestination | undefined>()
    for (const [address, state] of [...tables.states]) {
      const own = byAddress.get(address)!
      restored.set(
        address,
        state.arrival ? this.moves.restoreArrival(address, state, own) : this.host(address, state, own),
      )
    }
    for (const [key, offset] of [...tables.offsets]) {
      const stream = restored.get(addressOfKey(key))?.stream
      if (stream) stream.restoreReader(key, offset)
      else tables.offsets.delete(key)
    }
    this.bindings.restore(tables.bindings, restored)
    ProducerSequences.restore(tables.producers, tables.producers, (at) => restored.get(at)?.destination.producers)
    StreamTransactions.restore(tables, (at) => restored.get(at)?.destination.transactions)
    for (const hosted of this.hosted.values()) this.moves.restoreDeparture(hosted)
    for (const hosted of restored.values()) hosted?.destination.beginRun(this.#newId())
    yield* this.restored.begin(restored.values())
    this.creation.votes.restore()
    this.pending.restore()
    this.declared.deleteTransient()
    this.creation.restored()
    this.#configure()
  }
}
