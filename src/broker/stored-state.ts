import { ownText } from '../base/message/own-text.ts'
import { parseFilter, type TopicFilter } from '../base/message/topic.ts'
import { clearingMessage } from '../retain/tombstones.ts'
import { isInternalSession } from '../sessions/stored/stored-sessions.ts'
import { convertSubscription } from '../sessions/older-formats/subscriptions.ts'
import { unpackGrant } from '../routing/delivery.ts'
import type { Session } from '../sessions/session.ts'
import type { Recovered, RecoveredSession, StateSource } from '../store/port.ts'
import type { BrokerParts } from './parts.ts'
import { itemsPerStep, type Steps } from '../base/util/steps.ts'

/** What the store reads for a checkpoint, and tells about moved records. */
export function stateSourceOf(parts: BrokerParts): StateSource {
  const { sessions, stored, retained } = parts
  return {
    session: (number) => sessions.session(number) ?? stored.byNumber.get(number),
    retained: (topic) => {
      const tombstone = retained.tombstone(topic)
      return tombstone ? clearingMessage(parts.topics.named(topic), tombstone.stamp) : retained.peek(topic)
    },
    retainedTime: (topic) => {
      const serial = retained.serialOf(topic)
      return serial === undefined ? undefined : retained.setTime(serial, parts.clock.now())
    },
    retainedTopics: () => retained.persistentTopics(),
    moved: (number, seq, lsn) => {
      sessions.moved(number, seq, lsn)
      stored.byNumber.get(number)?.moved(seq, lsn)
    },
  }
}

/** Rebuilds sessions, subscriptions and retained messages from what the store has recovered. */
export function* restoreState(parts: BrokerParts, recovered: Recovered): Steps<void> {
  const { cluster, pastBans } = parts
  pastBans.restore(recovered)
  const internal: RecoveredSession[] = []
  // A cluster needs its internal sessions first. Without one, the sessions are read one by one, to save memory.
  const listed = cluster.alone ? undefined : [...recovered.sessions]
  if (listed) yield* cluster.restore(listed.filter(isInternalSession))
  let items = 0
  for (const stored of listed ? takenOneByOne(listed) : recovered.sessions) {
    if (isInternalSession(stored)) {
      internal.push(stored)
      continue
    }
    const session = parts.sessions.restore(stored)
    stored.subscriptions.forEach((packed, filter) => resubscribe(parts, session, filter, packed))
    cluster.handover.began(session)
    if (++items % itemsPerStep === 0) yield
  }
  for (const message of recovered.retained) {
    parts.retained.restore(message)
    if (++items % itemsPerStep === 0) yield
  }
  parts.sessions.completeRestore(parts.retained)
  const ofCluster = yield* parts.stored.restore(internal)
  if (cluster.alone) keepForCluster(parts, ofCluster)
}

/** Empties the list, so that a restored session does not stay in memory twice. */
function* takenOneByOne(sessions: RecoveredSession[]): Iterable<RecoveredSession> {
  sessions.reverse()
  for (let session = sessions.pop(); session; session = sessions.pop()) yield session
}

/** A node that was started without its cluster keeps the cluster's sessions until it joins again. */
function keepForCluster(parts: BrokerParts, sessions: readonly RecoveredSession[]): void {
  const { host } = parts
  for (const session of sessions) parts.stored.keep(session)
  const messages = sessions.reduce((sum, { queue }) => sum + queue.next - queue.head, 0)
  if (messages > 0)
    host.log.warn(
      { messages },
      'messages for other nodes are queued here, but this node was started without its cluster',
    )
}

function resubscribe(
  { tree, cluster, sessions, host }: BrokerParts,
  session: Session,
  text: string,
  packed: number,
): void {
  // A filter without "$" has no group and no older form, and was checked before it was stored.
  const isOrdinary = !text.startsWith('$')
  // Only groups and a cluster keep the text.
  const filter = isOrdinary && cluster.alone ? text : ownText(text)
  if (isOrdinary) tree.subscribePacked(session, { filter: filter as TopicFilter }, packed)
  else if (!convertSubscription(session, filter, sessions, host.log))
    tree.subscribe(session, parseFilter(filter), unpackGrant(packed))
}
