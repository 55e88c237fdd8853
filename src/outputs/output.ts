import type { Broker } from '../broker/broker.ts'
import type { StreamStart } from '../destinations/consumer.ts'
import type { Host, Log } from '../host.ts'
import type { Message } from '../message/message.ts'
import { ownerText } from '../store/quotas.ts'
import type { OutputBuffer } from './buffer/buffer.ts'
import type { OutputBuffers } from './buffer/buffers.ts'
import type { HostedOutput, OutputStats } from './control.ts'
import type { LoadedOutput } from './definition.ts'
import { OutputReader, type Target } from './reader/reader.ts'
import type { OutputRecord } from '../expressions/record.ts'
import { rewound } from './reader/resume.ts'
import type { SharedDestination } from './shared-destination.ts'
import { isSuperseded } from './superseded.ts'

export interface SharedOutput extends LoadedOutput {
  readonly shared: SharedDestination
}

/** An output whose stream is on this node. It has no reader while it waits for its start or a move, or is no longer configured. */
export class LocalOutput implements HostedOutput {
  buffer: OutputBuffer
  #definition: SharedOutput | undefined
  #running: { readonly reader: OutputReader; target: Target } | undefined = undefined
  readonly #broker: Broker
  readonly #host: Host
  readonly #buffers: OutputBuffers

  constructor(buffer: OutputBuffer, definition: SharedOutput | undefined, broker: Broker, buffers: OutputBuffers) {
    this.buffer = buffer
    this.#definition = definition
    this.#broker = broker
    this.#host = hostOf(broker.parts.host, buffer.output)
    this.#buffers = buffers
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  get end(): number {
    return this.buffer.end
  }

  start(): void {
    const { buffer } = this
    const { tasks } = buffer.hosted.destination.context
    const reader = new OutputReader({ host: this.#host, tasks, source: buffer, memory: this.#buffers.conversionMemory })
    this.#running = { reader, target: this.#newTarget() }
    buffer.onReadable = reader.wake
    buffer.isBusy = () => reader.isBusy
    buffer.losesRetain = (message) =>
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
    this.#buffers.setPaused(this.buffer, true)
    this.#apply()
  }

  resume(): void {
    const wasPaused = this.buffer.isPaused
    this.buffer.shared?.endDelay()
    this.#buffers.setPaused(this.buffer, false)
    if (wasPaused) this.#apply()
    else this.#running?.reader.retry()
  }

  rewind(to: StreamStart): number {
    const { lagMessages } = this.buffer.figures()
    if (this.#running === undefined) this.buffer.save(rewound(this.buffer, to))
    else this.#running.reader.rewind(to)
    const skipped = Math.max(0, lagMessages - this.buffer.figures().lagMessages)
    if (this.#running) this.#running.reader.counts.skipped += skipped
    if (skipped > 0) this.#host.log.warn({ skipped }, 'a rewind has skipped unsent messages')
    return skipped
  }

  read(from: StreamStart | undefined, each: (record: OutputRecord) => boolean): void {
    const { buffer } = this
    let record = buffer.read(from === undefined ? buffer.progress.offset : buffer.offsetOf(from), true)
    while (record !== undefined && each(record)) record = buffer.read(record.offset + 1, true)
  }

  add(message: Message): boolean {
    return this.buffer.add(message)
  }

  delete(): void {
    this.#buffers.delete(this.buffer.name)
  }

  stats(): OutputStats {
    const { output: name, progress } = this.buffer
    const { kind = '', to = '', filters = [], stream, isStored } = this.#definition ?? {}
    const { reader, target } = this.#running ?? {}
    const { sent = 0, skipped = 0, undecided = 0, expired = 0, deadLetters = 0 } = reader?.counts ?? {}
    const { failure, failingMs = 0, failures: retries = 0 } = reader?.attempts ?? {}
    const state = this.#state()
    const { degradation, fields } = reader?.outcomes ?? {}
    const cause = failure ?? (state === 'degraded' ? degradation : undefined)
    const problem = cause?.summary ?? cause?.why ?? (state === 'blocked' ? this.#stoppedBy : undefined)
    const obstacle = this.isRunning ? this.buffer.others.obstacle() : undefined
    const warnings = [shareWarning(this.buffer.fullOwners), obstacle, target?.sink.warning, this.#definition?.warning]
    const warning = warnings.filter(Boolean).join('; ') || undefined
    const { storedBytes: _, maxBytes, dropped, ...lag } = this.buffer.figures()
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
      problem,
      fullProblem: cause?.why,
      warning,
      failingMs,
      degradation,
      missingFields: fields?.missing,
      sent,
      skipped,
      undecided,
      retries,
      deadLetters,
      expired,
      dropped,
      maxBytes: stream === undefined ? maxBytes : undefined,
    }
  }

  get #stoppedBy(): string | undefined {
    return this.#buffers.stoppedBy ?? (this.isRunning ? undefined : this.buffer.others.obstacle())
  }

  #state(): OutputStats['state'] {
    if (this.#definition === undefined) return 'removed'
    if (this.buffer.isPaused) return 'paused'
    if (this.#stoppedBy !== undefined) return 'blocked'
    const reader = this.#running?.reader
    const failure = reader?.attempts.failure
    if (failure !== undefined) return failure.type === 'blocked' ? 'blocked' : 'retrying'
    if (reader?.isOpen !== true) return 'connecting'
    return reader.outcomes.degradation === undefined ? 'running' : 'degraded'
  }

  #apply(done?: () => void): void {
    this.#running?.reader.use(this.buffer.isPaused ? undefined : this.#running.target, done)
  }

  #newTarget(): Target {
    const { createSink, when, batch, shared } = this.#definition!
    const { buffer } = this
    buffer.shared = shared
    return { sink: createSink({ host: this.#host, broker: this.#broker, buffer }), when, batch }
  }
}

function shareWarning([first, ...others]: readonly string[]): string | undefined {
  if (first === undefined) return undefined
  const more = others.length === 0 ? '' : ` and of ${others.length} more`
  return `the share of ${ownerText(first)}${more} in its buffer is used up, so their messages are refused`
}

/** Its log lines have the name of the output. */
function hostOf(host: Host, output: string): Host {
  const at = (level: keyof Log) => (fields: object, message: string) => host.log[level]({ output, ...fields }, message)
  return { ...host, log: { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') } }
}
