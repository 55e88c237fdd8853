// The permissions that exchanges and bindings need.
import { halvesOf } from '../../../base/message/amqp/names.ts'
import { notAllowed } from '../../../clients/access/authorization/authorization.ts'
import type { BrokerParts } from '../../../broker/parts.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { filterOf } from '../../../destinations/bindings/binding.ts'
import { notBindable } from '../../../destinations/bindings/reserved-filters.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  type FilterToCheck,
  reservedFilter,
} from '../../../destinations/consumers/subscribe-checks.ts'
import { parseFilter } from '../../../base/message/topic.ts'
import { AmqpError } from '../wire/errors.ts'
import { type Decided, publishDenial } from './queue-access.ts'

/** Reports a missing permission, and gives the error for the client. */
export type Refuse = () => AmqpError

/**
 * A binding subscribes in the name of its creator. The caller decides whether a denial counts, because a repetition creates nothing.
 * @param filters without the prefix of the tenant
 */
export function authorizeBinding(
  parts: BrokerParts,
  client: Client,
  filters: readonly string[],
  then: (refuse: Refuse | undefined) => void,
): void {
  const checks = filters.map((filter) => checkOf(client, filter))
  authorizeFilters(parts, client, checks, () => {
    const refused = checks.find(({ denied }) => denied !== undefined)
    if (refused === undefined) return then(undefined)
    const { filter } = refused.entry
    then(() => {
      countRefusedFilter(parts, client, filter, refused.denied)
      return new AmqpError('accessRefused', `the binding was denied: no permission to subscribe to ${filter}`)
    })
  })
}

/** The first of the filters that matches a topic which the client may not receive. */
export function partlyHiddenFilter({ session, topicPrefix }: Client, filters: readonly string[]): string | undefined {
  const { rights } = session!
  return filters.find((filter) => rights?.receivesAll(parseFilter((topicPrefix?.text ?? '') + filter).filter) === false)
}

/** A dead letter or a hashed message has a new topic, so the rules for its first topic no longer keep it from a consumer. */
export function refuseHiddenTopics(
  parts: BrokerParts,
  client: Client,
  filter: string,
  by = 'a dead-letter exchange',
): AmqpError {
  countRefusedFilter(parts, client, filter, notAllowed.subscribe)
  const why = `no permission to receive all of ${filter}, which ${by} could pass on`
  return new AmqpError('accessRefused', `the binding was denied: ${why}; bind a narrower key, or allow receive`)
}

/** For a new exchange, which needs the permission to publish or to subscribe to its topics. */
export function authorizeExchange(
  parts: BrokerParts,
  client: Client,
  { name, subject }: { readonly name: string; readonly subject: string },
  then: Decided,
): void {
  const filter = filterOf({ exchange: name, type: 'fanout', routingKey: '' })
  const reading = checkOf(client, filter)
  authorizeFilters(parts, client, [reading], () => {
    if (reading.denied === undefined) return then(undefined)
    publishDenial(parts, client, filter, (denied) => {
      if (denied === undefined) return then(undefined)
      countRefusedFilter(parts, client, filter, reading.denied)
      const why = `access to ${subject} refused: no permission to publish or subscribe to ${filter}`
      then(new AmqpError('accessRefused', why))
    })
  })
}

/** As the filter that creates a queue, it takes disk space, so an `acl_file` must have a line for it. */
function checkOf({ topicPrefix, session }: Client, filter: string): FilterToCheck {
  const entry = { filter, qos: 1 } as const
  if (notBindable.test(filter)) return { entry, parsed: undefined, denied: reservedFilter }
  const denied = session!.rights?.mayConsume(filter, undefined) === false ? notAllowed.subscribe : undefined
  return { entry, parsed: parseFilter((topicPrefix?.text ?? '') + filter), denied }
}

// Rules can allow all topics of an exchange without the one filter that also creates or deletes it. The import of RabbitMQ's
// permissions writes such rules for read or write without configure.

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
