import { storedPeers } from '../cluster/tables.ts'
import type { Config } from './config/config.ts'
import { type CreateServer, loadProtocols } from './config/protocols.ts'
import { TopicTable } from '../base/message/topic.ts'
import type { OpenHasher } from './access.ts'
import { type HostOf, type StoredParts, storedPartsOf } from './assembly.ts'
import type { OpenCluster, StandIn } from './cluster.ts'
import { recordedSettings } from './recorded-settings.ts'
import { applyKeptAccess } from './kept-access.ts'
import { type OpenStore, openStore } from './store.ts'
import type { OpenTracing } from './tracing.ts'
import { loadOutputs } from '../outputs/definition.ts'
import { QueueEntryPages } from '../store/queue-entry-pages.ts'
import { version } from '../base/version.ts'
import type { RecoveredSession } from '../store/port.ts'
import { lazyModule } from '../base/platform/process/descriptors.ts'

const loadTracing = lazyModule(() => import('./tracing.ts'))
const loadCluster = lazyModule(() => import('./cluster.ts'))

/** What a process loads and opens for a node. */
export interface NodeParts extends OpenStore, StoredParts {
  readonly hostOf: HostOf
  readonly topics: TopicTable
  readonly entryPages: QueueEntryPages
  readonly data: string | undefined
  readonly cluster: OpenCluster | undefined
  readonly standIn: StandIn | undefined
  readonly hasher: OpenHasher
  readonly tracing: OpenTracing | undefined
  /** The protocols besides MQTT that have a listener, by name. */
  readonly protocols: ReadonlyMap<string, CreateServer>
}

/** Loads modules, and opens the store and then the cluster port. After an error, nothing stays open. */
export async function openParts(
  config: Config,
  hostOf: HostOf,
  hasher: OpenHasher,
  standIn?: StandIn,
  importsDamaged?: boolean,
): Promise<NodeParts> {
  const topics = new TopicTable(hostOf('broker').random.below(0x1_0000_0000))
  const entryPages = new QueueEntryPages()
  const outputs = await loadOutputs(config.outputs)
  const protocols = await loadProtocols(config.listeners)
  // Opening the store ends the node's stand-in, and its clients wait from then on.
  if (config.cluster) await loadCluster()
  const opened = await openStore(config, hostOf('store'), topics, entryPages, standIn, importsDamaged)
  const { store, recovered, closeStore } = opened
  const data = config.store && config.data
  let cluster: OpenCluster | undefined
  let tracing: OpenTracing | undefined
  try {
    const stored = storedPartsOf(config, hostOf('access'), store, outputs)
    if (data !== undefined && !standIn) applyKeptAccess(data, stored.collections, store, hostOf('access').log)
    await stored.storedOutputs.applied()
    if (config.tracing) {
      // Tracing is loaded only when it is needed, like the cluster.
      const { openTracing } = await loadTracing()
      tracing = openTracing(config.tracing, hostOf('broker'), version, config.cluster?.node)
    }
    const isMember = config.cluster !== undefined || [...storedPeers(store)].length > 0
    // The cluster reads the sessions before the broker does. Without one the broker reads them one by one, to save memory.
    const sessions = isMember ? [...recovered.sessions] : []
    if (isMember) {
      const { openCluster, openIsolated } = await loadCluster()
      const context = { host: hostOf('cluster'), data, store, topics, recovered: { sessions }, standIn }
      const handoff = standIn && recordedSettings(store)?.handoff
      const own = config.cluster && { ...config.cluster, settings: { ...config.cluster.settings, ...handoff } }
      cluster = own ? await openCluster(own, context) : openIsolated(context)
    }
    const parts = {
      ...opened,
      ...stored,
      hostOf,
      topics,
      entryPages,
      data,
      cluster,
      standIn,
      hasher,
      tracing,
      protocols,
    }
    return isMember ? { ...parts, recovered: { ...recovered, sessions: takenFrom(sessions) } } : parts
  } catch (error) {
    await closeParts({ tracing, cluster, closeStore })
    throw error
  }
}

/** For a node that could not be created. */
export async function closeParts(parts: Pick<NodeParts, 'tracing' | 'cluster' | 'closeStore'>): Promise<void> {
  await parts.tracing?.close()
  await parts.cluster?.close()
  await parts.closeStore()
}

/** Empties the list when it is read, because the node keeps its parts as long as it runs. */
function* takenFrom(sessions: RecoveredSession[]): Iterable<RecoveredSession> {
  yield* sessions.splice(0)
}
