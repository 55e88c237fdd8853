import { parsePlain } from '../../clients/access/login/plain.ts'
import { scramMethod } from '../../clients/access/login/scram.ts'
import type { Broker } from '../../broker/broker.ts'
import { checkClient } from '../../clients/connections/client.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import { type Call, type Handler, handler, type ResponseOf } from './api.ts'
import type { KafkaConnection, OpenRequest } from './connection.ts'
import { saslAuthenticate, saslHandshake } from './tables/sasl.ts'
import { KafkaWriter } from './wire/bytes.ts'
import { ErrorCode, malformedRequest } from './wire/errors.ts'

type Answer = ResponseOf<typeof saslAuthenticate>

interface Exchange {
  readonly mechanism: string
  /** After version 0 of the handshake, the messages have a size but no header. */
  readonly isBare: boolean
  /** Answers the message that waits. */
  respond?: ((answer: Answer) => void) | undefined
}

/** Clients give up after SASL_AUTHENTICATION_FAILED, so for these reasons the connection is only closed. */
const temporary: readonly Reason[] = [Reason.serverBusy, Reason.serverUnavailable, Reason.quotaExceeded]

/**
 * Logs Kafka clients in.
 *
 *   opened ─┬─ SaslHandshake ─▶ SaslAuthenticate (twice for SCRAM) ─┬─▶ connected
 *           └─ another request: by its certificate, or anonymous ───┘
 */
export class KafkaLogIns {
  readonly handlers: readonly Handler[] = [
    handler(saslHandshake, ({ mechanism }, call) => this.#handshake(mechanism, call)),
    handler(saslAuthenticate, ({ data }, { client, respond }) => this.#step(client, data, respond)),
  ]
  readonly #broker: Broker
  readonly #exchanges = new Map<KafkaConnection, Exchange>()
  /** When each client has first asked for the versions, oldest first. */
  readonly #idleSinceMs = new Map<KafkaConnection, number>()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  withoutSasl(client: KafkaConnection, then: () => void): void {
    if (this.#exchanges.has(client))
      throw malformedRequest('a request arrived before SASL authentication completed', Reason.protocolError)
    client.logIn({}, then)
  }

  /** Clients open connections in advance. One that begins no SASL exchange is logged in before `limits.connectSeconds` ends. */
  askedForVersions(client: KafkaConnection): void {
    if (client.state === 'opened' && !this.#idleSinceMs.has(client))
      this.#idleSinceMs.set(client, this.#broker.parts.now())
  }

  tick(nowMs: number): void {
    for (const [client, sinceMs] of this.#idleSinceMs) {
      if (nowMs - sinceMs < (this.#broker.parts.limits.connectSeconds * 1000) / 2) return
      this.#idleSinceMs.delete(client)
      if (client.state === 'opened' && !this.#exchanges.has(client))
        checkClient(client, () => client.logIn({}, () => {}))
    }
  }

  /** False: the frame is an ordinary request. */
  takesBare(client: KafkaConnection, frame: Buffer, open: OpenRequest): boolean {
    if (!this.#exchanges.get(client)?.isBare) return false
    this.#step(client, frame, ({ errorCode, data }) => {
      const writer = new KafkaWriter()
      if (data) writer.bytes(data)
      if (errorCode === ErrorCode.none) client.answer(open, writer.finish())
    })
    return true
  }

  challenge(client: KafkaConnection, data: Uint8Array | undefined): void {
    this.#answer(client, { errorCode: ErrorCode.none, data })
  }

  /** The last chance to answer the client before its connection ends. */
  failing(client: KafkaConnection, error: Error): void {
    if (error instanceof MqttError && !temporary.includes(error.reason))
      this.#answer(client, { errorCode: ErrorCode.saslAuthenticationFailed, errorMessage: error.peerMessage })
    else if (error instanceof ClosedByBroker && error.reason === Reason.banned)
      this.#answer(client, { errorCode: ErrorCode.saslAuthenticationFailed, errorMessage: 'banned' })
  }

  closed(client: KafkaConnection): void {
    this.#exchanges.delete(client)
    this.#idleSinceMs.delete(client)
  }

  #handshake(mechanism: string, { client, version, respond }: Call<typeof saslHandshake>): void {
    const mechanisms = this.#broker.clients.authentication.offersScram(client) ? ['PLAIN', scramMethod] : ['PLAIN']
    if (client.state !== 'opened' || this.#exchanges.has(client))
      return respond({ errorCode: ErrorCode.illegalSaslState, mechanisms })
    if (!mechanisms.includes(mechanism)) {
      const message = `the SASL mechanism "${mechanism}" is not one of ${mechanisms.join(', ')}`
      this.#broker.parts.refusals.logIn(client, { reason: Reason.badAuthenticationMethod, message })
      return respond({ errorCode: ErrorCode.unsupportedSaslMechanism, mechanisms })
    }
    this.#exchanges.set(client, { mechanism, isBare: version === 0 })
    respond({ errorCode: ErrorCode.none, mechanisms })
  }

  #step(client: KafkaConnection, data: Uint8Array, respond: (answer: Answer) => void): void {
    const exchange = this.#exchanges.get(client)
    if (!exchange) return respond({ errorCode: ErrorCode.illegalSaslState, errorMessage: 'no exchange is under way' })
    const { mechanism: method } = exchange
    exchange.respond = respond
    if (client.state === 'connecting')
      return this.#broker.clients.authentication.auth(client, { reason: Reason.continueAuthentication, method, data })
    const sent = method === scramMethod ? { authenticationMethod: method, authenticationData: data } : parsePlain(data)
    client.logIn(sent, (last) => {
      this.challenge(client, last)
      this.#exchanges.delete(client)
    })
  }

  #answer(client: KafkaConnection, answer: Answer): void {
    const exchange = this.#exchanges.get(client)
    if (!exchange?.respond) return
    const { respond } = exchange
    exchange.respond = undefined
    respond(answer)
  }
}
