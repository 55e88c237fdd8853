import type { Peer } from '../../clients/peer.ts'
import { shownAddress } from '../../destinations/address.ts'
import {
  authorizeFilters,
  countRefusedFilter,
  type FilterToCheck,
} from '../../destinations/consumers/subscribe-checks.ts'
import { parseFilter } from '../../message/topic.ts'
import type { KafkaContext } from '../api.ts'
import type { Group } from './group.ts'
import { consumerProtocol } from './member.ts'

// A group has no rules of its own. Using it for a topic needs the permission to subscribe to `$share/GROUP/$stream/TOPIC`.

/**
 * Asks the rules and the hook. A name that no stream can have needs no permission.
 * @param purpose `filter`: a denial only hides something, so it is not counted or audited
 */
export function deniedTopics(
  { broker, topics }: KafkaContext,
  peer: Peer,
  group: string,
  names: readonly string[],
  purpose: 'use' | 'filter',
  then: (denied: ReadonlySet<string>) => void,
): void {
  if (peer.state === 'closed') return
  const valid = [...new Set(names)].filter((name) => topics.baseOf(peer, name) !== undefined)
  const checks = valid.map((name): FilterToCheck => {
    const filter = `$share/${group}/$stream/${name}`
    const parsed = parseFilter(peer.topicPrefix?.filter(filter) ?? filter)
    return { entry: { filter, qos: 1 }, parsed, denied: undefined }
  })
  authorizeFilters(broker.parts, peer, checks, () => {
    const refused = checks.find(({ denied }) => denied)
    if (refused && purpose === 'use') countRefusedFilter(broker.parts, peer, refused.entry.filter, refused.denied)
    then(new Set(valid.filter((_, at) => checks[at]!.denied)))
  })
}

/**
 * The topics that other users read in a group. A client needs the permission for them, because a leader assigns them.
 * Undefined: they are not known, because the members are not consumers.
 */
export function topicsOfOthers(peer: Peer, group: Group | undefined): string[] | undefined {
  const others = [...(group?.members.values() ?? [])].filter(({ request }) => request.owner !== peer.session!.owner)
  if (others.length > 0 && group?.protocolType !== consumerProtocol) return undefined
  return [...new Set(others.flatMap(({ request }) => request.topics))]
}

export function topicOf(address: string): string {
  return shownAddress(address).slice('$stream/'.length)
}
