import { bufferAddress } from '../../destinations/address.ts'
import { type StoredState, withLife } from '../../destinations/life/codec.ts'
import { Life } from '../../destinations/life/life.ts'
import { destinationPrefix, openDestinationTables } from '../../destinations/tables.ts'
import type { Host } from '../../base/host.ts'
import type { Message } from '../../base/message/message.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { incomingChecksum } from '../../outputs/bridges/state.ts'
import { bridgeTables } from '../../outputs/older-formats/bridge-tables.ts'
import { bufferDefinitionOf } from '../../outputs/scheduler.ts'
import type { BufferDefinition } from '../../outputs/definition.ts'
import { packGrant } from '../../routing/delivery.ts'
import { SubscriptionTree } from '../../routing/tree.ts'
import { sessionKey } from '../../sessions/client-key.ts'
import { Entry, type Store } from '../../store/port.ts'
import { Copy, MessageIndex, MosquittoContents, type MosquittoSession } from './contents.ts'
import type { MosquittoFile } from './format.ts'
import type { Config } from '../config/config.ts'

/** What differs from Mosquitto after an import. The log has a warning with a count for each. */
export const remarks = {
  missing: 'messages are not imported, because mosquitto.db refers to them but does not contain them',
  qos0: 'queued QoS 0 messages are delivered with QoS 1',
  repeated: 'QoS 2 messages that were in flight may arrive twice',
  full:
    'imported queues are complete, but accept no new messages until they are below limits.queueMessages ' +
    'and limits.queueBytes',
  longId: 'imported sessions cannot be resumed until limits.clientIdBytes is raised',
  expiring: 'imported sessions without an expiry interval expire after limits.sessionExpirySeconds',
  noBridge: 'bridge queues are imported as ordinary sessions, because no bridge has their name or their topics',
} as const

export const neverSeconds = 0xffff_ffff
/** No listener has this name, so the session queues all its messages, and the rules apply when its client connects. */
const unknownOwner = { username: undefined, authName: '(mosquitto.db)' } as const
export const offline = { will: undefined, willDueMs: Infinity, online: false } as const

/** Writes the content of a mosquitto.db to an empty store. Each message is one record, however many queues have it. */
export class MosquittoTransfer {
  readonly counts = {
    retained: 0,
    sessions: 0,
    subscriptions: 0,
    queued: 0,
    forBridges: 0,
    expiredSessions: 0,
    expiredMessages: 0,
  }
  readonly remarks = { missing: 0, qos0: 0, repeated: 0, full: 0, longId: 0, expiring: 0, noBridge: 0 }
  readonly #file: MosquittoFile
  readonly #store: Store
  readonly #host: Host
  readonly #config: Config
  readonly #wallMs: number
  readonly #contents = new MosquittoContents()
  readonly #nowMs: number
  /** The monotonic time of Unix time 0. */
  readonly #epochMs: number

  /** @param wallMs the Unix time of the import */
  constructor(file: MosquittoFile, store: Store, host: Host, config: Config, wallMs: number) {
    this.#file = file
    this.#store = store
    this.#host = host
    this.#config = config
    this.#wallMs = wallMs
    this.#nowMs = host.clock.now()
    this.#epochMs = this.#nowMs - wallMs
  }

  /** Yields while the store is behind. */
  *run(): Generator<void, void> {
    const contents = this.#contents
    const { limits, outputs = [] } = this.#config
    this.#file.visit(contents)
    contents.assignBridges(outputs.filter(({ kind }) => kind === 'bridge'))
    const sessions = [...contents.sessions.values()]
    const tables = openDestinationTables(this.#store)
    for (const session of sessions) {
      if (session.bridge)
        tables.states.set(bufferAddress(session.bridge.name), this.#addBuffer(session, session.bridge))
      else this.#addSession(session)
      if (this.#store.behind) yield
    }
    const index = new MessageIndex(contents)
    const retained = new Uint8Array(index.count)
    const { retainedIds } = contents
    const [high, low] = [retainedIds.column('high'), retainedIds.column('low')]
    for (let row = 0; row < retainedIds.count; row++) {
      const at = index.find(high(row), low(row))
      if (at < 0) this.remarks.missing++
      else retained[at] = 1
    }
    this.#publishIncoming(sessions, index, retained)
    yield* this.#addMessages(sessions, index, retained)
    this.remarks.repeated += contents.renumbered
    for (const { bridge, messages, bytes } of sessions)
      if (!bridge && (messages >= limits.queueMessages || bytes >= limits.queueBytes)) this.remarks.full++
  }

  #addSession(session: MosquittoSession): void {
    const store = this.#store
    const { limits, auth, listeners } = this.#config
    const separatesUsers = auth?.sameClientId === 'separate'
    const allowsAnonymous = listeners.some(({ allowAnonymous }) => allowAnonymous)
    const { clientId, record, subscriptions, sentTo } = session
    const { username, endsAtSeconds = 0, expirySeconds: given = neverSeconds } = record ?? {}
    const isUnlimited = given === neverSeconds
    const expirySeconds = isUnlimited ? limits.sessionExpirySeconds : given
    // A client that was connected has no end. Without an expiry, the end may have overflowed.
    const endMs = isUnlimited || endsAtSeconds === 0 ? Infinity : this.#epochMs + endsAtSeconds * 1000
    const endDueMs = Math.min(endMs, this.#nowMs + expirySeconds * 1000)
    if (endDueMs <= this.#nowMs) return void this.counts.expiredSessions++
    const number = (session.number = store.newSessionNumber())
    const key = sessionKey(undefined, separatesUsers ? username : undefined, clientId)
    // Mosquitto 2.0 can save an anonymous client with the user name of another one.
    const owner = allowsAnonymous && !separatesUsers && username !== undefined ? unknownOwner : { username }
    store.session({ ...offline, ...owner, number, clientId: key, epoch: 1, expirySeconds, endDueMs, sentTo })
    for (const [filter, grant] of subscriptions) store.subscribed(number, filter, packGrant(grant))
    this.counts.sessions++
    this.counts.subscriptions += subscriptions.size
    if (!this.#config.queueQos0Messages) this.remarks.qos0 += session.qos0Messages
    if (isUnlimited && expirySeconds < neverSeconds) this.remarks.expiring++
    if (Buffer.byteLength(clientId) > limits.clientIdBytes) this.remarks.longId++
    if (!record?.port && clientId.startsWith('local.') && session.next > 0) this.remarks.noBridge++
  }

  /** The queue becomes the tail of the bridge's buffer, which the broker packs into segments later. */
  #addBuffer(session: MosquittoSession, bridge: BufferDefinition): StoredState {
    const number = (session.number = this.#store.newSessionNumber())
    const clientId = `${destinationPrefix}${bufferAddress(bridge.name)}/log/0/tail`
    const unlimited = { expirySeconds: Infinity, endDueMs: Infinity }
    this.#store.session({ ...offline, ...unlimited, number, clientId, epoch: 0, username: undefined })
    const state = {
      definition: bufferDefinitionOf(bridge),
      origin: 'configuration',
      createdSeconds: Math.floor(this.#wallMs / 1000),
      id: Buffer.from(this.#host.random.bytes(8)).toString('hex'),
    } as const
    return withLife(state, Life.created)
  }

  /** Mosquitto publishes a QoS 2 message at PUBREL, and godwit at PUBLISH. So it is published now, and its packet id is held. */
  #publishIncoming(sessions: readonly MosquittoSession[], index: MessageIndex, retained: Uint8Array): void {
    const imported = sessions.filter(({ number }) => number !== 0)
    if (imported.every(({ incoming }) => incoming.size === 0)) return
    const tree = new SubscriptionTree<MosquittoSession>()
    for (const session of imported)
      for (const [filter, grant] of session.subscriptions) tree.subscribe(session, parseFilter(filter), grant)
    for (const from of imported)
      for (const [packetId, id] of from.incoming) {
        const at = index.find(...id)
        if (at < 0) this.remarks.missing++
        const message = at < 0 ? undefined : this.#file.message(index.positionOf(at), false, this.#epochMs)
        if (message === undefined) continue
        if (from.bridge)
          bridgeTables(this.#store).packetIds.set(`${from.bridge.name}/${packetId}`, incomingChecksum(message))
        else this.#store.message(message, false, from.number, packetId)
        if (message.retain) retained[at] = 1
        const { deliveries, groups } = tree.match(message.topic)
        for (const matched of [...deliveries, ...groups.map((group) => group.deliveries[0]!)]) {
          const delivery = matched.subscriber === from ? matched.own : matched
          if (delivery === undefined) continue
          // As for each offline client, there is usually no copy with QoS 0.
          if (delivery.qos === 0 && !delivery.subscriber.bridge && !this.#config.queueQos0Messages) continue
          const retain = message.retain && delivery.retainAsPublished ? Copy.retain : 0
          const flags = (delivery.qos === 2 ? Copy.qos2 : 0) | retain
          const subscriptionId = delivery.subscriptionIds?.[0] ?? 0
          this.#contents.addCopy(delivery.subscriber, id, flags | (subscriptionId << Copy.idShift))
        }
      }
  }

  *#addMessages(
    sessions: readonly MosquittoSession[],
    index: MessageIndex,
    retained: Uint8Array,
  ): Generator<void, void> {
    const store = this.#store
    const { copies } = this.#contents
    const [high, low] = [copies.column('high'), copies.column('low')]
    const [sessionOf, seqOf, flagsOf] = [copies.column('session'), copies.column('seq'), copies.column('flags')]
    // For each message, a linked list of its copies.
    const first = new Int32Array(index.count).fill(-1)
    const next = new Int32Array(copies.count)
    for (let row = copies.count - 1; row >= 0; row--) {
      if (sessions[sessionOf(row)]!.number === 0) continue
      const at = index.find(high(row), low(row))
      if (at < 0) this.remarks.missing++
      else {
        next[row] = first[at]!
        first[at] = row
      }
    }
    const released: [session: number, seq: number][] = []
    for (let at = 0; at < index.count; at++) {
      const isRetained = retained[at] === 1
      if (first[at]! < 0 && !isRetained) continue
      const message = this.#file.message(index.positionOf(at), isRetained, this.#epochMs)
      if (message === undefined) continue
      const hasExpired = message.expiresAtMs <= this.#nowMs
      for (let row = first[at]!; row >= 0; row = next[row]!) {
        const session = sessions[sessionOf(row)]!
        const flags = flagsOf(row)
        // A message that was sent must be completed [MQTT-4.3.3-7].
        if (hasExpired && !(flags & Copy.sent)) this.counts.expiredMessages++
        else this.#addCopy(message, session, seqOf(row), flags)
        if (flags & Copy.released && !session.bridge) released.push([session.number, seqOf(row)])
      }
      if (isRetained && hasExpired) this.counts.expiredMessages++
      else if (isRetained && message.payloadLength > 0) this.counts.retained++
      store.message(message, isRetained && !hasExpired, 0, 0)
      if (store.behind) yield
    }
    for (const [session, seq] of released) store.pubrec(session, seq)
  }

  #addCopy(message: Message, session: MosquittoSession, seq: number, flags: number): void {
    const store = this.#store
    if (session.bridge) {
      // The bridge has packet ids of its own.
      if (flags & Copy.sent && flags & Copy.qos2) this.remarks.repeated++
      this.counts.forBridges++
      const arrivalMs = Math.floor(this.#wallMs)
      return store.internalRecipient(message, session.number, seq, arrivalMs, undefined, true)
    }
    const entry = (flags & Copy.qos2 ? Entry.qos2 : 0) | (flags & Copy.retain ? Entry.retain : 0)
    const id = flags >>> Copy.idShift
    store.recipient(message, session.number, seq, entry, id === 0 ? undefined : [id], undefined)
    session.messages++
    session.bytes += message.bytes
    this.counts.queued++
  }
}
