import type { Broker } from '../../../broker/broker.ts'
import type { FieldTable, FieldValue } from '../../../base/message/amqp/field-table.ts'
import { LogThrottle } from '../../../base/util/log-throttle.ts'
import { streamOffsetName } from './stream-offset.ts'

interface Ignored {
  /** What the broker does instead. */
  readonly instead: string
  /** A value that asks for just that. */
  readonly except?: FieldValue
}

const noTimeout = { instead: 'a consumer can hold a message for any time, unless an operator sets ackSeconds' }
const oneCopy = { instead: 'one node stores the queue, and only a replica keeps a copy', except: 1 }
const ownNode = { instead: "a new queue is stored on the client's node", except: 'client-local' }
const noFilter = { instead: 'the consumer receives all messages, and must filter them itself' }

const ofQueues = {
  'x-consumer-timeout': noTimeout,
  'x-dead-letter-strategy': {
    instead: "a message whose target is missing or at its length limit becomes one of the broker's dead letters",
    except: 'at-most-once',
  },
  'x-quorum-initial-group-size': oneCopy,
  'x-quorum-target-group-size': oneCopy,
  'x-initial-cluster-size': oneCopy,
  'x-queue-leader-locator': ownNode,
  'x-queue-master-locator': ownNode,
  'x-stream-max-segment-size-bytes': { instead: 'the broker selects the segment size' },
  'x-stream-filter-size-bytes': { instead: 'consumers receive all messages in a stream' },
}
const ofConsumers = {
  'x-priority': { instead: 'all consumers have the same priority', except: 0 },
  'x-consumer-timeout': noTimeout,
  'x-stream-filter': noFilter,
  'x-stream-match-unfiltered': noFilter,
}

const ignored = {
  declaration: ofQueues,
  stream: ofConsumers,
  queue: {
    ...ofConsumers,
    [streamOffsetName]: { instead: 'the consumer starts at the oldest message in the queue' },
  },
}

/** Warns of arguments that have an effect in RabbitMQ and none here. They are not refused, because no message is lost without them. */
export class IgnoredArguments {
  readonly #broker: Broker
  readonly #log: LogThrottle

  constructor(broker: Broker) {
    this.#broker = broker
    this.#log = new LogThrottle(broker.parts.clock)
  }

  /** @param place a declaration, or the kind of destination that a consumer reads */
  warn(
    { logFields }: { readonly logFields: object },
    place: keyof typeof ignored,
    queue: string,
    given: FieldTable,
  ): void {
    if (given.size === 0) return
    for (const [argument, { instead, except }] of Object.entries<Ignored>(ignored[place])) {
      if (!given.has(argument) || given.get(argument) === except) continue
      const text = `the argument ${argument} has no effect: ${instead}`
      this.#log.log(argument, (more) => this.#broker.parts.host.log.warn({ ...logFields, queue, ...more }, text))
    }
  }
}
