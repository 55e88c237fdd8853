import type { BrokerServices } from '../../clients/broker-services.ts'
import { type EdgeKeeper, type EdgeNode, EdgeNodes } from '../../payloads/formats/sparkplug/edge-nodes.ts'
import type { Quota } from '../../base/quotas/quotas.ts'
import type { Lsn, Store } from '../../store/port.ts'
import { jsonCodec, numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'

/** Who has sent a birth. */
export interface BirthSender {
  readonly client?: string | undefined
  /** The number of the sender's session in the store. 0: it has none. Undefined: the sender is a bridge, an output or the operator. */
  readonly session?: number | undefined
}

interface BirthRow extends BirthSender {
  readonly owner: string
  /** In Base64. */
  readonly payload: string
  /** `Store.filesId` */
  readonly files?: string | undefined
}

/** In place of a position, while a message is missing. */
const unknownPosition = -1
/** Edge nodes that one birth examines to free memory. */
const maxExamined = 32

/** Keeps the births within the shares of their owners, and some of them on disk. */
export class BirthStore implements EdgeKeeper {
  readonly edges = new EdgeNodes(this)
  /** The log positions of the last change of a birth, and of a position. The reader resets them. */
  readonly changed = { birth: 0 as Lsn, position: 0 as Lsn }
  readonly #store: Store
  readonly #quota: Quota
  /** The edge node that has been silent for longest comes first. */
  readonly #byOwner = new Map<string, Set<EdgeNode>>()
  /** By `rowKey`. */
  readonly #rows: Table<BirthRow>
  readonly #positions: Table<number>
  readonly #isConnected: (edge: EdgeNode) => boolean

  constructor(
    { store, sessions, memory }: Pick<BrokerServices, 'store' | 'sessions' | 'memory'>,
    isConnected: (edge: EdgeNode) => boolean,
  ) {
    this.#store = store
    this.#isConnected = isConnected
    this.#quota = sessions.quotas.unlisted('Sparkplug births', () => memory.tableBytes)
    this.#rows = store.table('sparkplug-births', jsonCodec<BirthRow>())
    this.#positions = store.table('sparkplug-seqs', numberCodec)
  }

  /** Call it once, at the start. @param onEdge gets the sender of each restored birth */
  restore(onEdge: (edge: EdgeNode, sender: BirthSender) => void): void {
    const store = this.#store
    for (const [key, row] of [...this.#rows]) {
      const [name, device] = key.split('\0') as [string, string]
      const { owner, payload } = row
      const position = this.#positions.get(name) ?? unknownPosition
      // A backup lacks the births that have followed it, and the sequence alone does not always show that.
      if (position !== unknownPosition && store.continues?.(row.files) !== false)
        this.edges.restore({ edge: name, device, kind: 'BIRTH' }, Buffer.from(payload, 'base64'), owner, position)
      const edge = this.edges.all.get(name)
      if (edge) onEdge(edge, row)
      if (edge?.births.has(device)) {
        this.#quota.take(owner, payload.length)
        if (row.files !== store.filesId) this.#rows.set(key, { ...row, files: store.filesId })
      } else this.#rows.delete(key)
    }
    for (const name of this.#positions.keys()) if (!this.edges.all.has(name)) this.#positions.delete(name)
  }

  /** Stores the birth that `edges` has just taken. */
  save(edge: EdgeNode, device: string, bytes: Uint8Array, sender: BirthSender): void {
    const key = rowKey(edge, device)
    if (!edge.births.has(device) || this.#rows.has(key)) return
    const payload = Buffer.from(bytes).toString('base64')
    if (this.#quota.refusal(edge.owner, payload.length) !== undefined) return
    this.#quota.take(edge.owner, payload.length)
    this.#positions.set(edge.name, edge.sequence.position ?? unknownPosition)
    this.changed.birth = this.#rows.set(key, { owner: edge.owner, payload, ...sender, files: this.#store.filesId })
  }

  /** After each message of an edge node. */
  advanced(edge: EdgeNode): void {
    if (this.#positions.has(edge.name))
      this.changed.position = this.#positions.set(edge.name, edge.sequence.position ?? unknownPosition)
    this.#moveToEnd(edge)
  }

  of(owner: string): Iterable<EdgeNode> {
    return this.#byOwner.get(owner) ?? []
  }

  resize(edge: EdgeNode, bytes: number): boolean {
    const { owner } = edge
    if (bytes > 0 && !this.#evictFor(edge, bytes)) return false
    this.#quota.take(owner, edge.bytes + bytes)
    if (edge.bytes > 0) this.#quota.release(owner, edge.bytes)
    else this.#byOwner.getOrInsertComputed(owner, () => new Set()).add(edge)
    if (edge.bytes + bytes === 0) this.#forget(edge)
    return true
  }

  ended(edge: EdgeNode, device: string): void {
    const row = this.#rows.get(rowKey(edge, device))
    if (row === undefined) return
    this.#quota.release(row.owner, row.payload.length)
    this.changed.birth = this.#rows.delete(rowKey(edge, device))
  }

  #forget(edge: EdgeNode): void {
    const own = this.#byOwner.get(edge.owner)!
    own.delete(edge)
    if (own.size === 0) this.#byOwner.delete(edge.owner)
    this.#quota.release(edge.owner, 0)
    this.#positions.delete(edge.name)
  }

  /** An edge node that has left without an NDEATH gives way to others of its owner. */
  #evictFor(edge: EdgeNode, bytes: number): boolean {
    const fits = (): boolean => this.#quota.refusal(edge.owner, bytes) === undefined
    let left = bytes > this.#quota.of(edge.owner) ? 0 : maxExamined
    for (const other of this.of(edge.owner)) {
      if (left-- === 0 || fits()) break
      if (other === edge || this.#isConnected(other)) this.#moveToEnd(other)
      else this.edges.remove(other)
    }
    return fits()
  }

  #moveToEnd(edge: EdgeNode): void {
    const own = this.#byOwner.get(edge.owner)!
    own.delete(edge)
    own.add(edge)
  }
}

const rowKey = (edge: EdgeNode, device: string): string => `${edge.name}\0${device}`
