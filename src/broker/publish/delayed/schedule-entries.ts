import { BucketMap } from '../../../base/util/bucket-map.ts'
import { struct, varint } from '../../../coordination/port/wire/fields.ts'
import type { Store } from '../../../store/port.ts'
import type { Codec, Table } from '../../../store/tables/table.ts'

/** What the schedule needs to know of a delayed message without reading it. */
export interface ScheduleEntry {
  /** The number that it got when it arrived. It gets a new one when it is moved to the end of the queue. */
  readonly arrival: number
  /** When it is due by the wall clock; 0: it is due at its expiry, in the store's time. */
  readonly unixSeconds: number
}

const entryCodec: Codec<ScheduleEntry> = struct({ arrival: varint, unixSeconds: varint })

/** Entries by the number of their message. A message with a delay needs none until it is moved. */
export class ScheduleEntries {
  readonly #stored: Table<ScheduleEntry>
  /** For messages that are only in memory. */
  readonly #volatile = new BucketMap<ScheduleEntry>()
  /** The present numbers of moved messages, by their numbers of arrival. */
  readonly #moved = new BucketMap<number>()

  constructor(store: Pick<Store, 'table'>) {
    this.#stored = store.table('delayed-schedule', entryCodec)
  }

  get(seq: number): ScheduleEntry {
    const key = String(seq)
    return this.#volatile.get(key) ?? this.#stored.get(key) ?? { arrival: seq, unixSeconds: 0 }
  }

  /** Call it before the message is recorded, so that a crash leaves no message without its entry. */
  set(seq: number, entry: ScheduleEntry, isStored: boolean): void {
    if (entry.arrival === seq && entry.unixSeconds === 0) return
    if (isStored) this.#stored.set(String(seq), entry)
    else this.#volatile.set(String(seq), entry)
  }

  /** The present number of a message. */
  seqOf(arrival: number): number {
    return this.#moved.get(String(arrival)) ?? arrival
  }

  moved(arrival: number, seq: number): void {
    this.#moved.set(String(arrival), seq)
  }

  delete(seq: number): void {
    const { arrival } = this.get(seq)
    if (this.#moved.get(String(arrival)) === seq) this.#moved.delete(String(arrival))
    if (!this.#volatile.delete(String(seq))) this.#stored.delete(String(seq))
  }

  /** Deletes the entries whose messages a crash or damage has removed. */
  keep(exists: (seq: number) => boolean): void {
    for (const key of [...this.#stored.keys()]) if (!exists(Number(key))) this.#stored.delete(key)
  }
}
