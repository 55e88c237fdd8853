import type { Clock } from '../../base/host.ts'
import { bucketCount } from '../../base/util/bucket-map.ts'
import { IdWindows } from '../../base/util/id-windows.ts'
import { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { Store } from '../../store/port.ts'
import { textCodec } from '../../store/tables/codecs.ts'
import type { DeviceOwner } from './device.ts'
import { GatewayIndex } from './gateways/gateway-index.ts'
import { hasSingleName, kindOf, nameOf } from './keys.ts'
import { gatewayIn } from './lazy-row.ts'
import { mergeRows } from './merge.ts'
import { decodeRecord, encodeRecord, mergeRecords } from './nameless-record.ts'
import { RowIndex } from './row-index.ts'
import { decodeRow, type DeviceRow, emptyRow, encodeRow } from './row.ts'

/** What a row adds to its `BucketSummary`. */
const summaryBytes = 10
/** The header of a key that `RowIndex` keeps, and its place in a set. */
const indexedKeyBytes = 60
/** `GatewayIndex` also keeps the row of a gateway as objects, beside its text. */
const gatewayBytes = 900
/** A device by topic takes about this, its key twice and half of its text. */
const entryBytes = 150
const twoByteCharacter = /[\u0100-\uffff]/

interface MemoryLimits {
  readonly limitBytes: number
  readonly heapLimitBytes?: number | undefined
}

/** The rows of the list, and the memory that they take. */
export class DeviceTable {
  readonly rows: ReplicatedTable<string>
  readonly index = new RowIndex()
  /** The keys of the devices' rows. `DeviceView` adds the users. */
  readonly byId: IdWindows<string>
  readonly gateways = new GatewayIndex()
  /** The rows of `Runs` that the store had, so that the start passes over the table only once. */
  readonly loadedRuns = new Map<string, string>()
  /** Whether a user has ever had attributes. If not, a lookup for each device is saved. */
  hasUserRows = false
  /** What the rows take beside the store's table and the names in `index`. */
  #heapBytes = 0
  readonly #clock: Pick<Clock, 'wall'>
  readonly #memory: MemoryLimits

  constructor(store: Pick<Store, 'table'>, clock: Pick<Clock, 'wall'>, memory: MemoryLimits) {
    this.#clock = clock
    this.#memory = memory
    this.rows = new ReplicatedTable(store, { name: 'devices', isStored: true, codec: textCodec, merge: mergeTexts })
    for (const bucket of this.rows.buckets(0, bucketCount)) this.#load(bucket)
    // After a start, the first reader fills its window.
    this.byId = new IdWindows(this.rows.size === 0 ? [{}, { natural: true }] : [])
    this.rows.onChange(({ key, row, before }) => this.#changed(key, before, row))
  }

  /** An estimate. */
  get bytes(): number {
    return this.rows.packedBytes + this.#heapBytes + this.index.bytes
  }

  /** 4 MiB of a memory limit of 128 MiB, and 100 MiB of 512 MiB. The indexes are in V8's heap, so more than 512 MiB needs a larger heap. */
  get limitBytes(): number {
    const { limitBytes, heapLimitBytes = 0 } = this.#memory
    const inHeap = Math.max(2 ** 29, heapLimitBytes / 8)
    return Math.min(Math.max(limitBytes / 32, (limitBytes - 112 * 2 ** 20) / 4), inHeap)
  }

  /** The part of `limitBytes` that is in use. */
  get fill(): number {
    return this.bytes / this.limitBytes
  }

  /** The part of its share for devices by topic that a user has taken. */
  shareFillOf(owner: DeviceOwner): number {
    return this.gateways.fillOf(owner, this.limitBytes - this.bytes)
  }

  get(key: string): DeviceRow | undefined {
    const text = this.rows.get(key)
    return text === undefined ? undefined : decodeRow(text)
  }

  /** @param row must win the merge with the present one */
  set(key: string, row: DeviceRow): void {
    const text = encodeRow(row)
    if (text !== this.rows.get(key)) this.rows.replace(key, text)
  }

  /** A row without content that replaces this one on all nodes. */
  tombstoneOf({ removedMs }: DeviceRow): DeviceRow {
    return { ...emptyRow, removedMs: Math.max(Math.floor(this.#clock.wall()), removedMs + 1) }
  }

  #load(bucket: Iterable<[key: string, row: string]>): void {
    for (const [key, row] of bucket) {
      // Most devices are in no index.
      if (hasSingleName(key) && gatewayIn(row) === '') this.#heapBytes += summaryBytes
      else this.#index(key, undefined, row)
      if (kindOf(key) === 'run') this.loadedRuns.set(key, row)
    }
  }

  #changed(key: string, before: string | undefined, row: string | undefined): void {
    this.#index(key, before, row)
    if (kindOf(key) === 'device' && (before === undefined || row === undefined))
      this.byId[row === undefined ? 'delete' : 'add']({ id: nameOf(key).id, key })
  }

  #index(key: string, before: string | undefined, row: string | undefined): void {
    const bytesBefore = bytesOf(key, before)
    const bytes = bytesOf(key, row)
    if (kindOf(key) === 'gateway') this.#heapBytes += bytes - bytesBefore
    else if (before === undefined || row === undefined)
      this.#heapBytes += heapBytesOf(key) * (Number(row !== undefined) - Number(before !== undefined))
    this.gateways.replace(key, before, row, bytesBefore, bytes)
    this.index.replace(key, before, row)
    this.hasUserRows ||= kindOf(key) === 'user'
  }
}

function mergeTexts(known: string, other: string, key: string): string {
  if (kindOf(key) === 'run') return Number(other) > Number(known) ? other : known
  if (kindOf(key) === 'nameless-user') return encodeRecord(mergeRecords(decodeRecord(known), decodeRecord(other)))
  return encodeRow(mergeRows(decodeRow(known), decodeRow(other)))
}

/** `RowIndex` keeps the keys that do not follow from a single name. */
function heapBytesOf(key: string): number {
  const { id, user = id, tenant } = nameOf(key)
  const isIndexed = user !== id || tenant !== undefined || kindOf(key) === 'nameless'
  return summaryBytes + (isIndexed ? indexedKeyBytes + textBytes(key) : 0)
}

/** What a row counts for the share of its user. Unlike its packed size, this is the same on each node and after a start. */
function bytesOf(key: string, row: string | undefined): number {
  if (row === undefined) return 0
  if (kindOf(key) === 'gateway') return gatewayBytes + textBytes(key) + textBytes(row)
  return entryBytes + 2 * textBytes(key) + Math.ceil(textBytes(row) / 2)
}

/** V8 takes two bytes for each character of a text that is not in Latin-1. */
export function textBytes(text: string): number {
  return twoByteCharacter.test(text) ? 2 * text.length : text.length
}
