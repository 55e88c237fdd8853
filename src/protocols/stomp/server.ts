import { AdmittedClients } from '../amqp/model/admitted-clients.ts'
import { type QueueModel, queueModelOf } from '../amqp/model/model.ts'
import type { Broker } from '../../broker/broker.ts'
import type { ProtocolListener, ProtocolServer } from '../../clients/connections/protocol-server.ts'
import type { ByteStream } from '../../base/host.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { StompConnection } from './connection.ts'

/** Accepts STOMP clients. Build it before the broker is restored. */
export class StompServer implements ProtocolServer {
  readonly model: QueueModel
  readonly connections: AdmittedClients
  readonly #log: LogThrottle

  constructor(broker: Broker) {
    this.model = queueModelOf(broker)
    this.connections = new AdmittedClients(broker, 'STOMP')
    this.#log = new LogThrottle(broker.parts.clock, { total: 50, perGroup: 10 })
  }

  accept(stream: ByteStream, listener: ProtocolListener): StompConnection {
    return new StompConnection(stream, listener, this).open()
  }

  /** Logs a request that has no effect, once a minute for each user. */
  warn(client: StompConnection, what: string, effect: string): void {
    const { log } = this.model.broker.parts.host
    const user = client.username ?? ''
    const write = (more: object): void =>
      log.warn({ ...client.logFields, detail: effect, ...more }, `a STOMP client uses ${what}, which has no effect`)
    this.#log.log(`${user} ${what}`, write, user)
  }

  /** It has no clients, but answers the requests of other nodes about its queues. */
  forStandIn(standIn: Broker): StompServer {
    return new StompServer(standIn)
  }

  tick(): void {
    this.model.blocked.tick()
  }
}
