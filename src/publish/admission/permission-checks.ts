import { Act } from '../../access/rules/rules.ts'
import { isAboutDeadLetters } from '../../message/dead-letter-topic.ts'
import { isAboutEvents } from '../../message/event-topic.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { isTenantTopic } from '../../message/tenant-name.ts'
import { type ParsedFilter, parseFilter, type TopicFilter } from '../../message/topic.ts'
import { parseDestinationFilter } from '../../destinations/address.ts'
import { isPropertyEntry } from '../../sessions/property-entries.ts'
import type { Rights } from '../../sessions/rights.ts'
import { notAllowed } from '../../authorization/authorization.ts'
import { type Address, isReserved, reservedTopic } from './address.ts'

// Decides what a client may publish and subscribe to. The broker, `godwit acl test` and `godwit why` all call these functions.

/** The permissions that are checked. */
export interface Permitted {
  /** Undefined: everything. */
  readonly rights: Rights | undefined
  readonly hasTenant: boolean
}

export const forbiddenFeature = new MqttError(
  Reason.notAuthorized,
  'MQTT-3.3.5-2',
  'a rule denies delayed messages or transactions',
)
export const reservedFilter = new MqttError(
  Reason.notAuthorized,
  'MQTT-4.7.2',
  'topics that begin with this belong to the broker',
)

/** The bits of `Act` that a message needs. */
export function publishActions(retain: boolean, isWill: boolean): number {
  return Act.publish | (retain ? Act.retain : 0) | (isWill ? Act.will : 0)
}

/** Why a client may not publish to an address. @param actions from `publishActions` */
export function publishDenial(
  { rights, hasTenant }: Permitted,
  { kind, topic, feature }: Address,
  actions: number,
): MqttError | undefined {
  const isDecision = kind === 'commit' || kind === 'abort'
  const retain = (actions & Act.retain) !== 0
  if (!(isDecision && hasTenant) && isReserved(topic, retain, hasTenant)) return reservedTopic
  if (rights === undefined) return undefined
  // The features need no rule that allows them: they add nothing to what the client may publish.
  if (feature !== undefined && rights.denies(actions, feature)) return forbiddenFeature
  if (isDecision || rights.may(actions, topic)) return undefined
  return actions & Act.will ? notAllowed.will : retain ? notAllowed.retain : notAllowed.publish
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
  for (const { filter, group } of neededFilters(parsed)) {
    const isAllowed = destination ? rights.mayConsume(filter, group) : rights.mayFilter(filter, group !== undefined)
    if (!isAllowed) return notAllowed.subscribe
  }
  return undefined
}

/** Clients without a tenant cannot subscribe to topics of tenants. Of the topics with "$", tenants have only their dead letters and events. */
function isReservedFilter(filter: string, hasTenant: boolean): boolean {
  if (hasTenant) return filter.startsWith('$') && !isAboutDeadLetters(filter) && !isAboutEvents(filter)
  return isTenantTopic(filter) || isPropertyEntry(filter)
}
