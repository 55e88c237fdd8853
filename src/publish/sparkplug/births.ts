// Only the node that a Sparkplug message arrives at sees it in order with its birth. So that node writes the names and types into the
// sender note, which stays with the message in buffers, streams and dead letters, and on other nodes.

import type { BrokerServices } from '../../broker-services.ts'
import type { Peer, PeerSession } from '../../clients/peer.ts'
import { sparkplugFormat } from '../../formats/formats.ts'
import type { EdgeNode } from '../../formats/sparkplug/edge-nodes.ts'
import { certificateTopic, parseSparkplugTopic, type SparkplugTopic } from '../../formats/sparkplug/topic.ts'
import { Message } from '../../message/message.ts'
import { allOutputs, birthNoteOf, parseSenderNote, withBirthNote } from '../../message/sender-note.ts'
import { levelsOf, maxLevels, maxTopicBytes, type Topic } from '../../message/topic.ts'
import { defaultOwner, publishingOwner, relayedOwner } from '../../retain/owners.ts'
import { BirthStore } from './birth-store.ts'
import type { Senders } from '../../destinations/output/senders.ts'

interface BirthParts extends Pick<
  BrokerServices,
  'store' | 'sessions' | 'memory' | 'formats' | 'cluster' | 'retained' | 'topics' | 'hooks'
> {
  readonly senders: Senders
  readonly publish: (certificate: Message) => void
  readonly hasEarlierRelease: () => boolean
}

/** Where the births of an edge node have come from. */
interface BirthSource {
  /** Undefined: a bridge, an output or the operator. */
  readonly connection: WeakRef<Peer> | undefined
  readonly client: string | undefined
  /** That of the certificate of its NBIRTH. It changes when any node gets another one. */
  readonly stamp: string | undefined
}

const outOfOrder = 'was retained, delayed or replayed'
const outOfOrderNote = JSON.stringify(`the message ${outOfOrder}, so it may belong to an earlier birth`)

/** Names the metrics of Sparkplug messages, and publishes the certificates of births. */
export class SparkplugBirths {
  /** `formats` has an entry for Sparkplug. */
  isOn = false
  readonly #parts: BirthParts
  readonly #store: BirthStore
  readonly #sources = new WeakMap<EdgeNode, BirthSource>()
  readonly #late = new WeakSet<Message>()

  constructor(parts: BirthParts) {
    this.#parts = parts
    this.#store = new BirthStore(parts, (edge) => this.#connectionOf(edge)?.state === 'connected')
    this.#store.restore()
    if (!parts.cluster.alone) this.#removeAll()
    this.configure()
  }

  /** Call it after a change of the formats. */
  configure(): void {
    const { formats } = this.#parts
    this.isOn = formats.rules.some(({ format }) => format === sparkplugFormat)
    this.#parts.senders.births = this.isOn ? this : undefined
    const { edges } = this.#store
    for (const edge of edges.all.values()) if (!formats.coversEdge(edge.name)) edges.remove(edge)
  }

  /** Call it once for each message that is published on this node, before its record begins. */
  note(message: Message): void {
    const topic = this.#topicOf(message.topic)
    const { retain, sender } = message
    if (topic === undefined || (retain && (message.payloadLength === 0 || sender?.[0] === allOutputs))) return
    if (!this.#store.edges.all.has(topic.edge) && !this.#parts.formats.coversEdge(topic.edge)) return
    // An output has copied it with its names.
    if (birthNoteOf(sender) !== undefined && topic.kind !== 'BIRTH') return
    const connection = (message.publisher as PeerSession | undefined)?.connection
    const isLate = this.#late.has(message) || (retain && (topic.kind !== 'BIRTH' || connection === undefined))
    let note: string | undefined = outOfOrderNote
    if (!isLate || topic.kind === 'DEATH') note = this.#follow(message, topic, connection)
    else if (retain || topic.kind === 'BIRTH') this.#store.edges.miss(topic, outOfOrder)
    if (note === undefined || this.#parts.formats.ofTopic(message.topic.name) !== sparkplugFormat) return
    // An earlier release would not recognise the name of the bridge, and would send the message back.
    if (connection === undefined && parseSenderNote(sender).output !== '' && this.#parts.hasEarlierRelease()) return
    message.sender = withBirthNote(sender, note)
  }

  /** The message is about to be published, but was sent earlier. */
  markLate(message: Message): void {
    if (this.isOn) this.#late.add(message)
  }

  /** A message is not published now. @param from undefined: a producer inside the broker */
  withheld(from: Peer | undefined, name: Topic): void {
    const topic = this.isOn ? this.#topicOf(name) : undefined
    const edge = topic && this.#store.edges.all.get(topic.edge)
    // A bridge tries the same message many times, which must not excuse as many missing numbers.
    if (edge && (from === undefined ? topic.kind === 'BIRTH' : this.#speaksFor(from, edge, name)))
      this.#store.edges.miss(topic, 'was refused or delayed')
  }

  /** A packet was too large to be read, so it may have been any birth of its client. */
  unread(from: Peer): void {
    if (!this.isOn || from.session === undefined) return
    for (const edge of this.#store.of(from.session.owner))
      if (this.#sources.get(edge)?.client === from.clientId)
        this.#store.edges.doubt(edge, 'its client has sent a packet that was too large, which may have been a birth')
  }

  #follow(message: Message, topic: SparkplugTopic, connection: Peer | undefined): string | undefined {
    const { cluster, store, sessions } = this.#parts
    const { edges } = this.#store
    const before = edges.all.get(topic.edge)
    if (before && !cluster.alone && topic.kind !== 'DEATH' && this.#mayHaveMoved(before, topic, connection))
      edges.doubt(before, 'the edge node has used another connection since its birth, and must send it again')
    if (topic.kind !== 'BIRTH') {
      const note = edges.follow(topic, message.payload(), '')
      if (before && before.bytes > 0) this.#store.advanced(before)
      return note
    }
    const owner =
      publishingOwner(message) ??
      relayedOwner(message, sessions.quotas.verifiesUsers) ??
      defaultOwner(message.topic.name)
    edges.follow(topic, message.payload(), owner)
    this.#certify(message)
    const edge = edges.all.get(topic.edge)
    if (edge === undefined) return undefined
    if (edge.owner !== owner) return void this.#store.advanced(edge)
    this.#sources.set(edge, {
      connection: connection && new WeakRef(connection),
      client: connection?.clientId,
      stamp: this.#stampOf(edge),
    })
    // With QoS 0 or other nodes, a newer birth can go unnoticed while this node is down.
    if (message.qos > 0 && cluster.alone && store.hasDisk && !store.full)
      this.#store.save(edge, topic.device, message.payload())
    this.#store.advanced(edge)
    return undefined
  }

  /** Whether another node may have got a newer birth. While one connection lasts, all births come through it. */
  #mayHaveMoved(edge: EdgeNode, { kind }: SparkplugTopic, connection: Peer | undefined): boolean {
    const source = this.#sources.get(edge)!
    const own = this.#connectionOf(edge)
    if (kind !== 'CMD' && (connection ?? source.connection) !== undefined)
      return own === undefined || own !== connection
    return (source.connection !== undefined && own?.state !== 'connected') || source.stamp !== this.#stampOf(edge)
  }

  #stampOf(edge: EdgeNode): string | undefined {
    const stamp = this.#parts.retained.stampOf(certificateTopic(edge.name))
    return stamp && `${stamp.ms} ${stamp.count} ${stamp.node}`
  }

  /** Sparkplug 3.0, 10.1.4: an aware server retains each NBIRTH and DBIRTH under a topic of its own. */
  #certify(birth: Message): void {
    const { topics, retained, publish } = this.#parts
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
        Infinity,
        birth.publisher,
      )
      certificate.sender = birth.sender
      publish(certificate.keep())
    }
    retain(birth.payload())
    // Without room for it, the earlier one must not stay.
    const kept = retained.get(name)
    if (kept && Buffer.compare(kept.payload(), birth.payload()) !== 0) retain(new Uint8Array())
  }

  /** A client without the permission must not end the births of others. */
  #speaksFor(from: Peer, edge: EdgeNode, topic: Topic): boolean {
    const session = from.session!
    if (session.owner === edge.owner && from.clientId === this.#sources.get(edge)?.client) return true
    return this.#parts.hooks.authorizePublish === undefined && session.mayPublish(topic)
  }

  #connectionOf(edge: EdgeNode): Peer | undefined {
    return this.#sources.get(edge)?.connection?.deref()
  }

  /** Whatever its format: a filter may cover only some messages of an edge node, but all count in its sequence. */
  #topicOf({ name }: Topic): SparkplugTopic | undefined {
    return name.includes('spBv1.0/') ? parseSparkplugTopic(name) : undefined
  }

  #removeAll(): void {
    for (const edge of this.#store.edges.all.values()) this.#store.edges.remove(edge)
  }
}
