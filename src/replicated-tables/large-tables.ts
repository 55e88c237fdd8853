import type { Clock } from '../host.ts'
import { type Channel, ChannelKind } from '../cluster-port/channel.ts'
import type { Cluster, Drainable } from '../cluster-port/cluster-port.ts'
import type { RecordReader, RecordWriter } from '../store/records/codec.ts'
import { bucketCount } from '../util/bucket-map.ts'
import { RowDigest } from './digest.ts'
import type { ReplicatedTable } from './table.ts'

// A node pushes its own changes at once. Whatever a node has missed, it pulls, from one node at a time:
//
//   push   changes ─▶                      ◀─ applied
//   pull   ◀─ root       for a new link, and when it has changed. If it differs from the own one:
//          askSums ─▶                      ◀─ sums, of each bucket
//          askRows ─▶    some buckets that differ, with the hashes of the own rows in them
//                                          ◀─ rows that have other hashes, answered
//          pulled ─▶

const Frame = {
  root: 0,
  askSums: 1,
  sums: 2,
  askRows: 3,
  rows: 4,
  answered: 5,
  changes: 6,
  applied: 7,
  pulled: 8,
} as const

const tickMs = 250
const confirmTicks = 4
/** A node that does not answer for this long is given up. */
const silentTicks = 40
const rowsPerRequest = 1024
const frameChars = 32 * 1024
/** A node with more unconfirmed frames gets no changes, and pulls them later. */
const maxUnconfirmed = 128

type NumberedRow = readonly [table: number, key: string, row: string]

interface SyncPeer {
  /** Undefined: it has sent none yet. */
  root?: number
  sentRoot?: number
  /** The own root at the start of its last pull, and of its last complete one. */
  askedRoot?: number
  pulledRoot?: number
  /** Its root has arrived since the last pull began. */
  isDue: boolean
  /** This node has all rows that the other one had when the link came up. */
  isMerged: boolean
  /** Frames with changes. */
  sent: number
  applied: number
}

interface RunningPull {
  readonly node: string
  /** The buckets to ask for, with their rows on both nodes. Undefined: the sums have not arrived. */
  buckets: (readonly [bucket: number, rows: number])[] | undefined
}

/**
 * Keeps tables with up to millions of rows equal on all nodes. Unlike `ReplicatedTables` it sends a returning node only what it has
 * missed, so rows must be texts that are the same on all nodes.
 */
export class LargeTableSync implements Drainable {
  readonly stop: () => void
  readonly #tables: readonly ReplicatedTable<string>[]
  readonly #channel: Channel
  readonly #digest = new RowDigest()
  readonly #peers = new Map<string, SyncPeer>()
  readonly #waiting = new Set<{ isOver(): boolean; then(): void }>()
  #unsent: NumberedRow[] = []
  #pull: RunningPull | undefined = undefined
  #drainTargets: readonly string[] = []
  #ticks = 0
  /** When a pull has last made progress. */
  #progressTick = 0

  /** Call it before the cluster is restored. @param tables in the order of `largeTables` */
  constructor(tables: readonly ReplicatedTable<string>[], cluster: Pick<Cluster, 'channel' | 'onDrain'>, clock: Clock) {
    this.#tables = tables
    for (const [at, table] of tables.entries()) {
      for (const [key, row] of table) this.#digest.replace(at, key, undefined, row)
      table.onChange(({ key, before, row }) => this.#digest.replace(at, key, before, row))
      table.onUnsent((key, row) => {
        if (this.#unsent.push([at, key, row]) === 1) clock.endOfTurn(() => this.#push())
      })
    }
    cluster.onDrain(this)
    this.#channel = cluster.channel(ChannelKind.collections, {
      frame: (from, reader) => this.#receive(from, reader),
      linked: (node) => {
        this.#unlink(node)
        this.#peers.set(node, { isDue: false, isMerged: false, sent: 0, applied: 0 })
        this.#sendRoots()
      },
      unlinked: (node) => this.#unlink(node),
    })
    this.stop = clock.every(tickMs, () => this.#tick())
  }

  /** Calls `then` when this node has the rows of all reachable nodes, or with false if one of them does not answer. */
  whenCaughtUp(then: (isComplete: boolean) => void): void {
    const since = this.#ticks
    const isComplete = (): boolean => [...this.#peers.values()].every(({ isMerged }) => isMerged)
    const isSilent = (): boolean => this.#ticks - Math.max(since, this.#progressTick) >= silentTicks
    this.#wait(
      () => isComplete() || isSilent(),
      () => then(isComplete()),
    )
  }

  /** Calls `then` when the reachable nodes have applied all changes so far, or after about a second. */
  whenApplied(then: () => void): void {
    this.#push()
    const untilTick = this.#ticks + confirmTicks
    const wanted = [...this.#peers].map(([node, peer]) => ({ node, peer, frames: peer.sent }))
    this.#wait(
      () =>
        this.#ticks >= untilTick ||
        wanted.every(({ node, peer, frames }) => peer.applied >= frames || this.#peers.get(node) !== peer),
      then,
    )
  }

  /** The other nodes pull by themselves. */
  handOver(targets: readonly string[]): void {
    if (targets.length > 0) this.#drainTargets = targets
  }

  left(): number {
    const { root } = this.#digest
    const peers = this.#drainTargets.map((node) => this.#peers.get(node))
    return peers.filter((peer) => peer?.root !== root && peer?.pulledRoot !== root).length
  }

  describe(): string[] {
    return ['changes of users, rules or bans that other nodes are still copying']
  }

  #wait(isOver: () => boolean, then: () => void): void {
    if (isOver()) then()
    else this.#waiting.add({ isOver, then })
  }

  #release(): void {
    for (const waiter of this.#waiting) if (waiter.isOver() && this.#waiting.delete(waiter)) waiter.then()
  }

  #tick(): void {
    this.#ticks++
    this.#release()
    if (this.#pull && this.#ticks - this.#progressTick > silentTicks) {
      this.#peers.get(this.#pull.node)!.isDue = true
      this.#pull = undefined
    }
    // First the changes, so that a root does not differ only because they are on their way.
    this.#push()
    this.#sendRoots()
    this.#beginPull()
  }

  #unlink(node: string): void {
    this.#peers.delete(node)
    if (this.#pull?.node === node) this.#pull = undefined
  }

  #push(): void {
    const frames = [...inFrames(this.#unsent)]
    this.#unsent = []
    for (const [node, peer] of this.#peers)
      for (const rows of frames) {
        if (peer.root === undefined || peer.sent - peer.applied >= maxUnconfirmed) break
        this.#send(node, Frame.changes, (writer) => writeRows(writer, rows))
        peer.sent++
      }
  }

  #sendRoots(): void {
    const { root } = this.#digest
    for (const [node, peer] of this.#peers) {
      if (peer.sentRoot !== root) this.#send(node, Frame.root, (writer) => writer.f64(root))
      peer.sentRoot = root
    }
  }

  #beginPull(): void {
    for (const [node, peer] of this.#peers) {
      if (peer.root === this.#digest.root) Object.assign(peer, { isDue: false, isMerged: true })
      if (!peer.isDue || this.#pull) continue
      peer.isDue = false
      this.#pull = { node, buckets: undefined }
      this.#progressTick = this.#ticks
      this.#send(node, Frame.askSums)
      // To the end, so that the nodes take turns.
      this.#peers.delete(node)
      this.#peers.set(node, peer)
    }
  }

  #receive(from: string, reader: RecordReader): void {
    const peer = this.#peers.get(from)
    if (peer === undefined) return
    const pull = this.#pull?.node === from ? this.#pull : undefined
    switch (reader.u8()) {
      case Frame.root:
        peer.root = reader.f64()
        peer.isDue = true
        if (!peer.isMerged) this.#beginPull()
        break
      case Frame.askSums:
        peer.askedRoot = this.#digest.root
        return this.#sendSums(from)
      case Frame.pulled:
        peer.pulledRoot = peer.askedRoot!
        break
      case Frame.sums:
        if (pull) this.#compare(pull, reader)
        break
      case Frame.askRows:
        return this.#answer(from, reader)
      case Frame.rows:
        return this.#merge(reader)
      case Frame.answered:
        if (pull?.buckets) this.#askRows(pull.node, pull.buckets)
        break
      case Frame.changes:
        this.#merge(reader)
        return this.#send(from, Frame.applied)
      case Frame.applied:
        peer.applied++
    }
    this.#release()
  }

  #sendSums(node: string): void {
    const { buckets } = this.#digest
    this.#send(node, Frame.sums, (writer) => {
      writer.varint(buckets.size)
      for (const [bucket, { sum, rows }] of buckets) {
        writer.varint(bucket)
        writer.f64(sum)
        writer.varint(rows)
      }
    })
  }

  #compare(pull: RunningPull, reader: RecordReader): void {
    const theirs = reader.list(() => [reader.varint(), reader.f64(), reader.varint()] as const)
    pull.buckets = []
    for (const [bucket, sum, rows] of theirs) {
      const own = this.#digest.buckets.get(bucket)
      // A later release may have more tables.
      const isKnown = bucket < this.#tables.length * bucketCount
      if (isKnown && rows > 0 && sum !== own?.sum) pull.buckets.push([bucket, rows + (own?.rows ?? 0)])
    }
    this.#askRows(pull.node, pull.buckets)
  }

  #askRows(node: string, left: NonNullable<RunningPull['buckets']>): void {
    this.#progressTick = this.#ticks
    const buckets: number[] = []
    for (let rows = 0; rows < rowsPerRequest && left.length > 0; rows += left.pop()![1]) buckets.push(left.at(-1)![0])
    if (buckets.length === 0) {
      const peer = this.#peers.get(node)!
      peer.isMerged = true
      this.#send(node, Frame.pulled)
      this.#pull = undefined
      if ([...this.#peers.values()].some(({ isDue, isMerged }) => isDue && !isMerged)) this.#beginPull()
      return
    }
    this.#send(node, Frame.askRows, (writer) => {
      writer.list(buckets, (bucket) => {
        const rows = this.#rowsOf(bucket)
        writer.varint(bucket)
        writer.list(rows, ([, key, row]) => writer.f64(this.#digest.hashOf(key, row)))
      })
    })
  }

  #answer(node: string, reader: RecordReader): void {
    const missing = reader.list(() => {
      const rows = this.#rowsOf(reader.varint())
      const known = new Set(reader.list(() => reader.f64()))
      return known.size === 0 ? rows : rows.filter(([, key, row]) => !known.has(this.#digest.hashOf(key, row)))
    })
    for (const rows of inFrames(missing.flat())) this.#send(node, Frame.rows, (writer) => writeRows(writer, rows))
    this.#send(node, Frame.answered)
  }

  #rowsOf(bucket: number): NumberedRow[] {
    const table = Math.floor(bucket / bucketCount)
    const rows = this.#tables[table]?.bucket(bucket % bucketCount) ?? []
    return Array.from(rows, ([key, row]) => [table, key, row])
  }

  #merge(reader: RecordReader): void {
    for (const [table, key, row] of reader.list(() => [reader.u8(), reader.text(), reader.text()] as const))
      this.#tables[table]?.receive(key, row)
  }

  #send(node: string, type: number, write?: (writer: RecordWriter) => void): void {
    this.#channel.send(node, (writer) => {
      writer.u8(type)
      write?.(writer)
    })
  }
}

function* inFrames(rows: readonly NumberedRow[]): Generator<readonly NumberedRow[], void, void> {
  let [start, chars] = [0, 0]
  for (const [at, [, key, row]] of rows.entries()) {
    chars += key.length + row.length
    if (chars < frameChars && at < rows.length - 1) continue
    yield rows.slice(start, at + 1)
    start = at + 1
    chars = 0
  }
}

function writeRows(writer: RecordWriter, rows: readonly NumberedRow[]): void {
  writer.list(rows, ([table, key, row]) => {
    writer.u8(table)
    writer.text(key)
    writer.text(row)
  })
}
