import { bufferAddress } from '../destinations/address.ts'
import type { BufferStreamDefinition } from '../destinations/definition.ts'
import type { Destinations } from '../destinations/destinations.ts'
import type { HostedDestination } from '../destinations/hosted-destination.ts'
import { intakeOf, intakesKey, isIntakeOf, maxIntakes, type OutputIntake } from './intakes.ts'
import type { OutputState, OutputStates } from './states.ts'

/** Within this time all nodes learn of a change. Sources on two nodes overlap by it, so that no message misses both. */
const overlapMs = 2000
/** The end of an intake is also noted in so many streams that the output may read later. */
const maxOtherStreams = 16

/**
 * Records the intakes of each output. The node of the former source ends an intake, and then the node of the new one begins the next.
 * So nodes that reload at different times never run the output together.
 */
export class SourceChanges {
  readonly #destinations: Destinations
  readonly #states: OutputStates
  readonly #runningState: (name: string) => OutputState | undefined
  /** By output: since when its new buffer is known on another node. */
  readonly #elsewhereSinceMs = new Map<string, number>()

  constructor(
    destinations: Destinations,
    states: OutputStates,
    runningState: (name: string) => OutputState | undefined,
  ) {
    this.#destinations = destinations
    this.#states = states
    this.#runningState = runningState
  }

  intakesOf(name: string): readonly OutputIntake[] {
    return this.#states.get<readonly OutputIntake[]>(name, intakesKey) ?? []
  }

  /** The source on this node that is sent now: intakes are finished in their order. @param address of the configured source */
  dueOf(name: string, address: string): HostedDestination | undefined {
    const { hosted } = this.#destinations
    const intakes = this.intakesOf(name)
    const unfinished = intakes.find((intake) => this.#isUnfinished(name, intake))
    if (unfinished !== undefined) return this.#sourceOf(unfinished)
    // An earlier release has recorded no intake for it.
    const buffer = address === bufferAddress(name) ? undefined : hosted.get(bufferAddress(name))
    if (buffer !== undefined && this.hasUnsent(name, buffer)) return buffer
    const last = intakes.at(-1)
    return (last && last.toMs === undefined ? this.#sourceOf(last) : undefined) ?? hosted.get(address)
  }

  /** The offset at which the output has left a source, or must first finish another one. */
  endOf(name: string, { state }: HostedDestination): number {
    let end: number | undefined
    for (const intake of this.intakesOf(name)) {
      if (intake.stream === state.id) end = intake.ends?.[intake.stream] ?? Infinity
      else if (end !== undefined && this.#isUnfinished(name, intake)) return end
    }
    return state.definition.kind === 'buffer' ? Infinity : (end ?? Infinity)
  }

  hasUnsent(name: string, source: HostedDestination, end = this.endOf(name, source)): boolean {
    const { logs, outputs } = source.destination
    return logs[0]!.seek(outputs.of(name).offset) < Math.min(end, logs[0]!.end)
  }

  /** Whether the output still takes its messages from another source than this one. */
  isBoundElsewhere(name: string, address: string): boolean {
    const last = this.intakesOf(name).at(-1)
    return last !== undefined && last.toMs === undefined && last.address !== address
  }

  /** Ends the intake of a source that is no longer the configured one. @param address undefined: no node has the output */
  leave(name: string, address: string | undefined): void {
    this.#endAbandoned(name)
    const intakes = this.intakesOf(name)
    const last = intakes.at(-1)
    if (last === undefined || last.toMs !== undefined) return
    const own = this.#main(last.address)
    if (own === undefined || own.state.id !== last.stream) return
    if (last.address === address ? isIntakeOf(last, own) : !this.#isReady(name, address)) return
    const { hosted, configured, outputNodes, self } = this.#destinations
    const others = [...configured].filter(([, { kind }]) => kind === 'stream').map(([one]) => one)
    const sources = [
      ...intakes.map((intake) => intake.address),
      address ?? '',
      ...others.slice(0, maxOtherStreams),
    ].flatMap((one) => hosted.get(one) ?? [])
    const ends = Object.fromEntries(sources.map(({ state, destination }) => [state.id!, destination.logs[0]!.end]))
    // An unreachable node may hold messages that have not come here.
    const nodes = outputNodes.nodesOf(name)
    const isComplete = outputNodes.reachable(nodes).length === nodes.length
    const toMs = isComplete ? Math.floor(this.#destinations.wall()) - (self === '' ? 0 : overlapMs) : last.fromMs
    const { outputs, logs } = own.destination
    // A source with unsent messages keeps the pause, because the output continues with it.
    const isPaused =
      address !== undefined && outputs.of(name).isPaused && logs[0]!.seek(outputs.of(name).offset) >= logs[0]!.end
    this.#write(name, own, [...intakes.slice(0, -1), { ...last, toMs, ends, isPaused }])
    if (isPaused) outputs.update(name, { isPaused: false })
    if (last.address === address) return
    // At the same moment, so that no message is taken twice.
    const definition = own.state.definition as BufferStreamDefinition
    if (definition.kind === 'buffer' && address !== undefined)
      own.update({ definition: { ...definition, filters: [], node: undefined } })
  }

  /** Begins the intake of the configured source, if it is on this node and the former one has ended. */
  enter(name: string, address: string): void {
    const { directory, outputNodes, self } = this.#destinations
    const own = this.#main(address)
    // Writing the state would interrupt the node that sends.
    if (own === undefined || (outputNodes.finisherOf(name) ?? self) !== self) return
    let intakes = this.intakesOf(name)
    const last = intakes.at(-1)
    if (last !== undefined && last.toMs === undefined) {
      if (last.stream === own.state.id) return
      const mayEnd = (node: string): boolean =>
        node === self
          ? this.#sourceOf(last) !== undefined
          : outputNodes.nodesOf(name).includes(node) && this.#states.areCopiedTo([node])
      if (last.address !== address && directory.nodesOf(last.address).some(mayEnd)) return
      // That source is gone or unreachable, so it is not known what it has.
      intakes = [...intakes.slice(0, -1), { ...last, toMs: last.fromMs }]
    }
    if (last?.isPaused === true) own.destination.outputs.update(name, { isPaused: true })
    const intake = intakeOf(own, last?.stream === own.state.id, this.#destinations.wall())
    this.#write(name, own, [...intakes, intake].slice(-maxIntakes))
  }

  #sourceOf({ address, stream }: OutputIntake): HostedDestination | undefined {
    const source = this.#destinations.hosted.get(address)
    return source?.state.id === stream ? source : undefined
  }

  /** It has ended, and its source on this node has unsent messages from before that. */
  #isUnfinished(name: string, intake: OutputIntake): boolean {
    const source = this.#sourceOf(intake)
    return source !== undefined && this.hasUnsent(name, source, intake.ends?.[intake.stream] ?? 0)
  }

  /** Another node has ended the intake of a stream while this one was unreachable, and did not know its end. */
  #endAbandoned(name: string): void {
    for (const [at, intake] of this.intakesOf(name).entries()) {
      const own = intake.toMs === undefined || intake.ends !== undefined ? undefined : this.#main(intake.address)
      if (own?.state.id !== intake.stream) continue
      const ends = { [intake.stream]: own.destination.logs[0]!.end }
      this.#write(name, own, this.intakesOf(name).with(at, { ...intake, ends }))
    }
  }

  /** A new buffer has no earlier messages, so the former source goes on until it exists. */
  #isReady(name: string, address: string | undefined): boolean {
    const { hosted, directory } = this.#destinations
    const isElsewhere = address === bufferAddress(name) && !hosted.has(address)
    const sinceMs = this.#elsewhereSinceMs.get(name) ?? this.#destinations.now()
    const waits = isElsewhere && this.#destinations.now() < sinceMs + overlapMs
    if (waits && directory.nodesOf(address).length > 0) this.#elsewhereSinceMs.set(name, sinceMs)
    else this.#elsewhereSinceMs.delete(name)
    return !waits
  }

  /** The part of a buffer or stream that takes new messages, if it is on this node. */
  #main(address: string): HostedDestination | undefined {
    const { hosted, directory, outputNodes, self } = this.#destinations
    const own = hosted.get(address)
    const isMain = own !== undefined && !own.state.isRetired && !own.isMoving
    return isMain && outputNodes.reachable(directory.nodesOf(address))[0] === self ? own : undefined
  }

  #write(name: string, { state }: HostedDestination, intakes: readonly OutputIntake[]): void {
    ;(this.#runningState(name) ?? this.#states.begin(name, state.id!)).set(intakesKey, intakes)
  }
}
