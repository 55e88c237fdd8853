import type { Broker } from '../broker/broker.ts'
import { checkClient } from '../clients/peer.ts'
import type { ByteStream } from '../host.ts'
import { Reason } from '../message/reason.ts'
import { apiVersions } from './api-versions.ts'
import { type Api, type Call, type Handler, handler, type KafkaContext, type KafkaService } from './api.ts'
import { KafkaBrokers } from './brokers.ts'
import { KafkaConnection, type KafkaConnectionEvents, type KafkaListener, type OpenRequest } from './connection.ts'
import { createServices } from './services.ts'
import { KafkaTopics } from './topics.ts'
import { KafkaReader, KafkaWriter } from './wire/bytes.ts'
import { ErrorCode, malformedRequest } from './wire/errors.ts'
import { int16, int32, string, struct } from './wire/fields.ts'

const requestHeader = struct({ key: int16, version: int16, correlationId: int32, clientId: string })

/** Decodes the requests of Kafka clients, and passes them to their handlers. Build it before the broker is restored. */
export class KafkaServer implements KafkaContext, KafkaConnectionEvents {
  readonly broker: Broker
  readonly brokers: KafkaBrokers
  readonly topics: KafkaTopics
  readonly apis: readonly Api[]
  readonly #services: readonly KafkaService[]
  readonly #handlers: ReadonlyMap<number, Handler>

  constructor(broker: Broker) {
    this.broker = broker
    this.brokers = new KafkaBrokers(broker.parts.cluster.channel)
    this.topics = new KafkaTopics(broker.destinations)
    this.#services = createServices(this)
    const handlers = [
      handler(apiVersions, (_, { respond }) => respond({ errorCode: ErrorCode.none, apis: this.apis })),
      ...this.#services.flatMap((service) => service.handlers),
    ]
    this.#handlers = new Map(handlers.map((each) => [each.api.key, each]))
    this.apis = handlers.map(({ api }) => api).sort((a, b) => a.key - b.key)
    broker.onTick = (nowMs) => {
      for (const service of this.#services) service.tick?.(nowMs)
    }
  }

  accept(stream: ByteStream, listener: KafkaListener): KafkaConnection {
    const peer = new KafkaConnection(stream, listener, this.broker.parts, this)
    if (!this.broker.peers.open(peer, stream.openedMs)) peer.close(Reason.serverShuttingDown)
    return peer
  }

  request(peer: KafkaConnection, frame: Buffer, open: OpenRequest): void {
    const reader = new KafkaReader(frame)
    const { key, version, correlationId, clientId } = requestHeader.read(reader)
    const found = this.#handlers.get(key)
    if (!found || version < 0 || version > found.api.maxVersion) {
      // No other response has a format that the client is sure to understand.
      if (key !== apiVersions.key)
        throw malformedRequest(`version ${version} of Kafka's API ${key} is not supported`, Reason.protocolError)
      const refusal = { errorCode: ErrorCode.unsupportedVersion, apis: this.apis }
      return peer.answer(open, encodeResponse(apiVersions, 0, correlationId, refusal))
    }
    const { api, handle } = found
    reader.version = version
    reader.isFlexible = version >= api.flexibleFrom
    reader.skipTags()
    const request = api.request.read(reader)
    const respond = (response: unknown): void => {
      if (peer.state === 'closed') return
      checkClient(peer, () => peer.answer(open, response ? encodeResponse(api, version, correlationId, response) : []))
    }
    const call: Call<Api> = { peer, version, respond }
    const begin = (): void => {
      open.call = call
      open.isPipelined = api.isPipelined === true
      handle(request as never, call as never)
    }
    if (peer.state === 'connected' || api === apiVersions) return begin()
    peer.state = 'connecting'
    this.broker.peers.logIn(peer, { clientId, username: undefined, password: undefined, bytes: frame.length }, () => {
      peer.state = 'connected'
      begin()
    })
  }

  challenge(): void {}

  failing(): void {}

  closed(peer: KafkaConnection, error: Error | undefined): void {
    for (const service of this.#services) service.closed?.(peer)
    this.broker.peers.closed(peer, error)
  }
}

function encodeResponse(api: Api, version: number, correlationId: number, response: unknown): readonly Uint8Array[] {
  const writer = new KafkaWriter()
  writer.version = version
  writer.isFlexible = version >= api.flexibleFrom
  int32.write(writer, correlationId)
  // A client must be able to read this header before it knows the versions.
  if (api !== apiVersions) writer.noTags()
  api.response.write(writer, response as never)
  return writer.finish()
}
