// Follows the messages of each edge node in their order, and tells what its births say about each. No clock takes part.
//
//   NBIRTH seq 0 ─▶ DBIRTH seq 1 ─▶ DDATA seq 2 ─▶ DDATA seq 4: the missing message may have been a birth, so all births end

import { FormatError } from '../decoded.ts'
import { bdSeqOf, Birth, needsBirth, readOutline } from './birth.ts'
import type { SentPayload } from './schema.ts'
import type { SparkplugTopic } from './topic.ts'

const seqCount = 256
const bytesPerEdge = 1000 + 4 * seqCount
const noBirth =
  'its birth is unknown here, has ended, or found no room; for later messages, request Node Control/Rebirth or disconnect the edge node'

/** The current session of an edge node. */
export class EdgeNode {
  /** By device. Its own has the empty name. */
  readonly births = new Map<string, Birth>()
  nextSeq = 0
  /** By seq, of the messages since the last birth. With QoS 1, a sender repeats those whose acknowledgements were lost. */
  readonly hashes = new Int32Array(seqCount)
  /** So many numbers may be left out, because their messages were refused and were no births. */
  refused = 0
  bdSeq: number | undefined = undefined
  /** Why a birth is missing. */
  doubt = noBirth
  bytes = 0

  constructor(
    readonly name: string,
    readonly owner: string,
  ) {}
}

/** Limits the memory, and learns of changes. */
export interface EdgeKeeper {
  /** Called before `edge.bytes` changes. False: there is no room for more. */
  resize(edge: EdgeNode, bytes: number): boolean
  ended?(edge: EdgeNode, device: string): void
}

export class EdgeNodes {
  readonly all = new Map<string, EdgeNode>()
  readonly #keeper: EdgeKeeper

  constructor(keeper: EdgeKeeper) {
    this.#keeper = keeper
  }

  /** Takes the next message. @returns its birth note; undefined: it needs none */
  follow(topic: SparkplugTopic, payload: Uint8Array, owner: string): string | undefined {
    const { kind, device } = topic
    const outline = readOutline(payload)
    const edge = this.all.get(topic.edge)
    if (outline instanceof FormatError) return void this.miss(topic, `cannot be decoded: ${outline.message}`)
    const [seq, hash] = [seqOf(outline), hashOf(topic, outline, payload)]
    const isRepeated = hash !== 0 && edge?.hashes[seq] === hash && seq !== edge.nextSeq
    if (kind === 'BIRTH') {
      // The messages after a repeated birth are repeated too.
      if (isRepeated) edge.nextSeq = seq
      this.#born(topic, outline, owner)
      return void this.all.get(topic.edge)?.hashes.fill(0).set([hash], seq)
    }
    if (edge && kind === 'DEATH' && device === '') {
      // The will of an earlier connection can come after the birth of this one.
      const bdSeq = bdSeqOf(outline)
      if (bdSeq === undefined || edge.bdSeq === undefined || bdSeq === edge.bdSeq) this.remove(edge)
    } else if (edge && kind !== 'CMD' && !isRepeated) {
      edge.hashes[seq] = hash
      this.#count(edge, outline)
      if (kind === 'DEATH') this.#endBirth(edge, device)
    }
    if (!needsBirth(outline.metrics)) return undefined
    return edge?.births.get(device)?.noteFor(outline.metrics!, payload.length) ?? JSON.stringify(edge?.doubt ?? noBirth)
  }

  /** In place of `follow`, for a message that cannot be used. @param fate continues "a newer birth" */
  miss({ edge: name, device, kind }: SparkplugTopic, fate: string): void {
    const edge = this.all.get(name)
    if (edge === undefined || kind === 'CMD') return
    if (kind === 'BIRTH') edge.doubt = `a newer birth ${fate}`
    if (kind !== 'DATA' && device === '') return this.doubt(edge, edge.doubt)
    if (kind !== 'DATA') this.#endBirth(edge, device)
    edge.refused++
  }

  /** Ends all births of an edge node. */
  doubt(edge: EdgeNode, why: string): void {
    if (edge.births.size > 0) edge.doubt = why
    for (const device of edge.births.keys()) this.#endBirth(edge, device)
  }

  remove(edge: EdgeNode): void {
    this.doubt(edge, noBirth)
    this.#resize(edge, -edge.bytes)
    this.all.delete(edge.name)
  }

  /** Adds a birth without a check of its sequence number. */
  define(
    { edge: name, device }: Omit<SparkplugTopic, 'kind'>,
    outline: SentPayload,
    owner: string,
  ): EdgeNode | undefined {
    const edge = this.all.get(name) ?? new EdgeNode(name, owner)
    if (edge.bytes === 0 && !this.#resize(edge, bytesPerEdge + 4 * name.length)) return undefined
    this.all.set(name, edge)
    this.#endBirth(edge, device)
    edge.nextSeq = (seqOf(outline) + 1) % seqCount
    if (device === '') edge.bdSeq = bdSeqOf(outline)
    const birth = new Birth(outline.metrics)
    if (this.#resize(edge, sizeOf(edge, device, birth))) edge.births.set(device, birth)
    else edge.doubt = 'there was no room for its birth'
    return edge
  }

  #born(topic: SparkplugTopic, outline: SentPayload, owner: string): void {
    const edge = this.all.get(topic.edge)
    if (edge && topic.device !== '') this.#count(edge, outline)
    if (edge?.births.has('') && topic.device !== '' && edge.owner !== owner) {
      // To keep it would take from the share of the edge node's owner.
      edge.doubt = 'a DBIRTH came from another user than the NBIRTH'
      return this.#endBirth(edge, topic.device)
    }
    if (edge && (topic.device === '' || edge.owner !== owner)) this.remove(edge)
    this.define(topic, outline, owner)
  }

  #count(edge: EdgeNode, outline: SentPayload): void {
    const seq = seqOf(outline)
    const skipped = (seq - edge.nextSeq + seqCount) % seqCount
    if (skipped > edge.refused)
      this.doubt(
        edge,
        `seq was ${outline.seq ?? 'missing'} instead of ${edge.nextSeq}, so a birth may be lost; the edge node must send it again`,
      )
    edge.refused = 0
    edge.nextSeq = (seq + 1) % seqCount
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

const seqOf = ({ seq = 0 }: SentPayload): number => Number(seq) % seqCount

/** FNV-1a. 0: without the time of a clock that is set, an equal message may belong to a later birth. */
function hashOf({ kind, device }: SparkplugTopic, { timestamp = 0 }: SentPayload, payload: Uint8Array): number {
  if (timestamp < 1e9) return 0
  const name = kind + device
  let hash = 0x811c9dc5
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193)
  for (const byte of payload) hash = Math.imul(hash ^ byte, 0x01000193)
  return hash
}

const sizeOf = (edge: EdgeNode, device: string, birth: Birth): number =>
  birth.bytes + 4 * (edge.name.length + device.length)
