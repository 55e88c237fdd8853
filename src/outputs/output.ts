import type { FleetBroker } from '../fleet/fleet-broker.ts'
import type { StreamStart } from '../destinations/consumer.ts'
import type { Host, Log } from '../base/host.ts'
import type { Message } from '../base/message/message.ts'
import { ownerText } from '../base/quotas/quotas.ts'
import { noCounts } from './reader/progress.ts'
import type { StoredSource } from './source/stored-source.ts'
import type { OutputScheduler } from './scheduler.ts'
import type { HostedOutput, OutputStats, RewindCounts } from './control.ts'
import type { LoadedOutput } from './definition.ts'
import type { NewField } from './new-fields.ts'
import { OutputReader, type Target } from './reader/reader.ts'
import type { OutputRecord } from '../payloads/expressions/record.ts'
import { rewound } from './reader/resume.ts'
import type { SharedTarget } from './shared-target.ts'
import { isSuperseded } from './superseded.ts'

export interface SharedOutput extends LoadedOutput {
  readonly shared: SharedTarget
}

/** The count of a longer rewind includes replays, because reading all messages would delay the clients. */
const searchedMessages = 2000

/** An output whose stream is on this node. It has no reader while it waits for its start or a move, or is no longer configured. */
export class LocalOutput implements HostedOutput {
  #definition: SharedOutput | undefined
  #running: { readonly reader: OutputReader; target: Target } | undefined = undefined
  readonly #broker: FleetBroker
  readonly #host: Host
  readonly #scheduler: OutputScheduler

  constructor(
    public source: StoredSource,
    definition: SharedOutput | undefined,
    broker: FleetBroker,
    scheduler: OutputScheduler,
  ) {
    this.#definition = definition
    this.#broker = broker
    this.#host = hostOf(broker.parts.host, source.output)
    this.#scheduler = scheduler
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Undefined: it does not run. */
  get reader(): OutputReader | undefined {
    return this.#running?.reader
  }

  get end(): number {
    return this.source.end
  }

  get received(): number {
    return this.source.hosted.destination.received
  }

  start(): void {
    const { source } = this
    const { tasks } = source.hosted.destination.context
    source.hasOlderNodes = () => this.#broker.parts.releases.olderNodes().length > 0
    const reader = new OutputReader({ host: this.#host, tasks, source, memory: this.#scheduler.conversionMemory })
    this.#running = { reader, target: this.#newTarget() }
    source.onReadable = reader.wake
    source.isBusy = () => reader.isBusy
    source.losesRetain = (message) =>
      this.#definition?.kind === 'bridge' && isSuperseded(message, this.#broker.parts.retained)
    this.#apply()
  }

  /** A change of the settings or of their files replaces the sink. */
  configure(definition: SharedOutput | undefined): void {
    const isSame = definition?.fingerprint === this.#definition?.fingerprint
    this.#definition = definition
    const running = this.#running
    if (isSame || running === undefined) return
    const { sink } = running.target
    running.target = this.#newTarget()
    running.target.sink.continueAfter?.(sink)
    this.#apply(() => {
      sink.dispose?.()
      running.reader.outcomes.reset()
    })
  }

  /** Sends no more, and calls `done` when the batches that are sent have their answers, or after a short time. */
  settle(done: () => void): void {
    if (this.#running === undefined) done()
    else this.#running.reader.use(undefined, done)
  }

  stop(): void {
    this.#running?.reader.stop()
    this.#running?.target.sink.dispose?.()
    this.#running = undefined
  }

  pause(): void {
    this.#scheduler.setPaused(this.source, true)
    this.#apply()
  }

  resume(): void {
    const wasPaused = this.source.isPaused
    this.source.shared?.endDelay()
    this.#scheduler.setPaused(this.source, false)
    if (wasPaused) this.#apply()
    else this.#running?.reader.retry()
  }

  countRewind(to: StreamStart): RewindCounts {
    const { source } = this
    const added = source.messagesFrom(source.offsetOf(to)) - source.messagesFrom(source.progress.offset)
    const deferred = added > 0 ? 0 : source.figures().lagMessages - source.messagesFrom(source.progress.offset)
    const replays =
      added > 0 && added <= searchedMessages ? source.replaysBetween(source.offsetOf(to), source.progress.offset) : 0
    return { repeatedMessages: Math.max(0, added - replays), skippedUnsent: Math.max(0, -added) + deferred }
  }

  rewind(to: StreamStart): number {
    const { lagMessages } = this.source.figures()
    if (this.#running === undefined) this.source.save(rewound(this.source, to))
    else this.#running.reader.rewind(to)
    const skipped = Math.max(0, lagMessages - this.source.figures().lagMessages)
    if (this.#running) this.#running.reader.counts.skipped += skipped
    if (skipped > 0) this.#host.log.warn({ skipped }, 'a rewind has skipped unsent messages')
    return skipped
  }

  read(from: StreamStart | undefined, each: (record: OutputRecord) => boolean): void {
    const { source } = this
    let record = source.readCommitted(from === undefined ? source.progress.offset : source.offsetOf(from))
    while (record !== undefined && each(record)) record = source.readCommitted(record.offset + 1)
  }

  add(message: Message): boolean {
    return this.source.add(message)
  }

  delete(): void {
    this.#scheduler.delete(this.source.name)
  }

  newFields(): NewField[] {
    return this.#running?.target.sink.newFields?.() ?? []
  }

  stats(): OutputStats {
    const { output: name, progress } = this.source
    const { kind = '', to = '', filters = [], stream, isStored } = this.#definition ?? {}
    const { reader, target } = this.#running ?? {}
    const { failure, failingMs = 0, failures: retries = 0 } = reader?.attempts ?? {}
    const state = this.#state()
    const { degradation, fields } = reader?.outcomes ?? {}
    const cause = failure ?? (state === 'degraded' ? degradation : undefined)
    const isHeldBack = state === 'blocked' && cause === undefined
    const problem = isHeldBack ? this.#stoppedBy : (cause?.summary ?? cause?.why)
    const obstacle = this.isRunning ? this.source.others.obstacle() : undefined
    const warnings = [shareWarning(this.source.fullOwners), obstacle, target?.sink.warning, this.#definition?.warning]
    const warning =
      [...warnings, reader?.deferrals.warning, reader?.outcomes.warning].filter(Boolean).join('; ') || undefined
    const { maxBytes, dropped, ...lag } = this.source.figures()
    return {
      name,
      kind,
      to,
      isStored,
      filters,
      stream,
      state,
      offset: progress.offset,
      ...lag,
      // A lag of 0 would say that the offset has reached the end, and that the buffer may be deleted.
      lagMessages: Math.max(Math.min(lag.lagMessages, 1), lag.lagMessages - this.source.finishedAhead),
      problem,
      fullProblem: cause?.why,
      isHeldBack,
      warning,
      failingMs,
      degradation,
      missingFields: fields?.missing,
      ...(reader?.counts ?? noCounts()),
      retries,
      dropped,
      maxBytes: stream === undefined ? maxBytes : undefined,
    }
  }

  get #stoppedBy(): string | undefined {
    return this.#scheduler.stoppedBy ?? (this.isRunning ? undefined : this.source.others.obstacle())
  }

  #state(): OutputStats['state'] {
    if (this.#definition === undefined) return 'removed'
    if (this.source.isPaused) return 'paused'
    if (this.#stoppedBy !== undefined) return 'blocked'
    const { reader } = this
    const failure = reader?.attempts.failure
    if (failure !== undefined) return failure.type === 'blocked' ? 'blocked' : 'retrying'
    if (reader?.isOpen !== true) return 'connecting'
    return reader.outcomes.degradation === undefined ? 'running' : 'degraded'
  }

  #apply(done?: () => void): void {
    this.#running?.reader.use(this.source.isPaused ? undefined : this.#running.target, done)
  }

  #newTarget(): Target {
    const { createSink, when, batch, shared, filters } = this.#definition!
    const { source } = this
    source.shared = shared
    return { sink: createSink({ host: this.#host, broker: this.#broker, buffer: source, filters }), when, batch }
  }
}

function shareWarning([first, ...others]: readonly string[]): string | undefined {
  if (first === undefined) return undefined
  const more = others.length === 0 ? '' : ` and of ${others.length} more`
  return `the fair-share quota of ${ownerText(first)}${more} in its buffer is used up, so their messages are rejected`
}

/** A host whose log lines have the name of the output. */
function hostOf(host: Host, output: string): Host {
  const at = (level: keyof Log) => (fields: object, message: string) => host.log[level]({ output, ...fields }, message)
  return { ...host, log: { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') } }
}
