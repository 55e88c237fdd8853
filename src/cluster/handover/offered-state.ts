import { parseFilter } from '../../base/message/topic.ts'
import { packGrant, unpackGrant } from '../../routing/delivery.ts'
import type { Session } from '../../sessions/session.ts'
import type { Lsn } from '../../store/port.ts'
import type { HandoverContext } from './context.ts'
import { movedEpoch } from './epochs.ts'
import { mergedConditions } from '../../sessions/property-filters.ts'
import { conditionsOf } from './snapshot-frame.ts'
import type { OfferedState } from './frames.ts'

export function offeredStateOf(session: Session, { duplicates, heldIds, now }: HandoverContext): OfferedState {
  return {
    subscriptions: [...session.subscriptions],
    conditions: conditionsOf(session),
    expirySeconds: session.expirySeconds,
    endLeftMs: session.endDueMs - now,
    heldIds: heldIds.of(session),
    epochs: [session.epoch, ...duplicates.inheritedBy(session)],
  }
}

/**
 * Adds the state to a persistent session. It is not known which of the two the client has used last, so the result has the
 * subscriptions of both, the higher QoS and the later end.
 * @returns the lsn of the last record
 */
export function mergeOfferedState(session: Session, state: OfferedState, context: HandoverContext): Lsn {
  const { sessions, heldIds, now, parts } = context
  const added: string[] = []
  const lsn = parts.store.atomically(() => {
    for (const [filter, grant] of state.subscriptions)
      if (addSubscription(session, filter, grant, state, context)) added.push(filter)
    if (added.length > 0) context.duplicates.subscriptionsMerged(session, parts.forwarding.serial)
    for (const epoch of state.epochs) context.duplicates.inherit(session, epoch)
    heldIds.merge(session, state.heldIds)
    sessions.listeners.onMerge(session)
    if (!session.online && now + state.endLeftMs > session.endDueMs) {
      session.setExpiry(Math.max(session.expirySeconds, state.expirySeconds))
      session.endDueMs = now + state.endLeftMs
      sessions.resumeTimers(session)
    }
    // A node that knows the new claim knows the subscriptions, too. And an end that was announced for the old epoch does not apply.
    session.epoch = movedEpoch(session.epoch)
    return sessions.record(session)
  })
  if (session.connection && added.length > 0) parts.broker().consuming.resume(session.connection, added)
  return lsn
}

/** False if a subscription of the session covers this one. */
function addSubscription(
  session: Session,
  filter: string,
  offered: number,
  { conditions }: OfferedState,
  { sessions, parts }: HandoverContext,
): boolean {
  const own = session.subscriptions.get(filter)
  const { qos } = unpackGrant(offered)
  const ownConditions = session.propertyFilters?.conditions.get(filter)
  const differs = own !== undefined && JSON.stringify(ownConditions) !== JSON.stringify(conditions.get(filter))
  const kept = differs ? mergedConditions(ownConditions, conditions.get(filter)) : conditions.get(filter)
  if (own !== undefined && unpackGrant(own).qos >= qos && JSON.stringify(kept) === JSON.stringify(ownConditions))
    return false
  const grant = unpackGrant(own ?? offered)
  const merged = { ...grant, qos: grant.qos > qos ? grant.qos : qos }
  session.subscribe(filter, packGrant(merged), kept)
  parts.broker().tree.subscribe(session, parseFilter(filter), merged)
  sessions.recordSubscription(session, filter)
  return true
}
