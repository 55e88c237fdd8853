import type { MqttClient, PacketCallback } from 'mqtt'
import {
  type AnyMqttClient,
  clientEnded,
  type IPubackPacket,
  RefusedError,
  unspecifiedError,
  usable,
  watch,
  withdraw,
} from './mqtt-client.ts'
import { checkedMessage, type TransactionMessage } from './transaction-message.ts'

export class TransactionError extends Error {
  override readonly name = 'TransactionError'

  /** @param outcome `aborted`: nothing was published. `unknown`: all messages were published, or none */
  constructor(
    readonly id: string,
    readonly outcome: 'aborted' | 'unknown',
    cause: Error,
  ) {
    super(`the transaction ${outcome === 'aborted' ? 'was aborted' : 'may be committed'}: ${cause.message}`, { cause })
  }
}

/** mqtt.js does not keep to the receive maximum of the broker. */
const messagesAtOnce = 16
const commitDelaysMs = [100, 400, 1500, 4000]
const packetTooLarge = 0x95
/** Reason codes of DISCONNECT that blame a packet. */
const badPacketCodes = new Set([0x81, 0x82, 0x90, packetTooLarge, 0x99, 0x9a, 0x9b])

class ConnectionLost extends Error {}

/**
 * Publishes all messages or none. Resolves when the broker has stored the commit.
 * @throws TransactionError
 */
export async function transaction(client: AnyMqttClient, messages: Iterable<TransactionMessage>): Promise<void> {
  const sender = new TransactionSender(usable(client))
  const checked = [...messages].map(checkedMessage)
  if (checked.length > 0) await sender.run(checked)
}

/** It does not let mqtt.js repeat messages: one for which the broker closes the connection would end each later connection too. */
class TransactionSender {
  readonly #id = crypto.randomUUID()
  readonly #client: MqttClient
  /** With the QoS of each message. */
  readonly #unanswered = new Map<PacketCallback, number>()
  #endError: Error | undefined = undefined
  #wake: (() => void) | undefined = undefined
  #mayBeCommitted = false

  constructor(client: MqttClient) {
    this.#client = client
  }

  async run(messages: readonly TransactionMessage[]): Promise<void> {
    const unwatch = watch(this.#client, {
      connected: () => this.#wake?.(),
      closed: (refusal) => this.#closed(refusal),
      ended: (error) => {
        this.#endError = error ?? clientEnded()
        this.#closed(undefined)
        this.#wake?.()
      },
    })
    const error = (await this.#add(messages)) ?? (await this.#commit(messages.length))
    // It only frees the space before the timeout does.
    if (error && !this.#mayBeCommitted && this.#client.connected) await this.#send({ topic: '$abort', payload: '' })
    unwatch()
    if (error) throw new TransactionError(this.#id, this.#mayBeCommitted ? 'unknown' : 'aborted', error)
  }

  async #add(messages: readonly TransactionMessage[]): Promise<Error | undefined> {
    const most = messages.some(({ qos }) => this.#outlivesConnection(qos)) ? 1 : messagesAtOnce
    for (let at = 0; at < messages.length;) {
      while (this.#isReconnecting) await this.#change()
      const batch = messages.slice(at, at + Math.min(most, this.#client.serverProperties?.receiveMaximum ?? most))
      const errors = await Promise.all(batch.map((message) => this.#send(message)))
      if (errors.some(Boolean)) return errors.find(Boolean)
      at += batch.length
    }
    return undefined
  }

  async #commit(count: number): Promise<Error | undefined> {
    for (let attempt = 0; ; attempt++) {
      while (this.#isReconnecting) await this.#change()
      if (this.#endError) return this.#endError
      const error = await this.#send({ topic: '$commit', payload: String(count) })
      const refusal = error instanceof RefusedError ? error : undefined
      this.#mayBeCommitted ||= !refusal || refusal.code === unspecifiedError
      const mayPass = refusal?.isTemporary ?? error instanceof ConnectionLost
      if (!mayPass || attempt === commitDelaysMs.length) return error
      if (refusal) await new Promise((resolve) => setTimeout(resolve, commitDelaysMs[attempt]))
    }
  }

  get #isReconnecting(): boolean {
    return !this.#endError && (!this.#client.connected || this.#client.disconnecting)
  }

  #change(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve))
  }

  /** The session keeps such a packet id until PUBREL, so the message can be withdrawn only if it is the one that was refused. */
  #outlivesConnection(qos: number | undefined): boolean {
    return qos === 2 && this.#client.options.clean === false
  }

  #closed(cause: RefusedError | undefined): void {
    for (const [answered, qos] of this.#unanswered) {
      answered(new ConnectionLost(cause?.message ?? 'the connection was lost', { cause }))
      if (!this.#outlivesConnection(qos) || badPacketCodes.has(cause?.code ?? 0)) withdraw(this.#client, answered)
    }
  }

  async #send({ topic, payload, qos = 1, ...options }: TransactionMessage): Promise<Error | undefined> {
    if (this.#endError) return this.#endError
    const { maximumPacketSize = Infinity } = this.#client.serverProperties ?? {}
    if (payload.length >= maximumPacketSize)
      return new RefusedError(topic, packetTooLarge, `the maximum packet size is ${maximumPacketSize} bytes`)
    return new Promise((resolve) => {
      const answered: PacketCallback = (error, packet) => {
        this.#unanswered.delete(answered)
        const ack = packet as IPubackPacket | undefined
        // `client.reconnect()` replaces the store of mqtt.js, which then reports this for an accepted message.
        if (!error || error.message === 'missing packet') resolve(undefined)
        else if (!ack?.reasonCode) resolve(error)
        else resolve(new RefusedError(topic, ack.reasonCode, ack.properties?.reasonString ?? error.message))
      }
      this.#unanswered.set(answered, qos)
      try {
        this.#client.publish(`$tx/${this.#id}/${topic}`, payload, { ...options, qos }, answered)
      } catch (error) {
        answered(error as Error)
        withdraw(this.#client, answered)
      }
    })
  }
}
