import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import { fnv } from '../../util/hash.ts'
import type { NodeId } from '../transport/peers.ts'
import { WireError } from '../transport/wire.ts'
import type { Suspicion } from './suspicion.ts'

/** `suspect`: the node does not answer, but is treated as alive until the suspicion is confirmed. */
export type MemberState = 'alive' | 'suspect' | 'dead' | 'left'

/** Another node, as its process with this incarnation is known here. */
export interface NodeMember {
  readonly node: NodeId
  /** Where to dial it. */
  readonly address: string
  readonly incarnation: number
  readonly state: MemberState
}

/** By their number on the wire. Evicted nodes are remembered, so that outdated updates do not add them again. */
const statuses = ['alive', 'suspect', 'dead', 'left', 'evicted'] as const

export type MemberStatus = (typeof statuses)[number]

/** What a node reports of another one, or of itself. */
export interface MemberUpdate {
  readonly node: NodeId
  /** Empty: not included. */
  readonly address: string
  /** Increases with each start of the process. */
  readonly incarnation: number
  /** Number of suspicions that the process has refuted. Only the process itself increases it. */
  readonly refutation: number
  readonly status: MemberStatus
  /** Nodes whose own probes of a suspect failed. */
  readonly accusers: readonly NodeId[]
  /** Time since the node left or was evicted. */
  readonly removedSecondsAgo: number
}

/** Further accusers do not shorten the timeout of a suspicion. */
export const maxAccusers = 4

/** Size of the smallest update on the wire: two empty texts, two numbers and a status. */
const minUpdateBytes = 5

const noAccusers: readonly NodeId[] = []

/** The newest known state of one node. */
export class MemberRecord {
  readonly node: NodeId
  address = ''
  incarnation = 0
  refutation = 0
  status: MemberStatus = 'alive'
  /** Set while the status is `suspect`. */
  suspicion: Suspicion | undefined
  aliveSinceMs = 0
  /** A probe of it is under way. */
  isProbed = false
  /** When it left or was evicted. */
  removedAtMs = 0
  /** Its part of the hashes of `MemberTable`. */
  hash = 0
  deadHash = 0

  constructor(node: NodeId) {
    this.node = node
  }

  get isAlive(): boolean {
    return this.status === 'alive' || this.status === 'suspect'
  }

  /** It does not belong to the cluster any more. */
  get isRemoved(): boolean {
    return this.status === 'left' || this.status === 'evicted'
  }

  /**
   * Positive: the update is newer than this record; 0: equal; negative: older. In this order: the later start of the process, a final
   * status, the later refutation, and the worse status, which the node may still refute.
   */
  compare(update: MemberUpdate): number {
    return (
      update.incarnation - this.incarnation ||
      finality(update.status) - finality(this.status) ||
      update.refutation - this.refutation ||
      statuses.indexOf(update.status) - statuses.indexOf(this.status)
    )
  }

  toUpdate(nowMs: number): MemberUpdate {
    const { node, address, incarnation, refutation, status } = this
    const accusers = this.suspicion ? this.suspicion.accusers : noAccusers
    const removedSecondsAgo = this.isRemoved ? Math.floor((nowMs - this.removedAtMs) / 1000) : 0
    return { node, address, incarnation, refutation, status, accusers, removedSecondsAgo }
  }
}

function finality(status: MemberStatus): number {
  return status === 'evicted' ? 2 : status === 'left' ? 1 : 0
}

/** The part of a node in the hash of a member list; 0 when it does not belong to the cluster. */
export function memberHash({
  node,
  incarnation,
  isRemoved,
}: Pick<MemberRecord, 'node' | 'incarnation' | 'isRemoved'>): number {
  if (isRemoved) return 0
  let hash = fnv(node)
  for (let rest = incarnation; rest > 0; rest = Math.floor(rest / 0x1_0000))
    hash = Math.imul(hash ^ (rest & 0xffff), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 16), 0xc2b2ae35)
  return (hash ^ (hash >>> 13)) >>> 0
}

export function writeUpdate(writer: RecordWriter, update: MemberUpdate): void {
  writer.text(update.node)
  writer.text(update.address)
  writer.varint(update.incarnation)
  writer.varint(update.refutation)
  writer.u8(statuses.indexOf(update.status))
  if (update.status === 'suspect') {
    writer.u8(update.accusers.length)
    for (const accuser of update.accusers) writer.text(accuser)
  } else if (finality(update.status) > 0) writer.varint(update.removedSecondsAgo)
}

/** Reads a number of updates and then the updates. @throws WireError, CorruptRecordError */
export function readUpdates(reader: RecordReader): MemberUpdate[] {
  const count = reader.varint()
  if (count * minUpdateBytes > reader.left) throw new WireError(`${count} member updates in ${reader.left} bytes`)
  return Array.from({ length: count }, () => readUpdate(reader))
}

function readUpdate(reader: RecordReader): MemberUpdate {
  const node = reader.text()
  const address = reader.text()
  const incarnation = reader.varint()
  const refutation = reader.varint()
  const status = statuses[reader.u8()]
  if (status === undefined) throw new WireError(`an unknown status of member "${node}"`)
  const accusers = status === 'suspect' ? Array.from({ length: reader.u8() }, () => reader.text()) : noAccusers
  const removedSecondsAgo = finality(status) > 0 ? reader.varint() : 0
  return { node, address, incarnation, refutation, status, accusers, removedSecondsAgo }
}
