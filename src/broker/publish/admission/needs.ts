import { MqttError, orRefusal } from '../../../base/message/reason.ts'
import type { Denial, Permission } from '../../../base/message/remedy.ts'
import { type ParsedFilter, parseFilter, Topic } from '../../../base/message/topic.ts'
import { explainDenial, type Need, receivingNeeds } from '../../../clients/access/rules/denial.ts'
import { ClientPermissions } from '../../../clients/access/rules/permissions.ts'
import type { Action } from '../../../clients/access/rules/rules.ts'
import { parseDestinationFilter } from '../../../destinations/address.ts'
import { neededFilters } from '../../../destinations/consumers/subscribe-checks.ts'
import type { Rights } from '../../../sessions/rights.ts'
import { parseAddress } from './address.ts'

// The permissions that `publishDenial` and `subscribeDenial` ask for, as data for remedies.

const writing = {
  publish: ['publish'],
  retain: ['publish', 'retain'],
  will: ['publish', 'will'],
  retainedWill: ['publish', 'retain', 'will'],
} as const

/** AMQP also asks whether a client may publish to a filter, so the name is not checked. */
const topics = { named: (name: string): Topic => new Topic(name, Buffer.from(name)) }

/**
 * Why these rights deny a request, and what allows it. Undefined: that is not known.
 * @param sent a topic or filter, without the prefix of the client's tenant
 */
export function denialBy(rights: Rights | undefined, permission: Permission, sent: string): Denial | undefined {
  if (!(rights instanceof ClientPermissions)) return undefined
  if (permission === 'receive') return explainDenial(rights.basis, receivingNeeds(sent))
  const needs = orRefusal(() =>
    permission === 'subscribe' || permission === 'republish'
      ? readingNeeds(parseFilter(sent), permission === 'republish')
      : writingNeeds(sent, writing[permission]),
  )
  return needs instanceof MqttError ? undefined : explainDenial(rights.basis, needs)
}

function writingNeeds(sent: string, actions: readonly Action[]): Need[] {
  const address = parseAddress(topics.named(sent), topics)
  if (address instanceof MqttError) return []
  const { kind, topic, feature } = address
  return [
    ...(feature === undefined ? [] : [{ actions, topic: feature, onlyUndenied: true } as const]),
    ...(kind === 'commit' || kind === 'abort' ? [] : [{ actions, topic: topic.shown }]),
  ]
}

/** A subscription is of no use without the permission to receive, so that is needed too. */
function readingNeeds(parsed: ParsedFilter, receivesAddress: boolean): Need[] {
  const actionsOf = (group: string | undefined): Action[] =>
    group === undefined ? ['subscribe'] : ['subscribe', 'shared']
  const destination = parseDestinationFilter(parsed)
  if (destination === undefined)
    return [{ actions: actionsOf(parsed.group), topic: parsed.filter }, ...receivingNeeds(parsed.filter)]
  return [
    ...neededFilters(parsed).map(({ filter, group }) => ({
      actions: actionsOf(group),
      topic: filter,
      aclFileTopic: group === undefined ? filter : `$share/${group}/${filter}`,
    })),
    ...(receivesAddress ? receivingNeeds(destination.address) : []),
    ...(destination.filter === undefined ? [] : receivingNeeds(destination.filter)),
  ]
}
