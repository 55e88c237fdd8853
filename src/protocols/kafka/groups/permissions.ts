import { notAllowed } from '../../../clients/access/authorization/authorization.ts'
import { certificateOf } from '../../../clients/connections/certificate-facts.ts'
import { checkClient, type ClientFacts, type Client } from '../../../clients/connections/client.ts'
import { shownAddress } from '../../../destinations/address.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  type FilterToCheck,
  filterToCheck,
} from '../../../destinations/consumers/subscribe-checks.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'
import { remedies } from '../../../base/message/remedies.ts'
import { inOrder } from '../../../base/util/in-order.ts'
import type { KafkaContext } from '../api.ts'
import type { Group } from './group.ts'
import { shareNameOf } from './group-ids.ts'
import { consumerProtocol, type JoinRequest } from './member.ts'

// A group has no rules of its own. Using it for a topic needs the permission to subscribe to `$share/GROUP/$stream/TOPIC`.
// GROUP must be the result of `shareNameOf`, or an id could make the filter name another topic.

/** Each filter has a copy of the group's name, so those of a whole request could fill the heap. */
const filtersPerStep = 16
const deniedToMember = new MqttError(
  Reason.notAuthorized,
  'godwit',
  'another user in the group may not read this topic',
  { remedy: remedies.groupMember },
)

/**
 * Asks the rules and the hook. A name that no stream can have needs no permission.
 * @param purpose `filter`: a denial only hides something, so it is not counted or audited
 * @param subject whose permissions count
 */
export function deniedTopics(
  { broker, topics }: KafkaContext,
  client: Client,
  group: string,
  names: readonly string[],
  purpose: 'use' | 'filter',
  then: (denied: ReadonlySet<string>) => void,
  subject: ClientFacts = client,
): void {
  if (client.state === 'closed') return
  const valid = [...new Set(names)].filter((name) => topics.baseOf(client, name) !== undefined)
  const shareName = shareNameOf(group)
  const checkOf = (name: string): FilterToCheck => {
    const filter = `$share/${shareName}/$stream/${name}`
    return filterToCheck(filter, client.topicPrefix?.filter(filter) ?? filter)
  }
  const refused = new Set<string>()
  const step = (first: number, next: () => void): void => {
    const checks = valid.slice(first, first + filtersPerStep).map(checkOf)
    const noteDenials = (): void => {
      for (const [at, { entry, denied }] of checks.entries()) {
        if (!denied) continue
        if (refused.size === 0 && purpose === 'use') countRefusedFilter(broker.parts, client, entry.filter, denied)
        refused.add(valid[first + at]!)
      }
      next()
    }
    authorizeFilters(broker.parts, client, checks, noteDenials, subject)
  }
  const firsts = Array.from({ length: Math.ceil(valid.length / filtersPerStep) }, (_, at) => at * filtersPerStep)
  inOrder(firsts, step, () => then(refused))
}

/**
 * The topics whose permissions make a client a member. One that names none could still block the group, so it needs any one.
 * @param then gets undefined if there is none
 */
export function qualifyingTopics(
  context: KafkaContext,
  client: Client,
  group: string,
  named: readonly string[],
  then: (topics: readonly string[] | undefined) => void,
): void {
  const { broker, topics } = context
  const valid = named.filter((name) => topics.baseOf(client, name) !== undefined)
  if (valid.length > 0) return then(valid)
  const shareName = shareNameOf(group)
  if (!broker.parts.hooks.authorizeSubscribe && client.session!.rights?.mayConsume('$stream/+', shareName) !== false)
    return then(['+'])
  const all = [...topics.namesOf(client).values()]
  deniedTopics(context, client, group, all, 'filter', (denied) => {
    const found = all.find((name) => !denied.has(name) && topics.baseOf(client, name) !== undefined)
    if (found !== undefined) return then([found])
    countRefusedFilter(broker.parts, client, `$share/${shareName}/$stream/+`, notAllowed.subscribe)
    then(undefined)
  })
}

/** Tells whether a member was banned or deleted, or has lost a permission. It also works after its connection has ended. */
export function revocationTest(
  { broker }: KafkaContext,
  client: Client,
  group: string,
  topics: readonly string[],
): () => boolean {
  const { pastBans, sessions } = broker.parts
  const session = client.session!
  const { username, remote, transport } = client
  const fingerprint = certificateOf(transport)?.fingerprint
  const who = { client: session.clientId, username, account: session.account, remote, fingerprint }
  const by = { ...who, leftMs: pastBans.leftMs(who) }
  const shareName = shareNameOf(group)
  let checkedVersion = -1
  return () => {
    if (broker.revocation.withdrawal(by)) return true
    if (checkedVersion === sessions.rulesVersion) return false
    if (topics.some((topic) => session.rights?.mayConsume(`$stream/${topic}`, shareName) === false)) return true
    checkedVersion = sessions.rulesVersion
    return false
  }
}

/**
 * The topics that other users read in a group. A client needs the permission for them, because a leader assigns them.
 * Undefined: they are not known, because the members are not consumers.
 */
export function topicsOfOthers(client: Client, groups: readonly Group[]): string[] | undefined {
  const others = groups
    .flatMap(({ members }) => [...members.values()])
    .filter(({ request }) => request.owner !== client.session!.owner)
  if (others.some(({ request }) => request.protocolType !== consumerProtocol)) return undefined
  return [...new Set(others.flatMap(({ request }) => request.topics))]
}

/** The topics of a group after a join, and by owner the other users for whom some of them are new. */
interface Widening {
  readonly topics: ReadonlySet<string>
  readonly users: ReadonlyMap<string, AffectedUser>
}

interface AffectedUser {
  readonly client: ClientFacts
  readonly known: ReadonlySet<string>
}

/** @param groups those that the join unites */
export function wideningBy(request: JoinRequest, groups: readonly Group[]): Widening {
  const requests = groups.map(({ members }) => [...members.values()].map((member) => member.request))
  const topics = topicsIn([request, ...requests.flat()])
  const users = new Map<string, AffectedUser>()
  for (const ofGroup of requests) {
    const known = topicsIn(ofGroup)
    if (known.size === topics.size) continue
    for (const { owner, client } of ofGroup) if (owner !== request.owner) users.set(owner, { client, known })
  }
  return { topics, users }
}

function topicsIn(requests: readonly JoinRequest[]): Set<string> {
  return new Set(requests.flatMap(({ topics }) => topics))
}

export function isWithin({ topics, users }: Widening, checked: Widening): boolean {
  const hasNoOtherTopic = users.size === 0 || topics.isSubsetOf(checked.topics)
  return hasNoOtherTopic && [...users.keys()].every((owner) => checked.users.has(owner))
}

/** Whether all users may read the added topics. Otherwise the join would lock them out of their group. */
export function checkWidening(
  context: KafkaContext,
  connection: Client,
  group: string,
  { topics, users }: Widening,
  then: (mayAll: boolean) => void,
): void {
  const { parts } = context.broker
  const step = ({ client, known }: AffectedUser, next: () => void): void => {
    const decide = ([denied]: ReadonlySet<string>): void => {
      // One user in each turn, so that other clients do not wait.
      if (denied === undefined) return parts.clock.endOfTurn(() => checkClient(connection, next))
      countRefusedFilter(parts, connection, `$share/${shareNameOf(group)}/$stream/${denied}`, deniedToMember)
      then(false)
    }
    const added = [...topics].filter((topic) => !known.has(topic))
    deniedTopics(context, connection, group, added, 'filter', decide, client)
  }
  inOrder([...users.values()], step, () => then(true))
}

export function topicOf(address: string): string {
  return shownAddress(address).slice('$stream/'.length)
}
