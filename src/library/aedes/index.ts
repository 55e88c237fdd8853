import { silentLog } from '../../admin/api/log-level.ts'
import type { Log } from '../../base/host.ts'
import type { TopicTable } from '../../base/message/topic.ts'
import { openDataFolder } from '../../base/platform/files/data-folder.ts'
import { ImportFolder } from '../../base/platform/files/import-files.ts'
import { clock } from '../../base/platform/host.ts'
import { openDiskStore } from '../../store/disk-store.ts'
import { AedesPersistence, type OpenedStore } from './persistence.ts'

export type { Log } from '../../base/host.ts'
export { DataFolderError } from '../../base/platform/files/data-folder.ts'
export { DiskFullError, NotOpenError } from './durability.ts'
export { NoSuchPacketError } from './outgoing.ts'
export type { AedesPacket, AedesPubrel } from './packet.ts'
export { type AedesBroker, type AedesClient, AedesPersistence } from './persistence.ts'
export type { AedesSubscription } from './subscriptions.ts'

export interface AedesPersistenceOptions {
  /** The data directory. It is created if it does not exist. Only one broker may use it at a time. */
  readonly data: string
  /** For messages of the store, for example `pino()`. Default: none. */
  readonly log?: Log
}

/**
 * godwit's disk store for Aedes 1:
 *
 *     const persistence = aedesPersistence({ data: './data' })
 *     const broker = await Aedes.createBroker({ persistence })
 *     …
 *     broker.close(() => persistence.destroy())
 *
 * `createBroker` rejects with a DataFolderError when the folder cannot be used.
 */
export function aedesPersistence({ data, log = silentLog }: AedesPersistenceOptions): AedesPersistence {
  return new AedesPersistence((topics) => open(data, log, topics))
}

async function open(data: string, log: Log, topics: TopicTable): Promise<OpenedStore> {
  const folder = await openDataFolder(data, true)
  try {
    new ImportFolder(data).checkFinished()
    const { disk, lmdb, storeId } = folder
    const { store, recovered } = openDiskStore({ disk, lmdb, clock, log, storeId, topics })
    return { clock, store, recovered, close: () => folder.close() }
  } catch (error) {
    await folder.close()
    throw folder.refusal(error)
  }
}
