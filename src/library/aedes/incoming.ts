import type { TopicTable } from '../../base/message/topic.ts'
import type { Lsn, Store } from '../../store/port.ts'
import { type AedesPacket, messageOf, packetOf, queuedPacket } from './packet.ts'
import type { AedesQueueItem } from './queue.ts'
import { readPacket } from './read-packet.ts'
import { NoSuchPacketError } from './outgoing.ts'
import { entryOf, flagsOf, type AedesSession, type AedesSessions } from './sessions.ts'

/** QoS 2 packets from clients that wait for PUBREL. Packet and id are in one record. */
export class AedesIncoming {
  readonly #store: Store
  readonly #sessions: AedesSessions
  readonly #topics: TopicTable
  /** Sessions from before the start whose packet ids were not read from their messages yet. */
  readonly #unread = new Set<AedesSession>()
  /** Releases that are not durable yet, by packet id and client id. */
  readonly #releasing = new Map<string, Lsn>()
  readonly #recoveredLsn: Lsn

  constructor(store: Store, sessions: AedesSessions, topics: TopicTable) {
    this.#store = store
    this.#sessions = sessions
    this.#topics = topics
    this.#recoveredLsn = sessions.lastEnd
  }

  restore(inFlight: AedesSession): void {
    if (inFlight.queue.size > 0) this.#unread.add(inFlight)
  }

  /**
   * Returns the lsn of the record.
   * @throws RangeError when the packet id is not valid, MqttError when the topic is not
   */
  store(clientId: string, packet: AedesPacket): Lsn {
    const { messageId = 0 } = packet
    if (!Number.isInteger(messageId) || messageId < 1 || messageId > 0xffff)
      throw new RangeError(`${messageId} is not a packet ID`)
    const message = messageOf({ ...queuedPacket(packet), messageId }, false, this.#topics)
    const session = this.#sessions.getOrCreateInFlight(clientId)
    this.#readIds(session)
    const { queue, number, incomingIds } = session
    const before = queue.withId(messageId)
    const at = this.#store.next
    const item = queue.push(at, entryOf(message))
    this.#store.recipient(message, number, item.seq, flagsOf(message), undefined, undefined)
    const lsn = this.#store.message(message, false, number, messageId)
    incomingIds.add(messageId)
    if (before) this.#sessions.settle(session, before)
    queue.assign(item, messageId)
    return (session.lastChange = lsn)
  }

  /** @throws NoSuchPacketError */
  async get(clientId: string, messageId: number | undefined): Promise<AedesPacket> {
    const { session, item } = this.#find(clientId, messageId)
    const packet = await readPacket(this.#store, session, item)
    if (packet === undefined) throw new NoSuchPacketError()
    return packet
  }

  /** The id may be used again when `lsnOf` is durable. @throws NoSuchPacketError */
  release(clientId: string, messageId: number | undefined): void {
    const { session, item } = this.#find(clientId, messageId)
    this.#release(clientId, session, item)
  }

  /** The lsn from which it is certain that a packet is stored, or that it is not. */
  lsnOf(clientId: string, messageId: number | undefined): Lsn {
    const session = this.#sessions.getInFlight(clientId)
    if (session) this.#readIds(session)
    const item = session?.queue.withId(messageId ?? 0)
    return item?.lsn ?? this.#releasing.get(`${messageId} ${clientId}`) ?? this.#recoveredLsn
  }

  /** Releases all packets of a client. */
  clean(clientId: string): Lsn {
    const session = this.#sessions.getInFlight(clientId)
    if (session === undefined) return this.#sessions.lastEnd
    this.#readIds(session)
    for (const item of [...session.queue.items()]) this.#release(clientId, session, item)
    this.#sessions.endIfEmpty(session)
    return session.lastChange
  }

  #release(clientId: string, session: AedesSession, item: AedesQueueItem): void {
    session.incomingIds.delete(item.messageId!)
    const key = `${item.messageId} ${clientId}`
    const lsn = (session.lastChange = this.#store.pubrel(session.number, item.messageId!))
    this.#releasing.set(key, lsn)
    this.#store.whenDurable(lsn, () => {
      if (this.#releasing.get(key) === lsn) this.#releasing.delete(key)
    })
    this.#sessions.settle(session, item)
  }

  #find(clientId: string, messageId: number | undefined): { session: AedesSession; item: AedesQueueItem } {
    const session = this.#sessions.getInFlight(clientId)
    if (session) this.#readIds(session)
    const item = messageId === undefined ? undefined : session?.queue.withId(messageId)
    if (!session || !item) throw new NoSuchPacketError()
    return { session, item }
  }

  /**
   * Reads the packet ids of a session from before the start. Blocks, but only once, and a client has few packets in
   * flight.
   */
  #readIds(session: AedesSession): void {
    if (!this.#unread.delete(session)) return
    const { queue, number, incomingIds } = session
    for (const item of [...queue.items()]) {
      const copy = this.#store.readNow(item.lsn, number, item.seq)
      const messageId = copy && packetOf(copy.message).messageId
      // It was released, but the record that it is settled was lost; or it is damaged.
      if (messageId === undefined || !incomingIds.has(messageId)) this.#sessions.settle(session, item)
      else {
        const before = queue.withId(messageId)
        if (before) this.#sessions.settle(session, before)
        queue.assign(item, messageId)
      }
    }
    for (const messageId of incomingIds) {
      if (queue.withId(messageId)) continue
      incomingIds.delete(messageId)
      session.lastChange = this.#store.pubrel(number, messageId)
    }
  }
}
