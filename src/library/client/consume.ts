import type { MqttClient } from 'mqtt'
import { reasonStringOf } from './error-text.ts'
import type { UnansweredMessage } from './manual-acks.ts'
import { type AnyMqttClient, checkKeys, unspecifiedError, usable, withdraw } from './mqtt-client.ts'
import {
  checkCount,
  type ConsumedMessage,
  consumerProperties,
  contentOf,
  filterOf,
  offsetText,
  type ReadFrom,
  RenewedSubscription,
} from './subscription.ts'

export interface QueueJob extends ConsumedMessage {
  /** 1, plus the failures that the broker has counted. */
  readonly attempt: number
  /** Aborts when the result no longer counts: the connection has ended, or `timeoutSeconds` are over. */
  readonly signal: AbortSignal
}

/** A consumer group. Messages with the same key are handled in order if `concurrency` is 1. */
export interface GroupOfStream {
  readonly stream: string
  readonly group: string
  /** Where a new group begins. Default: `latest`. */
  readonly from?: ReadFrom
}

export interface ConsumeOptions {
  /** Most jobs that run at once. Default: 1. */
  readonly concurrency?: number
  /** Creates the queue or stream with this topic filter, if it does not exist. */
  readonly filter?: string
  /** After this time a job fails, and the next one starts. Default: 3600. */
  readonly timeoutSeconds?: number
  /** Gets the error of each failed job. Default: prints it. If it throws, the worker stops with that error. */
  readonly onError?: (error: unknown, job: QueueJob) => void
}

export interface QueueWorker {
  /** Takes no more jobs, and completes those that it has. A job must not await it. @returns `done` */
  stop(): Promise<void>
  /** Resolves after `stop` or the end of the client. Rejects if the worker cannot go on, as when its user is banned or deleted. */
  readonly done: Promise<void>
}

/**
 * Calls `handle` for each message of a queue or consumer group. A return acknowledges the message; after a throw, the broker
 * delivers it again, and keeps the text of the last error for the dead letter. Resolves when the broker has granted the
 * subscription.
 * @throws RefusedError
 */
export async function consume(
  client: AnyMqttClient,
  source: string | GroupOfStream,
  handle: (job: QueueJob) => unknown,
  options: ConsumeOptions = {},
): Promise<QueueWorker> {
  if (typeof handle !== 'function') throw new TypeError('the third argument of consume must be a function')
  checkKeys('the options of consume', options, ['concurrency', 'filter', 'timeoutSeconds', 'onError'])
  if (typeof source !== 'string') checkKeys('a consumer group', source, ['stream', 'group', 'from'])
  const { subscription, done } = new JobRunner(usable(client), source, handle, options)
  await subscription.opened
  return {
    done,
    stop() {
      subscription.stop()
      return done
    },
  }
}

/** A client does not know `ackSeconds`, which can be 1. So the first extension comes within two ticks. */
const tickMs = 200
const extensionTopic = '$queue/$extend/30'
const ticksBetweenExtensions = 10_000 / tickMs
const weekSeconds = 604_800

class JobRunner {
  readonly subscription: RenewedSubscription
  readonly done: Promise<void>
  readonly #client: MqttClient
  readonly #handle: (job: QueueJob) => unknown
  readonly #options: Required<Omit<ConsumeOptions, 'filter'>>
  /** Jobs of a lost connection still count in `concurrency`, so those of the next one may have to wait. */
  readonly #waiting: UnansweredMessage[] = []
  readonly #running = new Set<AbortController>()
  /** For each job of this connection, the tick in which its deadline must be extended. */
  readonly #dueTicks = new Map<UnansweredMessage, number>()
  #ticks = 0
  #timer: ReturnType<typeof setInterval> | undefined = undefined
  #started: Promise<void> | undefined = undefined
  #hasEnded = false
  #error: Error | undefined = undefined
  #settle!: () => void

  constructor(
    client: MqttClient,
    source: string | GroupOfStream,
    handle: (job: QueueJob) => unknown,
    options: ConsumeOptions,
  ) {
    const { concurrency = 1, timeoutSeconds = 3600, onError = printFailure } = options
    checkCount('concurrency', concurrency, 65_535)
    if (!(timeoutSeconds > 0 && timeoutSeconds <= weekSeconds))
      throw new RangeError(`timeoutSeconds must be above 0, and at most ${weekSeconds}`)
    this.#client = client
    this.#handle = handle
    this.#options = { concurrency, timeoutSeconds, onError }
    this.done = new Promise((resolve, reject) => (this.#settle = () => (this.#error ? reject(this.#error) : resolve())))
    const userProperties = consumerProperties(concurrency, options.filter)
    if (typeof source !== 'string') userProperties['stream-offset'] = offsetText(source.from ?? 'latest')
    this.subscription = new RenewedSubscription(client, sourceFilter(source, options.filter), {
      userProperties: () => userProperties,
      receive: (message) => this.#receive(message),
      interrupted: () => this.#interrupted(),
      ended: (error) => {
        this.#hasEnded = true
        this.#error ??= error
        this.#proceed()
      },
    })
  }

  #receive(message: UnansweredMessage): void {
    this.#waiting.push(message)
    this.#dueTicks.set(message, this.#ticks + 2)
    this.#timer ??= setInterval(() => this.#tick(), tickMs)
    this.#proceed()
  }

  #interrupted(): void {
    this.#waiting.length = 0
    this.#dueTicks.clear()
    // `client.end()` would wait for the answer to an extension.
    withdraw(this.#client, this.#extended)
    for (const job of this.#running) job.abort(new Error('the connection has closed, so the job returns to the broker'))
  }

  #proceed(): void {
    while (this.#running.size < this.#options.concurrency && this.#waiting.length > 0)
      void this.#run(this.#waiting.shift()!)
    if (this.#running.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
    if (!this.#hasEnded) return
    this.subscription.release()
    this.#settle()
  }

  async #run(message: UnansweredMessage): Promise<void> {
    const controller = new AbortController()
    const attempt = Number(message.packet.properties?.userProperties?.['delivery-count'] ?? 1)
    const job: QueueJob = { ...contentOf(message), attempt, signal: controller.signal }
    this.#running.add(controller)
    try {
      await this.#handleInTime(job, controller)
      message.answer(0)
    } catch (error) {
      message.answer(unspecifiedError, reasonStringOf(error, this.#client))
      this.#report(error, job)
    }
    this.#running.delete(controller)
    this.#dueTicks.delete(message)
    this.#proceed()
  }

  async #handleInTime(job: QueueJob, controller: AbortController): Promise<void> {
    // The first job can come with SUBACK, and must not run before the caller of `consume` has its worker.
    await (this.#started ??= new Promise((resolve) => setTimeout(resolve)))
    job.signal.throwIfAborted()
    const { timeoutSeconds } = this.#options
    let timer: ReturnType<typeof setTimeout> | undefined
    const timeout = new Promise((_, reject) => {
      timer = setTimeout(() => {
        const error = new Error(`the job took longer than ${timeoutSeconds} seconds`)
        reject(error)
        controller.abort(error)
      }, timeoutSeconds * 1000)
    })
    try {
      await Promise.race([timeout, this.#handle(job)])
    } finally {
      clearTimeout(timer)
    }
  }

  #report(error: unknown, job: QueueJob): void {
    try {
      this.#options.onError(error, job)
    } catch (cause) {
      this.#error ??= cause instanceof Error ? cause : new Error('onError threw an error', { cause })
      this.subscription.stop()
    }
  }

  /** One extension applies to all jobs of the connection. */
  #tick(): void {
    const now = ++this.#ticks
    if (this.#client.disconnecting || ![...this.#dueTicks.values()].some((due) => due <= now)) return
    for (const message of this.#dueTicks.keys()) this.#dueTicks.set(message, now + ticksBetweenExtensions)
    this.#client.publish(extensionTopic, '', { qos: 1 }, this.#extended)
  }

  /** A rate limit can refuse an extension. */
  readonly #extended = (error?: Error): void => {
    if (error) for (const message of this.#dueTicks.keys()) this.#dueTicks.set(message, this.#ticks)
  }
}

function sourceFilter(source: string | GroupOfStream, creates: string | undefined): string {
  if (typeof source === 'string') return filterOf('queue', source, creates)
  const { stream, group } = source
  if (typeof group !== 'string' || !/^(?!\$)[^/+#\p{Cc}]+$/u.test(group))
    throw new TypeError(
      `a group name must be a single topic level that does not begin with "$": ${JSON.stringify(group)}`,
    )
  return `$share/${group}/${filterOf('stream', stream, creates)}`
}

function printFailure(error: unknown, { topic, attempt }: QueueJob): void {
  // oxlint-disable-next-line no-console -- a user's program has no log of the broker, and a failure must not be silent
  console.error('attempt %d of a job on %s failed:', attempt, topic, error)
}
