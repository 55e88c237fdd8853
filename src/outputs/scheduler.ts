import type { FleetBroker } from '../fleet/fleet-broker.ts'
import { bufferAddress, outputOfAddress } from '../destinations/address.ts'
import type { OutputBufferDefinition } from '../destinations/definition.ts'
import type { Destinations } from '../destinations/destinations.ts'
import type { HostedDestination } from '../destinations/hosted-destination.ts'
import { OutputClaim } from '../destinations/output/output-nodes.ts'
import { convertBridgeTables } from './older-formats/bridge-tables.ts'
import { StateTopics } from './state-topics.ts'
import { type OtherSources, StoredSource } from './source/stored-source.ts'
import { ConversionMemory } from './reader/conversion-memory.ts'
import type { BufferDefinition } from './definition.ts'
import { instanceName, instancesOf, streamOfAddress } from './instances.ts'
import { intervalsKey, isGivenByOther } from './source/intervals.ts'
import { deferredKey } from './source/deferred-offsets.ts'
import { lettersKey } from './source/letter-offsets.ts'
import { gapsKey, SourceLosses } from './source/losses.ts'
import { SourceChanges } from './source/source-changes.ts'
import { layoutKey, type OutputState, OutputStates } from './states.ts'

/** After a risk of this length, outputs close their connections. Until then they only send nothing new. */
const closeAfterMs = 2000
/** Outputs that have not started count as stopped only after this time, because each takeover makes them wait for a lease of 3 s. */
const startWithinMs = 5000
/** The state of a deleted output is removed after one to two of these periods. */
const forgetMs = 10_000
/** In the state of an instance: whether it is paused. The instance for a new partition begins like the first one. */
const pausedKey = 'paused'
/** The identity of the part of its source from which an instance has run last. An eviction makes a second part. */
const partKey = 'part'
/**
 * The rows that only describe the sources of an output; `published` is that of `TopicSink`. The rows of a bridge describe its session at
 * the remote broker, which outlives the bridge. Without them, its return would lose or double messages, so they stay.
 */
const disposableKeys = [
  intervalsKey,
  lettersKey,
  layoutKey,
  deferredKey,
  gapsKey,
  pausedKey,
  partKey,
  'published',
  'kafka-producers',
]

export interface SchedulerListener {
  /** The output must run on this node now. */
  start(source: StoredSource): void
  /** The output must stop at once, and must not use the source any more. */
  stop(source: StoredSource): void
}

/**
 * Decides which outputs run on this node: those whose buffer or stream is here.
 *
 * None runs while this node may have been replaced. That is checked before each step, because a process can be paused between two ticks.
 *
 * After a partition, two nodes may have a part. The output then sends the rest of the retired part first, and continues with the other.
 * The same holds for a previous source after a reload.
 */
export class OutputScheduler {
  readonly conversionMemory = new ConversionMemory()
  readonly stateTopics: StateTopics
  /** Why the outputs of this node are stopped. */
  stoppedBy: string | undefined = undefined
  readonly #broker: FleetBroker
  readonly #destinations: Destinations
  readonly #listener: SchedulerListener
  readonly #states: OutputStates
  readonly #changes: SourceChanges
  /** The sources of the running instances, by name. */
  readonly #running = new Map<string, StoredSource>()
  /** The instances that were paused or resumed while they did not run, so that their state is outdated. */
  readonly #unsharedPauses = new Set<string>()
  #configured: readonly BufferDefinition[] = []
  /** Describes the sources and partitions from which `#definitions` were made. */
  #layout = ''
  /** By output: why it keeps its previous source. */
  #refusals = new Map<string, string>()
  /** The definitions of all instances. */
  #definitions: ReadonlyMap<string, BufferDefinition> = new Map()
  /** The first tick of the current risk of a replacement. */
  #riskSinceMs: number | undefined = undefined
  /** An output has left out a step because of a risk, and must be woken. */
  #isAwaited = false
  #isConverted = false
  /** Describes the outputs whose buffers differ from their configuration, because of a previous stream. */
  #waitingBuffers = ''
  #isFollowing = false
  /** The outputs of which no node had a trace at the last look. */
  #gone = { names: new Set<string>(), atMs: -Infinity }

  constructor(broker: FleetBroker, listener: SchedulerListener) {
    this.#broker = broker
    this.#destinations = broker.destinations
    this.#listener = listener
    this.#states = new OutputStates(broker.parts)
    this.stateTopics = new StateTopics(broker, this.#states)
    const runningState = (name: string): OutputState | undefined => this.#running.get(name)?.state
    this.#changes = new SourceChanges(this.#destinations, this.#states, runningState, broker.parts.host.log)
    this.#destinations.formerFilters.sourceInUse = (address) => this.#sourceInUse(outputOfAddress(address))
    this.#states.onReplaced = this.#destinations.outputNodes.onFinishing = (name) =>
      this.#running.get(name)?.interrupt()
  }

  /** Call it before the first client connects, and after each reload. Outputs start with the next tick of the broker. */
  configure(definitions: readonly BufferDefinition[]): void {
    const destinations = this.#destinations
    this.#configured = definitions
    this.#updateInstances(true)
    destinations.creation.onConfigured = () => this.#followSources()
    this.#configureBuffers(true)
    for (const [name, source] of this.#running) if (this.#hostedOf(name) !== source.hosted) this.#stop(source)
    destinations.onTick = () => this.#tick()
  }

  /** The names of the instances of all outputs. */
  get names(): string[] {
    return [...this.#definitions.keys()]
  }

  /** The node that has the buffer or stream of an output, reachable or not; empty without a cluster. */
  nodeOf(name: string): string | undefined {
    const { outputNodes, directory } = this.#destinations
    return outputNodes.finisherOf(name) ?? directory.nodesOf(this.addressOf(name))[0]
  }

  /** The buffer of a configured output if it is on this node, also while the output does not run. */
  stored(name: string): StoredSource | undefined {
    const hosted = this.#hostedOf(name)
    return this.#running.get(name) ?? (hosted && this.#storedSource(name, hosted))
  }

  /** This node's copy of the state of an output. */
  stateOf(name: string): Pick<OutputState, 'get'> {
    return { get: <T>(key: string) => this.#states.get<T>(name, key) }
  }

  /** The buffers on this node whose outputs are not in its configuration. */
  removed(): StoredSource[] {
    return this.#unconfigured().filter(({ name }) => !this.#definitions.has(name))
  }

  /** Deletes a buffer of `removed` with its messages. False: there is none. */
  delete(name: string): boolean {
    const address = bufferAddress(name)
    return !this.#destinations.configured.has(address) && this.#destinations.delete(address)
  }

  setPaused(source: StoredSource, isPaused: boolean): void {
    if (source.isPaused !== isPaused) source.isPaused = isPaused
    if (this.#running.get(source.name) === source) this.#sharePause(source)
    else this.#unsharedPauses.add(source.name)
  }

  stop(): void {
    this.#destinations.onTick = this.#destinations.creation.onConfigured = () => {}
    for (const source of this.#running.values()) this.#stop(source)
  }

  /** True: the instances have changed. */
  #updateInstances(isReload: boolean): boolean {
    const { outputNodes, partitions } = this.#destinations
    const outputs = this.#configured.map((one) => this.#withAllowedSource(one))
    const counts = outputs.map((one) => partitions.countOf(sourceAddress(one)))
    const layout = [...counts, ...outputs.map(sourceAddress)].join()
    if (!isReload && layout === this.#layout) return false
    this.#layout = layout
    const before = this.#definitions
    const instances = outputs.flatMap((one, at) => instancesOf(one, counts[at]!))
    this.#definitions = new Map(instances.map((one) => [one.name, one]))
    for (const name of before.keys()) if (!this.#definitions.has(name)) outputNodes.announce(name, OutputClaim.none)
    for (const { name } of instances) if (!before.has(name)) outputNodes.announce(name, OutputClaim.configured)
    return true
  }

  /** A source changes exactly only within one turn of one node. With partitions, that would lose or repeat messages. */
  #withAllowedSource(output: BufferDefinition): BufferDefinition {
    const { configured, directory, hosted } = this.#destinations
    const { name } = output
    const wasRefused = this.#refusals.delete(name)
    if (!this.#changes.isBoundElsewhere(name, sourceAddress(output))) return output
    const { address, filters } = this.#changes.intervalsOf(name).at(-1)!
    const exists = directory.nodesOf(address).length > 0
    const hasPartitions = (source: string): boolean => configured.get(source)?.partitions !== undefined
    if (!hasPartitions(address) && !(exists && hasPartitions(sourceAddress(output)))) return output
    const reason = `it still reads ${address}, because an output cannot change to or from a stream with partitions. Give it a new name`
    this.#refusals.set(name, reason)
    if (!wasRefused) this.#broker.parts.host.log.warn({ output: name, reason }, 'the output has not changed its source')
    if (address !== bufferAddress(name)) return { ...output, filters: [], stream: streamOfAddress(address) }
    const stored = hosted.get(address)?.state.definition as OutputBufferDefinition | undefined
    const { maxBytes = output.maxBytes, keepSeconds = output.keepSeconds, overflow, node } = stored ?? output
    return { ...output, maxBytes, keepSeconds, overflow, node, filters, stream: undefined }
  }

  /** See `pausedKey`. */
  #sharePause({ state, hosted, isPaused, isPartitioned }: StoredSource): void {
    const lastPart = state.get(partKey)
    if ((isPaused || lastPart !== undefined || isPartitioned()) && lastPart !== hosted.state.id)
      state.set(partKey, hosted.state.id)
    if (isPaused !== (state.get(pausedKey) ?? false)) state.set(pausedKey, isPaused || undefined)
  }

  /** A request reaches only the part whose turn it is, so the next part continues as that one has ended. */
  #inheritPause(source: StoredSource, isNew: boolean): void {
    const { name, output, state, hosted } = source
    if (this.#unsharedPauses.delete(name)) return
    const lastPart = state.get<string>(partKey)
    if (isNew) source.isPaused = this.#states.get(output, pausedKey) === true
    else if (lastPart !== undefined && lastPart !== hosted.state.id) source.isPaused = state.get(pausedKey) === true
  }

  #tick(): void {
    const { cluster, collections } = this.#broker.parts
    if (!cluster.ready) return
    if (!this.#isConverted) this.#convert()
    // A stored output may have been changed or removed while this node was away.
    const isSafe = this.#checkRisk() && collections.isCurrent
    for (const name of this.#definitions.keys()) {
      const hosted = this.#hostedOf(name)
      const running = this.#running.get(name)
      this.#claim(name, hosted)
      const isDue = hosted !== undefined && this.#isTurnOf(hosted, name) && this.stoppedBy === undefined
      if (running !== undefined && (!isDue || running.hosted !== hosted)) this.#stop(running)
      if (!this.#running.has(name) && isDue && isSafe && hosted.life.allows('serve') && !cluster.leases.awaitsEvicted())
        this.#start(this.#storedSource(name, hosted))
    }
    for (const source of this.#running.values()) this.#sharePause(source)
    if (isSafe) this.stateTopics.tick(this.#running)
    if (this.#destinations.buffers.length > 0) for (const source of this.#unconfigured()) this.#closeRemoved(source)
    if (this.#destinations.clock.now() >= this.#gone.atMs + forgetMs) this.#forgetDeleted()
  }

  /** Also the previous buffers of outputs that read a stream now. */
  #unconfigured(): StoredSource[] {
    const { buffers, configured } = this.#destinations
    return buffers
      .filter(({ destination }) => !configured.has(destination.address))
      .map((hosted) => new StoredSource(outputOfAddress(hosted.destination.address)!, hosted))
  }

  /** While an output still takes its messages from a stream, its buffer takes none, and belongs on the node of that stream. */
  #configureBuffers(isReload = false): void {
    const { cluster } = this.#broker.parts
    const { hosted, self } = this.#destinations
    const waiting: unknown[] = []
    const buffers = new Map<string, OutputBufferDefinition>()
    for (const one of this.#definitions.values()) {
      if (one.stream !== undefined) continue
      const address = bufferAddress(one.name)
      const node = this.#changes.enderOf(one.name, address)
      // At a start, the streams may not be known yet.
      const waits = node !== undefined || (!cluster.ready && this.#changes.isBoundElsewhere(one.name, address))
      // Only sources on one node are finished in their order.
      const stays = hosted.has(address) && this.#changes.finishesStream(one.name)
      const change = waits ? { filters: [], node } : stays ? { node: self } : undefined
      if (change !== undefined) waiting.push([one.name, change])
      buffers.set(address, bufferDefinitionOf({ ...one, ...change }))
    }
    const before = this.#waitingBuffers
    this.#waitingBuffers = JSON.stringify(waiting)
    if (isReload || before !== this.#waitingBuffers) this.#destinations.configureBuffers(buffers)
  }

  /** In the turn in which a source is created or changed, because messages may follow at once. */
  #followSources(): void {
    const { cluster } = this.#broker.parts
    if (this.#isFollowing || this.#definitions.size === 0) return
    if (this.#deleteInherited()) this.#configureBuffers(true)
    if (this.#updateInstances(false)) {
      for (const source of this.#running.values()) if (!this.#definitions.has(source.name)) this.#stop(source)
      this.#configureBuffers(true)
    }
    if (!cluster.ready || cluster.leases.awaitsEvicted() || this.#risk() !== undefined) return
    // A change of the buffers calls this again.
    this.#isFollowing = true
    try {
      this.#configureBuffers()
      for (const name of this.#definitions.keys()) this.#changes.leave(name, this.addressOf(name))
      this.#configureBuffers()
    } finally {
      this.#isFollowing = false
    }
    for (const name of this.#definitions.keys()) {
      this.#changes.recordSent(name)
      this.#claim(name, this.#hostedOf(name))
      this.#changes.enter(name, this.addressOf(name))
    }
    for (const source of this.#running.values()) this.#limit(source)
  }

  /**
   * An evicted or restored node may have the buffer of a removed output, whose messages were sent or given up. They are not for a later
   * output with that name. True: such a buffer was deleted.
   */
  #deleteInherited(): boolean {
    let isDeleted = false
    for (const { name, lineage } of this.#configured) {
      const hosted = this.#destinations.hosted.get(bufferAddress(name))
      const previous = hosted?.state.lineage
      if (hosted === undefined || previous === lineage) continue
      if (previous === undefined || lineage === undefined) hosted.update({ lineage })
      else if (previous < lineage) {
        const running = this.#running.get(name)
        if (running) this.#stop(running)
        const { lagMessages: messages } = new StoredSource(name, hosted).figures()
        const why = 'deleted the buffer of a removed output, because a new output has the same name'
        this.#broker.parts.host.log.warn({ output: name, messages }, why)
        isDeleted = this.#destinations.delete(bufferAddress(name))
      }
    }
    return isDeleted
  }

  #claim(name: string, hosted: HostedDestination | undefined): void {
    const isLeft =
      hosted !== undefined && (hosted.life.is('retired') || hosted.destination.address !== this.addressOf(name))
    const isFinishing = isLeft && this.#changes.hasWork(name, hosted)
    this.#destinations.outputNodes.announce(name, isFinishing ? OutputClaim.finishing : OutputClaim.configured)
  }

  #forgetDeleted(): void {
    const { outputNodes, directory } = this.#destinations
    const before = this.#gone.names
    const names = new Set<string>()
    this.#gone = { names, atMs: this.#destinations.clock.now() }
    this.#states.forget((name) => {
      if (outputNodes.nodesOf(name).length === 0 && directory.nodesOf(bufferAddress(name)).length === 0) names.add(name)
      return names.has(name) && before.has(name)
    }, disposableKeys)
  }

  #storedSource(name: string, hosted: HostedDestination): StoredSource {
    const changes = this.#changes
    const source = new StoredSource(name, hosted, this.#othersOf(name, hosted))
    this.#limit(source)
    source.following = () => {
      const next = this.#destinations.hosted.get(this.addressOf(name))
      if (!next?.life.allows('serve')) return undefined
      if (changes.intervalsOf(name).at(-1)?.stream !== next.state.id) return undefined
      const following = new StoredSource(name, next, this.#othersOf(name, next))
      return { source: following, from: next === hosted ? source.limit : following.progress.offset }
    }
    return source
  }

  #othersOf(name: string, hosted: HostedDestination): OtherSources {
    const changes = this.#changes
    return {
      give: (record) => isGivenByOther(changes.intervalsOf(name), hosted.state.id!, this.#destinations.self, record),
      gaps: () => this.#states.get<number>(name, gapsKey) ?? 0,
      obstacle: () => this.#refusals.get(name) ?? changes.obstacleOf(name, this.addressOf(name)),
    }
  }

  #limit(source: StoredSource): void {
    const before = source.limit
    source.limit = this.#changes.endOf(source.name, source.hosted)
    if (source.limit > before) source.onReadable()
  }

  /** At the first tick, because a stand-in may give a buffer away before its output has started. */
  #convert(): void {
    this.#isConverted = true
    convertBridgeTables(this.#broker.parts.store, (name) => {
      const stream = this.#destinations.hosted.get(bufferAddress(name))?.state.id
      return stream === undefined ? undefined : { stream, state: this.#states.begin(name, stream) }
    })
  }

  #risk(): string | undefined {
    const { cluster, store } = this.#broker.parts
    return cluster.leases.risk() ?? store.replica?.replacementRisk
  }

  /** True: this node is not at risk of being replaced. */
  #checkRisk(): boolean {
    const { clock, log } = this.#broker.parts.host
    const hasOutputs = [...this.#definitions.keys()].some((name) => this.#hostedOf(name) !== undefined)
    const risk = hasOutputs ? this.#risk() : undefined
    if (risk !== undefined) {
      const isStarting = this.#running.size === 0 && this.stoppedBy === undefined
      const riskMs = clock.now() - (this.#riskSinceMs ??= clock.now())
      if (riskMs < (isStarting ? startWithinMs : closeAfterMs)) return false
      if (this.stoppedBy !== risk) log.warn({ why: risk }, "this node's outputs and bridges are stopped")
      this.stoppedBy = risk
      return false
    }
    if (this.stoppedBy !== undefined) log.info({}, "this node's outputs and bridges have resumed")
    this.stoppedBy = this.#riskSinceMs = undefined
    if (this.#isAwaited) for (const source of this.#running.values()) source.onReadable()
    this.#isAwaited = false
    return true
  }

  readonly #mayRun = (): boolean => {
    if (this.#risk() === undefined) return true
    this.#isAwaited = true
    return false
  }

  #isTurnOf({ destination, life }: HostedDestination, name: string): boolean {
    const { outputNodes, directory, self } = this.#destinations
    const finisher = outputNodes.finisherOf(name)
    if (finisher !== undefined)
      return finisher === self && (this.#running.has(name) || !outputNodes.unconfirmed.has(name))
    if (this.#changes.isBoundElsewhere(name, destination.address)) return false
    // An outranked part is retired in a moment. During a move, the other node has only a copy.
    return life.is('current') && outputNodes.reachable(directory.nodesOf(destination.address))[0] === self
  }

  /** While another node has the output, the buffer goes on filling, and moves there. */
  #closeRemoved({ name, hosted }: StoredSource): void {
    const { state, buffer } = hosted
    const { definition } = buffer!
    const isWanted = !this.#definitions.has(name) && this.#destinations.outputNodes.nodesOf(name).length > 0
    if (isWanted || !hosted.life.allows('serve')) return
    if (!this.#definitions.has(name)) this.#changes.leave(name, undefined)
    else if (this.#changes.isBoundElsewhere(name, this.addressOf(name)) && definition.filters.length > 0) return
    const { log, outputs, hasUnsent } = buffer!
    // A database may lose the confirmed messages, so they stay for `keep`.
    const isKept = this.#definitions.has(name) && outputs.of(name).periods !== undefined && log.messages > 0
    const awaitsMore = this.#definitions.has(name) && state.formerFilters !== undefined
    if (!hasUnsent && !isKept && !awaitsMore && !(this.#definitions.has(name) && this.#changes.hasWork(name, hosted)))
      return void this.delete(name)
    // A later output with this name takes over the unsent messages, but not the pause.
    if (!this.#definitions.has(name) && outputs.of(name).isPaused) outputs.update(name, { isPaused: false })
    if (definition.filters.length === 0) return
    hosted.update({ definition: { ...definition, filters: [], node: undefined } })
    if (this.#definitions.has(name)) return
    this.#broker.parts.host.log.warn(
      { output: name },
      'an output is no longer in the configuration: its unsent messages stay until it is configured again or deleted',
    )
  }

  #start(source: StoredSource): void {
    const { name } = source
    const { outputs } = source.hosted.destination
    const { directory } = this.#destinations
    this.#running.set(name, source)
    const second = instanceName(source.output, 1)
    source.isPartitioned = () => this.#definitions.has(second)
    source.mayRun = this.#mayRun
    source.interrupt = () => this.#stop(source)
    outputs.readers.add(source)
    source.state = this.#states.begin(name, source.progress.stream)
    source.losses = new SourceLosses({
      name,
      stream: source.progress.stream,
      state: source.state,
      log: this.#broker.parts.host.log,
      exists: (address) => directory.nodesOf(address).length > 0,
    })
    const isNew = !outputs.names.includes(name)
    source.isFirstRun = isNew
    // The row tells moves and retention that the stream has this output.
    if (isNew) source.save(source.progress)
    this.#inheritPause(source, isNew)
    this.#listener.start(source)
    this.stateTopics.reset(name)
  }

  #stop(source: StoredSource): void {
    this.#running.delete(source.name)
    // A later output with this name must not inherit the pause.
    if (!this.#definitions.has(source.name)) source.state.set(pausedKey, undefined)
    source.hosted.destination.outputs.readers.delete(source)
    this.#listener.stop(source)
  }

  #hostedOf(name: string): HostedDestination | undefined {
    if (!this.#definitions.has(name)) return undefined
    return this.#changes.dueOf(name, this.addressOf(name))
  }

  #sourceInUse(name: string | undefined): HostedDestination | undefined {
    if (name === undefined) return undefined
    const last = this.#changes.intervalsOf(name).at(-1)
    return this.#destinations.hosted.get(last && last.toMs === undefined ? last.address : this.addressOf(name))
  }

  addressOf(name: string): string {
    return sourceAddress({ name, stream: this.#definitions.get(name)?.stream })
  }
}

function sourceAddress({ name, stream }: Pick<BufferDefinition, 'name' | 'stream'>): string {
  return stream === undefined ? bufferAddress(name) : `$stream/${stream}`
}

export function bufferDefinitionOf({
  filters,
  maxBytes,
  overflow,
  keepSeconds,
  node,
}: BufferDefinition): OutputBufferDefinition {
  return { kind: 'buffer', filters, maxBytes, overflow, keepSeconds, node, compress: false }
}
