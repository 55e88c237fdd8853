import { inOrder } from '../../base/util/in-order.ts'
import { notAllowed } from '../../clients/access/authorization/authorization.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { type ClientFacts, clientInfo, type Client } from '../../clients/connections/client.ts'
import { exchangePrefix } from '../../base/message/amqp/names.ts'
import { originalOf } from '../../base/message/dead-letter-topic.ts'
import { isAboutEvents } from '../../base/message/event-topic.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { type ParsedFilter, parseFilter, type QoS, type TopicFilter } from '../../base/message/topic.ts'
import { isPropertyEntry } from '../../sessions/property-entries.ts'
import type { Permitted } from '../../sessions/rights.ts'
import { type DestinationFilter, parseDestinationFilter } from '../address.ts'
import { hasOriginal } from '../../base/message/original-topic.ts'
import { remedies } from '../../base/message/remedies.ts'

// Decides what a client may subscribe to: for every protocol, and for `godwit acl test`.

export type SubscribeCheckParts = Pick<BrokerServices, 'hooks' | 'hookRunner' | 'ledger' | 'audit' | 'refusals'>

export interface FilterToCheck {
  /** As the client sent it. */
  readonly entry: { readonly filter: string; readonly qos: QoS }
  /** With the topic prefix of the client's tenant. */
  readonly parsed: ParsedFilter | undefined
  /** It reads a queue or stream. */
  readonly destination?: DestinationFilter
  denied: MqttError | undefined
  /** Its filter may create the queue or stream. */
  mayCreate?: boolean
}

/** What the hook `authorizeSubscribe` is asked. */
export interface HookQuestion {
  readonly filter: string
  readonly group: string | undefined
}

interface HookFilter extends HookQuestion {
  /** A denial only keeps the subscription from creating a queue or stream. */
  readonly isForCreation: boolean
}

export const maxGroupChars = 1024
export const reservedFilter = new MqttError(
  Reason.notAuthorized,
  'MQTT-4.7.2',
  'topics with this prefix are reserved for the broker',
  { remedy: remedies.reservedTopic },
)
const mayNotCreate = new MqttError(
  Reason.notAuthorized,
  'MQTT-3.9.3',
  'no permission to subscribe to the filter after the name; omit the filter to read an existing queue or stream',
  { remedy: remedies.subscribe },
)
const invalidFilter = new MqttError(Reason.topicFilterInvalid, 'MQTT-3.9.3', 'the filter is not valid')

/**
 * Checks the rules, and asks the host program about each filter, in order, as if each had come in its own packet [MQTT-3.8.4-5]. Hooks that answer at once
 * run in a loop: a packet can have thousands of filters, too many for recursion.
 * @param subject whose permissions count, also after it has disconnected. `from` waits for the answers
 */
export function authorizeFilters(
  { hooks, hookRunner }: SubscribeCheckParts,
  from: Client,
  requests: readonly FilterToCheck[],
  then: () => void,
  subject: ClientFacts = from,
): void {
  checkPermissions(subject, requests)
  if (!hooks.authorizeSubscribe || from.listener.isProgram) return then()
  const hookSubject = { info: clientInfo(subject), waiting: from }
  const questions = requests.flatMap((request) => hookFilters(request, subject).map((asked) => ({ request, ...asked })))
  const ask = ({ request, filter, group, isForCreation }: (typeof questions)[number], next: () => void): void => {
    if (request.denied || (isForCreation && !request.mayCreate)) return next()
    hookRunner.authorizeSubscribe(hookSubject, { filter, group, qos: request.entry.qos }, (result) => {
      if ('denied' in result && isForCreation) request.mayCreate = false
      else if ('denied' in result) request.denied = result.denied
      next()
    })
  }
  inOrder(questions, ask, () => {
    // A reload may have changed the permissions meanwhile.
    checkPermissions(subject, requests)
    then()
  })
}

/** For a subscription with QoS 1. @param own the filter with the prefix of the client's tenant */
export function filterToCheck(asSent: string, own: string): FilterToCheck {
  return { entry: { filter: asSent, qos: 1 }, parsed: parseFilter(own), denied: undefined }
}

export function countRefusedFilter(
  { ledger, audit, refusals }: SubscribeCheckParts,
  from: Client,
  filter: string,
  denied: MqttError = invalidFilter,
): void {
  const { tenant } = from.session!
  refusals.subscription(from, filter, denied)
  if (tenant) tenant.refused++
  if (denied.reason === Reason.notAuthorized) audit.refused(from, 'subscribe', filter, denied.message)
  ledger.refusal(denied.reason)
}

/**
 * The filters that a subscription needs permissions for: its own, or the address of its destination and the filter that creates it.
 * @param parsed as the client sends it
 */
export function neededFilters(parsed: ParsedFilter): readonly ParsedFilter[] {
  const destination = parseDestinationFilter(parsed)
  if (destination === undefined) return [parsed]
  const { address, group, filter, routesByFilter } = destination
  const reading = { filter: address as TopicFilter, ...(group !== undefined && { group }) }
  // Where the filter cannot be left out, a client without the permission for it can still read what exists.
  return filter === undefined || routesByFilter ? [reading] : [reading, parseFilter(filter)]
}

/** Why a client may not subscribe. @param parsed as the client sends it, without the prefix of its tenant */
export function subscribeDenial({ rights, hasTenant }: Permitted, parsed: ParsedFilter): MqttError | undefined {
  const destination = parseDestinationFilter(parsed)
  const topics = destination === undefined ? parsed.filter : destination.filter
  if (isTenantTopic(parsed.filter) || (topics !== undefined && isReservedFilter(topics, hasTenant)))
    return reservedFilter
  if (rights === undefined) return undefined
  if (destination === undefined)
    return rights.mayFilter(parsed.filter, parsed.group !== undefined) ? undefined : notAllowed.subscribe
  for (const { filter, group } of neededFilters(parsed))
    if (!rights.mayConsume(filter, group)) return filter === destination.address ? notAllowed.subscribe : mayNotCreate
  return undefined
}

/** Clients without a tenant cannot subscribe to topics of tenants. Of the topics with "$", tenants have only their dead letters, certificates, events and exchanges. */
function isReservedFilter(filter: string, hasTenant: boolean): boolean {
  if (hasTenant)
    return (
      filter.startsWith('$') && !filter.startsWith(exchangePrefix) && !hasOriginal(filter) && !isAboutEvents(filter)
    )
  return isTenantTopic(filter) || isPropertyEntry(filter)
}

function checkPermissions({ session, topicPrefix }: ClientFacts, requests: readonly FilterToCheck[]): void {
  const { rights } = session!
  const permitted = { rights, hasTenant: topicPrefix !== undefined }
  for (const request of requests) {
    if (!request.parsed || request.denied) continue
    const asSent = topicPrefix ? parseFilter(request.entry.filter) : request.parsed
    request.denied = subscribeDenial(permitted, asSent)
    if (request.destination?.routesByFilter && rights?.mayConsume(asSent.filter, undefined) === false)
      request.mayCreate = false
  }
}

function hookFilters({ entry, parsed, denied, destination }: FilterToCheck, client: ClientFacts): HookFilter[] {
  if (parsed === undefined || denied) return []
  const asSent = client.topicPrefix ? parseFilter(entry.filter) : parsed
  const needed = neededQuestions(asSent, client).map((one) => ({ ...one, isForCreation: false }))
  const creating = destination?.routesByFilter ? questionsAbout({ filter: asSent.filter }, client) : []
  return [...needed, ...creating.map((one) => ({ ...one, isForCreation: true }))]
}

/** What the hook must allow for a subscription. @param asSent without the prefix of the client's tenant */
export function neededQuestions(asSent: ParsedFilter, client: ClientFacts): HookQuestion[] {
  return neededFilters(asSent).flatMap((one) => questionsAbout(one, client))
}

/** A hook is not asked about each delivery, so for dead letters it must also allow the topics of the lost messages. */
function questionsAbout({ filter, group }: ParsedFilter, { topicPrefix }: ClientFacts): HookQuestion[] {
  const withOriginals = (one: string): string[] => (hasOriginal(one) ? [one, ...withOriginals(originalOf(one))] : [one])
  return withOriginals(filter).map((one) => ({ filter: (topicPrefix?.text ?? '') + one, group }))
}
