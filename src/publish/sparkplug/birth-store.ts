import type { BrokerServices } from '../../broker-services.ts'
import { FormatError } from '../../formats/decoded.ts'
import { readOutline } from '../../formats/sparkplug/birth.ts'
import { type EdgeKeeper, type EdgeNode, EdgeNodes } from '../../formats/sparkplug/edge-nodes.ts'
import type { Quota } from '../../store/quotas.ts'
import { jsonCodec, numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'

interface BirthRow {
  readonly owner: string
  /** In Base64. */
  readonly payload: string
}

/** Edge nodes that one birth examines to make room. */
const maxExamined = 32

/** Keeps the births within the shares of their owners, and some of them on disk. */
export class BirthStore implements EdgeKeeper {
  readonly edges = new EdgeNodes(this)
  readonly #quota: Quota
  /** The one that has been silent for longest comes first. */
  readonly #byOwner = new Map<string, Set<EdgeNode>>()
  /** By `rowKey`. */
  readonly #rows: Table<BirthRow>
  readonly #nextSeqs: Table<number>
  readonly #isConnected: (edge: EdgeNode) => boolean

  constructor(
    { store, sessions, memory }: Pick<BrokerServices, 'store' | 'sessions' | 'memory'>,
    isConnected: (edge: EdgeNode) => boolean,
  ) {
    this.#isConnected = isConnected
    this.#quota = sessions.quotas.unlisted('Sparkplug births', () => memory.tableBytes)
    this.#rows = store.table('sparkplug-births', jsonCodec<BirthRow>())
    this.#nextSeqs = store.table('sparkplug-seqs', numberCodec)
  }

  /** Call it once, at the start. */
  restore(): void {
    for (const [key, { owner, payload }] of this.#rows) {
      const [name, device] = key.split('\0') as [string, string]
      const nextSeq = this.#nextSeqs.get(name)
      const outline = readOutline(Buffer.from(payload, 'base64'))
      const isUsable = nextSeq !== undefined && !(outline instanceof FormatError)
      const edge = isUsable ? this.edges.define({ edge: name, device }, outline, owner) : undefined
      if (edge) edge.nextSeq = nextSeq!
      if (edge?.births.has(device)) this.#quota.take(owner, payload.length)
      else this.#rows.delete(key)
    }
    for (const name of this.#nextSeqs.keys()) if (!this.edges.all.has(name)) this.#nextSeqs.delete(name)
  }

  /** Stores the birth that `edges` has just taken. */
  save(edge: EdgeNode, device: string, bytes: Uint8Array): void {
    if (!edge.births.has(device)) return
    const payload = Buffer.from(bytes).toString('base64')
    if (this.#quota.refusal(edge.owner, payload.length) !== undefined) return
    this.#quota.take(edge.owner, payload.length)
    this.#nextSeqs.set(edge.name, edge.nextSeq)
    this.#rows.set(rowKey(edge, device), { owner: edge.owner, payload })
  }

  /** After each message of an edge node. */
  advanced(edge: EdgeNode): void {
    if (this.#nextSeqs.has(edge.name)) this.#nextSeqs.set(edge.name, edge.nextSeq)
    this.#moveToEnd(edge)
  }

  of(owner: string): Iterable<EdgeNode> {
    return this.#byOwner.get(owner) ?? []
  }

  resize(edge: EdgeNode, bytes: number): boolean {
    const { owner } = edge
    if (bytes > 0 && !this.#makeRoom(edge, bytes)) return false
    this.#quota.take(owner, edge.bytes + bytes)
    if (edge.bytes > 0) this.#quota.release(owner, edge.bytes)
    else this.#byOwner.set(owner, (this.#byOwner.get(owner) ?? new Set<EdgeNode>()).add(edge))
    if (edge.bytes + bytes === 0) this.#forget(edge)
    return true
  }

  ended(edge: EdgeNode, device: string): void {
    const row = this.#rows.get(rowKey(edge, device))
    if (row === undefined) return
    this.#quota.release(row.owner, row.payload.length)
    this.#rows.delete(rowKey(edge, device))
  }

  #forget(edge: EdgeNode): void {
    const own = this.#byOwner.get(edge.owner)!
    own.delete(edge)
    if (own.size === 0) this.#byOwner.delete(edge.owner)
    this.#quota.release(edge.owner, 0)
    this.#nextSeqs.delete(edge.name)
  }

  /** An edge node that has left without an NDEATH gives way to others of its owner. */
  #makeRoom(edge: EdgeNode, bytes: number): boolean {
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
