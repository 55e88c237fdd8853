import type { Broker } from '../../broker/broker.ts'
import { addressOf } from '../../clients/connections/client.ts'
import type { ProtocolListener, ProtocolServer } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import type { Handler } from './api.ts'
import type { AmqpChannel } from './channel.ts'
import { AmqpConnection } from './connection.ts'
import { consumeHandlers } from './consume/service.ts'
import { exchangeHandlers } from './exchange-methods.ts'
import { AdmittedClients } from './model/admitted-clients.ts'
import { type QueueModel, queueModelOf } from './model/model.ts'
import { publishHandlers } from './publish/service.ts'
import { queueHandlers } from './queue-methods.ts'
import { AmqpError } from './wire/errors.ts'
import type { Method } from './wire/method.ts'
import { methods } from './wire/methods.ts'

/** Accepts AMQP clients, and knows the handlers of their methods. Build it before the broker is restored. */
export class AmqpServer implements ProtocolServer {
  readonly broker: Broker
  readonly model: QueueModel
  readonly connections: AdmittedClients
  readonly #log: LogThrottle
  readonly #handlers: ReadonlyMap<Method, Handler>

  constructor(broker: Broker) {
    this.broker = broker
    const model = (this.model = queueModelOf(broker))
    this.connections = new AdmittedClients(broker, 'AMQP')
    this.#log = new LogThrottle(broker.parts.clock)
    const handlers = [...publishHandlers(), ...consumeHandlers(), ...queueHandlers(model), ...exchangeHandlers(model)]
    this.#handlers = new Map(handlers.map((each) => [each.method, each]))
  }

  accept(stream: ByteStream, listener: ProtocolListener): AmqpConnection {
    return new AmqpConnection(stream, listener, this).open()
  }

  /** It has no clients, but answers the requests of other nodes about its queues. */
  forStandIn(standIn: Broker): AmqpServer {
    return new AmqpServer(standIn)
  }

  tick(): void {
    this.model.blocked.tick()
  }

  /** @throws AmqpError if a client may not send the method on a channel */
  handlerOf(method: Method): Handler {
    const found = this.#handlers.get(method)
    if (found) return found
    if (method.classId === methods.connectionOpen.classId)
      throw new AmqpError('commandInvalid', `${method.name} is only valid on channel 0`)
    throw new AmqpError('notImplemented', `${method.name} is not supported`)
  }

  /** The log line is no warning, because clients test for a queue by provoking such an error. */
  channelFailed({ client, number }: AmqpChannel, { replyCode, message }: AmqpError, method: Method | undefined): void {
    const fields = { ...client.logFields, channel: number, method: method?.name, replyCode, detail: message }
    const address = addressOf(client)
    const write = (more: object): void =>
      this.broker.parts.host.log.info({ ...fields, ...more }, 'an AMQP channel was closed with an error')
    this.#log.log(`${address} ${message}`, write, address)
  }
}
