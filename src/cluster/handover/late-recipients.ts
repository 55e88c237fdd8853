import { type Topic, topicMatches } from '../../message/topic.ts'
import type { Session } from '../../sessions/session.ts'
import { relayKeyOf } from './claims.ts'
import type { HandoverContext } from './context.ts'
import { birthOf, hasEnded, isLater, mergedEpoch } from './epochs.ts'

// Which session of a client gets late messages. `relayed` is the epoch of the session for which they were kept; 0 if it is not known.

/**
 * May the messages belong to another session than that of `epoch`? Then they wait until one is left. Also a session whose end is
 * announced counts, because only its node knows whether the client has resumed it.
 * @param epoch 0: the client has no session that goes on
 */
export function isUndecided(context: HandoverContext, clientId: string, epoch: number, relayed: number): boolean {
  if (relayed === 0 || isLater(epoch, relayed)) return false
  const isOther = (other: number): boolean => birthOf(other) !== birthOf(epoch) && !isLater(relayed, other)
  if (context.claimsOf(clientId).some((claim) => claim.persistent && isOther(claim.epoch))) return true
  // The session has moved on, perhaps to a node whose claim is not known here.
  const { claims, nodes } = context.parts
  const relays = [...nodes.valuesOf(relayKeyOf(claims.keyOf(clientId)))]
  return (
    relays.some(([, value]) => isLater(value - 1, relayed)) && ![...nodes.all()].every((node) => nodes.isCurrent(node))
  )
}

/** Has the session taken the place of the relayed one, by a merge or while that could not be reached? */
export function hasInherited({ duplicates }: HandoverContext, session: Session, relayed: number): boolean {
  return duplicates
    .inheritedBy(session)
    .some((epoch) => [epoch, mergedEpoch(epoch)].map(birthOf).includes(birthOf(relayed)))
}

/** Unless it has inherited the messages, the session must be subscribed [MQTT-3.10.4-2], and must not have ended the relayed one with a clean start. */
export function mayStillGet(context: HandoverContext, session: Session, { name }: Topic, relayed: number): boolean {
  if (!isLater(session.epoch, relayed)) {
    if (relayed === 0 || hasInherited(context, session, relayed)) return true
    if (hasEnded(session.epoch, relayed)) return false
  }
  for (const filter of session.subscriptions.keys()) if (topicMatches(filter, name)) return true
  return false
}
