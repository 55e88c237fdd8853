import type { DelayedSelection } from '../api/stored-messages.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { topicMatches } from '../../base/message/topic.ts'
import { parsePublisher } from '../../clients/access/authorization/stored-publisher.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { StoredSelector } from './selection.ts'
import type { AdminServices } from '../services.ts'

/** A damaged message matches no filter. */
export function delayedSelector(
  { delayed, clock }: Pick<AdminServices, 'delayed' | 'clock'>,
  selection: DelayedSelection,
): StoredSelector {
  const { all, filter, tenant, client, user, dueWithinSeconds = Infinity, dueAfterSeconds = -Infinity } = selection
  if (all) return () => true
  const prefix = tenant === undefined ? '' : new TenantTopicPrefix(tenant).text
  const isOfPublisher = (id: number): boolean => {
    if (client === undefined && user === undefined) return true
    const publisher = parsePublisher(delayed.copyOf(id, true)?.annotation)
    return (
      publisher !== undefined &&
      (client === undefined || client === clientIdOf(publisher.client)) &&
      (user === undefined || user === publisher.username)
    )
  }
  return (id) => {
    const message = delayed.describe(id)
    if (message === undefined || !message.topic.startsWith(prefix)) return false
    const leftSeconds = (delayed.dueMsOf(id) - clock.now()) / 1000
    return (
      (filter === undefined || topicMatches(filter, message.topic.slice(prefix.length))) &&
      leftSeconds <= dueWithinSeconds &&
      leftSeconds > dueAfterSeconds &&
      isOfPublisher(id)
    )
  }
}
