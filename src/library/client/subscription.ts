import type { IPublishPacket, MqttClient } from 'mqtt'
import { ManualAcks, type UnansweredMessage } from './manual-acks.ts'
import { clientEnded, type ISubackPacket, RefusedError, watch } from './mqtt-client.ts'

/** A message of a queue or stream. */
export interface ConsumedMessage {
  readonly topic: string
  readonly payload: Buffer
  /** They can be published again. */
  readonly properties: NonNullable<IPublishPacket['properties']>
  /** The user properties `producer-id` and `message-id`, if it has both. In `properties` they would make a result a duplicate. */
  readonly deduplication?: { readonly producerId: string; readonly messageId: string }
}

/** A place in a stream. A number is an offset. */
export type ReadFrom = 'earliest' | 'latest' | number | Date

interface SubscriptionListener {
  /** For each SUBSCRIBE. An error ends the subscription. */
  userProperties(): Record<string, string> | Error
  granted?(suback: ISubackPacket): void
  receive(message: UnansweredMessage): void
  /** The connection has ended, so the messages that it brought can no longer be answered. */
  interrupted(): void
  /** No more messages come. Called once. */
  ended(error: Error | undefined): void
}

const retryMs = 1000

/** A subscription to a queue or stream, which is renewed on each connection. */
export class RenewedSubscription {
  /** Settles with the first SUBACK. */
  readonly opened: Promise<void>
  /** Call it after `ended`, when `interrupted` is no longer of interest. */
  readonly release: () => void
  readonly #client: MqttClient
  readonly #filter: string
  readonly #listener: SubscriptionListener
  readonly #id: number
  #state: 'opening' | 'open' | 'stopping' | 'ended' = 'opening'
  /** SUBSCRIBE was sent on this connection. mqtt.js is `connected` some time before it emits `connect`. */
  #isSent = false
  #retry: ReturnType<typeof setTimeout> | undefined = undefined
  #settleOpened!: (error?: Error) => void

  constructor(client: MqttClient, filter: string, listener: SubscriptionListener) {
    // A resumed session gets jobs right after CONNACK. mqtt.js would acknowledge them before the program has called `consume`.
    if (client.options.clean === false)
      throw new TypeError('connect without { clean: false }: queues and streams keep their messages without a session')
    this.#client = client
    this.#filter = filter
    this.#listener = listener
    this.#id = ManualAcks.of(client).add(filter, (message) => listener.receive(message))
    this.opened = new Promise(
      (resolve, reject) => (this.#settleOpened = (error) => (error ? reject(error) : resolve())),
    )
    this.release = watch(client, {
      connected: this.#subscribe,
      closed: this.#closed,
      ended: (error) => this.end(error),
    })
    if (client.connected) this.#subscribe()
  }

  /** Unsubscribes. Messages can come until `ended`. */
  stop(): void {
    if (this.#state !== 'open') return
    this.#state = 'stopping'
    if (this.#client.connected) this.#client.unsubscribe(this.#filter, () => this.end(undefined))
    else this.end(undefined)
  }

  /** Subscribes again on the same connection. Messages of the former subscription can come until `userProperties` is called. */
  renew(): void {
    this.#client.unsubscribe(this.#filter, (error) => {
      if (error) return
      this.#isSent = false
      this.#subscribe()
    })
  }

  /** Ends a subscription that the broker no longer has. */
  end(error: Error | undefined): void {
    if (this.#state === 'ended') return
    const wasOpening = this.#state === 'opening'
    this.#state = 'ended'
    clearTimeout(this.#retry)
    ManualAcks.of(this.#client).remove(this.#id)
    this.#settleOpened(error ?? clientEnded())
    this.#listener.ended(wasOpening ? undefined : error)
  }

  get #isWanted(): boolean {
    return this.#state === 'opening' || this.#state === 'open'
  }

  readonly #subscribe = (): void => {
    if (this.#isSent || !this.#isWanted || !this.#client.connected) return
    this.#isSent = true
    const userProperties = this.#listener.userProperties()
    if (userProperties instanceof Error) return this.end(userProperties)
    const properties = { subscriptionIdentifier: this.#id, userProperties }
    this.#client.subscribe(this.#filter, { qos: 1, properties }, (error, _granted, suback) => {
      // Without SUBACK, the connection or the client has ended.
      if (suback !== undefined && this.#isWanted) this.#answered(suback, error)
    })
  }

  #answered(suback: ISubackPacket, error: Error | null): void {
    if (!error) {
      const warning = suback.properties?.userProperties?.['filter-warning']
      // oxlint-disable-next-line no-console -- no error, because an operator may have changed the filter on purpose
      if (warning !== undefined && this.#state === 'opening') console.warn('%s: %s', this.#filter, warning)
      this.#state = 'open'
      this.#listener.granted?.(suback)
      return this.#settleOpened()
    }
    const why = suback.properties?.reasonString ?? error.message
    const refusal = new RefusedError(this.#filter, suback.granted[0] as number, why)
    if (this.#state === 'opening' || !refusal.isTemporary) return this.end(refusal)
    this.#isSent = false
    this.#retry = setTimeout(this.#subscribe, retryMs)
  }

  readonly #closed = (): void => {
    this.#isSent = false
    clearTimeout(this.#retry)
    this.#listener.interrupted()
  }
}

/** With another name, the broker would grant an ordinary subscription that gets nothing. */
export function filterOf(kind: 'queue' | 'stream', name: string, creates: string | undefined): string {
  if (typeof name !== 'string' || !/^[\w.-]{1,249}$/.test(name))
    throw new TypeError(
      `a ${kind} name must consist of 1 to 249 letters, digits, ".", "_" and "-": ${JSON.stringify(name)}`,
    )
  if (creates === undefined) return `$${kind}/${name}`
  const isLevel = (level: string, at: number, all: string[]): boolean =>
    level === '+' || (level === '#' && at === all.length - 1) || !/[+#\p{Cc}]/u.test(level)
  if (creates === '' || !creates.split('/').every(isLevel))
    throw new TypeError(`${JSON.stringify(creates)} is not a valid topic filter`)
  return `$${kind}/${name}/${creates}`
}

/** The user properties of SUBSCRIBE. After a deletion, the next connection creates the queue or stream again. */
export function consumerProperties(prefetch: number, creates: string | undefined): Record<string, string> {
  return { 'consumer-prefetch': String(prefetch), ...(creates !== undefined && { 'consumer-on-delete': 'disconnect' }) }
}

export function checkCount(name: string, value: number, most: number): void {
  if (!Number.isInteger(value) || value < 1 || value > most)
    throw new RangeError(`${name} must be a whole number from 1 to ${most}`)
}

export function offsetText(from: ReadFrom): string {
  return from instanceof Date ? from.toISOString() : String(from)
}

export function contentOf({ topic, packet }: UnansweredMessage): ConsumedMessage {
  // These two belong to the connection. Without them, a program can publish the properties again.
  const { subscriptionIdentifier: _id, topicAlias: _alias, ...properties } = packet.properties ?? {}
  const content = { topic, payload: packet.payload as Buffer, properties }
  const { 'producer-id': producerId, 'message-id': messageId, ...others } = properties.userProperties ?? {}
  if (producerId === undefined || messageId === undefined) return content
  // mqtt.js does not send a message with an empty map.
  if (Object.keys(others).length > 0) properties.userProperties = others
  else delete properties.userProperties
  return { ...content, deduplication: { producerId: String(producerId), messageId: String(messageId) } }
}
