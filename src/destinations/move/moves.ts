import { ChannelKind } from '../../coordination/port/channel.ts'
import type { Holding } from '../../coordination/port/holdings.ts'
import { type RecoveredSession, whyFull } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { outputOfAddress, transactionsAddress } from '../address.ts'
import type { Definition } from '../definition.ts'
import { rankedNodes } from '../../base/util/hash.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import type { StoredState } from '../life/codec.ts'
import type { MoveAttempt } from '../tables.ts'
import { DestinationArrival } from './arrival.ts'
import { DestinationDeparture } from './departure.ts'
import { moveFrame, type MoveStep } from './frames.ts'
import { type MoveContext, sendStep, windowBytes } from './protocol.ts'

/** Moves from this node at the same time. Each has about 1 MiB in memory. */
const maxDepartures = 32
/** Of these, the ones that keep their window full. Other traffic of a link waits behind their batches. */
const maxLargeDepartures = 4
/** Pause after a failed attempt: in a drain, and for the setting `node`. */
const retryMs = { drain: 500, named: 3000 } as const
/** The usual answer of a node that has just started, so it is logged only when it is repeated. */
const notLinked = 'the node cannot reach all other nodes'

interface MoveFailure {
  readonly node: string
  readonly why: string
  readonly atMs: number
  /** Attempts directly before it that have failed for the same reason. */
  readonly repeats: number
}

/** Moves whole queues and streams between nodes: for a drain, and to the node that the setting `node` names. */
export class Moves {
  /** The other nodes that can coordinate Kafka's transactions. The Kafka listener replaces it. */
  coordinators = (): readonly string[] => []
  // By address.
  readonly #departures = new Map<string, DestinationDeparture>()
  readonly #arrivals = new Map<string, DestinationArrival>()
  /** The last attempt for each destination, if it has failed. */
  readonly #failures = new WeakMap<HostedDestination, MoveFailure>()
  readonly #context: MoveContext
  readonly #configured: (address: string) => Definition | undefined
  /** Moves that have ended here, and whose records may not be durable. */
  #unrecorded = 0
  #drainTargets: readonly string[] = []

  constructor(context: Omit<MoveContext, 'channel'>, configured: (address: string) => Definition | undefined) {
    const { cluster } = context.parts
    const channel = cluster.channel(ChannelKind.moves, {
      frame: (from, reader) => this.#receive(from, reader),
      unlinked: (node) => {
        for (const move of [...this.#departures.values(), ...this.#arrivals.values()]) move.unlinked(node)
      },
    })
    this.#context = { ...context, channel }
    this.#configured = configured
    cluster.onDrain({
      left: () => this.#left(),
      handOver: (targets) => this.#handOver(targets),
      isCopying: () => this.#departures.size > 0,
      describe: () => this.#describe(),
      holdings: () => this.#movable().map(([, hosted]) => holdingOf(hosted)),
    })
  }

  /** Whether this node is giving the destination away or is taking it. */
  has(address: string): boolean {
    return this.#departures.has(address) || this.#arrivals.has(address)
  }

  /** Whether another node may have got the bindings of the destination, so that they must stay as they are. */
  isOffered(address: string): boolean {
    return this.#departures.get(address)?.isPreparing === false
  }

  /** Whether the node is reachable. */
  reaches(node: string): boolean {
    return node === this.#context.channel.self || this.#context.channel.nodes().includes(node)
  }

  /** Continues a move to this node after a start. Undefined: the copy was not complete, and is deleted. */
  restoreArrival(
    address: string,
    state: StoredState,
    sessions: readonly RecoveredSession[],
  ): HostedDestination | undefined {
    const { node, id } = state.arrival!
    return this.#addArrival(address, { node, id }).restore(state, sessions)
  }

  /** Continues a move from this node after a start, if it was decided. */
  restoreDeparture(hosted: HostedDestination): void {
    if (hosted.life.is('departed')) this.#addDeparture(hosted, hosted.state.departure!)
  }

  /** Moves a destination to the node that its definition names, or else to `otherwise`. Call it regularly. */
  follow(hosted: HostedDestination, otherwise?: string): void {
    const { channel, parts } = this.#context
    const { definition } = hosted.state
    const { node = otherwise ?? this.#nodeWithOutput(hosted) } = definition
    if (
      node === channel.self ||
      hosted.life.is('retired') ||
      parts.cluster.draining ||
      parts.cluster.nodes.isDraining(node)
    )
      return
    if (
      this.reaches(node) &&
      this.#context.outputNodes.fits(hosted.destination, node) &&
      this.#mayBegin(hosted, retryMs.named)
    )
      this.#begin(hosted, node, false)
  }

  /** This node, unless it has the buffer of an output that only other nodes have in their configuration. */
  #nodeWithOutput({ destination: { address } }: HostedDestination): string {
    const { channel, outputNodes } = this.#context
    const name = outputOfAddress(address)
    const nodes = name === undefined ? [] : outputNodes.reachable(outputNodes.nodesOf(name))
    return nodes.includes(channel.self) ? channel.self : (rankedNodes(nodes, address)[0] ?? channel.self)
  }

  /** Call it before a destination is deleted. */
  cancel(address: string): void {
    this.#departures.get(address)?.cancel()
  }

  tick(nowMs: number): void {
    for (const departure of this.#departures.values()) departure.tick(nowMs)
    for (const arrival of this.#arrivals.values()) arrival.tick(nowMs)
  }

  // ── drain ──────────────────────────────────────────────────────────────────────────────────────────────────────

  /** A temporary queue ends with its connection instead. */
  #movable(): [address: string, hosted: HostedDestination][] {
    return [...this.#context.hosted].filter(([, { isTemporary }]) => !isTemporary)
  }

  #left(): number {
    let left = this.#arrivals.size + this.#unrecorded
    for (const [address] of this.#movable()) left += 2 + (this.#departures.get(address)?.left ?? 0)
    return left
  }

  #handOver(targets: readonly string[]): void {
    this.#drainTargets = targets.filter((node) => this.reaches(node))
    const all = this.#movable().map(([, hosted]) => hosted)
    this.#beginEach(all.filter((hosted) => !isLarge(hosted)))
    // Consumers get nothing during a cut, each step of which would wait behind the batches of a large copy.
    const isFirstTryOfSmall = ({ hosted }: DestinationDeparture): boolean =>
      !isLarge(hosted) && !this.#failures.has(hosted)
    if (![...this.#departures.values()].some(isFirstTryOfSmall)) this.#beginEach(all.filter(isLarge))
  }

  #beginEach(destinations: readonly HostedDestination[]): void {
    for (const hosted of destinations) {
      if (this.#departures.size >= maxDepartures) return
      const node = this.#mayBegin(hosted, retryMs.drain) ? this.#targetOf(hosted) : undefined
      if (node !== undefined) this.#begin(hosted, node, true)
    }
  }

  /** The named node comes first. After a failure it is the turn of the next node. */
  #targetOf(hosted: HostedDestination): string | undefined {
    const { address, definition } = hosted.destination
    const holders = this.#context.directory.nodesOf(address)
    const free = this.#fittingTargets(hosted).filter((node) => !holders.includes(node))
    const nodes = rankedNodes(free, address).sort((a, b) => +(b === definition.node) - +(a === definition.node))
    return nodes[(nodes.indexOf(this.#failures.get(hosted)?.node ?? '') + 1) % nodes.length]
  }

  #fittingTargets(hosted: HostedDestination): string[] {
    const able = hosted.destination.address === transactionsAddress ? this.coordinators() : []
    const preferred = able.filter((node) => this.#drainTargets.includes(node))
    if (preferred.length > 0) return preferred
    return this.#drainTargets.filter((node) => this.#context.outputNodes.fits(hosted.destination, node))
  }

  #describe(): string[] {
    return [
      ...this.#movable().map(([address, hosted]) => `${address}: ${this.#whyHere(hosted)}`),
      ...Array.from(this.#arrivals, ([address, { attempt }]) => `${address}: it is moving from node ${attempt.node}`),
    ]
  }

  #whyHere(hosted: HostedDestination): string {
    const departure = this.#departures.get(hosted.destination.address)
    const failure = this.#failures.get(hosted)
    if (this.#drainTargets.length === 0) return 'no other node can take over'
    if (this.#fittingTargets(hosted).length === 0) return 'no reachable node has its output in the configuration'
    if (!this.#context.channel.reachesAll()) return 'a move needs all nodes: start or evict those that are down'
    if (failure !== undefined) return `the move to node ${failure.node} has failed: ${failure.why}`
    if (departure !== undefined) return `it is moving to node ${departure.attempt.node}`
    return this.#targetOf(hosted) === undefined
      ? 'every other node already holds part of it'
      : 'it is waiting to be moved'
  }

  // ── departures ─────────────────────────────────────────────────────────────────────────────────────────────────

  /** A node that is not reachable could have messages that it sends only to this one. */
  #mayBegin(hosted: HostedDestination, pauseMs: number): boolean {
    const { channel, directory, parts } = this.#context
    const { address } = hosted.destination
    return (
      this.#departures.size < maxDepartures &&
      !this.#departures.has(address) &&
      (!isLarge(hosted) || this.#largeDepartures() < maxLargeDepartures) &&
      parts.now() - (this.#failures.get(hosted)?.atMs ?? -Infinity) >= pauseMs &&
      !directory.isCopied(address) &&
      !this.#context.earlyMessages.has(address) &&
      hosted.state.formerFilters === undefined &&
      parts.cluster.ready &&
      channel.reachesAll()
    )
  }

  #largeDepartures(): number {
    return [...this.#departures.values()].filter(({ hosted }) => isLarge(hosted)).length
  }

  #begin(hosted: HostedDestination, node: string, isDrain: boolean): void {
    this.#addDeparture(hosted, { node, id: this.#context.newId() }).offer(isDrain)
  }

  #addDeparture(hosted: HostedDestination, attempt: MoveAttempt): DestinationDeparture {
    const { address } = hosted.destination
    const departure = new DestinationDeparture(hosted, attempt, this.#context, (why) => {
      this.#departures.delete(address)
      if (why !== undefined) return this.#failed(hosted, attempt.node, why)
      this.#context.parts.host.log.info({ address, node: attempt.node }, 'a queue or stream has moved to another node')
      this.#unrecorded++
      hosted.destination.whenRecorded(() => this.#unrecorded--)
    })
    this.#departures.set(address, departure)
    return departure
  }

  #failed(hosted: HostedDestination, node: string, why: string): void {
    const { parts } = this.#context
    const fields = { address: hosted.destination.address, node, why }
    const last = this.#failures.get(hosted)
    const repeats = last?.why === why ? last.repeats + 1 : 0
    if (repeats === (why === notLinked ? 1 : 0))
      parts.host.log.warn(fields, 'a queue or stream was not moved, and stays on this node')
    this.#failures.set(hosted, { node, why, atMs: parts.now(), repeats })
  }

  // ── frames and arrivals ────────────────────────────────────────────────────────────────────────────────────────

  #receive(node: string, reader: RecordReader): void {
    const { channel } = this.#context
    const frame = moveFrame.read(reader)
    const { address, id } = frame
    const attempt = { node, id }
    const departure = this.#departures.get(address)
    const arrival = this.#arrivals.get(address)
    if (departure?.attempt.id === id) departure.receive(frame)
    else if (arrival?.attempt.id === id) arrival.receive(frame, reader)
    else if (frame.type === 'complete') sendStep(channel, address, attempt, { type: 'abort' })
    else if (frame.type === 'commit') this.#confirm(address, attempt)
    else if (frame.type === 'offer') {
      const why = this.#refusalOf(address, frame)
      if (why === undefined) this.#addArrival(address, attempt).begin(frame)
      else sendStep(channel, address, attempt, { type: 'refused', why })
    }
  }

  #refusalOf(address: string, { bytes, needsDisk, isDrain }: Extract<MoveStep, { type: 'offer' }>): string | undefined {
    const { channel, hosted, parts, space } = this.#context
    const { store } = parts
    const { node = channel.self } = this.#configured(address) ?? {}
    if (parts.cluster.draining) return 'the node is being drained'
    if (hosted.has(address) || this.has(address)) return 'the node already holds part of it'
    if (!isDrain && node !== channel.self) return `the configuration there names node ${node}`
    if (!parts.cluster.ready || !channel.reachesAll()) return notLinked
    if (needsDisk && !store.hasDisk) return 'the node stores nothing on disk'
    if (store.full) return whyFull(store)
    return space.used + bytes > space.limit ? `it does not fit into ${space.key}` : undefined
  }

  #addArrival(address: string, attempt: MoveAttempt): DestinationArrival {
    const arrival = new DestinationArrival(address, attempt, this.#context, (hosted) => {
      this.#arrivals.delete(address)
      if (hosted === undefined) return
      this.#context.hosted.set(address, hosted)
      const definition = this.#configured(address)
      if (definition !== undefined) hosted.update({ definition, ...this.#context.partitions.originOf(address) })
      this.#confirm(address, attempt)
    })
    this.#arrivals.set(address, arrival)
    return arrival
  }

  /** The old node stays in the directory until all nodes know this one, so none of them creates the destination again. */
  #confirm(address: string, attempt: MoveAttempt): void {
    const { channel } = this.#context
    const hosted = this.#context.hosted.get(address)
    if (hosted?.state.lastMove !== attempt.id)
      return sendStep(channel, address, attempt, { type: 'refused', why: 'the node has lost its copy' })
    hosted.destination.whenRecorded(() =>
      channel.whenKnown((isKnown) => {
        if (isKnown && channel.reachesAll()) sendStep(channel, address, attempt, { type: 'done' })
      }),
    )
  }
}

function isLarge({ destination }: HostedDestination): boolean {
  return destination.bytes > windowBytes
}

function holdingOf({ destination }: HostedDestination): Holding {
  const { address: name, definition, messages, logs, outputs } = destination
  if (definition.kind !== 'buffer') return { kind: definition.kind, name, count: messages }
  return { kind: 'output-buffer', name, count: logs[0]!.sizeFrom(outputs.of(outputOfAddress(name)!).offset).messages }
}
