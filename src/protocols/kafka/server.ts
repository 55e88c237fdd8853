import type { Broker } from '../../broker/broker.ts'
import { shownClientId } from '../../broker/connect/shown-client-id.ts'
import { addressOf, checkClient } from '../../clients/connections/client.ts'
import type { ProtocolListener, ProtocolServer } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { Reason, reasonName } from '../../base/message/reason.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { type Api, type Call, type Handler, handler, type KafkaService } from './api.ts'
import { KafkaBrokers } from './brokers.ts'
import { KafkaConnection, type OpenRequest } from './connection.ts'
import { PartitionHolders } from './holders.ts'
import { missingApis } from './missing-apis.ts'
import { RequestGate } from './request-gate.ts'
import { RequestMemory } from './request-memory.ts'
import { KafkaLogIns } from './sasl.ts'
import { createServices } from './services.ts'
import { apiVersions } from './tables/api-versions.ts'
import { requestHeader } from './tables/request-header.ts'
import { KafkaTopics } from './topics.ts'
import { ReplacedConnections } from './transactions/replaced-connections.ts'
import { KafkaTransactions } from './transactions/transactions.ts'
import { KafkaReader, KafkaWriter } from './wire/bytes.ts'
import { ErrorCode, malformedRequest } from './wire/errors.ts'
import { int32 } from './wire/fields.ts'

/** So many array items of a request count as one message in the rates. */
const itemsPerMessage = 100
const oldRecords = 'the client uses records from before Kafka 0.11: upgrade it, or set a higher Kafka version in it'

/** Decodes the requests of Kafka clients, and passes them to their handlers. Build it before the broker is restored. */
export class KafkaServer implements ProtocolServer {
  readonly broker: Broker
  readonly brokers: KafkaBrokers
  readonly topics: KafkaTopics
  readonly holders: PartitionHolders
  readonly gate: RequestGate
  readonly transactions: KafkaTransactions
  readonly replaced = new ReplacedConnections()
  readonly logIns: KafkaLogIns
  readonly apis: readonly Api[]
  readonly #log: LogThrottle
  readonly #memory: RequestMemory
  readonly #services: readonly KafkaService[]
  readonly #handlers: ReadonlyMap<number, Handler>
  readonly #runner: KafkaServer | undefined

  /** @param runner for a stand-in: the server of the node that runs it */
  constructor(broker: Broker, runner?: KafkaServer) {
    this.#runner = runner
    this.broker = broker
    this.brokers = new KafkaBrokers(broker.parts, runner?.brokers.self)
    this.topics = new KafkaTopics(broker.destinations)
    this.holders = new PartitionHolders(broker)
    this.gate = new RequestGate(this.holders)
    this.transactions = new KafkaTransactions(broker)
    this.#log = new LogThrottle(broker.parts.clock)
    this.#memory = new RequestMemory(broker.parts)
    this.logIns = new KafkaLogIns(broker)
    this.#services = [this.logIns, ...createServices(this)]
    const handlers = [
      handler(apiVersions, (_, { client, respond }) => {
        this.logIns.askedForVersions(client)
        respond({ errorCode: ErrorCode.none, apis: this.apis })
      }),
      ...this.#services.flatMap((service) => service.handlers),
    ]
    this.#handlers = new Map([...Object.values(missingApis), ...handlers].map((each) => [each.api.key, each]))
    this.apis = handlers.map(({ api }) => api).sort((a, b) => a.key - b.key)
  }

  /** The stand-in's server has no clients. It answers the calls of other nodes for offsets, topics and transactions. */
  forStandIn(standIn: Broker): KafkaServer {
    standIn.parts.cluster.whenReady(() => this.holders.add(standIn))
    this.gate.follow(standIn.parts.store)
    return new KafkaServer(standIn, this)
  }

  stop(): void {
    this.brokers.withdraw()
    this.#runner?.holders.remove(this.broker)
  }

  tick(nowMs: number): void {
    this.gate.tick()
    for (const service of this.#services) service.tick?.(nowMs)
  }

  accept(stream: ByteStream, listener: ProtocolListener): KafkaConnection {
    const client = new KafkaConnection(stream, listener, this)
    this.replaced.accepted(client)
    return client.open()
  }

  request(client: KafkaConnection, frame: Buffer, open: OpenRequest): void {
    if (this.logIns.takesBare(client, frame, open)) return
    const reader = new KafkaReader(frame)
    const { key, version, correlationId, clientId } = requestHeader.read(reader)
    const found = this.#handlers.get(key)
    if (!found || version < 0 || version > found.api.maxVersion) {
      // No other response has a format that the client is sure to understand.
      if (key !== apiVersions.key)
        throw malformedRequest(`version ${version} of Kafka's API ${key} is not supported`, Reason.protocolError)
      const refusal = { errorCode: ErrorCode.unsupportedVersion, apis: this.apis }
      return client.answer(open, encodeResponse(apiVersions, 0, correlationId, refusal))
    }
    const { api, handle } = found
    reader.version = version
    reader.isFlexible = version >= api.flexibleFrom
    reader.skipTags()
    const request = api.request.read(reader)
    const release = this.#memory.take(client, reader.heapBytes)
    const respond = (response: unknown): void => {
      release()
      if (client.state === 'closed') return
      checkClient(client, () =>
        client.answer(open, response ? encodeResponse(api, version, correlationId, response) : []),
      )
    }
    const call: Call<Api> = { client, version, respond }
    const messages = Math.floor(reader.items / itemsPerMessage)
    const begin = (): void => {
      open.call = call
      if (api.isForCoordinator) client.isToCoordinator = true
      open.isPipelined = api.isPipelined === true
      if (messages === 0 || !client.allowance) return handle(request as never, call as never)
      // Produce decides by itself whether it is handled after the client has disconnected.
      this.gate.pass(client, !open.isPipelined, () => {
        client.allowance?.lend(messages, 0)
        handle(request as never, call as never)
      })
    }
    if (client.state === 'opened') this.#setClientId(client, clientId)
    if (version < (api.recordsFrom ?? 0)) this.#warnOfOldRecords(client)
    if (client.state === 'connected' || api === apiVersions || this.logIns.handlers.includes(found)) begin()
    else this.logIns.withoutSasl(client, begin)
  }

  beginsLarge(client: KafkaConnection, head: Buffer): void {
    this.#setClientId(client, requestHeader.read(new KafkaReader(head)).clientId)
    client.hold()
    this.logIns.withoutSasl(client, () => client.release())
  }

  closed(client: KafkaConnection): void {
    for (const service of this.#services) service.closed?.(client)
    this.#memory.closed(client)
  }

  #setClientId(client: KafkaConnection, sent: string): void {
    client.sentClientId = sent
    client.clientId = shownClientId(sent, this.broker.parts.limits.clientIdBytes)
  }

  /** Throttles the warning, because Kafka's clients try again several times a second. */
  #warnOfOldRecords(client: KafkaConnection): void {
    this.#log.log(`${addressOf(client)} ${oldRecords}`, (more) =>
      this.broker.parts.host.log.warn(
        { ...client.logFields, reason: reasonName(Reason.protocolError), ...more },
        oldRecords,
      ),
    )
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
