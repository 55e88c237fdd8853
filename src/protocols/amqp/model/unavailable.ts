// Celery and amqp-connection-manager give up after an error of a channel, and try again after an error of the connection. So a
// condition that ends by itself closes the connection.
import { remedies } from '../../../base/message/remedies.ts'
import type { Store } from '../../../store/port.ts'
import { takeoverWaitMs } from '../../../store/replica-outage.ts'
import { AmqpError } from '../wire/errors.ts'

/** How long a request waits for a node or a majority. It covers a restart. */
export const restartWaitMs = 15_000

/** How long a request waits for the node of its queue. */
export function nodeWaitMs({ replica }: Pick<Store, 'replica'>): number {
  return replica ? takeoverWaitMs : restartWaitMs
}

/** Without a replica, the queue may stay away for long. Then only its channel closes, as in RabbitMQ, and the other channels go on. */
export function queueUnavailable({ replica }: Pick<Store, 'replica'>, why: string): AmqpError {
  return new AmqpError(replica ? 'connectionForced' : 'notFound', why, remedies.nodeUnreachable)
}

export function cannotNow(action: string, why: string): AmqpError {
  return new AmqpError('resourceError', `cannot ${action} now: ${why}`)
}
