import type { MqttClient } from 'mqtt'
import type { UnansweredMessage } from './manual-acks.ts'
import {
  checkCount,
  type ConsumedMessage,
  contentOf,
  filterOf,
  offsetText,
  type ReadFrom,
  RenewedSubscription,
} from './subscription.ts'

export interface StreamedMessage extends ConsumedMessage {
  readonly offset: number
  /** When it arrived in the stream. */
  readonly time: Date
  /** The stream was deleted or lost before this message, and created again. */
  readonly isAfterRestart: boolean
}

export interface ReadStreamOptions {
  /** Default: `latest`. */
  readonly from?: ReadFrom
  /** Most messages that wait in this process. Default: 100. */
  readonly prefetch?: number
  /** Creates the stream with this topic filter, if it does not exist. */
  readonly filter?: string
}

export interface StreamIterator extends AsyncIterableIterator<StreamedMessage> {
  /** Unsubscribes and ends the loop, as `break` does. */
  stop(): Promise<void>
}

/**
 * Reads a stream in order. After a reconnect it continues with the next message. It ends with the client, and throws if it cannot go on.
 * Resolves when the broker has granted the subscription.
 * @throws RefusedError
 */
export async function readStream(
  client: MqttClient,
  name: string,
  options: ReadStreamOptions = {},
): Promise<StreamIterator> {
  const iterator = new PrefetchingIterator(client, name, options)
  await iterator.subscription.opened
  return iterator
}

/** A message is acknowledged when the program takes it, so the broker sends only as fast as the program reads. */
class PrefetchingIterator implements StreamIterator {
  readonly subscription: RenewedSubscription
  readonly #buffer: UnansweredMessage[] = []
  readonly #waiters: (() => void)[] = []
  /** Where the next subscription begins. Undefined: the broker has not said which offset `latest` was. */
  #position: string | undefined
  #state: 'reading' | 'stopping' | 'ended' = 'reading'
  #error: Error | undefined = undefined

  constructor(client: MqttClient, name: string, { from = 'latest', prefetch = 100, filter }: ReadStreamOptions) {
    checkCount('prefetch', prefetch, 65_535)
    this.#position = offsetText(from)
    this.subscription = new RenewedSubscription(client, filterOf('stream', name, filter), {
      userProperties: () => ({ 'consumer-prefetch': String(prefetch), 'stream-offset': this.#position! }),
      granted: ({ properties }) => {
        if (this.#position === 'latest') this.#position = properties?.userProperties?.['stream-offset']?.toString()
      },
      receive: (message) => {
        this.#buffer.push(message)
        this.#wake()
      },
      interrupted: () => {
        const [first] = this.#buffer.splice(0)
        this.#position ??= first && String(streamMessageOf(first).offset)
        if (this.#position === undefined && !client.disconnecting)
          this.subscription.end(new Error(`the connection was lost before the position in ${name} was known`))
      },
      ended: (error) => this.#ended(error),
    })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async next(): Promise<IteratorResult<StreamedMessage, undefined>> {
    while (this.#state === 'reading' && this.#buffer.length === 0) await this.#change()
    if (this.#error) throw this.#error
    const message = this.#state === 'reading' ? this.#buffer.shift() : undefined
    if (message === undefined) return { done: true, value: undefined }
    const value = streamMessageOf(message)
    this.#position = String(value.offset + 1)
    message.answer(0)
    return { done: false, value }
  }

  async return(): Promise<IteratorResult<StreamedMessage, undefined>> {
    await this.stop()
    return { done: true, value: undefined }
  }

  async stop(): Promise<void> {
    if (this.#state === 'reading') this.#state = 'stopping'
    this.subscription.stop()
    while (this.#state !== 'ended') await this.#change()
  }

  #ended(error: Error | undefined): void {
    this.#state = 'ended'
    this.#error = error
    // They stay in the stream, but would occupy the window of the connection.
    for (const message of this.#buffer.splice(0)) message.answer(0)
    this.subscription.release()
    this.#wake()
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve))
  }

  #wake(): void {
    for (const resolve of this.#waiters.splice(0)) resolve()
  }
}

function streamMessageOf(message: UnansweredMessage): StreamedMessage {
  const added = message.packet.properties?.userProperties ?? {}
  return {
    ...contentOf(message),
    offset: Number(added['stream-offset']),
    time: new Date(Number(added['ts']) / 1000),
    isAfterRestart: 'stream-restarted' in added,
  }
}
