import { AdmittedPeers } from '../amqp/model/admitted-peers.ts'
import { type QueueModel, queueModelOf } from '../amqp/model/model.ts'
import type { Broker } from '../broker/broker.ts'
import type { ProtocolListener, ProtocolServer } from '../connections/protocol-server.ts'
import type { ByteStream } from '../host.ts'
import { StompConnection } from './connection.ts'

/** Accepts STOMP clients. Build it before the broker is restored. */
export class StompServer implements ProtocolServer {
  readonly model: QueueModel
  readonly connections: AdmittedPeers

  constructor(broker: Broker) {
    this.model = queueModelOf(broker)
    this.connections = new AdmittedPeers(broker, 'STOMP')
  }

  accept(stream: ByteStream, listener: ProtocolListener): StompConnection {
    return new StompConnection(stream, listener, this).open()
  }

  tick(): void {
    this.model.blocked.tick()
  }
}
