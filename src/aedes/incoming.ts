import type { TopicTable } from '../message/topic.ts'
import type { Lsn, Store } from '../store/port.ts'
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

  constructor(store: Store, sessions: AedesSessions, topics: TopicTable) {
    this.#store = store
    this.#sessions = sessions
    this.#topics = topics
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
      throw new RangeError(`${messageId} is not a packet id`)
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

  /** Lsn of a packet. @throws NoSuchPacketError */
  lsnOf(clientId: string, messageId: number | undefined): Lsn {
    return this.#find(clientId, messageId).item.lsn
  }

  /** @throws NoSuchPacketError */
  async get(clientId: string, messageId: number | undefined): Promise<AedesPacket> {
    const { session, item } = this.#find(clientId, messageId)
    const packet = await readPacket(this.#store, session, item)
    if (packet === undefined) throw new NoSuchPacketError()
    return packet
  }

  /** The id may be used again when the record at the returned lsn is durable. @throws NoSuchPacketError */
  release(clientId: string, messageId: number | undefined): Lsn {
    const { session, item } = this.#find(clientId, messageId)
    return this.#release(session, item)
  }

  /** Releases all packets of a client. */
  clean(clientId: string): Lsn {
    const session = this.#sessions.getInFlight(clientId)
    if (session === undefined) return 0
    this.#readIds(session)
    for (const item of [...session.queue.items()]) this.#release(session, item)
    this.#sessions.endIfEmpty(session)
    return session.lastChange
  }

  #release(session: AedesSession, item: AedesQueueItem): Lsn {
    session.incomingIds.delete(item.messageId!)
    session.lastChange = this.#store.pubrel(session.number, item.messageId!)
    this.#sessions.settle(session, item)
    return session.lastChange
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
      this.#store.pubrel(number, messageId)
    }
  }
}
