import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { ReplicatedTable } from '../../../coordination/tables/table.ts'
import type { Quota } from '../../../base/quotas/quotas.ts'
import { json } from '../../../coordination/port/wire/fields.ts'
import {
  number,
  type ObjectWith,
  objectWith,
  oneOf,
  optional,
  string,
  type TypeOf,
} from '../../../coordination/port/wire/shapes.ts'

type CopyParts = Pick<BrokerServices, 'replicatedTables' | 'sessions' | 'clock'>

/** A group in one partition. */
export interface Place {
  readonly address: string
  /** Tells the stream from others with its address. See `hashOfStream`. */
  readonly streamHash: number
  readonly group: string
}

export type Position = ObjectWith<typeof positionFields>
const positionFields = {
  /** As OffsetFetch returns it. Undefined: it is deleted. */
  offset: optional(number),
  metadata: string,
  /** See `OffsetCommit.epoch`. */
  epoch: number,
  /** See `StreamReader.owner`. */
  owner: optional(string),
  /** It may have pending offsets, which only the node of its partition knows. */
  isTransactional: optional(oneOf(true)),
}

/** Of two rows, the one with the greater `sinceMs`, `epoch`, `revision` and `node` wins. */
export type OffsetCopy = TypeOf<typeof copyShape>
const copyShape = objectWith({
  ...positionFields,
  /** The Unix time at which the position has had its last `reset`, but above that of the row before. */
  sinceMs: number,
  revision: number,
  node: string,
})

/**
 *   reset      the position begins again, ends, or is set by a transaction
 *   progress   it has moved on the node of its partition
 *   absent     it has moved while that node is unreachable
 */
export type Change = 'reset' | 'progress' | 'absent'

/** A change for an absent node skips revisions, so that it wins over a commit that the partition's node has stored but has not sent any more. */
const revisionSteps: Record<Change, number> = { reset: 1, progress: 1, absent: 1000 }
/** The estimated memory of a row, without its texts. */
const rowBytes = 500

/** The offsets of all groups in all streams of the cluster. Every node has them, and counts their memory. */
export class OffsetCopies {
  readonly #rows: ReplicatedTable<OffsetCopy>
  readonly #quota: Quota
  readonly #clock: CopyParts['clock']
  readonly #self: string
  /** The rows that were not needed at the last `sweep`. */
  #unneeded = new WeakSet<OffsetCopy>()

  /** @param received called when the row of another node has replaced one */
  constructor(parts: CopyParts, self: string, received: (place: Place) => void) {
    this.#quota = parts.sessions.sessionQuota
    this.#clock = parts.clock
    this.#self = self
    this.#rows = parts.replicatedTables.open<OffsetCopy>({
      name: 'offset-copies',
      isStored: true,
      codec: json(copyShape),
      merge: (known, other) => (isLater(other, known) ? other : known),
    })
    for (const [key, row] of this.#rows) this.#quota.take(...chargeOf(key, row))
    this.#rows.onChange(({ key, row, before, cause }) => {
      if (row) this.#quota.take(...chargeOf(key, row))
      if (before) this.#quota.release(...chargeOf(key, before))
      if (cause === 'received') received(placeOf(key))
    })
  }

  /** The position of the last change in the log. */
  get lsn(): number {
    return this.#rows.lsn
  }

  get(place: Place): OffsetCopy | undefined {
    return this.#rows.get(keyOf(place))
  }

  *places(): Iterable<Place> {
    for (const [key] of this.#rows) yield placeOf(key)
  }

  /** Whether the owner of a position has the memory for it. A refusal is counted. */
  hasSpace(place: Place, position: Position): boolean {
    const key = keyOf(place)
    const before = this.#rows.get(key)
    const [owner, bytes] = chargeOf(key, position)
    const more = bytes - (before ? chargeOf(key, before)[1] : 0)
    return more <= 0 || this.#quota.refuse(owner, more) === undefined
  }

  /** Stores and sends a row that wins over the present one. Idle members repeat their commits, which writes nothing. */
  set(place: Place, position: Position, change: Change): OffsetCopy {
    const before = this.get(place)
    const epoch = Math.max(position.epoch, before?.epoch ?? 0)
    const continues = before?.offset !== undefined && change !== 'reset'
    if (continues && before.offset === position.offset && before.isTransactional === position.isTransactional)
      if (before.metadata === position.metadata && before.epoch === epoch) return before
    const sinceMs = continues ? before.sinceMs : Math.max(Math.floor(this.#clock.wall()), (before?.sinceMs ?? 0) + 1)
    const revision = (before?.revision ?? 0) + revisionSteps[change]
    const row = { ...position, epoch, sinceMs, revision, node: this.#self }
    this.#rows.replace(keyOf(place), row)
    return row
  }

  /**
   * Forgets the deletions, and the rows of streams that no longer exist, if the sweep before has found the same ones.
   * @param knowsAll false: a node is unreachable, which may lack the deletions or have the streams
   */
  sweep(knowsAll: boolean, exists: (place: Place) => boolean): void {
    const before = this.#unneeded
    this.#unneeded = new WeakSet()
    for (const [key, row] of knowsAll ? [...this.#rows] : []) {
      if (row.offset !== undefined && exists(placeOf(key))) continue
      if (before.has(row)) this.#rows.forget(key)
      else this.#unneeded.add(row)
    }
  }
}

export function idOfCopy({ sinceMs, epoch, revision, node }: OffsetCopy): string {
  return `${sinceMs}/${epoch}/${revision}/${node}`
}

function isLater(one: OffsetCopy, other: OffsetCopy): boolean {
  const order = one.sinceMs - other.sinceMs || one.epoch - other.epoch || one.revision - other.revision
  return order === 0 ? one.node > other.node : order > 0
}

function keyOf({ address, streamHash, group }: Place): string {
  return `${address}/${streamHash}/${group}`
}

function placeOf(key: string): Place {
  const [kind, name, streamHash, ...group] = key.split('/')
  return { address: `${kind}/${name}`, streamHash: Number(streamHash), group: group.join('/') }
}

function chargeOf(key: string, { owner, metadata }: Position): [owner: string, bytes: number] {
  return [owner ?? placeOf(key).address, rowBytes + 2 * (key.length + metadata.length)]
}
