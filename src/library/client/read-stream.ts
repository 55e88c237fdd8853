import type { MqttClient } from 'mqtt'
import type { UnansweredMessage } from './manual-acks.ts'
import { type AnyMqttClient, checkKeys, usable } from './mqtt-client.ts'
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

export interface StreamedMessage extends ConsumedMessage {
  /** 0 in a stream without partitions. Each has its own offsets. */
  readonly partition: number
  readonly offset: number
  /** When it arrived in the stream. */
  readonly time: Date
  /** Before this message, the stream was created again or restored from a backup. */
  readonly isAfterRestart: boolean
}

export interface ReadStreamOptions {
  /** Default: `latest`. */
  readonly from?: ReadFrom
  /** Reads only this partition. A stream with several needs it for an offset in `from`. */
  readonly partition?: number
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
 * Reads each partition of a stream in order. After a reconnect it continues with the next message. It ends with the client, and throws if it cannot go on.
 * Resolves when the broker has granted the subscription.
 * @throws RefusedError
 */
export async function readStream(
  client: AnyMqttClient,
  name: string,
  options: ReadStreamOptions = {},
): Promise<StreamIterator> {
  checkKeys('the options of readStream', options, ['from', 'partition', 'prefetch', 'filter'])
  const iterator = new PrefetchingIterator(usable(client), name, options)
  await iterator.subscription.opened
  return iterator
}

interface PartitionPlace {
  /** Where the next subscription begins. Undefined: the broker has not said which offset `latest` was. */
  position: string | undefined
  /** The last message that the program has taken. The next subscription begins with it, to see whether its offset was reused. */
  last?: { readonly offset: number; readonly timeMs: number } | undefined
  /** The current subscription has brought a message. */
  isCompared?: boolean
  isAfterRestart?: boolean
}

/** A message is acknowledged when the program takes it, so the broker sends only as fast as the program reads. */
class PrefetchingIterator implements StreamIterator {
  readonly subscription: RenewedSubscription
  readonly #buffer: UnansweredMessage[] = []
  readonly #waiters: (() => void)[] = []
  /** By partition. */
  readonly #places: PartitionPlace[] = []
  /** Where partitions begin of which nothing is known. */
  readonly #otherPosition: string
  #isGranted = false
  #isDiscarding = false
  #state: 'reading' | 'stopping' | 'ended' = 'reading'
  #error: Error | undefined = undefined

  constructor(
    client: MqttClient,
    name: string,
    { from = 'latest', partition, prefetch = 100, filter }: ReadStreamOptions,
  ) {
    checkCount('prefetch', prefetch, 65_535)
    if (partition !== undefined) checkCount('partition + 1', partition + 1, 65_535)
    this.#otherPosition = from instanceof Date ? offsetText(from) : 'earliest'
    const first = this.#placeOf(partition ?? 0)
    first.position = offsetText(from)
    this.subscription = new RenewedSubscription(client, filterOf('stream', name, filter), {
      userProperties: () => {
        if (first.position === undefined)
          return new Error(`the connection was lost before the position in ${name} was known`)
        this.#isDiscarding = false
        for (const place of this.#places) place.isCompared = false
        const properties = { ...consumerProperties(prefetch, filter), 'stream-offset': first.position }
        if (partition !== undefined) return { ...properties, 'stream-partition': String(partition) }
        const positions = [...this.#places.map(({ position }) => position), this.#otherPosition]
        return this.#isGranted ? { ...properties, 'stream-offsets': positions.join() } : properties
      },
      granted: ({ properties }) => {
        this.#isGranted = true
        if (first.position !== 'latest') return
        const { 'stream-offset': one, 'stream-offsets': all } = properties?.userProperties ?? {}
        first.position = one?.toString()
        for (const [index, position] of all?.toString().split(',').entries() ?? [])
          this.#placeOf(index).position = position
      },
      receive: (message) => this.#receive(message),
      interrupted: () => this.#emptyBuffer(),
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
    const place = this.#placeOf(partitionOf(message))
    const value = streamMessageOf(message, place.isAfterRestart)
    place.isAfterRestart = false
    place.last = { offset: value.offset, timeMs: value.time.getTime() }
    place.position = String(value.offset)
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

  #placeOf(partition: number): PartitionPlace {
    while (this.#places.length <= partition) this.#places.push({ position: this.#otherPosition })
    return this.#places[partition]!
  }

  /** The next subscription brings these messages again. */
  #emptyBuffer(): void {
    for (const message of this.#buffer.splice(0))
      this.#placeOf(partitionOf(message)).position ??= String(streamMessageOf(message).offset)
  }

  #receive(message: UnansweredMessage): void {
    if (this.#isDiscarding) return message.answer(0)
    const place = this.#placeOf(partitionOf(message))
    const last = place.isCompared ? undefined : place.last
    place.isCompared = true
    if (last !== undefined) {
      const { offset, time } = streamMessageOf(message)
      const isNewer = time.getTime() > last.timeMs
      if (offset === last.offset && !isNewer) return message.answer(0)
      place.isAfterRestart ||= offset <= last.offset
      // The stream has reused offsets, so only the time tells which messages are new.
      if (offset <= last.offset && isNewer) return this.#seek(new Date(last.timeMs + 1), message)
      // The broker does not tell a reader that asks for offset 0 of a new stream.
      if (last.offset === 0) return this.#seek(1, message)
    }
    this.#buffer.push(message)
    this.#wake()
  }

  #seek(from: ReadFrom, discarded: UnansweredMessage): void {
    for (const message of [...this.#buffer, discarded]) message.answer(0)
    this.#emptyBuffer()
    const place = this.#placeOf(partitionOf(discarded))
    place.position = offsetText(from)
    place.last = undefined
    this.#isDiscarding = true
    this.subscription.renew()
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

function partitionOf({ packet }: UnansweredMessage): number {
  return Number(packet.properties?.userProperties?.['stream-partition'] ?? 0)
}

function streamMessageOf(message: UnansweredMessage, isAfterRestart = false): StreamedMessage {
  const added = message.packet.properties?.userProperties ?? {}
  return {
    ...contentOf(message),
    partition: partitionOf(message),
    offset: Number(added['stream-offset']),
    time: new Date(Number(added['ts']) / 1000),
    isAfterRestart: isAfterRestart || 'stream-restarted' in added,
  }
}
