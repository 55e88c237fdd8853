import type { Durability, Lsn, Store, StoredCopy } from './port.ts'
import type { TableName } from './tables/names.ts'
import type { Codec, Table } from './tables/table.ts'
import { Tables } from './tables/tables.ts'

/** For brokers without a data directory. It stores nothing, so no acknowledgement has to wait. */
export class MemoryStore implements Store {
  readonly hasDisk = false
  readonly highestDurability: Store['highestDurability'] = 'fsync'
  readonly offsetMs = 0
  readonly next: Lsn = 0
  readonly durable: Lsn = Infinity
  readonly written: Lsn = Infinity
  readonly full = false
  readonly stalled: boolean = false
  readonly behind = false
  readonly #tables = new Tables()

  reached(_durability: Durability): Lsn {
    return Infinity
  }

  onProgress(_listener: () => void): void {}

  whenDurable(_lsn: Lsn, then: () => void): void {
    then()
  }

  observeDurable(_lsn: Lsn, then: () => void): void {
    then()
  }

  requestSync(_lsn: Lsn): void {}

  onCommit(_listener: () => void): void {}

  sync(): Lsn {
    return 0
  }

  setStateSource(): void {}

  table<T>(name: TableName, codec: Codec<T>): Table<T> {
    return this.#tables.open(name, codec)
  }

  atomically<T>(changes: () => T): T {
    return changes()
  }

  newSessionNumber(): number {
    return 0
  }

  session(): Lsn {
    return 0
  }

  ended(): Lsn {
    return 0
  }

  subscribed(): Lsn {
    return 0
  }

  unsubscribed(): Lsn {
    return 0
  }

  recipient(): void {}

  internalRecipient(): void {}

  message(): Lsn {
    return 0
  }

  endMessage(): Lsn {
    return 0
  }

  endUnsynced(): void {}

  retainedChanged(): void {}

  pubrel(): Lsn {
    return 0
  }

  pubrec(): Lsn {
    return 0
  }

  settled(): void {}

  read(): StoredCopy | undefined {
    return undefined
  }

  peek(): undefined {}

  fetch(_lsn: Lsn, then: (found: boolean) => void): void {
    then(false)
  }

  readNow(): StoredCopy | undefined {
    return undefined
  }

  writtenMs(): undefined {}

  close(): Promise<void> {
    return Promise.resolve()
  }
}
