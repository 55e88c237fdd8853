import type { IClientPublishOptions, MqttClient } from 'mqtt'
import { checkUsable, clientEnded, type IPubackPacket, RefusedError, unspecifiedError, watch } from './mqtt-client.ts'

export interface TransactionMessage extends Pick<IClientPublishOptions, 'retain' | 'properties'> {
  readonly topic: string
  readonly payload: string | Buffer
  /** Default: 1. */
  readonly qos?: 1 | 2
}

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

/**
 * Publishes all messages or none. Resolves when the broker has stored the commit.
 * @throws TransactionError
 */
export async function transaction(client: MqttClient, messages: readonly TransactionMessage[]): Promise<void> {
  checkUsable(client)
  // The broker closes the connection for a malformed topic, and mqtt.js would send it again on each new one.
  for (const { topic } of messages)
    if (typeof topic !== 'string' || /^(\$commit|\$abort|)$|[+#\p{Cc}]/u.test(topic))
      throw new TypeError(`a transaction cannot publish to ${JSON.stringify(topic)}`)
  if (messages.length > 0) await new TransactionSender(client).run([...messages])
}

class TransactionSender {
  readonly #id = crypto.randomUUID()
  readonly #client: MqttClient
  /** mqtt.js never answers a publish after the end of its client. */
  readonly #ended: Promise<Error>
  #unwatch!: () => void
  #mayBeCommitted = false

  constructor(client: MqttClient) {
    this.#client = client
    this.#ended = new Promise((resolve) => {
      this.#unwatch = watch(client, { ended: (error) => resolve(error ?? clientEnded()) })
    })
  }

  async run(messages: readonly TransactionMessage[]): Promise<void> {
    const error = (await this.#add(messages)) ?? (await this.#commit(messages.length))
    // It only frees the room before the timeout does.
    if (error && !this.#mayBeCommitted && this.#client.connected) await this.#send({ topic: '$abort', payload: '' })
    this.#unwatch()
    if (error) throw new TransactionError(this.#id, this.#mayBeCommitted ? 'unknown' : 'aborted', error)
  }

  async #add(messages: readonly TransactionMessage[]): Promise<Error | undefined> {
    const step = Math.min(messagesAtOnce, this.#client.serverProperties?.receiveMaximum ?? Infinity)
    for (let at = 0; at < messages.length; at += step) {
      const errors = await Promise.all(messages.slice(at, at + step).map((message) => this.#send(message)))
      if (errors.some(Boolean)) return errors.find(Boolean)
    }
    return undefined
  }

  /** By the count, the broker notices a message that mqtt.js has sent again after a reconnect, and aborts. */
  async #commit(count: number): Promise<Error | undefined> {
    for (let attempt = 0; ; attempt++) {
      const { stream } = this.#client
      const error = await this.#send({ topic: '$commit', payload: String(count) })
      const refusal = error instanceof RefusedError ? error : undefined
      // After a reconnect, the answer is that to a repetition, and the first commit may have succeeded.
      this.#mayBeCommitted ||= !refusal || refusal.code === unspecifiedError || stream !== this.#client.stream
      if (!refusal?.isTemporary || attempt === commitDelaysMs.length) return error
      await new Promise((resolve) => setTimeout(resolve, commitDelaysMs[attempt]))
    }
  }

  #send({ topic, payload, qos = 1, ...options }: TransactionMessage): Promise<Error | undefined> {
    const answer = new Promise<Error | undefined>((resolve) =>
      this.#client.publish(`$tx/${this.#id}/${topic}`, payload, { ...options, qos }, (error, packet) => {
        const ack = packet as IPubackPacket | undefined
        if (!error || !ack?.reasonCode) resolve(error ?? undefined)
        else resolve(new RefusedError(topic, ack.reasonCode, ack.properties?.reasonString ?? error.message))
      }),
    )
    return Promise.race([answer, this.#ended]).catch((error: unknown) => error as Error)
  }
}
