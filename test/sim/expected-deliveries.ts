import { naiveMatches } from '../routing/naive.ts'
import type { Absence, Delivery, SessionHistory, SubscriptionHistory } from './history.ts'
import type { Publication } from './publication.ts'

const matches = new Map<string, boolean>()

function matchesTopic(filter: string, topic: string): boolean {
  const key = `${filter}\n${topic}`
  const known = matches.get(key)
  if (known !== undefined) return known
  const result = naiveMatches(filter, topic)
  matches.set(key, result)
  return result
}

export function isShared(topic: string): boolean {
  return topic.startsWith('s/')
}

/** The subscriptions of a session that may have matched a live message by event `seq`. */
export function possibleSubscriptions(
  session: SessionHistory,
  publication: Publication,
  seq: number,
): SubscriptionHistory[] {
  const latest = Math.min(seq, publication.ackedSeq)
  if (publication.sentSeq > session.endSeq) return []
  return session.subscriptions.filter(
    (subscription) =>
      subscription.maybeFrom <= latest &&
      publication.sentSeq <= subscription.maybeTo &&
      matchesTopic(subscription.filter, publication.topic) &&
      !isOwn(session, subscription, publication, true),
  )
}

/** Those that must have matched: active from before the message was sent until its acknowledgement arrived. */
export function certainSubscriptions(
  session: SessionHistory,
  publication: Publication,
  seq: number,
): SubscriptionHistory[] {
  const latest = Math.min(seq, publication.ackedSeq)
  return session.subscriptions.filter(
    (subscription) =>
      subscription.certainFrom < publication.sentSeq &&
      (latest < subscription.certainTo || subscription.certainTo === Infinity) &&
      matchesTopic(subscription.filter, publication.topic) &&
      !isOwn(session, subscription, publication),
  )
}

/** Those that may have delivered it as a retained message. */
export function retainedSources(
  session: SessionHistory,
  delivery: Delivery,
  all: readonly Publication[],
): SubscriptionHistory[] {
  const { publication } = delivery
  if (!publication?.retain) return []
  return session.subscriptions.filter(
    (subscription) =>
      subscription.group === undefined &&
      subscription.maybeFrom <= delivery.seq &&
      publication.sentSeq <= subscription.maybeTo &&
      matchesTopic(subscription.filter, publication.topic) &&
      !isOwn(session, subscription, publication, true) &&
      asksRetained(session, subscription) &&
      !all.some((later) => replaces(later, publication) && later.ackedSeq < subscription.maybeFrom),
  )
}

/**
 * The messages that were certainly retained when the subscription was made, and that it must have delivered with QoS 1
 * or 2.
 */
export function expectedRetained(
  session: SessionHistory,
  subscription: SubscriptionHistory,
  all: readonly Publication[],
): Publication[] {
  const { group, qos, retainHandling, isNew, certainFrom, certainTo, maybeFrom, filter } = subscription
  if (group !== undefined || qos === 0 || certainFrom === Infinity || certainTo < Infinity) return []
  if (retainHandling === 2 || (retainHandling === 1 && !isNew)) return []
  const sets = all.filter(({ retain, refused, isWithdrawn }) => retain && !refused && !isWithdrawn)
  return sets.filter(
    (set) =>
      set.id !== '' &&
      set.qos > 0 &&
      set.expirySeconds < 0 &&
      set.ackedSeq < maybeFrom &&
      matchesTopic(filter, set.topic) &&
      !isOwn(session, subscription, set) &&
      sets.every((other) => other === set || other.topic !== set.topic || other.ackedSeq < set.sentSeq),
  )
}

/** The subscriptions that may have received the message after the session of another group member ended or was offline. */
export function redeliverySources(
  session: SessionHistory,
  publication: Publication,
  seq: number,
  sessions: readonly SessionHistory[],
): SubscriptionHistory[] {
  const over = sessions
    .filter((other) => !other.alive || (other !== session && absencesWith(other, publication, seq).length > 0))
    .flatMap((other) => possibleSubscriptions(other, publication, seq))
  return session.subscriptions.filter(
    ({ name, maybeFrom, maybeTo }) =>
      maybeFrom <= seq && publication.sentSeq <= maybeTo && over.some((subscription) => subscription.name === name),
  )
}

/** The times up to event `seq` in which a session may have been offline with the message in its queue. */
export function absencesWith({ absences }: SessionHistory, { sentSeq }: Publication, seq: number): Absence[] {
  return absences.filter(({ fromSeq, toSeq }) => fromSeq <= seq && sentSeq <= toSeq)
}

/** Whether `later` certainly replaced or cleared the retained message. */
function replaces(later: Publication, publication: Publication): boolean {
  if (later.topic !== publication.topic || !later.retain || later.refused || later.isWill) return false
  if (later.sentSeq > publication.ackedSeq) return true
  // A message that is sent twice may be retained again.
  const once = publication.sends === 1 && !publication.isWill
  return once && later.by === publication.by && later.number > publication.number
}

/** Whether retain handling allows this SUBSCRIBE to deliver retained messages. */
function asksRetained(session: SessionHistory, subscription: SubscriptionHistory): boolean {
  if (subscription.retainHandling === 2) return false
  if (subscription.retainHandling === 0) return true
  const { name, maybeFrom } = subscription
  return !session.subscriptions.some(
    (known) => known.name === name && known.certainFrom < maybeFrom && known.certainTo === maybeFrom,
  )
}

/**
 * Whether it is the client's own message, which a no-local subscription does not deliver [MQTT-3.8.3-3]. The will of an
 * earlier session may count as own or not.
 */
function isOwn(
  session: SessionHistory,
  subscription: SubscriptionHistory,
  publication: Publication,
  maybe = false,
): boolean {
  return (
    subscription.noLocal && publication.by.options.id === session.client.options.id && !(maybe && publication.isWill)
  )
}
