import type { Broker } from '../../../broker/broker.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { BlockedPublishers } from './blocked-publishers.ts'
import { Exchanges } from './exchanges.ts'
import { IgnoredArguments } from './ignored-arguments.ts'
import { Queues } from './queues.ts'

/** What the servers of AMQP and STOMP share. */
export class QueueModel {
  readonly queues: Queues
  readonly exchanges: Exchanges
  readonly blocked: BlockedPublishers
  readonly ignored: IgnoredArguments

  constructor(readonly broker: Broker) {
    this.queues = new Queues(broker)
    this.exchanges = new Exchanges(broker, this.queues)
    this.blocked = new BlockedPublishers(broker)
    this.ignored = new IgnoredArguments(broker)
  }

  /** Forgets a connection, and deletes its temporary queues. */
  closed(client: Client): void {
    this.blocked.closed(client)
    this.broker.destinations.declared.closed(client)
  }
}

const models = new WeakMap<Broker, QueueModel>()

/** A broker has one model, because it registers tables and channels. Call it before the broker is restored. */
export function queueModelOf(broker: Broker): QueueModel {
  return models.getOrInsertComputed(broker, () => new QueueModel(broker))
}
