import type { Message } from '../../base/message/message.ts'
import type { Delivery } from '../../routing/delivery.ts'
import type { LocalSubscriber } from '../../sessions/local-subscriber.ts'
import { Session } from '../../sessions/session.ts'

/** The member of a shared subscription that gets the dead letter, so that a replay has a recipient. */
export function memberWithLostRule(
  members: readonly Delivery<LocalSubscriber>[],
  { topic }: Message,
): Session | undefined {
  for (const { subscriber, qos } of members)
    if (qos > 0 && subscriber instanceof Session && subscriber.hasLostRule(topic)) return subscriber
  return undefined
}
