import type { Duplex } from 'node:stream'
import { MqttClient, UniqueMessageIdProvider, type IClientOptions, type IPublishPacket } from 'mqtt'
import { connackCodes, Reason } from '../../../base/message/reason.ts'
import { CliError, Exit, note, type Io } from '../io.ts'
import { endpointUrl } from './endpoint.ts'
import { causeOf, codeOf, connectFault, isNotMqtt, reasonWords } from './fault.ts'
import { receivedText, sentText } from './packet-text.ts'
import type { ClientSettings } from './settings.ts'
import { openStream } from './stream.ts'

/** Handles a message. It is acknowledged, and the next one read, when the promise resolves. False: not acknowledged. */
export type Receive = (topic: string, packet: IPublishPacket, client: MqttClient) => Promise<boolean> | boolean

class ReceivingClient extends MqttClient {
  readonly #receive: Receive | undefined
  /** The topic of the current message. Its packet may have only a topic alias. */
  #topic = ''

  constructor(open: () => Duplex, options: IClientOptions, receive: Receive | undefined) {
    super(open, options)
    this.#receive = receive
    this.on('message', (topic) => (this.#topic = topic))
  }

  /** mqtt.js reads the next packet when `done` is called, and acknowledges this one unless it got an error. */
  override handleMessage(packet: IPublishPacket, done: (error?: Error) => void): void {
    const settle = (taken: boolean): void => done(taken ? undefined : new Error('not taken'))
    const taken = this.#receive?.(this.#topic, packet, this) ?? false
    if (typeof taken === 'boolean') settle(taken)
    else taken.then(settle, () => settle(false))
  }
}

/** A connection to a broker, with clear error messages. The constructor connects. */
export class ClientLink {
  readonly client: MqttClient
  /** Resolves after a successful CONNACK. Rejects with a CliError otherwise. */
  readonly ready: Promise<void>
  /** Rejects when the connection is finally lost; never resolves. */
  readonly lost: Promise<never>
  readonly #settings: ClientSettings
  #fault: Error | undefined
  #reasonString: string | undefined
  #disconnectCode: number | undefined
  #closing = false

  /** @param receive passed here, because a broker may send the queued messages of a session directly after CONNACK */
  constructor(settings: ClientSettings, io: Io, receive: Receive | undefined, reconnect: boolean) {
    this.#settings = settings
    const open = (): Duplex => {
      const stream = openStream(settings.route, settings.version)
      // mqtt.js does not report errors without a code, such as those of web servers that are not brokers.
      return stream.on('error', (error) => (this.#fault ??= error))
    }
    const options = {
      ...settings.options,
      reconnectPeriod: reconnect ? 1000 : 0,
      connectTimeout: 15_000,
      // A busy broker may accept a later attempt; `#untilLost` knows which refusals are final.
      reconnectOnConnackError: reconnect,
      // The cache has a buffer for each of 65,536 numbers, which takes longer to fill than most commands run.
      writeCache: false,
      messageIdProvider: new UniqueMessageIdProvider(),
    }
    this.client = new ReceivingClient(open, options, receive)
    this.#watch(io)
    this.ready = new Promise((resolve, reject) => {
      this.client.once('connect', () => resolve())
      this.client.once('close', () =>
        reject(connectFault(settings.route.endpoint, settings.version, this.#fault, this.#reasonString)),
      )
    })
    this.lost = this.ready.then(
      () => this.#untilLost(io, reconnect),
      () => new Promise<never>(() => {}),
    )
    // Callers may await only one of the two; the other must not be an unhandled rejection.
    this.ready.catch(() => {})
    this.lost.catch(() => {})
  }

  /**
   * After a failed connection with MQTT 5: whether the broker may know only earlier versions. Such a broker answers with a return
   * code of MQTT 3 [MQTT-3.1.2-2], or just closes the connection.
   */
  get mayLackVersion5(): boolean {
    const reason = codeOf(this.#fault)
    if (reason !== undefined) return reason < 0x80 || reason === Reason.unsupportedProtocolVersion
    const code = (this.#fault as { readonly code?: unknown } | undefined)?.code
    return !this.#fault || code === 'ECONNRESET' || code === 'EPIPE' || isNotMqtt(this.#fault)
  }

  /**
   * Disconnects and closes the socket. With `force`, unsent data is dropped.
   * @returns the error of the connection, after which the broker may not have received everything
   */
  async close(force: boolean): Promise<Error | undefined> {
    this.#closing = true
    const { client } = this
    const { disconnect } = this.#settings.properties
    if (!client.connected) {
      await client.endAsync(true)
      return this.#fault
    }
    // Prevents mqtt.js from waiting for acknowledgements; callers that need them have already waited.
    client.outgoing = {}
    await new Promise<void>((resolve) => {
      // Waits for unsent data, but not for a broker that does not close its side.
      let closeTimer: NodeJS.Timeout | undefined
      const wait = (): void => {
        closeTimer = setTimeout(() => {
          client.stream.destroy()
          resolve()
        }, 1000)
      }
      if (force) wait()
      else client.stream.once('finish', wait)
      client.end(false, disconnect ? { properties: disconnect } : {}, () => {
        clearTimeout(closeTimer)
        resolve()
      })
    })
    return this.#fault
  }

  #watch(io: Io): void {
    const { client } = this
    client.on('error', (error) => {
      this.#fault = error
      // mqtt.js keeps the connection open after some errors.
      client.stream.destroy()
    })
    client.on('packetreceive', (packet) => {
      if (packet.cmd === 'connack') this.#reasonString = packet.properties?.reasonString
      if (packet.cmd === 'disconnect') {
        this.#disconnectCode = packet.reasonCode ?? 0
        this.#reasonString = packet.properties?.reasonString
      }
    })
    if (!this.#settings.debug) return
    const id = this.#settings.options.clientId ?? ''
    // The first CONNECT was sent before this listener was added.
    note(io, `Client ${id} sending CONNECT`)
    client.on('packetsend', (packet) => {
      for (const line of sentText(packet)) note(io, `Client ${id} sending ${line}`)
    })
    client.on('packetreceive', (packet) => {
      note(io, `Client ${id} received ${receivedText(packet)}`)
      if (packet.cmd === 'suback')
        note(io, `Subscribed (mid: ${packet.messageId}): ${(packet.granted as readonly number[]).join(', ')}`)
    })
  }

  #untilLost(io: Io, reconnect: boolean): Promise<never> {
    const { client } = this
    const { route, version, fallback } = this.#settings
    const url = endpointUrl(route.endpoint)
    return new Promise((_resolve, reject) => {
      let isReconnecting = false
      client.on('connect', () => {
        isReconnecting = false
        note(io, `reconnected to ${url}`)
      })
      client.on('close', () => {
        if (this.#closing) return
        const code = this.#disconnectCode ?? codeOf(this.#fault)
        const why = code === undefined ? causeOf(this.#fault) : reasonWords(code, version, this.#reasonString)
        // Without -V both versions behave alike, and MQTT 3 has no codes for the end of a connection or for a limit.
        const isAsInVersion3 = fallback && (this.#disconnectCode !== undefined || connackCodes.get(code ?? 0) === 3)
        if (reconnect && (code === undefined || temporaryReasons.has(code) || isAsInVersion3)) {
          if (!isReconnecting) note(io, `lost the connection to ${url}: ${why}; retrying every second`)
          isReconnecting = true
          this.#fault = this.#disconnectCode = this.#reasonString = undefined
          return
        }
        reject(new CliError(code === undefined ? Exit.failure : Exit.refused, `lost the connection to ${url}: ${why}`))
      })
    })
  }
}

// Temporary refusals, after which a new attempt can succeed; 3 is "server unavailable" of 3.1.1.
const temporaryReasons = new Set<number>([
  3,
  Reason.serverUnavailable,
  Reason.serverBusy,
  Reason.serverShuttingDown,
  Reason.connectionRateExceeded,
])
