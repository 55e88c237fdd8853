import type { IPublishPacket, MqttClient, Packet } from 'mqtt'
import { type IPubackPacket, unspecifiedError } from './mqtt-client.ts'

// mqtt.js has no manual acknowledgements. All that depends on its internals is in this file. It handles a QoS 1 message so:
//
//   customHandleAcks ─▶ event `message`, unless there is a reason code ─▶ handleMessage ─▶ PUBACK, unless there is an error
//
// From 5.18 on, it sends PUBACK with a reason code at once, without `handleMessage`.
// It reads no further packet until both hooks have answered, so a job that waited in one of them could not await a publish.

type AckHook = NonNullable<MqttClient['options']['customHandleAcks']>

interface MqttInternals {
  readonly _resubscribeTopics: Record<string, unknown>
  _sendPacket: (packet: Packet, done?: () => void, ...more: unknown[]) => void
}

/** A message that the broker holds until it is answered. */
export interface UnansweredMessage {
  readonly topic: string
  readonly packet: IPublishPacket
  /** Sends PUBACK. Does nothing after the end of its connection, because the next one uses the same packet ids. */
  answer(reasonCode: number, reasonString?: string): void
}

/** Identifiers count down from the highest one, so they differ from those that a program chooses. */
const highestId = 268_435_455
const noPuback = new Error('mqtt.js must not acknowledge this message')
const byClient = new WeakMap<MqttClient, ManualAcks>()
/** Clients can share their options, and with them the hook. So the packet tells which client the hook is called for. */
const byPacket = new WeakMap<IPublishPacket, ManualAcks>()
const ownHooks = new WeakSet<AckHook>()

/** Takes the messages of some subscriptions from a client, by their subscription identifiers. */
export class ManualAcks {
  readonly #client: MqttClient
  readonly #internals: MqttInternals
  readonly #routes = new Map<number, { filter: string; receive: (message: UnansweredMessage) => void }>()
  #nextId = highestId

  static of(client: MqttClient): ManualAcks {
    const acks = byClient.get(client) ?? new ManualAcks(client)
    byClient.set(client, acks)
    return acks
  }

  private constructor(client: MqttClient) {
    if (!('_sendPacket' in client && '_resubscribeTopics' in client))
      throw new TypeError('godwit/client needs an mqtt.js 5 client')
    this.#client = client
    this.#internals = client as unknown as MqttInternals
    ManualAcks.#intercept(client.options)
    client.on('packetreceive', (packet) => packet.cmd === 'publish' && packet.qos > 0 && byPacket.set(packet, this))
    // mqtt.js would subscribe again with the first offset of a stream, and would ignore a refusal.
    client.on('packetsend', ({ cmd }) => {
      if (cmd !== 'subscribe') return
      for (const { filter } of this.#routes.values()) delete this.#internals._resubscribeTopics[filter]
    })
  }

  /** @returns the identifier to subscribe with */
  add(filter: string, receive: (message: UnansweredMessage) => void): number {
    // A second subscription would replace the first [MQTT-3.8.4-3].
    const filters = [
      ...Object.keys(this.#internals._resubscribeTopics),
      ...[...this.#routes.values()].map((one) => one.filter),
    ]
    if (filters.map(sourceOf).includes(sourceOf(filter)))
      throw new Error(`this client already reads ${sourceOf(filter)}`)
    this.#routes.set(this.#nextId, { filter, receive })
    return this.#nextId--
  }

  /** Messages that still come with this identifier are not acknowledged. */
  remove(id: number): void {
    this.#routes.delete(id)
  }

  static #intercept(options: MqttClient['options']): void {
    const handleOthers = options.customHandleAcks!
    if (ownHooks.has(handleOthers)) return
    options.customHandleAcks = (topic, payload, packet: IPublishPacket, done) => {
      const acks = byPacket.get(packet)
      if (acks === undefined) handleOthers(topic, payload, packet, done)
      else acks.#handle(topic, packet, done, handleOthers)
    }
    ownHooks.add(options.customHandleAcks)
  }

  #handle(topic: string, packet: IPublishPacket, done: Parameters<AckHook>[3], handleOthers: AckHook): void {
    const client = this.#client
    const { stream } = client
    const isOpen = (): boolean => client.connected && client.stream === stream && stream.writable
    const id = packet.properties?.subscriptionIdentifier
    if (typeof id !== 'number' || id <= this.#nextId)
      return handleOthers(topic, packet.payload as Buffer, packet, (...result) => {
        const handle = client.handleMessage.bind(client)
        // After a slow hook, mqtt.js would send PUBACK on the next connection, where the packet id may be that of a job.
        this.#withHandler(
          (_, next) => handle(packet, (error) => next(isOpen() ? error : noPuback)),
          () => (isOpen() ? done(...result) : this.#withoutPuback(packet, () => done(...result))),
        )
      })
    const answer = (reasonCode: number, reasonString?: string): void => {
      const puback: IPubackPacket = { cmd: 'puback', messageId: packet.messageId!, reasonCode }
      if (reasonString) puback.properties = { reasonString }
      if (isOpen()) this.#internals._sendPacket(puback)
    }
    if (isOpen()) this.#routes.get(id)?.receive({ topic, packet, answer })
    this.#withHandler(
      (_, next) => next(noPuback),
      () => this.#withoutPuback(packet, () => done(unspecifiedError)),
    )
  }

  /** Drops the PUBACK that mqtt.js sends for this message during `run`. */
  #withoutPuback({ messageId }: IPublishPacket, run: () => void): void {
    const internals = this.#internals
    const send = internals._sendPacket
    internals._sendPacket = (packet, done, ...more): void => {
      if (packet.cmd === 'puback' && packet.messageId === messageId) done?.()
      else send.call(internals, packet, done, ...more)
    }
    try {
      run()
    } finally {
      internals._sendPacket = send
    }
  }

  /** Replaces `handleMessage` for one message, so the program can set its own at any time. */
  #withHandler(handler: MqttClient['handleMessage'], run: () => void): void {
    const client: { handleMessage: MqttClient['handleMessage'] } = this.#client
    const own = client.handleMessage
    const restore = (): void => {
      if (client.handleMessage === once) client.handleMessage = own
    }
    const once: typeof handler = (packet, next) => {
      // First, because `next` can handle the following packet before it returns.
      restore()
      handler(packet, next)
    }
    client.handleMessage = once
    try {
      run()
    } finally {
      restore()
    }
  }
}

/** Without the filter that creates the queue or stream. */
function sourceOf(filter: string): string {
  return filter.split('/', filter.startsWith('$share/') ? 4 : 2).join('/')
}
