import type { Broker } from '../../../broker/broker.ts'
import { BlockedPublishers } from './blocked-publishers.ts'
import { Exchanges } from './exchanges.ts'
import { IgnoredArguments } from './ignored-arguments.ts'
import { Queues } from './queues.ts'

/** What the servers of AMQP and STOMP share. */
export interface QueueModel {
  readonly broker: Broker
  readonly queues: Queues
  readonly exchanges: Exchanges
  readonly blocked: BlockedPublishers
  readonly ignored: IgnoredArguments
}

const models = new WeakMap<Broker, QueueModel>()

/** A broker has one model, because it registers tables and channels. Call it before the broker is restored. */
export function queueModelOf(broker: Broker): QueueModel {
  let model = models.get(broker)
  if (model === undefined) {
    const queues = new Queues(broker)
    model = {
      broker,
      queues,
      exchanges: new Exchanges(broker, queues),
      blocked: new BlockedPublishers(broker),
      ignored: new IgnoredArguments(broker),
    }
    models.set(broker, model)
  }
  return model
}
