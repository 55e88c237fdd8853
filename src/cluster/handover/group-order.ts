import { parseFilter } from '../../base/message/topic.ts'
import type { Delivery } from '../../routing/delivery.ts'
import { groupNameOf } from '../../routing/shared-strategy.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry, isAlive } from '../../store/port.ts'
import type { NodeId } from '../transport/peers.ts'
import type { HandoverContext } from './context.ts'
import { groupOf } from './entry-frame.ts'

// A message of a shared subscription has one copy, so it cannot go to both nodes of a move. With a hash strategy, it must still
// keep its order:
//
//   1. Other nodes send to the new node as soon as they know its member (`HashedMembers`).
//   2. The old node waits for what they have sent before, and then passes on all that it has received since `complete`.
//   3. The new node waits for those messages, and sorts them among those that came directly. Then it admits the client.

interface GroupEntry {
  readonly seq: number
  readonly member: Delivery<Session>
  readonly firstNode: NodeId
  readonly serial: number
}

export function hasHashedGroups({ subscriptions }: Session, { parts }: HandoverContext): boolean {
  const { tree } = parts.broker()
  for (const filter of subscriptions.keys())
    if (filter.startsWith('$share/') && tree.strategyOf(groupNameOf(filter)) !== 'balanced') return true
  return false
}

/**
 * Step 3, for a session that has been offline since its import. Each message is moved atomically, so a crash loses none.
 * @param firstSeq the first entry that was added on this node
 */
export function restoreGroupOrder(session: Session, firstSeq: number, context: HandoverContext): void {
  const { store, broker, peers } = context.parts
  const { outbox, number } = session
  if (outbox === undefined || store.full) return
  const read = (seq: number) => {
    const lsn = outbox.lsnOf(seq)
    return lsn === 0 ? outbox.messageAt(seq) : store.readNow(lsn, number, seq)
  }
  const memberOf = hashedMembershipsOf(session, context)
  const entries: GroupEntry[] = []
  for (let seq = Math.max(firstSeq, outbox.head); seq < outbox.next; seq++) {
    const entry = outbox.entryOf(seq)
    const copy = isAlive(entry) && (entry & Entry.shared) !== 0 ? read(seq) : undefined
    const member = copy && memberOf.get(groupOf('options' in copy ? copy.options : copy))
    if (copy === undefined || member === undefined) continue
    const { firstNode = peers.self, serial } = copy.message
    entries.push({ seq, member, firstNode, serial })
  }
  for (const { seq, member } of toRequeue(entries))
    store.atomically(() => {
      const message = read(seq)?.message
      if (message === undefined) return
      message.persistent = outbox.lsnOf(seq) !== 0
      broker().publishing.router.deliverMoved(message, member, message.persistent ? store.highestDurability : 'memory')
      outbox.takeOut(seq, message)
      session.copies--
      // Otherwise the store would record the removal in a later frame.
      store.sync()
    })
}

/** The entries from the first misplaced one on, in their new order. Serials of different nodes cannot be compared. */
function toRequeue(entries: readonly GroupEntry[]): GroupEntry[] {
  const newestFirst = Map.groupBy(
    entries.toSorted((a, b) => b.serial - a.serial || b.seq - a.seq),
    ({ firstNode }) => firstNode,
  )
  const sorted = entries.map(({ firstNode }) => newestFirst.get(firstNode)!.pop()!)
  const first = sorted.findIndex((entry, at) => entry !== entries[at])
  return first < 0 ? [] : sorted.slice(first)
}

/** By `$share/group/filter`. */
function hashedMembershipsOf(session: Session, { parts }: HandoverContext): Map<string | undefined, Delivery<Session>> {
  const memberships = new Map<string | undefined, Delivery<Session>>()
  for (const filter of session.subscriptions.keys()) {
    const group = filter.startsWith('$share/') ? parts.broker().tree.group(parseFilter(filter)) : undefined
    const member = group?.deliveries.find(({ subscriber }) => subscriber === session)
    if (member !== undefined && group?.strategy !== 'balanced') memberships.set(filter, member as Delivery<Session>)
  }
  return memberships
}
