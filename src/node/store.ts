import type { Config } from './config/config.ts'
import type { DiskError, Host } from '../base/host.ts'
import type { TopicTable } from '../base/message/topic.ts'
import { openDataFolder } from '../base/platform/files/data-folder.ts'
import { ImportFolder } from '../base/platform/files/import-files.ts'
import { removeFolder, standInFolder } from '../base/platform/files/replicated-folder.ts'
import { otherReplicaError, readHandedOver } from '../base/platform/files/handed-over.ts'
import { oldSpaceLimit } from '../base/platform/process/memory.ts'
import { recoverDiskStore } from '../store/disk-store.ts'
import { MemoryStore } from '../store/memory-store.ts'
import type { QueueEntryPages } from '../store/queue-entry-pages.ts'
import type { StoreStats } from '../store/disk-options.ts'
import type { Recovered, Store } from '../store/port.ts'
import type { StandIn } from './cluster.ts'
import { attempt } from '../base/util/attempt.ts'
import type { Replication } from './replication.ts'
import { finish, inSlices, urgentSliceMs } from '../base/util/steps.ts'
import { lazyModule } from '../base/platform/process/descriptors.ts'

const loadMosquittoImport = lazyModule(() => import('./mosquitto-db/import.ts'))
const loadReplication = lazyModule(() => import('./replication.ts'))

export interface OpenStore {
  readonly store: Store
  readonly recovered: Recovered
  readonly failed: Promise<DiskError>
  /** Undefined: nothing is stored. */
  readonly storeStats: (() => StoreStats) | undefined
  /** Infinity: it is not known. */
  readonly volumeBytes?: () => number
  readonly replication?: Replication | undefined
  readonly closeStore: () => Promise<void>
  /** Makes `closeStore` empty a data directory that was empty, so that the next start imports `mosquittoDb` again. */
  readonly discardImport?: () => void
}

/** Opens the data directory, or a store in memory. @throws DataFolderError, ReplicaError */
export async function openStore(
  config: Config,
  host: Host,
  topics: TopicTable,
  entryPages: QueueEntryPages,
  standIn?: StandIn,
  importsDamaged = false,
): Promise<OpenStore> {
  const { data, store: settings, durability } = config
  if (settings === undefined) {
    if (config.mosquittoDb !== undefined)
      host.log.warn({ file: config.mosquittoDb }, 'mosquitto.db was not imported, because the durability is memory')
    const store = new MemoryStore()
    const recovered = { sessions: [], retained: [] }
    const failed = new Promise<DiskError>(() => {})
    return { store, recovered, failed, storeStats: undefined, closeStore: () => store.close() }
  }
  const folder = await openDataFolder(data, true)
  if (folder.olderFormat !== undefined)
    host.log.warn(
      { data, from: folder.olderFormat },
      'the data directory is being converted to a new format, which older releases cannot open',
    )
  let replication: Replication | undefined
  let undoImport: (() => void) | undefined
  let isDiscarded = false
  const close = async (): Promise<void> => {
    await replication?.close()
    if (isDiscarded) undoImport?.()
    await folder.close()
  }
  try {
    new ImportFolder(data).checkFinished(config.mosquittoDb !== undefined)
    if (config.mosquittoDb !== undefined && !standIn) {
      const { importMosquittoDb } = await loadMosquittoImport()
      undoImport = await importMosquittoDb(config.mosquittoDb, {
        config,
        host,
        storeId: folder.storeId,
        importsDamaged,
      })
    }
    // Warm copies of an earlier configuration would keep their space.
    if (!config.replica || !config.cluster) removeFolder(standInFolder(data))
    // The database driver is loaded only when it is needed.
    if (config.replica) replication = await (await loadReplication()).Replication.open(config, folder, host, standIn)
    else if (config.cluster && readHandedOver(data)) throw otherReplicaError(data)
    const { disk, storeId } = replication ?? folder
    const { clock, log } = host
    const recovery = recoverDiskStore({
      ...settings,
      // The names of changed topics and rows, also of deleted ones, stay in the heap until the next checkpoint.
      checkpointBytes: Math.min(settings.checkpointBytes, Math.floor(oldSpaceLimit() / 12)),
      disk,
      lmdb: folder.lmdb,
      replica: replication?.replicator,
      clock,
      log,
      storeId,
      filesId: () => folder.filesId(),
      topics,
      entryPages,
      // Other nodes wait for the sync of a node's own records, also when its clients do not.
      durability: config.cluster && durability !== 'replicated' ? 'fsync' : durability,
    })
    // The node that runs a stand-in must go on serving its own clients.
    const { store, recovered } = standIn ? await inSlices(recovery, clock, urgentSliceMs) : finish(recovery)
    return {
      store,
      recovered,
      replication,
      failed: new Promise((resolve) => store.onFailure(resolve)),
      storeStats: () => store.stats,
      volumeBytes: () => attempt(() => disk.volumeBytes?.()) ?? Infinity,
      closeStore: () => store.close().finally(close),
      discardImport: () => void (isDiscarded = true),
    }
  } catch (error) {
    await close()
    throw folder.refusal(error)
  }
}
