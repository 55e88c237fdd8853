// Follows the messages of each edge node in their order, and tells what its births say about each.
//
//   NBIRTH seq 0 ─▶ DBIRTH seq 1 ─▶ DDATA seq 2 ─▶ DDATA seq 4: the missing message may have been a birth, so all births end

import { FormatError } from '../decoded.ts'
import { type BdSeq, bdSeqOf, Birth, needsBirth, readOutline } from './birth.ts'
import type { SentPayload } from './schema.ts'
import {
  type EarlierPlace,
  EdgeSequence,
  type EndBirths,
  maxTime,
  type MessageIdentity,
  seqCount,
  type Transport,
} from './sequence.ts'
import { EdgeTimeline } from './timeline.ts'
import { millisecondsOf } from './times.ts'
import type { SparkplugTopic } from './topic.ts'

const bytesPerEdge = 1600 + 8 * seqCount
const noBirth =
  'its birth is unknown here, has ended, or did not fit in memory; for later messages, request Node Control/Rebirth or disconnect the edge node'
const contradicted =
  'its sender has reconnected, and data did not fit its birth, so a newer one may be lost; the edge node must send it again'

const unreliable: Transport = { qos: 0, isDuplicate: false, retain: false }

interface CurrentBirth extends MessageIdentity {
  readonly metrics: Birth
  /** In the `EdgeSequence`. */
  readonly number: number
  readonly qos: number
}

/** The current session of an edge node. */
export class EdgeNode {
  /** By device. Its own has the empty name. */
  readonly births = new Map<string, CurrentBirth>()
  readonly timeline = new EdgeTimeline()
  bdSeq: BdSeq | undefined = undefined
  /** Why a birth is missing. */
  whyNoBirth = noBirth
  bytes = 0

  constructor(
    readonly name: string,
    readonly owner: string,
    readonly sequence: EdgeSequence,
  ) {}

  /** The births of the edge node continue on a new connection, although the sender may have dropped messages. */
  interrupt(nowMs: number, isRelayed: boolean): void {
    if (this.births.size > 0) this.timeline.interrupt(nowMs, isRelayed)
  }
}

/** Limits the memory, and learns of changes. */
export interface EdgeKeeper {
  /** Called before `edge.bytes` changes. False: more does not fit. */
  resize(edge: EdgeNode, bytes: number): boolean
  ended?(edge: EdgeNode, device: string): void
}

export class EdgeNodes {
  readonly all = new Map<string, EdgeNode>()
  readonly #keeper: EdgeKeeper

  constructor(keeper: EdgeKeeper) {
    this.#keeper = keeper
  }

  /** Takes the next message. @returns its `Origin.sparkplug.birth`; undefined: it needs none */
  follow(topic: SparkplugTopic, payload: Uint8Array, owner: string, transport = unreliable): string | undefined {
    const { kind, device } = topic
    const outline = readOutline(payload)
    if (outline instanceof FormatError) return void this.miss(topic, `cannot be decoded: ${outline.message}`)
    const identity = identityOf(topic, outline, payload)
    if (kind === 'BIRTH') return void this.#born(topic, outline, identity, owner, transport)
    const edge = this.all.get(topic.edge)
    if (kind === 'OTHER') return void edge?.sequence.allowGap(identity.seq)
    // Nothing tells a new message from the stored copy of an old one.
    const isUndated = transport.retain && kind !== 'DEATH' && (identity.time === 0 || kind === 'CMD')
    let place: EarlierPlace = Infinity
    if (isUndated) this.miss(topic, 'was retained')
    else if (edge && kind === 'DEATH' && device === '') {
      if (endsSession(edge, outline, transport)) this.remove(edge)
    } else if (edge && kind !== 'CMD') {
      const { sequence } = edge
      place =
        sequence.fill(identity) ?? sequence.repeat(identity, transport) ?? this.#add(edge, outline, identity, transport)
      // A message without a `seq` has the number of the last one, and comes after it.
      if (outline.seq === undefined && typeof place === 'number') place += 0.5
      const born = edge.births.get(device)
      if (born && typeof place === 'number' && born.number < place) {
        if (kind === 'DEATH') this.#endBirth(edge, device)
        else if (edge.timeline.wasInterrupted && born.metrics.isContradictedBy(outline.metrics))
          this.endBirths(edge, contradicted)
      }
    }
    if (!needsBirth(outline.metrics)) return undefined
    if (isUndated) return JSON.stringify('the message was retained, so it may belong to an earlier birth')
    const birth = edge?.births.get(device)
    if (edge === undefined || birth === undefined) return JSON.stringify(edge?.whyNoBirth ?? noBirth)
    if (place === 'by-time') place = birth.time > 0 && birth.time < identity.time ? Infinity : 'unknown'
    if (place === 'unknown' || place < birth.number)
      return JSON.stringify(
        `seq was ${identity.seq} in a repeated or older message, which may belong to an earlier birth`,
      )
    return edge.sequence.connects(birth.number, place)
      ? birth.metrics.definitionsFor(outline.metrics!, payload)
      : JSON.stringify(edge.whyNoBirth)
  }

  /** In place of `follow`, for a message that cannot be used. @param fate continues "a newer birth" */
  miss({ edge: name, device, kind }: SparkplugTopic, fate: string): void {
    const edge = this.all.get(name)
    if (edge === undefined || kind === 'CMD') return
    if (kind === 'BIRTH') edge.whyNoBirth = `a newer birth ${fate}`
    if (kind === 'BIRTH' || kind === 'DEATH') {
      if (device === '') return this.endBirths(edge, edge.whyNoBirth)
      this.#endBirth(edge, device)
    }
    edge.sequence.refused++
  }

  /** Ends all births of an edge node, or some. */
  endBirths(edge: EdgeNode, why: string, isEnded = (_birth: CurrentBirth, _device: string): boolean => true): void {
    for (const [device, birth] of edge.births) {
      if (!isEnded(birth, device)) continue
      edge.whyNoBirth = why
      this.#endBirth(edge, device)
    }
  }

  remove(edge: EdgeNode): void {
    this.endBirths(edge, noBirth)
    this.#resize(edge, -edge.bytes)
    this.all.delete(edge.name)
  }

  /** Adds a birth that has arrived with QoS 1 or 2 in another process. @param position of the `EdgeSequence` there */
  restore(topic: SparkplugTopic, payload: Uint8Array, owner: string, position: number): void {
    const outline = readOutline(payload)
    if (outline instanceof FormatError) return
    const edge = this.all.get(topic.edge) ?? this.#create(topic, owner, EdgeSequence.at(position))
    if (edge === undefined) return
    const identity = identityOf(topic, outline, payload)
    // The pauses are not stored, but none was longer than this.
    if (identity.time > 0) edge.timeline.allow(edge.sequence.lastTime - identity.time)
    this.#define(edge, topic, outline, { ...identity, number: 0, qos: 1 })
  }

  #born(
    topic: SparkplugTopic,
    outline: SentPayload,
    identity: MessageIdentity,
    owner: string,
    transport: Transport,
  ): void {
    const { device } = topic
    const { qos, isDuplicate } = transport
    const known = this.all.get(topic.edge)
    const current = known?.births.get(device)
    const isEqual = current?.hash === identity.hash && (identity.time > 0 || isDuplicate) && known!.owner === owner
    // The bridge of another broker sends its retained messages at each connection. But the clock may also have been set back.
    const isOldCopy = known !== undefined && transport.retain && known.sequence.isOlder(identity)
    // A copy does not show that the edge node has begun anew.
    if (isEqual && known!.sequence.position !== undefined)
      return isOldCopy ? undefined : known!.sequence.repeatBirth(identity, current.number, device !== '')
    if (isOldCopy) {
      const why = 'a retained birth was older than the last message, so the edge node must send a new one'
      return this.endBirths(known, why, (birth) => device === '' || birth === current)
    }
    if (known && device !== '') {
      const { sequence } = known
      let number = sequence.fill(identity)
      if (number === undefined)
        sequence.rewindTo(identity, transport, this.#ending(known, 'an earlier birth was repeated'))
      number ??= this.#add(known, outline, identity, transport)
      if (transport.retain) known.timeline.addRetainedBirth(identity.time, transport)
      if (current && current.number > number && known.births.has(device))
        return this.endBirths(known, 'two births of a device have arrived in the wrong order')
      if (known.owner === owner) return this.#define(known, topic, outline, { ...identity, number, qos })
      // To keep it would take from the share of the edge node's owner.
      if (known.births.has('')) {
        known.whyNoBirth = 'a DBIRTH came from a different user than the NBIRTH'
        return this.#endBirth(known, device)
      }
    }
    if (known) this.remove(known)
    const edge = this.#create(topic, owner, EdgeSequence.startingWith(identity, known?.sequence))
    if (edge === undefined) return
    this.#define(edge, topic, outline, { ...identity, number: this.#add(edge, outline, identity, transport), qos })
    if (transport.retain) edge.timeline.addRetainedBirth(identity.time, transport)
  }

  #create({ edge: name }: SparkplugTopic, owner: string, sequence: EdgeSequence): EdgeNode | undefined {
    const edge = new EdgeNode(name, owner, sequence)
    if (!this.#resize(edge, bytesPerEdge + 4 * name.length)) return undefined
    this.all.set(name, edge)
    return edge
  }

  #define(
    edge: EdgeNode,
    { device }: SparkplugTopic,
    outline: SentPayload,
    identity: Omit<CurrentBirth, 'metrics'>,
  ): void {
    this.#endBirth(edge, device)
    if (device === '') edge.bdSeq = bdSeqOf(outline)
    const birth = { ...identity, metrics: new Birth(outline.metrics) }
    if (this.#resize(edge, sizeOf(edge, device, birth))) edge.births.set(device, birth)
    else edge.whyNoBirth = 'there was no room for its birth'
  }

  /** @returns the number of a new message */
  #add(edge: EdgeNode, outline: SentPayload, identity: MessageIdentity, transport: Transport): number {
    const { sequence } = edge
    const why = edge.timeline.add(sequence.lastTime, identity.time, transport)
    if (why) this.endBirths(edge, why)
    // The first birth of a sequence may lack its `seq` too.
    if ((outline.seq !== undefined && identity.seq === sequence.nextSeq) || edge.births.size === 0)
      return sequence.add(identity, this.#ending(edge, edge.whyNoBirth))
    if (outline.seq === undefined) return sequence.addUnnumbered(identity)
    const gap = `seq was ${outline.seq} instead of ${sequence.nextSeq}, so a birth may be lost; the edge node must send it again`
    const number = sequence.add(identity, this.#ending(edge, gap))
    if (sequence.position === undefined) edge.whyNoBirth = gap
    return number
  }

  #ending(edge: EdgeNode, why: string): EndBirths {
    return (isEnded) => this.endBirths(edge, why, isEnded)
  }

  #endBirth(edge: EdgeNode, device: string): void {
    const birth = edge.births.get(device)
    if (birth === undefined) return
    edge.births.delete(device)
    this.#resize(edge, -sizeOf(edge, device, birth))
    this.#keeper.ended?.(edge, device)
  }

  #resize(edge: EdgeNode, bytes: number): boolean {
    if (!this.#keeper.resize(edge, bytes)) return false
    edge.bytes += bytes
    return true
  }
}

/**
 * The will of an earlier connection can come after the birth of this one. A higher bdSeq may also be earlier, because a restart resets
 * it. But after an interruption, it is more likely that of a session whose birth is lost.
 */
function endsSession(edge: EdgeNode, death: SentPayload, { retain }: Transport): boolean {
  const bdSeq = bdSeqOf(death, edge.bdSeq)
  if (bdSeq === undefined || edge.bdSeq === undefined || bdSeq.value === edge.bdSeq.value) return true
  const ahead = (bdSeq.value - edge.bdSeq.value) & (seqCount - 1)
  return edge.timeline.wasInterrupted && !retain && ahead < seqCount / 2
}

function identityOf(
  topic: SparkplugTopic,
  { seq = 0, timestamp = 0 }: SentPayload,
  payload: Uint8Array,
): MessageIdentity {
  const timeMs = millisecondsOf(timestamp)
  const time = timeMs >= 1e9 && timeMs < maxTime ? timeMs : 0
  return { seq: Number(seq) % seqCount, time, hash: hashOf(topic, payload) }
}

/** FNV-1a. */
export function hashOf({ kind, device }: SparkplugTopic, payload: Uint8Array): number {
  const name = kind + device
  let hash = 0x811c9dc5
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193)
  for (const byte of payload) hash = Math.imul(hash ^ byte, 0x01000193)
  return hash
}

const sizeOf = (edge: EdgeNode, device: string, birth: CurrentBirth): number =>
  birth.metrics.bytes + 4 * (edge.name.length + device.length)
