import type { Broker } from '../../broker/broker.ts'
import { declaredQueueContract } from '../api/declared-queues.ts'
import { bindingContract, exchangeContract } from '../api/exchanges.ts'
import { ExchangeChanges } from '../exchanges/changes.ts'
import { listBindings, listExchanges } from '../exchanges/lists.ts'
import { reachedQueues } from '../exchanges/reached-queues.ts'
import { bind, type Route } from '../http/route.ts'

/** Each node knows all exchanges and bindings. */
export function exchangeRoutes(broker: Broker): readonly Route[] {
  const changes = new ExchangeChanges(broker)
  return [
    ...bind(exchangeContract, {
      list: ({ query }) => listExchanges(broker, query),
      add: ({ body }) => changes.addExchange(body),
      delete: ({ body }) => changes.deleteExchange(body),
      route: ({ query }) => reachedQueues(broker, query),
    }),
    ...bind(declaredQueueContract, { add: ({ body }) => changes.addQueue(body) }),
    ...bind(bindingContract, {
      list: ({ query }) => listBindings(broker, query),
      add: ({ body }) => changes.addBinding(body),
      delete: ({ body }) => changes.deleteBinding(body),
    }),
  ]
}
