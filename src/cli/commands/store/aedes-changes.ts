import { createHash } from 'node:crypto'
import type { SourcePacket, SourceSubscription } from '../../../node/aedes-import/transfer.ts'
import { ImportRefusal } from '../../../node/mosquitto-db/import.ts'

export function sourceChanged(): ImportRefusal {
  return new ImportRefusal('the source changed during the import. Stop all Aedes processes first')
}

/**
 * Detects a running Aedes: a list must have no entry that it lacked when it was first read to its end. An entry may vanish, because
 * Redis and MongoDB expire messages by themselves.
 */
export class FirstReads {
  /** The hashes of the entries, by the name of the list. */
  readonly #lists = new Map<string, readonly number[]>()

  /** Passes on the entries of a list. @throws ImportRefusal for a new one */
  async *compare<Entry extends SourcePacket | SourceSubscription>(
    name: string,
    entries: Iterable<Entry> | AsyncIterable<Entry>,
  ): AsyncGenerator<Entry> {
    const first = this.#lists.has(name) ? new Set(this.#lists.get(name)) : undefined
    const hashes: number[] = []
    for await (const entry of entries) {
      if (first === undefined) hashes.push(hashOf(entry))
      else if (!first.has(hashOf(entry))) throw sourceChanged()
      yield entry
    }
    // A copy has no spare capacity.
    if (first === undefined) this.#lists.set(name, hashes.slice())
  }
}

/** The fields include `brokerId` and `brokerCounter`, which tell equal messages apart. */
function hashOf(entry: SourcePacket): number {
  const { payload } = entry
  const isBytes = payload instanceof Uint8Array
  const hash = createHash('sha256').update(JSON.stringify(isBytes ? { ...entry, payload: undefined } : entry))
  if (isBytes) hash.update(payload)
  return hash.digest().readUIntLE(0, 6)
}
