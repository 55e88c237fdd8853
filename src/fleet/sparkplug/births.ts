// Only the node that a Sparkplug message arrives at sees it in order with its birth. So that node writes the names and types into the
// origin, which stays with the message in buffers, streams and dead letters, and on other nodes.

import type { BrokerServices } from '../../clients/broker-services.ts'
import { type Client, clientOfPublisher, type ClientSession } from '../../clients/connections/client.ts'
import type { AckSender } from '../../clients/connections/ack-gate.ts'
import type { SparkplugTracker } from '../../clients/monitoring/sparkplug-tracker.ts'
import { sparkplugFormat } from '../../payloads/formats/formats.ts'
import type { EdgeNode } from '../../payloads/formats/sparkplug/edge-nodes.ts'
import {
  birthTopic,
  certificateTopic,
  parseSparkplugTopic,
  type SparkplugTopic,
} from '../../payloads/formats/sparkplug/topic.ts'
import { Message } from '../../base/message/message.ts'
import { sparkplugPart } from '../../base/message/origin.ts'
import { levelsOf, maxLevels, maxTopicBytes, type Topic, topicMatches } from '../../base/message/topic.ts'
import { defaultOwner, publishingOwner, relayedOwner } from '../../retain/owners.ts'
import { BirthStore } from './birth-store.ts'
import { BridgedBirths, certifiedBirth, type LeftBirths } from './bridged-births.ts'
import { RebirthRequests } from './rebirth-requests.ts'

type Publish = (source: 'certificate' | 'rebirth', message: Message) => void

/** Where the births of an edge node have come from. */
interface BirthSource {
  /** Undefined: a bridge, an output or the operator. */
  readonly connection: WeakRef<Client> | undefined
  readonly session: WeakRef<ClientSession> | undefined
  /** `BirthSender.session`, for a birth from before the start. */
  readonly storedSession: number | undefined
  readonly client: string | undefined
  /** The stamp of the certificate of the NBIRTH. It changes when any node gets another NBIRTH. */
  readonly stamp: string | undefined
}

const moved = 'the edge node has used another connection since its birth, and must send it again'
const foreign = 'the birth of its edge node arrived on a different connection'
const outOfOrder = 'was retained, delayed or replayed'
const outOfOrderJson = JSON.stringify(`the message ${outOfOrder}, so it may belong to an earlier birth`)

// These senders only delay the later acknowledgements of a client. On a full disk, the acknowledgement of a birth goes on waiting.
const afterBirth: AckSender<Client> = Object.assign(() => {}, { mayWait: true })
const afterPosition: AckSender<Client> = Object.assign(() => {}, { refuse: () => {}, mayWait: true })

/** Commands come from other clients. An NBIRTH begins a session on its connection, and so does a DBIRTH if there is no NBIRTH. */
const appliesFromAnyone = (edge: EdgeNode, { kind, device }: SparkplugTopic): boolean =>
  kind === 'CMD' || (kind === 'BIRTH' && (device === '' || !edge.births.has('')))

/** Names the metrics of Sparkplug messages, and publishes the certificates of births. */
export class SparkplugBirths implements SparkplugTracker {
  /** `formats` has an entry for Sparkplug. */
  isOn = false
  readonly #parts: BrokerServices
  readonly #publish: Publish
  readonly #store: BirthStore
  readonly #bridged: BridgedBirths
  readonly #rebirths: RebirthRequests
  readonly #sources = new WeakMap<EdgeNode, BirthSource>()
  readonly #late = new WeakSet<Message>()
  readonly #duplicates = new WeakSet<Message>()

  constructor(parts: BrokerServices, publish: Publish) {
    this.#parts = parts
    this.#publish = publish
    this.#store = new BirthStore(parts, (edge) => this.#connectionOf(edge)?.state === 'connected')
    this.#bridged = new BridgedBirths(parts, this.#store.edges)
    this.#rebirths = new RebirthRequests(parts, (command) => publish('rebirth', command))
    this.#store.restore((edge, { client, session }) => this.#setSource(edge, undefined, client, session))
    const { edges } = this.#store
    if (!parts.cluster.alone) for (const edge of edges.all.values()) edges.remove(edge)
    this.configure()
  }

  /** Call it after a change of the formats. */
  configure(): void {
    const { formats } = this.#parts
    this.isOn = formats.rules.some(({ format }) => format === sparkplugFormat)
    this.#parts.publisherOrigins.births = this.isOn ? this : undefined
    const { edges } = this.#store
    for (const edge of edges.all.values()) if (!formats.coversEdge(edge.name)) edges.remove(edge)
    this.#bridged.keepOnly((edge) => formats.coversEdge(edge))
  }

  /** Call it once for each message that is published on this node, before its record begins. */
  addBirth(message: Message): void {
    const topic = this.#topicOf(message.topic)
    const { retain, origin } = message
    if (topic === undefined || (retain && (message.payloadLength === 0 || origin.isRetainOnly))) return
    if (!this.#store.edges.all.has(topic.edge) && !this.#parts.formats.coversEdge(topic.edge)) return
    // An output has copied it with its names.
    if ((origin.sparkplug !== undefined || origin.isDeletion) && topic.kind !== 'BIRTH') return
    const { publisher } = message
    const connection = clientOfPublisher(publisher)
    const isLate = this.#late.has(message) || (retain && publisher?.connection === undefined)
    const edge = this.#store.edges.all.get(topic.edge)
    const client = connection?.clientId ?? publisher?.clientId
    // A will or a delayed message does not come through the present connection of its session.
    const isForeign = edge !== undefined && this.#isForeign(edge, isLate ? undefined : connection, client)
    let birth: string | undefined = outOfOrderJson
    if (isForeign && !isLate && !appliesFromAnyone(edge, topic)) birth = this.#followForeign(message, topic, edge)
    else if (!isLate || (topic.kind === 'DEATH' && !isForeign)) birth = this.#follow(message, topic, connection, client)
    else if (!isForeign && (retain || topic.kind === 'BIRTH')) this.#store.edges.miss(topic, outOfOrder)
    this.#awaitStore(message.qos > 0 ? connection : undefined)
    if (birth === undefined || this.#parts.formats.ofTopic(message.topic.name) !== sparkplugFormat) return
    message.origin = { ...origin, sparkplug: sparkplugPart(birth) }
    // An old message, or one of another client, does not show that the current birth is missing.
    if (topic.kind === 'DATA' && !isLate && !isForeign && !retain && !this.#duplicates.has(message))
      this.#rebirths.check(message, topic.edge, birth)
  }

  setLate(message: Message): void {
    if (this.isOn) this.#late.add(message)
  }

  setDuplicate(message: Message): void {
    if (this.isOn) this.#duplicates.add(message)
  }

  /**
   * Call it before the first message of a bridge's connection.
   * @param kept the local filters for which the remote broker has kept messages, and goes on keeping them
   * @param left the last result of `bridgeClosed`, on any node. It must not be used again
   */
  bridgeConnected(client: string, kept: readonly string[], left: LeftBirths | undefined): void {
    const own = this.#edgesOf(client)
    const continues = (edge: string, device: string): boolean => {
      const topic = birthTopic({ edge, device, kind: 'BIRTH' })
      return kept.some((filter) => topicMatches(filter, topic))
    }
    if (!this.#parts.cluster.alone) {
      this.#bridged.leave(client, own)
      if (left && this.isOn) this.#bridged.resume(client, left, continues)
    } else
      for (const edge of own) {
        this.#store.edges.endBirths(
          edge,
          'its bridge may have missed a newer birth',
          ({ qos }, device) => qos === 0 || !continues(edge.name, device),
        )
        edge.interrupt(this.#parts.clock.wall(), true)
      }
  }

  /** @returns what the state of the bridge must keep for `bridgeConnected` */
  bridgeClosed(client: string): LeftBirths | undefined {
    if (!this.isOn || this.#parts.cluster.alone) return undefined
    return this.#bridged.leave(client, this.#edgesOf(client))
  }

  withheld(from: Client | undefined, name: Topic): void {
    const topic = this.isOn ? this.#topicOf(name) : undefined
    const edge = topic && this.#store.edges.all.get(topic.edge)
    // A bridge tries the same message many times, which must not excuse as many missing numbers.
    if (
      edge &&
      (from === undefined ? topic.kind === 'BIRTH' : this.#speaksFor(from, edge, name)) &&
      !this.#isForeign(edge, from, this.#sources.get(edge)?.client)
    )
      this.#store.edges.miss(topic, 'was rejected or delayed')
    this.#awaitStore(from)
  }

  /** A packet was too large to be read, so it may have been any birth of its client. */
  unread(from: Client): void {
    if (!this.isOn || from.session === undefined) return
    for (const edge of this.#store.of(from.session.owner))
      if (this.#sources.get(edge)?.client === from.clientId)
        this.#store.edges.endBirths(
          edge,
          'its client has sent a packet that was too large, which may have been a birth',
        )
  }

  /** Whether the source of the births is still there, and the message is not from it. Such a message says nothing about its sequence. */
  #isForeign(edge: EdgeNode, connection: Client | undefined, client: string | undefined): boolean {
    const source = this.#sources.get(edge)!
    // A bridge ends its own births when it reconnects.
    if ((source.connection ?? source.storedSession) === undefined)
      return connection !== undefined || client !== source.client
    const own = this.#connectionOf(edge)
    return own?.state === 'connected' && own !== connection
  }

  #followForeign(message: Message, { kind, device }: SparkplugTopic, edge: EdgeNode): string | undefined {
    if (kind !== 'BIRTH') return JSON.stringify(foreign)
    this.#certify(message)
    const why = 'a DBIRTH arrived on a different connection than the NBIRTH'
    return void this.#store.edges.endBirths(edge, why, (_, name) => name === device)
  }

  #follow(
    message: Message,
    topic: SparkplugTopic,
    connection: Client | undefined,
    client?: string,
  ): string | undefined {
    const { cluster, store, sessions, clock } = this.#parts
    const { edges } = this.#store
    const { qos, retain } = message
    const transport = { qos, retain, isDuplicate: this.#duplicates.has(message), arrivalMs: clock.wall() }
    const before = edges.all.get(topic.edge)
    if (
      before &&
      topic.kind !== 'DEATH' &&
      topic.kind !== 'OTHER' &&
      this.#mayHaveMissed(before, topic, connection, client)
    ) {
      if (topic.kind === 'CMD') return JSON.stringify(moved)
      this.#reconnected(before, connection)
    }
    if (topic.kind !== 'BIRTH') {
      const definition = edges.follow(topic, message.payload(), '', transport)
      if (before && before.bytes > 0) this.#store.advanced(before)
      return definition
    }
    const owner =
      publishingOwner(message) ??
      relayedOwner(message, sessions.quotas.verifiesUsers) ??
      defaultOwner(message.topic.name)
    edges.follow(topic, message.payload(), owner, transport)
    this.#certify(message)
    const edge = edges.all.get(topic.edge)
    if (edge === undefined) return undefined
    if (edge.owner !== owner) return void this.#store.advanced(edge)
    this.#setSource(edge, connection, client)
    // With QoS 0 or other nodes, a newer birth can go unnoticed while this node is down.
    if (message.qos > 0 && cluster.alone && store.hasDisk && !store.full)
      this.#store.save(edge, topic.device, message.payload(), { client, session: connection?.session?.number })
    this.#store.advanced(edge)
    return undefined
  }

  /**
   * Holds the next acknowledgement until the changes are stored. Otherwise a crash could lose an acknowledged birth, leave the one before
   * it in use, or cause a gap. A bridge waits for all records by itself.
   */
  #awaitStore(from: Client | undefined): void {
    const { gate, store } = this.#parts
    const { changed } = this.#store
    if (from && changed.birth > 0) gate.sendWhenDurable(from, store.sync(), afterBirth, 0, 0, store.highestDurability)
    else if (from && changed.position > 0) gate.sendWhenDurable(from, changed.position, afterPosition)
    changed.birth = changed.position = 0
  }

  #setSource(edge: EdgeNode, connection: Client | undefined, client: string | undefined, storedSession?: number): void {
    this.#sources.set(edge, {
      connection: connection && new WeakRef(connection),
      session: connection?.session && new WeakRef(connection.session),
      storedSession,
      client,
      stamp: this.#stampOf(edge),
    })
  }

  #edgesOf(client: string): EdgeNode[] {
    return [...this.#store.edges.all.values()].filter((edge) => this.#sources.get(edge)?.client === client)
  }

  /** Whether the sender may have dropped a newer birth, or sent it to another node. While one connection lasts, all births come through it. */
  #mayHaveMissed(edge: EdgeNode, { kind }: SparkplugTopic, connection: Client | undefined, client?: string): boolean {
    const source = this.#sources.get(edge)!
    const own = this.#connectionOf(edge)
    if (kind !== 'CMD' && (connection ?? source.connection) !== undefined)
      return own === undefined || own !== connection
    if (kind !== 'CMD' && client !== source.client) return true
    if ((source.connection ?? source.storedSession) !== undefined && own?.state !== 'connected') return true
    return !this.#parts.cluster.alone && source.stamp !== this.#stampOf(edge)
  }

  /**
   * A client that resumes its session repeats the births with QoS 1 or 2 that have not arrived, unless it has dropped them. If the session
   * has stayed here, it has sent none to another node, unless that could not reach this one.
   */
  #reconnected(edge: EdgeNode, connection: Client | undefined): void {
    const { cluster, retained } = this.#parts
    const { edges } = this.#store
    const source = this.#sources.get(edge)!
    const session = connection?.session
    if (connection === undefined || session === undefined) return edges.endBirths(edge, moved)
    const hasStayed = source.storedSession
      ? source.storedSession === session.number
      : source.session?.deref() === session
    if (!hasStayed || !(cluster.alone || cluster.retained.hasAllOf(0))) return edges.endBirths(edge, moved)
    const kept = new Set<object>()
    for (const [device, birth] of edge.births) {
      const isLatest = cluster.alone || certifiedBirth(retained, edge.name, device, birth.hash) !== undefined
      if (!isLatest && device === '') return edges.endBirths(edge, moved)
      if (isLatest && birth.qos > 0) kept.add(birth)
    }
    edges.endBirths(edge, moved, (birth) => !kept.has(birth))
    edge.interrupt(this.#parts.clock.wall(), connection.bridge === true)
    this.#setSource(edge, connection, connection.clientId)
  }

  #stampOf(edge: EdgeNode): string | undefined {
    const stamp = this.#parts.retained.stampOf(certificateTopic(edge.name))
    return stamp && `${stamp.ms} ${stamp.count} ${stamp.node}`
  }

  /** Sparkplug 3.0, 10.1.4: an aware server retains each NBIRTH and DBIRTH under a topic of its own. */
  #certify(birth: Message): void {
    const { topics, retained } = this.#parts
    const name = certificateTopic(birth.topic.name)
    if (Buffer.byteLength(name) > maxTopicBytes || levelsOf(name) > maxLevels) return
    const retain = (payload: Uint8Array): void => {
      const certificate = new Message(
        topics.named(name),
        0,
        true,
        payload,
        0,
        payload.length,
        undefined,
        birth.expiresAtMs,
        birth.publisher,
      )
      certificate.origin = birth.origin
      this.#publish('certificate', certificate.keep())
    }
    retain(birth.payload())
    // If a limit keeps the new certificate out, the earlier one must not stay.
    const kept = retained.get(name)
    if (kept && Buffer.compare(kept.payload(), birth.payload()) !== 0) retain(new Uint8Array())
  }

  /** A client without the permission must not end the births of others. */
  #speaksFor(from: Client, edge: EdgeNode, topic: Topic): boolean {
    const session = from.session!
    if (session.owner === edge.owner && from.clientId === this.#sources.get(edge)?.client) return true
    return this.#parts.hooks.authorizePublish === undefined && session.mayPublish(topic)
  }

  #connectionOf(edge: EdgeNode): Client | undefined {
    return this.#sources.get(edge)?.connection?.deref()
  }

  /**
   * Whatever its format: a filter may cover only some messages of an edge node, but all count in its sequence. It also restores
   * the births that a bridge has brought along.
   */
  #topicOf({ name }: Topic): SparkplugTopic | undefined {
    const topic = name.includes('spBv1.0/') ? parseSparkplugTopic(name) : undefined
    const bridge = topic && this.#bridged.take(topic.edge)
    const resumed = bridge && this.#store.edges.all.get(topic.edge)
    if (resumed) {
      this.#setSource(resumed, undefined, bridge)
      resumed.interrupt(this.#parts.clock.wall(), true)
    }
    return topic
  }
}
