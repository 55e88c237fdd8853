import { handler, type Handler } from './api.ts'
import type { AmqpChannel } from './channel.ts'
import type { QueueModel } from './model/model.ts'
import type { QueueCounts } from './model/queue-call.ts'
import type { QueueStatus } from './model/queues.ts'
import { AmqpError } from './wire/errors.ts'
import { methods } from './wire/methods.ts'

/** An empty name stands for the queue that the channel has declared last. @throws AmqpError */
export function queueNameOf({ lastQueue }: AmqpChannel, name: string): string {
  if (name !== '') return name
  if (!lastQueue) throw new AmqpError('notFound', 'no previously declared queue')
  return lastQueue
}

/** `queue.declare`, `queue.purge` and `queue.delete`. */
export function queueHandlers({ queues, ignored }: QueueModel): Handler[] {
  const declare = handler(methods.queueDeclare, (fields, channel) => {
    const { queue, passive, durable: isDurable, exclusive: isExclusive, autoDelete: isAutoDelete } = fields
    const name = passive ? queueNameOf(channel, queue) : queue
    const declaration = { name, isDurable, isExclusive, isAutoDelete, arguments: fields.arguments }
    channel.ask<QueueStatus>(
      (answer) =>
        passive ? queues.inspect(channel.client, name, answer) : queues.declare(channel.client, declaration, answer),
      ({ name: queue, messages, consumers }) => {
        channel.lastQueue = queue
        if (!passive) ignored.warn(channel.client, 'declaration', queue, fields.arguments)
        if (!fields.noWait)
          channel.send(methods.queueDeclareOk, { queue, messageCount: messages, consumerCount: consumers })
      },
    )
  })
  const purge = handler(methods.queuePurge, ({ queue, noWait }, channel) => {
    const name = queueNameOf(channel, queue)
    channel.ask<QueueCounts>(
      (answer) => queues.purge(channel.client, name, answer),
      ({ messages }) => noWait || channel.send(methods.queuePurgeOk, { messageCount: messages }),
    )
  })
  const remove = handler(methods.queueDelete, (fields, channel) => {
    const name = queueNameOf(channel, fields.queue)
    channel.ask<QueueCounts>(
      (answer) => queues.delete(channel.client, name, fields, answer),
      ({ messages }) => fields.noWait || channel.send(methods.queueDeleteOk, { messageCount: messages }),
    )
  })
  return [declare, purge, remove]
}
