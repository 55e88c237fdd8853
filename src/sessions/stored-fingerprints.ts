import type { Store } from '../store/port.ts'
import { numberCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'
import { type PacketIds, unknownFingerprint } from './packet-ids.ts'

/** The oldest rows are deleted beyond this, which also removes those of sessions that have ended. */
const maxRows = 10_000
const maxRowsPerConnection = 100

/**
 * The fingerprints of QoS 2 messages whose packet ids were still open when a connection ended. Such an id can stay open for weeks,
 * and so across restarts. A message whose PUBREL comes on the same connection writes nothing here.
 *
 * A node without a cluster has the table of `HeldPacketIds` to itself. Its keys are negative, so a cluster finds no session for
 * them, and deletes the rows.
 */
export class StoredFingerprints {
  readonly #table: Table<number>
  /** The same rows, for a look-up that allocates no string. */
  readonly #rows = new Map<number, number>()

  constructor(store: Store) {
    this.#table = store.table('held-packet-ids', numberCodec)
    for (const [key, fingerprint] of this.#table) if (key.startsWith('-')) this.#rows.set(Number(key), fingerprint)
  }

  get(session: number, packetId: number): number {
    return this.#rows.get(keyOf(session, packetId)) ?? unknownFingerprint
  }

  save(session: number, ids: PacketIds): void {
    let saved = 0
    for (const packetId of ids) {
      const key = keyOf(session, packetId)
      const fingerprint = ids.fingerprintOf(packetId)
      if (fingerprint === unknownFingerprint) continue
      if (++saved > maxRowsPerConnection) return
      if (this.#rows.get(key) === fingerprint) continue
      this.#rows.set(key, fingerprint)
      this.#table.set(String(key), fingerprint)
      if (this.#rows.size > maxRows) this.#delete(this.#rows.keys().next().value!)
    }
  }

  delete(session: number, packetId: number): void {
    if (this.#rows.size > 0) this.#delete(keyOf(session, packetId))
  }

  #delete(key: number): void {
    if (this.#rows.delete(key)) this.#table.delete(String(key))
  }
}

function keyOf(session: number, packetId: number): number {
  return -(session * 65_536 + packetId)
}
