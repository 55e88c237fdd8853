// Rules can allow all topics of an exchange without the one filter that also creates or deletes it. The import of RabbitMQ's
// permissions writes such rules for read or write without configure.
import { halvesOf } from '../../../base/message/amqp/names.ts'
import { filterOf } from '../../../destinations/bindings/binding.ts'
import type { Client } from '../../../clients/connections/client.ts'

/** The filters to which a client must be allowed to subscribe, in order to get the messages of these. */
export function filtersToRead({ session }: Client, filters: readonly string[]): string[] {
  return filters.flatMap((filter) => asAllowed(filter, (one) => session!.rights?.mayConsume(one, undefined) !== false))
}

/** The filters to which a client must be allowed to publish, in order to bind an exchange to another one. */
export function filtersToWrite({ session }: Client, exchange: string): string[] {
  const filter = filterOf({ exchange, type: 'fanout', routingKey: '' })
  return asAllowed(filter, (one) => session!.rights?.publishesAll(one) !== false)
}

function asAllowed(filter: string, isAllowed: (filter: string) => boolean): string[] {
  if (!filter.endsWith('/#') || isAllowed(filter)) return [filter]
  const halves = halvesOf(filter)
  return halves.every(isAllowed) ? halves : [filter]
}
