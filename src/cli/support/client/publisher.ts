import type { IClientPublishOptions, MqttClient, Packet } from 'mqtt'
import type { QoS } from '../../../base/message/topic.ts'
import { CliError, Exit } from '../io.ts'
import { causeOf, codeOf, reasonWords } from './fault.ts'
import type { Properties } from './properties.ts'

export interface Publication {
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  readonly properties: Properties | undefined
}

/**
 * Sends messages with back-pressure: waits for the socket (QoS 0), or for acknowledgements when `window` messages are in
 * flight (QoS 1 and 2). The caller must await each promise of `send`.
 */
export class Publisher {
  /** Messages sent, or for QoS 1 and 2: acknowledged. */
  done = 0
  readonly #client: MqttClient
  readonly #publication: Publication
  readonly #options: IClientPublishOptions
  readonly #window: number
  /** Largest payload that the broker accepts, in bytes. */
  readonly #maxPayloadBytes: number
  /** For error messages: `MQTT` or `this broker`. */
  readonly #limitSource: string
  readonly #version: 3 | 4 | 5
  #inFlight = 0
  #aliased = false
  /** Bytes of the longest payload so far. */
  #largestSentBytes = 0
  #refusal: CliError | undefined
  #wake: (() => void) | undefined

  constructor(client: MqttClient, publication: Publication, window: number) {
    const { qos, retain, properties } = publication
    const server = client.serverProperties
    this.#client = client
    this.#publication = publication
    this.#options = { qos, retain, ...(properties && { properties }) }
    this.#version = client.options.protocolVersion ?? 4
    // MQTT 5.0, 3.3.4-7: never more than the server's Receive Maximum, which mqtt.js leaves to us.
    this.#window = qos === 0 ? 1 : Math.min(window, server?.receiveMaximum ?? 65_535)
    const packetBytes = server?.maximumPacketSize ?? maxPacketBytes
    this.#maxPayloadBytes = packetBytes - Buffer.byteLength(publication.topic) - headerBytes
    this.#limitSource = server?.maximumPacketSize === undefined ? 'MQTT' : 'this broker'
    if (qos > (server?.maximumQoS ?? 2)) throw refused(`this broker supports a maximum QoS of ${server?.maximumQoS}`)
    if (retain && server?.retainAvailable === false) throw refused('this broker does not support retained messages')
  }

  /** Sends a message. Await a returned promise before the next one; it rejects when a message was refused. */
  send(payload: Buffer): Promise<void> | undefined {
    if (this.#refusal) return Promise.reject(this.#refusal)
    if (payload.length > this.#maxPayloadBytes) {
      const key = this.#limitSource === 'MQTT' ? '' : ` (${limitKey})`
      const limit = `${this.#limitSource} accepts at most ${this.#maxPayloadBytes}${key}`
      return Promise.reject(refused(`a message of ${payload.length} bytes: ${limit}`))
    }
    this.#largestSentBytes = Math.max(this.#largestSentBytes, payload.length)
    // A topic alias stands for the topic from the second message on (MQTT 5.0, 3.3.2.3.4).
    const topic = this.#aliased ? '' : this.#publication.topic
    this.#aliased = this.#publication.properties?.['topicAlias'] !== undefined
    this.#inFlight++
    this.#client.publish(topic, payload, this.#options, (error, packet) => this.#settled(error, packet))
    return this.#inFlight < this.#window ? undefined : this.#until(() => this.#inFlight < this.#window)
  }

  /** Resolves when all messages are sent or acknowledged. Rejects when one was refused. */
  async finished(): Promise<void> {
    if (this.#inFlight > 0) await this.#until(() => this.#inFlight === 0)
    if (this.#refusal) throw this.#refusal
    // QoS 0 has no acknowledgement, and before MQTT 5 brokers do not announce their limit: PINGRESP shows that the broker has read the message.
    if (this.#options.qos === 0 && this.#largestSentBytes >= largeBytes) await this.#ping()
  }

  /** A hint that a message may have been too long, which brokers do not report before MQTT 5. */
  get sizeHint(): string {
    if (this.#largestSentBytes < largeBytes || this.#limitSource !== 'MQTT') return ''
    return `; a message of ${this.#largestSentBytes} bytes may exceed its limit (${limitKey})`
  }

  #ping(): Promise<void> {
    return new Promise((resolve) => {
      const listen = (packet: Packet): void => {
        if (packet.cmd !== 'pingresp') return
        this.#client.off('packetreceive', listen)
        resolve()
      }
      this.#client.on('packetreceive', listen)
      this.#client.sendPing()
    })
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition() && !this.#refusal) await new Promise<void>((wake) => (this.#wake = wake))
    if (this.#refusal) throw this.#refusal
  }

  #settled(error: Error | undefined, packet: Packet | undefined): void {
    this.#inFlight--
    if (error) this.#refusal ??= this.#refusalOf(error, packet)
    else this.done++
    const wake = this.#wake
    this.#wake = undefined
    wake?.()
  }

  #refusalOf(error: Error, packet: Packet | undefined): CliError {
    // mqtt.js checks the broker's limits itself, and its packet size includes the properties.
    if (error.message.includes('exceeds the server Maximum Packet Size')) return refused(error.message)
    const code = codeOf(error)
    if (code === undefined) return new CliError(Exit.failure, `cannot publish: ${causeOf(error)}`)
    const text = packet?.cmd === 'puback' || packet?.cmd === 'pubrec' ? packet.properties?.reasonString : undefined
    return refused(`the broker rejected the message: ${reasonWords(code, this.#version, text)}`)
  }
}

// Fixed header, topic length, packet id and property length of a PUBLISH.
const headerBytes = 10

/** The longest packet of MQTT. */
export const maxPacketBytes = 268_435_460

/** Payloads from here on may be over a broker's limit. */
const largeBytes = 65_536

const limitKey = 'godwit: limits.packetBytes'

function refused(message: string): CliError {
  return new CliError(Exit.refused, message)
}
