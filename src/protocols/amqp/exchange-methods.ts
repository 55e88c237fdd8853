import { handler, type Handler } from './api.ts'
import type { AmqpChannel } from './channel.ts'
import type { BindRequest } from './model/exchanges.ts'
import type { QueueModel } from './model/model.ts'
import { queueNameOf } from './queue-methods.ts'
import type { Answer } from './wire/errors.ts'
import type { FieldsOf } from './wire/method.ts'
import { methods } from './wire/methods.ts'

type OkMethod = typeof methods.exchangeDeclareOk

/** `exchange.*`, `queue.bind` and `queue.unbind`. */
export function exchangeHandlers({ exchanges }: QueueModel): Handler[] {
  return [
    handler(methods.exchangeDeclare, (fields, channel) => {
      const { exchange: name, type, durable: isDurable, autoDelete: isAutoDelete, internal: isInternal } = fields
      const declaration = { name, type, isDurable, isAutoDelete, isInternal, arguments: fields.arguments }
      serve(channel, methods.exchangeDeclareOk, fields.noWait, (answer) =>
        fields.passive
          ? exchanges.inspect(channel.client, name, answer)
          : exchanges.declare(channel.client, declaration, answer),
      )
    }),
    handler(methods.exchangeDelete, ({ exchange, ifUnused, noWait }, channel) =>
      serve(channel, methods.exchangeDeleteOk, noWait, (answer) =>
        exchanges.delete(channel.client, exchange, ifUnused, answer),
      ),
    ),
    handler(methods.exchangeBind, (fields, channel) =>
      serve(channel, methods.exchangeBindOk, fields.noWait, (answer) =>
        exchanges.bindExchange(channel.client, { ...fields, exchange: fields.source }, answer),
      ),
    ),
    handler(methods.exchangeUnbind, (fields, channel) =>
      serve(channel, methods.exchangeUnbindOk, fields.noWait, (answer) =>
        exchanges.unbindExchange(channel.client, { ...fields, exchange: fields.source }, answer),
      ),
    ),
    handler(methods.queueBind, (fields, channel) => {
      const request = queueRequestOf(channel, fields)
      serve(channel, methods.queueBindOk, fields.noWait, (answer) =>
        exchanges.bindQueue(channel.client, request, answer),
      )
    }),
    handler(methods.queueUnbind, (fields, channel) => {
      const request = queueRequestOf(channel, fields)
      serve(channel, methods.queueUnbindOk, false, (answer) => exchanges.unbindQueue(channel.client, request, answer))
    }),
  ]
}

function serve(channel: AmqpChannel, ok: OkMethod, noWait: boolean, ask: (answer: Answer<undefined>) => void): void {
  channel.ask(ask, () => noWait || channel.send(ok, {}))
}

/** Without a queue and a key, both are the name of the queue that the channel has declared last. */
function queueRequestOf(channel: AmqpChannel, fields: FieldsOf<typeof methods.queueUnbind>): BindRequest {
  const destination = queueNameOf(channel, fields.queue)
  return { ...fields, destination, routingKey: fields.routingKey || (fields.queue === '' ? destination : '') }
}
