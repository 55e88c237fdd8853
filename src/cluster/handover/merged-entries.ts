import { MergedDelivery, packGrant } from '../../routing/delivery.ts'
import { seqOfPacketId } from '../../sessions/ring.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry } from '../../store/port.ts'
import type { HandoverContext } from './context.ts'
import { emptyMessage, noOptions, type TransferredEntry } from './entry-frame.ts'

export type MergedEntry = Pick<TransferredEntry, 'message' | 'entry' | 'options'>

/**
 * Adds an entry of another queue to the session, unless it has received the message.
 * @param packetId the id of the entry in another session of the client; 0: it is a late message, to which the limits of the queue apply
 */
export function mergeEntry(session: Session, merged: MergedEntry, packetId: number, context: HandoverContext): void {
  const { message, entry, options } = merged
  const state = entry & Entry.stateBits
  // If a crash left the note of the duplicate filter without the message, the repeated message would be dropped.
  context.parts.store.atomically(() => {
    // The client has received a released message, and only PUBCOMP is missing.
    const isNew =
      context.duplicates.accept(session, message, options.shared, options.subscriptionIds) && state !== Entry.released
    const holdsId = packetId !== 0 && (entry & Entry.qos2) !== 0 && state !== Entry.waiting
    if (isNew) context.counts.mergedMessages++
    if (isNew) context.parts.corrections.merged(session, message)
    if (holdsId && continueFlight(session, isNew ? merged : undefined, packetId, context)) return
    if (isNew) append(session, merged, packetId === 0, context)
  })
}

/** A copy of entry `seq` of a queue on this node; undefined if it is completed or damaged. */
export function copyOf(from: Session, seq: number, { parts, sessions }: HandoverContext): MergedEntry | undefined {
  const outbox = from.outbox!
  const entry = outbox.entryOf(seq)
  if ((entry & Entry.stateBits) === Entry.gone) return undefined
  const lsn = outbox.lsnOf(seq)
  const copy = lsn === 0 ? outbox.messageAt(seq) : parts.store.readNow(lsn, from.number, seq)
  if (copy === undefined) return undefined
  const { subscriptionIds } = 'options' in copy ? copy.options : copy
  return { entry, message: copy.message.keep(sessions.slab), options: { subscriptionIds } }
}

function append(
  session: Session,
  { message, entry, options }: MergedEntry,
  isLimited: boolean,
  { parts }: HandoverContext,
): void {
  if (!session.mayReceive(message.topic)) return session.discardDenied(message)
  const qos = entry & Entry.qos2 ? 2 : 1
  message.persistent = parts.store.hasDisk
  const delivery = new MergedDelivery(session).add(
    packGrant({ qos, noLocal: false, retainAsPublished: true, subscriptionId: 0 }),
  )
  delivery.subscriptionIds = options.subscriptionIds as number[] | undefined
  if (session.deliverUnfiltered(message, delivery, (entry & Entry.retain) !== 0, isLimited))
    parts.store.endMessage(message)
}

/**
 * The client may hold the packet id of a QoS 2 message from its other session, and ignores each PUBLISH with it until PUBREL
 * [MQTT-4.3.3-10]. So the queue skips to that id, and completes the delivery with it. False if the id is in use.
 * @param merged undefined: only PUBREL is missing
 */
function continueFlight(
  session: Session,
  merged: MergedEntry | undefined,
  packetId: number,
  context: HandoverContext,
): boolean {
  const outbox = session.openOutbox()
  if (outbox.isInFlight(packetId)) return false
  const seq = seqOfPacketId(packetId, outbox.head)
  if (seq < outbox.next) {
    protect(session, seq, context)
    return false
  }
  const { message, options } = merged ?? { message: emptyMessage(context.parts.topics), options: noOptions }
  const flags = Entry.qos2 | ((merged?.entry ?? 0) & Entry.retain)
  session.importMessage(
    seq,
    flags | Entry.sent,
    message,
    { subscriptionIds: options.subscriptionIds },
    outbox.recoveredTo,
  )
  if (merged) session.pump()
  else {
    outbox.pubrec(packetId, 0)
    if (session.connection?.state === 'connected') session.connection.sender.pubrel(packetId)
  }
  return true
}

/** The client may ignore the waiting QoS 2 message `seq` because of its packet id, so a copy follows with another one. */
function protect(session: Session, seq: number, context: HandoverContext): void {
  if ((session.outbox!.entryOf(seq) & (Entry.stateBits | Entry.qos2)) !== (Entry.waiting | Entry.qos2)) return
  const copy = copyOf(session, seq, context)
  if (copy) append(session, copy, false, context)
}
