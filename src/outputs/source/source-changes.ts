import { isSameJson } from '../../base/util/compare.ts'
import { bufferAddress } from '../../destinations/address.ts'
import type { OutputBufferDefinition } from '../../destinations/definition.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { Log } from '../../base/host.ts'
import {
  firstIntervalOf,
  intervalOf,
  intervalsKey,
  isIntervalOf,
  maxIntervals,
  nodeSkewMs,
  type SourceInterval,
  withLateArrival,
} from './intervals.ts'
import type { OutputState, OutputStates } from '../states.ts'

/** A change of the source that takes longer is reported. It may need the move of a buffer. */
const patienceMs = 10_000
/** The end of an interval is also recorded in so many streams that the output may read later. */
const maxOtherStreams = 16

/**
 * Records the intervals in which each output has taken messages from a source.
 *
 * The source changes only on a node that has both, in one turn, so each message is either before or after the change in both. For that,
 * the buffer of the output goes to the node of the stream. Two streams on different nodes stay where they are, and the output keeps the
 * previous one. So nodes that reload or start at different times never run the output together.
 */
export class SourceChanges {
  readonly #destinations: Destinations
  readonly #states: OutputStates
  readonly #runningState: (name: string) => OutputState | undefined
  readonly #log: Log
  /** By output: the change that cannot take place yet, and why, once that is reported. */
  readonly #waiting = new Map<string, { readonly address: string; readonly sinceMs: number; why?: string }>()

  constructor(
    destinations: Destinations,
    states: OutputStates,
    runningState: (name: string) => OutputState | undefined,
    log: Log,
  ) {
    this.#log = log
    this.#destinations = destinations
    this.#states = states
    this.#runningState = runningState
  }

  intervalsOf(name: string): readonly SourceInterval[] {
    return this.#states.get<readonly SourceInterval[]>(name, intervalsKey) ?? []
  }

  /** The source on this node that is sent now: intervals are finished in their order. @param address of the configured source */
  dueOf(name: string, address: string): HostedDestination | undefined {
    const { hosted } = this.#destinations
    const intervals = this.intervalsOf(name)
    const unfinished = intervals.find((interval) => this.#isUnfinished(name, interval))
    if (unfinished !== undefined) return this.#sourceOf(unfinished)
    // A buffer from an older format has no interval.
    const buffer = address === bufferAddress(name) ? undefined : hosted.get(bufferAddress(name))
    if (buffer !== undefined && this.hasUnsent(name, buffer)) return buffer
    const last = intervals.at(-1)
    return (last && last.toMs === undefined ? this.#sourceOf(last) : undefined) ?? hosted.get(address)
  }

  /** The offset at which the output has left a source, or must first finish another one. */
  endOf(name: string, { state }: HostedDestination): number {
    let end: number | undefined
    for (const interval of this.intervalsOf(name)) {
      if (interval.stream === state.id) end = interval.ends?.[interval.stream] ?? Infinity
      else if (end !== undefined && this.#isUnfinished(name, interval)) return end
    }
    return state.definition.kind === 'buffer' ? Infinity : (end ?? Infinity)
  }

  hasUnsent(name: string, source: HostedDestination, end = this.endOf(name, source)): boolean {
    const { logs, outputs } = source.destination
    const { offset, deferred } = outputs.of(name)
    return logs[0]!.seek(deferred?.from ?? offset) < Math.min(end, logs[0]!.end)
  }

  /** Whether the output must run from this source before it continues with a later one. */
  hasWork(name: string, source: HostedDestination): boolean {
    const isDue = ({ stream, sent }: SourceInterval): boolean => stream === source.state.id && sent?.isDue === true
    return this.hasUnsent(name, source) || this.intervalsOf(name).some(isDue)
  }

  /** Whether a previous stream on this node is still to be finished. */
  finishesStream(name: string): boolean {
    return this.intervalsOf(name).some((one) => one.address !== bufferAddress(name) && this.#isUnfinished(name, one))
  }

  /** Why the output has not changed to the source with this address. */
  obstacleOf(name: string, address: string): string | undefined {
    const node = this.enderOf(name, address)
    if (node !== undefined && this.#destinations.outputNodes.reachable([node]).length === 0)
      return `its previous source is on node ${node}, which is unreachable: see godwit cluster status`
    const waiting = this.#waiting.get(name)
    return waiting?.address === address && this.isBoundElsewhere(name, address) ? waiting.why : undefined
  }

  /** The node, reachable or not, that must end the interval of another source before that with this address can begin. */
  enderOf(name: string, address: string): string | undefined {
    if (!this.isBoundElsewhere(name, address)) return undefined
    const { directory, outputNodes, self } = this.#destinations
    const last = this.intervalsOf(name).at(-1)!
    if (this.#sourceOf(last) !== undefined) return self
    // A buffer moves to a node that has the output.
    const mayEnd = (node: string): boolean =>
      last.address === bufferAddress(name) || outputNodes.nodesOf(name).includes(node)
    return directory.nodesOf(last.address).find((node) => node !== self && mayEnd(node))
  }

  /** Records what databases have got from the finished sources on this node. */
  recordSent(name: string): void {
    const before = this.intervalsOf(name)
    let writer: HostedDestination | undefined
    const intervals = before.map((interval, at): SourceInterval => {
      const { address, stream, sent } = interval
      const own = interval.toMs === undefined ? undefined : this.#main(address)
      if (own === undefined || before.findLastIndex((one) => one.stream === stream) !== at) return interval
      if (own.state.id !== stream) {
        if (sent === undefined || sent.isGone === true) return interval
        writer = own
        return { ...interval, sent: { progress: sent.progress, isGone: true } }
      }
      const { generation, offset, atMs, sent: end, periods = [] } = own.destination.outputs.of(name)
      const known = sent?.progress
      const isKnown = known?.generation === generation && known.sent === end && isSameJson(known.periods, periods)
      if (isKnown || periods.length === 0 || this.hasWork(name, own)) return interval
      writer = own
      return { ...interval, sent: { progress: { stream, generation, offset, atMs, sent: end, rejected: [], periods } } }
    })
    if (writer !== undefined) this.#write(name, writer, intervals)
  }

  /** Whether the output still takes its messages from another source than this one. */
  isBoundElsewhere(name: string, address: string): boolean {
    const last = this.intervalsOf(name).at(-1)
    return last !== undefined && last.toMs === undefined && last.address !== address
  }

  /** Ends the interval of a source that is no longer the configured one. @param address undefined: no node has the output */
  leave(name: string, address: string | undefined): void {
    this.#endAbandoned(name)
    this.#widenOpen(name)
    const intervals = this.intervalsOf(name)
    const last = intervals.at(-1)
    if (last === undefined || last.toMs !== undefined) return
    const own = this.#main(last.address)
    if (own === undefined || own.state.id !== last.stream) return
    if (address !== undefined && address !== last.address && this.#main(address) === undefined)
      return this.#wait(name, own, address)
    this.#waiting.delete(name)
    if (last.address === address && isIntervalOf(last, own)) return
    const ends = this.#endsOf(intervals, address)
    const toMs = Math.floor(this.#destinations.clock.wall())
    const { outputs, logs } = own.destination
    // A source with unsent messages keeps the pause, because the output continues with it.
    const isPaused =
      address !== undefined && outputs.of(name).isPaused && logs[0]!.seek(outputs.of(name).offset) >= logs[0]!.end
    this.#write(name, own, [...intervals.slice(0, -1), { ...last, toMs, ends, isPaused }])
    if (isPaused) outputs.update(name, { isPaused: false })
    if (last.address === address) return
    // At the same moment, so that no message is taken twice.
    const definition = own.state.definition as OutputBufferDefinition
    if (definition.kind === 'buffer' && address !== undefined)
      own.update({ definition: { ...definition, filters: [], node: undefined } })
  }

  /** Begins the interval of the configured source, if it is on this node and the previous one has ended. */
  enter(name: string, address: string): void {
    const { outputNodes, self } = this.#destinations
    const own = this.#main(address)
    // Writing the state would interrupt the node that sends.
    if (own === undefined || (outputNodes.finisherOf(name) ?? self) !== self) return
    let intervals = this.intervalsOf(name)
    const last = intervals.at(-1)
    if (last !== undefined && last.toMs === undefined) {
      if (last.stream === own.state.id) return
      if (this.enderOf(name, address) !== undefined) return
      // That source is gone, or its node does not have the output. So it is not known what it has.
      intervals = [...intervals.slice(0, -1), { ...last, toMs: last.fromMs }]
    }
    if (last?.isPaused === true) own.destination.outputs.update(name, { isPaused: true })
    // A crash can leave `isSending` set on a finished source. With new messages, it would look like an unconfirmed one.
    const end = intervals.findLast(({ stream }) => stream === own.state.id)?.ends?.[own.state.id!]
    if (last?.stream !== own.state.id && end !== undefined && !this.hasUnsent(name, own, end))
      own.destination.outputs.update(name, { isSending: false })
    const nowMs = this.#destinations.clock.wall()
    const interval = last
      ? intervalOf(own, last.stream === own.state.id, nowMs, self)
      : firstIntervalOf(name, own, nowMs, self)
    // The progress of this source changes again.
    const earlier = intervals.map((one) => (one.stream === interval.stream ? { ...one, sent: undefined } : one))
    const starts = interval.fromMs === Math.floor(nowMs) ? this.#endsOf(intervals, address) : undefined
    this.#write(name, own, [...earlier, { ...interval, starts }].slice(-maxIntervals))
  }

  /** The next offsets of the sources on this node that the output has read or may read, by stream. */
  #endsOf(intervals: readonly SourceInterval[], address: string | undefined): Record<string, number> {
    const { hosted, configured } = this.#destinations
    const others = [...configured].filter(([, { kind }]) => kind === 'stream').map(([one]) => one)
    const sources = [
      ...intervals.map((interval) => interval.address),
      address ?? '',
      ...others.slice(0, maxOtherStreams),
    ].flatMap((one) => hosted.get(one) ?? [])
    return Object.fromEntries(sources.map(({ state, destination }) => [state.id!, destination.logs[0]!.end]))
  }

  #sourceOf({ address, stream }: SourceInterval): HostedDestination | undefined {
    const source = this.#destinations.hosted.get(address)
    return source?.state.id === stream ? source : undefined
  }

  /** The interval has ended, and its source on this node has unsent messages from before that, or some that the target has lost. */
  #isUnfinished(name: string, interval: SourceInterval): boolean {
    const source = this.#sourceOf(interval)
    if (source === undefined) return false
    return interval.sent?.isDue === true || this.hasUnsent(name, source, interval.ends?.[interval.stream] ?? 0)
  }

  /** Adds to the open interval what has come through former filters, and the times to which the clock was set back. */
  #widenOpen(name: string): void {
    const intervals = this.intervalsOf(name)
    const last = intervals.at(-1)
    if (last === undefined || last.toMs !== undefined) return
    const own = this.#main(last.address)
    if (own?.state.id !== last.stream) return
    const arrivals = this.#destinations.formerFilters.arrivalsOf(own).filter(({ toMs }) => toMs >= last.fromMs)
    const nowMs = Math.floor(this.#destinations.clock.wall())
    const fromMs = nowMs < last.fromMs ? nowMs - nodeSkewMs : last.fromMs
    const widened = arrivals.reduce(withLateArrival, { ...last, fromMs })
    if (!isSameJson(widened, last)) this.#write(name, own, intervals.with(-1, widened))
  }

  /** Another node has ended the interval of a stream while this one was unreachable, and did not know its end. */
  #endAbandoned(name: string): void {
    for (const [at, interval] of this.intervalsOf(name).entries()) {
      const own = interval.toMs === undefined || interval.ends !== undefined ? undefined : this.#main(interval.address)
      if (own?.state.id !== interval.stream) continue
      const ends = { [interval.stream]: own.destination.logs[0]!.end }
      this.#write(name, own, this.intervalsOf(name).with(at, { ...interval, ends }))
    }
  }

  /** The previous source goes on until the configured one is on the same node. */
  #wait(name: string, own: HostedDestination, address: string): void {
    const { directory } = this.#destinations
    const { definition } = own.state
    const [node] = directory.nodesOf(address)
    if (definition.kind === 'buffer' && definition.node !== node) own.update({ definition: { ...definition, node } })
    const nowMs = this.#destinations.clock.now()
    const known = this.#waiting.get(name)
    const waiting = known?.address === address ? known : { address, sinceMs: nowMs }
    this.#waiting.set(name, waiting)
    const isRefused = definition.kind !== 'buffer' && address !== bufferAddress(name) && node !== undefined
    if (!isRefused && nowMs < waiting.sinceMs + patienceMs) return
    const remedy = isRefused
      ? `${address} is on another node. Give both streams the same node, or change to filter first`
      : node === undefined
        ? `no node has ${address} yet`
        : `${address} is on node ${node}, and the buffer must first move to the stream. Both nodes must be up, and have this output`
    const why = `it still reads ${own.destination.address}, because ${remedy}`
    if (why !== waiting.why) this.#log.warn({ output: name, reason: why }, 'the output has not changed its source')
    waiting.why = why
  }

  /** The part of a buffer or stream that takes new messages, if it is on this node. */
  #main(address: string): HostedDestination | undefined {
    const { hosted, directory, outputNodes, self } = this.#destinations
    const own = hosted.get(address)
    const isMain = own?.life.allows('take-direct-message')
    return isMain && outputNodes.reachable(directory.nodesOf(address))[0] === self ? own : undefined
  }

  #write(name: string, { state }: HostedDestination, intervals: readonly SourceInterval[]): void {
    ;(this.#runningState(name) ?? this.#states.begin(name, state.id!)).set(intervalsKey, intervals)
  }
}
