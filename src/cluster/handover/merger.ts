import type { Message } from '../../mqtt/message.ts'
import { MergedDelivery, packGrant } from '../../routing/delivery.ts'
import type { Session } from '../../sessions/session.ts'
import { Entry } from '../../store/port.ts'
import type { RecordReader } from '../../store/records/codec.ts'
import { beats, claimedEpoch, relayKeyOf } from './claims.ts'
import type { SessionExporter } from './exporter.ts'
import { noOptions, readEntry, type TransferredEntry } from './entry-frame.ts'
import { hasEnded, isLater } from './epochs.ts'
import { confirmTimeoutMs, type HandoverContext, HandoverRefusal, progressTimeoutMs, transferKey } from './context.ts'
import { mayStillGet } from '../forwarding/subscriptions.ts'
import { isForeign, type RequiredOwner } from './owner-field.ts'
import { TransferProgress } from './transfer-progress.ts'
import type { NodeId } from '../transport/peers.ts'
import { FrameType } from '../transport/wire.ts'

/** The queue of an older session on another node, which is merged into the client's session here. */
interface OfferedSession {
  readonly from: NodeId
  readonly id: number
  readonly clientId: string
  /** The messages are for the session itself: it was on the other node before, and they arrived there late. */
  readonly isRelayed: boolean
  /** The epoch that the session had on the other node; 0 if it is not known, or another session. */
  readonly epoch: number
  readonly progress: TransferProgress
}

/** Resolves two claims of one client id: the queue of the lower one is merged into the session of the higher one. */
export class SessionMerger {
  readonly #context: HandoverContext
  readonly #exporter: SessionExporter
  readonly #isRelaying: (clientId: string) => boolean
  readonly #offers = new Map<string, OfferedSession>()
  /** Sessions here for which another node has a higher claim. */
  readonly #superseded = new Set<Session>()

  /** @param isRelaying does this node relay late messages for the client's session? */
  constructor(context: HandoverContext, exporter: SessionExporter, isRelaying: (clientId: string) => boolean) {
    this.#context = context
    this.#exporter = exporter
    this.#isRelaying = isRelaying
    context.parts.store.onProgress(() => {
      for (const { progress } of this.#offers.values()) progress.reportIfDue()
    })
  }

  isSuperseded(session: Session): boolean {
    return this.#superseded.has(session)
  }

  ended(session: Session): void {
    this.#superseded.delete(session)
  }

  /** Claims an imported session, and compares the claim with those of other nodes. */
  claim(session: Session): void {
    const { claims, nodes } = this.#context.parts
    claims.claim(session)
    const key = claims.keyOf(session.clientId)
    for (const [node, value] of [...nodes.valuesOf(key)]) if (value > 0) this.onClaim(node, key, value)
  }

  /** The claim of another node has changed. @param value 0: it was withdrawn */
  onClaim(node: NodeId, key: string, value: number): void {
    const { claims, peers } = this.#context.parts
    const session = claims.sessionOf(key)
    if (value === 0) return this.#exporter.onClaimWithdrawn(node, key)
    if (session === undefined) return
    const epoch = claimedEpoch(value)
    if (!beats(epoch, node, session.epoch, peers.self)) {
      // The other session may have received the same messages, and its queue will be merged.
      if (!isLater(session.epoch, epoch) && !hasEnded(session.epoch, epoch))
        this.#context.duplicates.beginForMerge(session)
      return
    }
    if (isLater(epoch, session.epoch)) return this.#exporter.onClaimed(session, node)
    this.#supersede(session, node, epoch)
  }

  /** Ends the session, or offers its queue to the other session of the client. */
  #supersede(session: Session, node: NodeId, epoch: number): void {
    this.#superseded.add(session)
    if (this.#exporter.awaitsWill(session)) return
    if (hasEnded(epoch, session.epoch)) return this.#exporter.end(session, node)
    this.#context.sessions.closeFor(node, session)
    if (this.#superseded.has(session)) this.#offer(session, node)
  }

  /** Sends the queue to the newer session. */
  #offer(session: Session, node: NodeId): void {
    if (this.#exporter.bySession(session)) return
    const exported = this.#exporter.sendOffer(session, node, session.clientId, false)
    if (exported === undefined) return
    // New messages go to the newer session only. Those that other nodes have stored for this one still arrive here.
    this.#context.hideSubscriptions(session)
    this.#context.sessions.pauseTimers(session)
    this.#exporter.add(exported)
    const { gossip, nodes } = this.#context.parts
    gossip.whenConfirmed(nodes.reachable(), confirmTimeoutMs, (confirmed) => {
      if (this.#exporter.bySession(session) !== exported) return
      if (confirmed) this.#exporter.fence(exported, 'withdrawn', [])
      else this.#exporter.cancel(exported)
    })
  }

  // ── node with the newer session ────────────────────────────────────────────────────────────────────────────────

  find(from: NodeId, id: number): OfferedSession | undefined {
    return this.#offers.get(transferKey(from, id))
  }

  onOffer(from: NodeId, id: number, clientId: string, isRelayed: boolean, owner: RequiredOwner): void {
    const session = this.#context.sessions.get(clientId)
    if (session === undefined || this.#exporter.bySession(session) || this.#superseded.has(session))
      return this.#context.refuse(from, id, HandoverRefusal.notNow)
    if (isForeign(session, owner)) return this.#context.refuse(from, id, HandoverRefusal.foreign)
    const epoch = isRelayed ? this.#relayedEpoch(from, clientId) : 0
    // The change of that node's table has not arrived yet.
    if (epoch === undefined) return this.#context.refuse(from, id, HandoverRefusal.notNow)
    if (isRelayed) this.#context.filterRelayed(session, epoch)
    else this.#context.duplicates.beginForMerge(session)
    const progress = new TransferProgress(this.#context.parts, () => this.#sendProgress(offer))
    const offer: OfferedSession = { from, id, clientId, isRelayed, epoch, progress }
    this.#offers.set(transferKey(from, id), offer)
  }

  /** The epoch that the session had on a node that relays messages for it; 0 if not known, undefined if the node does not relay. */
  #relayedEpoch(from: NodeId, clientId: string): number | undefined {
    const { claims, nodes } = this.#context.parts
    for (const [node, value] of nodes.valuesOf(relayKeyOf(claims.keyOf(clientId))))
      if (node === from) return value > 0 ? value - 1 : undefined
    return undefined
  }

  onEntry(offer: OfferedSession, reader: RecordReader): void {
    const { peers, topics } = this.#context.parts
    const entry = readEntry(reader, peers.self, topics, this.#context.now)
    this.#merge(offer, entry)
    offer.progress.received(entry.message)
  }

  #merge({ clientId, isRelayed, epoch }: OfferedSession, entry: TransferredEntry): void {
    const session = this.#context.sessions.get(clientId)
    const { message } = entry
    if (session === undefined || (isRelayed && this.#context.isDirect(session, message, epoch))) return
    if (mayStillGet(session, message.topic, epoch)) this.#append(session, entry)
  }

  /** Copies entry `seq` of the queue of another session on this node. @param isFor only messages that it accepts */
  copyEntry(session: Session, from: Session, seq: number, isFor?: (message: Message) => boolean): void {
    const { store } = this.#context.parts
    const outbox = from.outbox!
    const entry = outbox.entryOf(seq)
    const lsn = outbox.lsnOf(seq)
    const copy = lsn === 0 ? outbox.messageAt(seq) : store.readNow(lsn, from.number, seq)
    if ((entry & Entry.stateBits) === Entry.gone || copy === undefined) return
    const { message } = copy
    if (isFor?.(message) === false || this.#context.isDirect(session, message, from.epoch)) return
    if (!mayStillGet(session, message.topic, from.epoch)) return
    this.#append(session, { entry, message: message.keep(this.#context.sessions.slab), options: noOptions })
  }

  /** If a crash left the note of the duplicate filter without the message, the repeated message would be dropped. */
  #append(session: Session, entry: Pick<TransferredEntry, 'message' | 'entry' | 'options'>): void {
    this.#context.parts.store.atomically(() => this.#appendIfNew(session, entry))
  }

  #appendIfNew(
    session: Session,
    { message, entry, options }: Pick<TransferredEntry, 'message' | 'entry' | 'options'>,
  ): void {
    const { store } = this.#context.parts
    // The client has received the message, and only PUBCOMP is missing.
    if ((entry & Entry.stateBits) === Entry.released) return
    if (!this.#context.duplicates.accept(session, message, options.shared)) return
    const qos = entry & Entry.qos2 ? 2 : 1
    message.persistent = store.hasDisk
    const delivery = new MergedDelivery(session).add(
      packGrant({ qos, noLocal: false, retainAsPublished: true, subscriptionId: 0 }),
    )
    delivery.subscriptionIds = options.subscriptionIds as number[] | undefined
    this.#context.counts.mergedMessages++
    const retain = (entry & Entry.retain) !== 0
    if (session.deliverUnfiltered(message, delivery, retain)) store.endMessage(message)
  }

  #sendProgress({ from, id, progress }: OfferedSession): void {
    this.#context.send(from, FrameType.progress, id, (writer) => {
      writer.varint(progress.entries)
      writer.varint(progress.bytes)
      writer.u8(0)
    })
  }

  onComplete(offer: OfferedSession): void {
    const { from, id, clientId } = offer
    const { sessions, counts, parts } = this.#context
    this.remove(offer)
    const session = sessions.get(clientId)
    if (session === undefined) return this.#context.refuse(from, id, HandoverRefusal.notNow)
    counts.merged++
    parts.store.whenDurable(sessions.record(session), () => {
      if (sessions.get(clientId) === session) parts.claims.claim(session)
      this.#context.sendCommitted(from, id, true)
    })
  }

  remove(offer: OfferedSession): void {
    this.#offers.delete(transferKey(offer.from, offer.id))
  }

  unlinked(node: NodeId): void {
    for (const offer of [...this.#offers.values()]) if (offer.from === node) this.remove(offer)
  }

  tick(): void {
    for (const offer of [...this.#offers.values()]) {
      if (offer.progress.changedMs >= this.#context.now - progressTimeoutMs) continue
      this.remove(offer)
      this.#context.refuse(offer.from, offer.id, HandoverRefusal.notNow)
    }
    for (const session of [...this.#superseded]) this.#retry(session)
    this.#endFilters()
  }

  /** Ends the duplicate filters of sessions that can get no second copies any more. */
  #endFilters(): void {
    const { duplicates, parts } = this.#context
    duplicates.queryNodes(parts.nodes.reachable(), (node, then) =>
      parts.gossip.whenConfirmed([node], confirmTimeoutMs, (confirmed) => {
        if (!confirmed) return then(undefined)
        parts.forwarding.fence(node, 'sent', (fenced, serial) => then(fenced ? serial : undefined))
      }),
    )
    if (!parts.nodes.hasAllTables()) return
    for (const session of [...duplicates.sessions()]) {
      if (duplicates.isPending(session) || this.#isRelaying(session.clientId)) continue
      if (!this.#isElsewhere(parts.claims.keyOf(session.clientId))) duplicates.end(session)
    }
  }

  /** Does another node claim a session of the client, or relay messages for it? */
  #isElsewhere(key: string): boolean {
    for (const [, value] of this.#context.parts.nodes.valuesOf(key)) if (value > 0) return true
    return this.#context.isRelayed(key)
  }

  /** Offers a superseded session again, unless the higher claim was withdrawn. */
  #retry(session: Session): void {
    if (this.#exporter.bySession(session)) return
    const { peers } = this.#context.parts
    const best = this.#context.bestClaim(session.clientId)
    if (best === undefined || beats(session.epoch, peers.self, best.epoch, best.node)) {
      this.#superseded.delete(session)
      this.#context.showSubscriptions(session)
    } else this.#supersede(session, best.node, best.epoch)
  }
}
