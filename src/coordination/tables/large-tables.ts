import type { Clock } from '../../base/host.ts'
import { type Channel, type ChannelMember, ChannelKind } from '../port/channel.ts'
import type { Cluster, Drainable } from '../port/cluster-port.ts'
import { f64, list, row, struct, text, u8, type ValueOf, variants, varint, writing } from '../port/wire/fields.ts'
import { bucketCount } from '../../base/util/bucket-map.ts'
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

const numberedRows = list<NumberedRow>(row(u8, text, text))
const bucketSums = list(struct({ bucket: varint, sum: f64, rows: varint }))
const bucketHashes = list(struct({ bucket: varint, hashes: list(f64) }))

const syncFrame = variants({
  root: [0, struct({ root: f64 })],
  askSums: [1, struct({})],
  sums: [2, struct({ sums: bucketSums })],
  askRows: [3, struct({ buckets: bucketHashes })],
  rows: [4, struct({ rows: numberedRows })],
  answered: [5, struct({})],
  changes: [6, struct({ rows: numberedRows })],
  applied: [7, struct({})],
  pulled: [8, struct({})],
})
type SyncFrame = NonNullable<ValueOf<typeof syncFrame>>

const tickMs = 250
const confirmTicks = 4
const copyTicks = 12
/** A node that does not answer for this long is given up. */
const silentTicks = 40
const rowsPerRequest = 1024
const frameChars = 32 * 1024
/** A node with more unconfirmed frames gets no changes, and pulls them later. */
const maxUnconfirmed = 128

type NumberedRow = readonly [table: number, key: string, row: string]

interface SyncPeer {
  /** Undefined: the peer has sent no root yet. */
  root?: number
  sentRoot?: number
  /** The own root at the start of the peer's last pull, and of its last complete one. */
  askedRoot?: number
  pulledRoot?: number
  /** The number of own changes at the same two moments. */
  askedChanges?: number
  pulledChanges?: number
  /** The peer's root has arrived since the last pull began. */
  isDue: boolean
  /** This node has all rows that the other one had when the link came up. */
  isMerged: boolean
  /** The pushed changes that wait until `isMerged`. They are not confirmed, so `maxUnconfirmed` limits them. */
  readonly held: (readonly NumberedRow[])[]
  /** No pull begins before this tick. */
  pullTick: number
  /** Frames with changes. */
  sent: number
  applied: number
}

/** For tables that change all the time. They have a channel of their own, and their owner decides what a drain waits for. */
interface BackgroundSync {
  readonly kind: ChannelKind
  /** The least time between two pulls from a node over one link. */
  readonly pullPauseMs: number
  /**
   * True: new keys that a node pushes wait until the keys that were missed have been pulled from that node. The rows for one request
   * are sent in the order of their keys, so a crash of the receiver cannot keep a row and lose an earlier one.
   */
  readonly keepsOrder?: boolean
  /** False: the row of another node is ignored. */
  readonly accepts: (key: string, row: string) => boolean
}

interface RunningPull {
  readonly node: string
  /** The buckets to ask for, with their rows on both nodes. Undefined: the sums have not arrived. */
  buckets: (readonly [bucket: number, rows: number])[] | undefined
  /** The pull has brought a key that this node did not have. */
  hasNewKeys: boolean
}

/**
 * Keeps tables with up to millions of rows equal on all nodes. Unlike `ReplicatedTables` it sends a returning node only what it has
 * missed, so rows must be texts that are the same on all nodes.
 */
export class LargeTableSync implements Drainable {
  readonly stop: () => void
  readonly channel: Channel
  readonly #tables: readonly ReplicatedTable<string>[]
  readonly #background: BackgroundSync | undefined
  readonly #digest = new RowDigest()
  readonly #peers = new Map<string, SyncPeer>()
  readonly #waiting = new Set<{ isOver(): boolean; then(): void }>()
  #unsent: NumberedRow[] = []
  #pull: RunningPull | undefined = undefined
  #drainTargets: readonly string[] = []
  #ticks = 0
  #ownChanges = 0
  /** When a pull has last made progress. */
  #progressTick = 0

  /** Call it before the cluster is restored. @param tables in the same order on all nodes */
  constructor(
    tables: readonly ReplicatedTable<string>[],
    cluster: Pick<Cluster, 'channel' | 'onDrain'>,
    clock: Clock,
    background?: BackgroundSync,
  ) {
    this.#background = background
    this.#tables = tables
    for (const [at, table] of tables.entries()) {
      for (const [key, row] of table) this.#digest.replace(at, key, undefined, row)
      table.onChange(({ key, before, row }) => this.#digest.replace(at, key, before, row))
      table.onUnsent((key, row) => {
        this.#ownChanges++
        if (this.#unsent.push([at, key, row]) === 1) clock.endOfTurn(() => this.push())
      })
    }
    if (!background) cluster.onDrain(this)
    this.channel = cluster.channel(background?.kind ?? ChannelKind.collections, {
      frame: (from, reader) => this.#receive(from, syncFrame.read(reader)),
      linked: (node) => {
        this.#unlink(node)
        this.#peers.set(node, { isDue: false, isMerged: false, held: [], pullTick: 0, sent: 0, applied: 0 })
        this.#sendRoots()
      },
      unlinked: (node) => this.#unlink(node),
    })
    this.stop = clock.every(tickMs, () => this.#tick())
  }

  /** Calls `then` when this node has the rows of all reachable nodes, or with false if one of them does not answer. */
  whenCaughtUp(then: (isComplete: boolean) => void): void {
    const since = this.#ticks
    // Nodes of an earlier release may lack the channel of a background table.
    const isAwaited = (node: string): boolean => !this.#background || this.channel.nodes().includes(node)
    const isComplete = (): boolean => [...this.#peers].every(([node, { isMerged }]) => isMerged || !isAwaited(node))
    const isSilent = (): boolean => this.#ticks - Math.max(since, this.#progressTick) >= silentTicks
    this.#wait(
      () => isComplete() || isSilent(),
      () => then(isComplete()),
    )
  }

  /** Whether rows that this node has missed are arriving. Such rows do not come in the order of their writes. */
  get isCatchingUp(): boolean {
    const peers = [...this.#peers.values()]
    return this.#pull?.hasNewKeys === true || peers.some(({ root, isMerged }) => root !== undefined && !isMerged)
  }

  /** Whether this node has all rows that another one had when their link came up. */
  hasRowsOf(node: string): boolean {
    return this.#peers.get(node)?.isMerged === true
  }

  /** Whether another node has all changes of this one. Later changes of third nodes do not matter, because they may never pause. */
  isCopiedBy(node: string): boolean {
    const peer = this.#peers.get(node)
    const { root } = this.#digest
    return peer?.root === root || peer?.pulledRoot === root || peer?.pulledChanges === this.#ownChanges
  }

  /** Calls `then` when the reachable nodes have applied all changes so far, or after about a second. */
  whenApplied(then: () => void): void {
    this.push()
    const untilTick = this.#ticks + confirmTicks
    const wanted = [...this.#peers].map(([node, peer]) => ({ node, peer, frames: peer.sent }))
    this.#wait(
      () =>
        this.#ticks >= untilTick ||
        wanted.every(({ node, peer, frames }) => peer.applied >= frames || this.#peers.get(node) !== peer),
      then,
    )
  }

  /**
   * Calls `then` when the reachable nodes have all changes of this one, or after about three seconds.
   * @param then gets the nodes, reachable or not, that are not known to have them
   */
  whenCopied(then: (missing: string[]) => void): void {
    const untilTick = this.#ticks + copyTicks
    const copied = new Set<string>()
    const missing = (): ChannelMember[] => {
      for (const node of this.#peers.keys()) if (this.isCopiedBy(node)) copied.add(node)
      return this.channel.members().filter(({ node }) => !copied.has(node))
    }
    this.#wait(
      () => !missing().some(({ isReachable }) => isReachable) || this.#ticks >= untilTick,
      () => then(missing().map(({ node }) => node)),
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
    return ['changes to users, rules or bans that other nodes are still copying']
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
    this.push()
    this.#sendRoots()
    this.#beginPull()
  }

  #unlink(node: string): void {
    this.#peers.delete(node)
    if (this.#pull?.node === node) this.#pull = undefined
  }

  /** Sends the changes now, and not at the end of the turn. */
  push(): void {
    const frames = [...inFrames(this.#unsent)]
    this.#unsent = []
    for (const [node, peer] of this.#peers)
      for (const rows of frames) {
        if (peer.root === undefined || peer.sent - peer.applied >= maxUnconfirmed) break
        this.#send(node, { type: 'changes', rows })
        peer.sent++
      }
  }

  #sendRoots(): void {
    const { root } = this.#digest
    for (const [node, peer] of this.#peers) {
      if (peer.sentRoot !== root) this.#send(node, { type: 'root', root })
      peer.sentRoot = root
    }
  }

  #beginPull(): void {
    for (const [node, peer] of this.#peers) {
      if (peer.root === this.#digest.root) {
        peer.isDue = false
        this.#merged(node, peer)
      }
      if (!peer.isDue || this.#pull || (peer.isMerged && this.#ticks < peer.pullTick)) continue
      peer.pullTick = this.#ticks + (this.#background?.pullPauseMs ?? 0) / tickMs
      peer.isDue = false
      this.#pull = { node, buckets: undefined, hasNewKeys: false }
      this.#progressTick = this.#ticks
      this.#send(node, { type: 'askSums' })
      // To the end, so that the nodes take turns.
      this.#peers.delete(node)
      this.#peers.set(node, peer)
    }
  }

  #receive(from: string, frame: SyncFrame | undefined): void {
    const peer = this.#peers.get(from)
    if (peer === undefined || frame === undefined) return
    const pull = this.#pull?.node === from ? this.#pull : undefined
    switch (frame.type) {
      case 'root':
        peer.root = frame.root
        peer.isDue = true
        if (!peer.isMerged) this.#beginPull()
        break
      case 'askSums':
        peer.askedRoot = this.#digest.root
        peer.askedChanges = this.#ownChanges
        return this.#sendSums(from)
      case 'pulled':
        peer.pulledRoot = peer.askedRoot!
        peer.pulledChanges = peer.askedChanges!
        break
      case 'sums':
        if (pull) this.#compare(pull, frame.sums)
        break
      case 'askRows':
        return this.#answer(from, frame.buckets)
      case 'rows':
        if (pull) pull.hasNewKeys ||= frame.rows.some(([table, key]) => this.#tables[table]?.get(key) === undefined)
        return this.#merge(frame.rows)
      case 'answered':
        if (pull?.buckets) this.#askRows(pull.node, pull.buckets)
        break
      case 'changes':
        return this.#takeChanges(from, peer, frame.rows)
      case 'applied':
        peer.applied++
    }
    this.#release()
  }

  #takeChanges(from: string, peer: SyncPeer, rows: readonly NumberedRow[]): void {
    if (peer.isMerged || this.#background?.keepsOrder !== true) {
      this.#merge(rows)
      return this.#send(from, { type: 'applied' })
    }
    this.#merge(rows.filter(([table, key]) => this.#tables[table]?.get(key) !== undefined))
    peer.held.push(rows)
  }

  #merged(node: string, peer: SyncPeer): void {
    peer.isMerged = true
    for (const rows of peer.held.splice(0)) this.#takeChanges(node, peer, rows)
  }

  #sendSums(node: string): void {
    const sums = Array.from(this.#digest.buckets, ([bucket, { sum, rows }]) => ({ bucket, sum, rows }))
    this.#send(node, { type: 'sums', sums })
  }

  #compare(pull: RunningPull, theirs: ValueOf<typeof bucketSums>): void {
    pull.buckets = []
    for (const { bucket, sum, rows } of theirs) {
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
      this.#merged(node, this.#peers.get(node)!)
      this.#send(node, { type: 'pulled' })
      this.#pull = undefined
      if ([...this.#peers.values()].some(({ isDue, isMerged }) => isDue && !isMerged)) this.#beginPull()
      return
    }
    const hashesOf = (bucket: number): number[] =>
      this.#rowsOf(bucket).map(([, key, row]) => this.#digest.hashOf(key, row))
    this.#send(node, { type: 'askRows', buckets: buckets.map((bucket) => ({ bucket, hashes: hashesOf(bucket) })) })
  }

  #answer(node: string, buckets: ValueOf<typeof bucketHashes>): void {
    const missing = buckets.flatMap(({ bucket, hashes }) => {
      const rows = this.#rowsOf(bucket)
      const known = new Set(hashes)
      return known.size === 0 ? rows : rows.filter(([, key, row]) => !known.has(this.#digest.hashOf(key, row)))
    })
    if (this.#background?.keepsOrder) missing.sort(([, a], [, b]) => (a < b ? -1 : 1))
    for (const rows of inFrames(missing)) this.#send(node, { type: 'rows', rows })
    this.#send(node, { type: 'answered' })
  }

  #rowsOf(bucket: number): NumberedRow[] {
    const table = Math.floor(bucket / bucketCount)
    const rows = this.#tables[table]?.bucket(bucket % bucketCount) ?? []
    return Array.from(rows, ([key, row]) => [table, key, row])
  }

  #merge(rows: readonly NumberedRow[]): void {
    for (const [table, key, row] of rows)
      if (this.#background?.accepts(key, row) !== false) this.#tables[table]?.receive(key, row)
  }

  #send(node: string, frame: SyncFrame): void {
    this.channel.send(node, writing(syncFrame, frame))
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
