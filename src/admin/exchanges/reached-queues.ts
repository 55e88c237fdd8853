import type { Broker } from '../../broker/broker.ts'
import { queuesReached } from '../../destinations/bindings/reached-queues.ts'
import type { ReachedQueue } from '../api/exchanges.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import { amqpNameOf, tableOfJson } from '../destinations/amqp.ts'
import { missing, parseField } from '../http/problem.ts'
import { selectPage } from '../pages.ts'
import { prefixOfTenant } from './lists.ts'

interface RouteQuery extends PageRequest {
  readonly tenant?: string | undefined
  readonly exchange: string
  readonly routingKey: string
  readonly headers?: Readonly<Record<string, unknown>> | undefined
}

/** All nodes answer, because each knows only the filters of its own queues. */
export function reachedQueues({ parts, destinations }: Broker, query: RouteQuery): Page<ReachedQueue> {
  const prefix = prefixOfTenant(query.tenant)
  if (!destinations.bindings.exchanges.find(prefix, query.exchange)) throw missing('exchange', query.exchange)
  const question = { ...query, prefix, headers: tableOfJson(query.headers ?? {}, 'headers') }
  const { exchange, addresses } = parseField('routingKey', () => queuesReached(parts, destinations, question))
  return selectPage(addresses, query, { value: amqpNameOf, id: (address) => address }, (address) => ({
    name: amqpNameOf(address),
    address,
    ...(exchange !== query.exchange && { alternate: exchange }),
  }))
}
