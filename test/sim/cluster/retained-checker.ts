import { idOf } from '../publication.ts'
import type { SimulatedClient } from './client.ts'
import { type Delivery, matches, type Publication, type SubscriptionHistory } from './history.ts'
import type { ClusterSimulation } from './simulation.ts'

/**
 * Once the nodes agree on a retained message, each connected subscriber that asked for retained messages has received it, and no older
 * one after it. The kinds of excuses are those of `Checker`.
 */
export function checkRetainedAtSubscribers(simulation: ClusterSimulation): void {
  for (const client of simulation.clients)
    for (const topic of simulation.history.retainedTopics()) {
      const asking = client.session.subscriptions.filter(
        (one) => one.asksRetained && isInForce(one, simulation) && matches(one.filter, topic),
      )
      const fault = asking.length > 0 ? faultOf(client, topic, asking) : undefined
      if (fault !== undefined) simulation.fail('old state', `${client.options.id} ${fault} on ${topic}`)
    }
}

function isInForce(subscription: SubscriptionHistory, simulation: ClusterSimulation): boolean {
  const { certainFrom, certainTo, group, session } = subscription
  const isGranted = certainFrom < Infinity && certainTo === Infinity
  return isGranted && group === undefined && simulation.has(session.client.node, subscription)
}

function faultOf(client: SimulatedClient, topic: string, asking: readonly SubscriptionHistory[]): string | undefined {
  const { simulation } = client
  const { history } = simulation
  const kept = simulation.machine(client.node).broker.retained.get(topic)
  // Undefined: the topic was cleared. Empty messages cannot be told apart, so each one may be the last change.
  const agreed = kept && history.find(idOf(kept.payload()))
  const changes = agreed ? [agreed] : history.publications.filter((one) => one.topic === topic && one.isEmpty)
  const isAgreed = ({ publication }: Delivery): boolean => publication === agreed
  const received = history.sessions
    .filter((session) => session.client === client)
    .flatMap(({ deliveries }) => deliveries)
    .filter((one) => one.topic === topic && !one.repeated && one.publication?.retain !== false)
  // What came before the subscriptions may be older, and no message says that the topic was cleared since.
  const sinceSeq = Math.min(...asking.map(({ maybeFrom }) => maybeFrom))
  const last = received.findLast(({ seq }) => seq >= sinceSeq)
  if (last === undefined ? agreed === undefined : isAgreed(last)) return undefined
  // The only node with a message has crashed before that was durable, or was lost.
  if (changes.length === 0) return undefined
  // Kind 1: the subscriber has a newer message, which its node has lost before it was stored or acknowledged.
  if (last !== undefined && [...simulation.losses.unstored].some((change) => isCopyOf(change, last))) return undefined
  if (changes.some((change) => mayBeLost(change, recipientsOf(change, asking, last)))) return undefined
  // Kind 4: no node may send a copy with QoS 2 if another one may have sent it. A tombstone does not keep the QoS.
  const hasQos2 = client.session.subscriptions.some(({ filter, qos }) => qos === 2 && matches(filter, topic))
  const isExact = hasQos2 && (agreed === undefined || agreed.qos === 2)
  if (isExact && changes.some((change) => movedWhileApart(client, change))) return undefined
  const name = agreed?.id ?? 'the deletion'
  // A subscription that is made after a deletion gets no message for it.
  const wasCleared = agreed === undefined && changes.some(({ sentSeq }) => sentSeq < (last?.seq ?? 0))
  if (last === undefined || !(received.some(isAgreed) || wasCleared)) return `never got ${name}`
  // Kind 4: as on a single node, a message with QoS 0 may overtake the queue.
  const hasOvertaken = (one: Delivery): boolean =>
    isAgreed(one) && one.qos === 0 && last.qos > 0 && one.seq > (last.publication?.sentSeq ?? 0)
  if (isExact || received.some(hasOvertaken)) return undefined
  return `got ${last.publication?.id ?? 'a deletion'} after ${name}`
}

/** Whether a delivery is that of a change which is still without an acknowledgement. */
function isCopyOf(change: Publication, { publication, topic, seq }: Delivery): boolean {
  if (change.ackedSeq < Infinity) return false
  return change.isEmpty
    ? publication === undefined && topic === change.topic && seq > change.sentSeq
    : publication === change
}

/** A subscription that is made after a deletion, and that has received no older message, gets no message for it. */
function recipientsOf(
  { isEmpty, sentSeq }: Publication,
  asking: readonly SubscriptionHistory[],
  last: Delivery | undefined,
): readonly SubscriptionHistory[] {
  if (!isEmpty || last === undefined) return asking
  return asking.filter(({ maybeFrom }) => maybeFrom <= Math.max(sentSeq, last.seq))
}

function movedWhileApart({ session, simulation }: SimulatedClient, { sentMs }: Publication): boolean {
  return session.homes.size > 1 && simulation.wasApart(sentMs, sentMs)
}

/** Kind 1: QoS 0 is lost with a connection, and a faster durability class with a node. */
function mayBeLost(change: Publication, asking: readonly SubscriptionHistory[]): boolean {
  return asking.every(({ session, wire, qos }) => {
    if (wire === session.client.wire) return false
    return qos === 0 || change.qos === 0 || !session.client.simulation.survives(change)
  })
}
