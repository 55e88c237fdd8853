import { Outcome } from '../../../destinations/consumer.ts'
import { handler, type Handler } from '../api.ts'
import type { AmqpChannel } from '../channel.ts'
import { AmqpError } from '../wire/errors.ts'
import { methods } from '../wire/methods.ts'

/** The methods with which a client takes and settles messages. `AmqpChannel` reads `basic.ack` by itself. */
export function consumeHandlers(): Handler[] {
  return [
    handler(methods.basicQos, ({ prefetchSize, prefetchCount, global }, channel) => {
      if (prefetchSize !== 0) throw new AmqpError('notImplemented', `prefetch_size!=0 (${prefetchSize})`)
      channel.consumers.qos(prefetchCount, global)
      channel.send(methods.basicQosOk, {})
    }),
    handler(methods.channelFlow, ({ active }, channel) => {
      channel.consumers.flow(active)
      channel.send(methods.channelFlowOk, { active })
    }),
    handler(methods.basicConsume, (fields, { consumers }) => consumers.consume(fields)),
    handler(methods.basicCancel, ({ consumerTag, noWait }, channel) => {
      channel.consumers.cancel(consumerTag)
      if (!noWait) channel.send(methods.basicCancelOk, { consumerTag })
    }),
    // Some clients answer the broker's `basic.cancel`.
    handler(methods.basicCancelOk, () => {}),
    handler(methods.basicGet, ({ queue, noAck }, { consumers }) => consumers.get(queue, noAck)),
    handler(methods.basicNack, ({ deliveryTag, multiple, requeue }, { consumers }) =>
      consumers.deliveries.answer(deliveryTag, multiple, requeue ? Outcome.requeued : Outcome.rejected),
    ),
    handler(methods.basicReject, ({ deliveryTag, requeue }, { consumers }) =>
      consumers.deliveries.answer(deliveryTag, false, requeue ? Outcome.requeued : Outcome.rejected),
    ),
    handler(methods.basicRecoverAsync, recover),
    handler(methods.basicRecover, (fields, channel) => {
      recover(fields, channel)
      channel.send(methods.basicRecoverOk, {})
    }),
  ]
}

function recover({ requeue }: { readonly requeue: boolean }, { consumers }: AmqpChannel): void {
  if (!requeue) throw new AmqpError('notImplemented', 'basic.recover with requeue=false')
  consumers.deliveries.returnAll()
}
