import type { FleetBroker } from '../fleet/fleet-broker.ts'
import { AbsentCopies, type AbsentCopy } from '../cluster/failover/absent-copies.ts'
import { type Displacement, Displacements } from '../cluster/failover/displacements.ts'
import { Failover, type StandInRequest } from '../cluster/failover/failover.ts'
import { mutedWhen } from '../cluster/failover/muted-net.ts'
import { successorOf } from '../cluster/failover/successor-keys.ts'
import { Successors } from '../cluster/failover/successors.ts'
import { type Shortage, TakeoverRoom } from '../cluster/failover/takeover-room.ts'
import type { Config } from './config/config.ts'
import { hostPortText } from '../base/util/host-port.ts'
import type { Disk, Host } from '../base/host.ts'
import type { DataFolder } from '../base/platform/files/data-folder.ts'
import {
  type HandedOver,
  otherReplicaError,
  readHandedOver,
  removeHandedOver,
  writeHandedOver,
} from '../base/platform/files/handed-over.ts'
import { lazyModule } from '../base/platform/process/descriptors.ts'
import { attempt } from '../base/util/attempt.ts'
import { fnv } from '../base/util/hash.ts'
import { standInCacheBytes } from '../cluster/failover/stand-in-memory.ts'
import {
  keepStandInFolder,
  MarkedFolder,
  standInFolder,
  StandInFolders,
} from '../base/platform/files/replicated-folder.ts'
import { type LogBranch, DivergedError, ReplicaError } from '../store/replica/database.ts'
import { includesStop } from '../store/replica/history.ts'
import { type OpenOptions, openReplica } from '../store/replica/open.ts'
import { PostgresDatabase } from '../store/replica/postgres.ts'
import { promiseOf } from '../store/replica/procedure.ts'
import { answerRecall, type RecalledStandIn } from '../store/replica/recall.ts'
import type { Replicator } from '../store/replica/replicator.ts'
import { sealedListName } from '../store/replica/sealed-files.ts'
import { WarmCopies } from '../store/replica/warm-copies.ts'
import type { OpenCluster, StandIn } from './cluster.ts'
import { checkFreePorts } from './free-ports.ts'
import type { ReloadStep } from './reload-steps.ts'
import type { LoadedOutput } from '../outputs/definition.ts'
import type { RunningNode } from './node.ts'

const loadCluster = lazyModule(() => import('./cluster.ts'))

/** A node that runs as a stand-in. */
type StandInNode = Pick<RunningNode, 'failed' | 'left' | 'standInSteps' | 'close'>

interface OpenWarmCopies {
  readonly copies: WarmCopies
  /** With a connection of its own, so that no commit and no read of the leases waits for a download. */
  readonly database: PostgresDatabase
}

export type StartStandIn = (config: Config, standIn: StandIn) => Promise<StandInNode>

/** The replica of a node, and the stand-ins that it runs for failed nodes. */
export class Replication {
  readonly disk: Disk
  readonly storeId: number
  readonly #folder: MarkedFolder<LogBranch>
  /** Undefined: this is a stand-in, or there is no cluster. */
  readonly #warm: OpenWarmCopies | undefined
  #config: Config
  /** Undefined: it has not started, is a stand-in, or has no cluster. */
  #cluster: OpenCluster['node'] | undefined = undefined
  #successors: Successors | undefined = undefined
  #failover: Failover | undefined = undefined
  #absentCopies: AbsentCopies | undefined = undefined
  #displacements: Displacements | undefined = undefined
  #room: TakeoverRoom | undefined = undefined
  #stopAnswering = (): void => {}
  readonly #running = new Map<string, StandInNode>()
  /** The end of each stand-in, and the function that stops it. A promise that all shared would keep the ended ones in memory. */
  readonly #ends = new Map<Promise<void>, () => void>()

  private constructor(
    readonly replicator: Replicator,
    readonly database: PostgresDatabase,
    folder: MarkedFolder<LogBranch>,
    config: Config,
    warm: OpenWarmCopies | undefined,
  ) {
    this.#warm = warm
    if (warm) replicator.disk.freeBytes = () => warm.copies.makeRoom()
    this.disk = replicator.disk
    this.storeId = folder.storeId
    this.#folder = folder
    this.#config = config
    replicator.hasLocalClasses = hasLocalClasses(config)
  }

  /** Claims the copy of the node, and restores the folder from it if necessary. @throws ReplicaError, ListenError, DataFolderError, and as `clusterIdOf` */
  static async open(
    config: Config,
    opened: DataFolder,
    host: Host,
    standIn: StandIn | undefined,
  ): Promise<Replication> {
    const { cluster, data } = config
    const settings = config.replica!
    if (opened.lmdb)
      throw new ReplicaError(`${data} has an older format: start and stop the broker once without replica`)
    // The claim ends the node's stand-in, so a start that cannot succeed must fail before it.
    if (cluster && !standIn) await checkFreePorts(config)
    const clusterId =
      standIn?.clusterId ?? (cluster && (await (await loadCluster()).clusterIdOf(cluster, data, host.log)))
    const warm = cluster && !standIn ? openWarmCopies(config, opened.disk, host) : undefined
    const folder = new MarkedFolder<LogBranch>(data, opened)
    const address = standIn?.address ?? (cluster ? (cluster.advertise ?? hostPortText(cluster.listen)) : '')
    const database = new PostgresDatabase(settings, host)
    try {
      const options = {
        host,
        database,
        settings,
        folder,
        address,
        clusterId,
        node: settings.node,
        standIn: standIn?.on,
        finalCommit: standIn?.finalCommit,
        warmFiles: standIn?.warmFiles,
        makeRoom: standIn?.makeRoom ?? ((bytes: number) => warm?.copies.makeRoom(bytes)),
        checkCopy: cluster && !standIn ? handoverCheckOf(config) : undefined,
      }
      const replicator = await promiseOf(openReplica(options))
      return new Replication(replicator, database, folder, config, warm)
    } catch (error) {
      await Promise.all([database.close(), warm?.database.close(), folder.close()])
      throw error
    }
  }

  /** The failed nodes that this one has taken over. */
  get standIns(): string[] {
    return [...this.#running.keys()]
  }

  absentCopy(node: string): AbsentCopy | undefined {
    return this.#absentCopies?.of(node)
  }

  shortage(): Shortage | undefined {
    return this.#room?.shortage()
  }

  displacements(): readonly Displacement[] {
    return this.#displacements?.current() ?? []
  }

  /** Call it when the store has failed, while the cluster still runs. */
  reportDisplacement(): void {
    const { displacedBy } = this.replicator
    if (displacedBy) this.#displacements?.report(displacedBy)
  }

  /** For a stand-in, before its outputs start. */
  answerRecall(standIn: RecalledStandIn): void {
    const { database, replicator } = this
    this.#stopAnswering = answerRecall({ ...standIn, database, replicator, node: this.#config.replica!.node })
  }

  /** The node serves clients. @param open undefined: it takes over no other nodes */
  start(open: OpenCluster | undefined, broker: FleetBroker, start: StartStandIn, tune?: () => () => void): void {
    const { host, memory } = broker.parts
    this.replicator.serve()
    if (open?.tunnels === undefined) return
    const { node: cluster, address, tunnels, clusterId } = open
    this.#cluster = cluster
    removeHandedOver(this.#config.data)
    this.#writeHandedOver({ isRunning: true })
    const startStandIn = (request: StandInRequest): (() => void) => {
      const { promise: stopped, resolve: stop } = Promise.withResolvers<void>()
      const endTuning = tune?.()
      const end = this.#runStandIn({ ...request, on: cluster.node, runner: broker, clusterId }, start, host, stopped)
        .catch((error: unknown) => (error as Error).message)
        .then((why) => {
          this.#ends.delete(end)
          endTuning?.()
          request.ended(why)
        })
      this.#ends.set(end, stop)
      return stop
    }
    const { database, replicator } = this
    const room = (this.#room = new TakeoverRoom({
      cluster,
      clock: host.clock,
      disk: replicator.disk,
      sizes: this.#config.store,
      memory,
      sharedBytes: () => broker.sharedBytes,
    }))
    this.#failover = new Failover({
      host,
      cluster,
      address,
      tunnels,
      startStandIn,
      database,
      replicator,
      room,
      successorOf: (node) => successorOf(cluster, node),
    })
    this.#successors = new Successors({ cluster, clock: host.clock, room, warm: this.#warm!.copies })
    this.#displacements = new Displacements(cluster, { holder: replicator.branch, address })
    this.#absentCopies = new AbsentCopies(cluster, database, host.clock, room)
  }

  /** Prepares the reload of this node's stand-ins too, so that their failure changes nothing either. */
  reloadSteps(next: Config, outputs: readonly LoadedOutput[]): ReloadStep[] {
    const { data, store, cluster, replica } = this.#config
    const config = { ...next, data, store, cluster, replica }
    const ofStandIns = [...this.#running].flatMap(([node, running]) =>
      running
        .standInSteps(standInConfig(config, node), outputs)
        .map(([part, apply]): ReloadStep => [`${part} of the stand-in for ${node}`, apply]),
    )
    const use = (): void => {
      this.#config = config
      // Listeners and their clients keep the class that they have.
      this.replicator.hasLocalClasses ||= hasLocalClasses(next)
    }
    return [['replica', use], ...ofStandIns]
  }

  /** The node begins to stop. If all nodes do so, none takes over another one. */
  refuseTakeovers(): void {
    this.#failover?.stop()
  }

  /** Call it while the cluster still runs. Another node then takes over. */
  async stopStandIns(): Promise<void> {
    this.#failover?.stop()
    this.#stopAnswering()
    this.#absentCopies?.stop()
    this.#room?.stop()
    this.#successors?.stop()
    for (const stop of this.#ends.values()) stop()
    await Promise.all(this.#ends.keys())
  }

  /** See `Replicator.requireCopy`. */
  requireCopy(): void {
    this.replicator.requireCopy()
  }

  /** Call it after the store is closed. */
  async close(): Promise<void> {
    await new Promise<void>((resolve) => this.replicator.stop(resolve))
    this.#recordHandover()
    await this.#warm?.copies.close()
    await Promise.all([this.database.close(), this.#warm?.database.close(), this.#folder.close()])
  }

  /** A node that has left has nothing to hand over. */
  #recordHandover(): void {
    const cluster = this.#cluster
    if (cluster === undefined) return
    if (cluster.membership.hasLeft || [...cluster.nodes.all()].length === 0)
      attempt(() => removeHandedOver(this.#config.data))
    else this.#writeHandedOver({ commit: this.replicator.finalCommit })
  }

  /** A full disk must prevent neither the start nor the stop. */
  #writeHandedOver(state: Pick<HandedOver, 'isRunning' | 'commit'>): void {
    const handedOver = { addressHash: addressHashOf(this.#config), branch: this.replicator.branch, ...state }
    attempt(() => writeHandedOver(this.#config.data, handedOver))
  }

  /** @returns why it has ended */
  async #runStandIn(standIn: StandIn, start: StartStandIn, { log }: Host, stopped: Promise<void>): Promise<string> {
    const config = standInConfig(this.#config, standIn.node)
    const { copies } = this.#warm!
    try {
      const warmFiles = await promiseOf(copies.lend(standIn.node))
      const net = mutedWhen(standIn.net, () => warmFiles.isDamaged)
      const node = await start(config, { ...standIn, net, warmFiles, makeRoom: (bytes) => copies.makeRoom(bytes) })
      this.#running.set(standIn.node, node)
      const error = await Promise.race([node.failed, node.left, stopped])
      await node.close()
      if (error instanceof DivergedError) {
        const directory = keepStandInFolder(this.#config.data, standIn.node)
        log.error({ node: standIn.node, directory }, 'a stand-in stopped with messages that are not in the replica')
      }
      return error?.message ?? 'it was stopped'
    } finally {
      this.#running.delete(standIn.node)
      copies.takeBack(standIn.node)
    }
  }
}

/** The configuration with which a node runs the stand-in for `node`. */
export function standInConfig(config: Config, node: string): Config {
  const { data, cluster, replica, store } = config
  return {
    ...config,
    store: store && { ...store, cacheBytes: standInCacheBytes(store.cacheBytes) },
    listeners: [],
    admin: undefined,
    audit: undefined,
    tracing: undefined,
    data: standInFolder(data, node),
    cluster: { ...cluster!, node },
    replica: { ...replica!, node, whenUnreachable: 'reject' },
  }
}

function openWarmCopies({ data, replica, store: sizes }: Config, disk: Disk, host: Host): OpenWarmCopies {
  const database = new PostgresDatabase(replica!, host)
  const folders = new StandInFolders(data, sealedListName)
  return { database, copies: new WarmCopies({ host, database, folders, disk, sizes, isEnabled: replica!.warmCopies }) }
}

/** A stand-in may have continued the store, so the replica must know of the last stop. */
function handoverCheckOf(config: Config): OpenOptions['checkCopy'] {
  const handedOver = readHandedOver(config.data)
  if (handedOver === undefined) return undefined
  if (handedOver.isRunning) return crashCheckOf(config, handedOver)
  const { addressHash, branch, commit } = handedOver
  // Even the right database does not know of a stop during its outage.
  if (commit === undefined && addressHash === addressHashOf(config)) return undefined
  return (copy) => {
    if (copy === undefined || !includesStop(copy, branch, commit)) throw otherReplicaError(config.data)
  }
}

/** The last commit before a crash is not known, so the replica must only know of the last start. */
function crashCheckOf(config: Config, { addressHash, branch }: HandedOver): OpenOptions['checkCopy'] {
  const isSameAddress = addressHash === addressHashOf(config)
  // A check would prevent the start during an outage, which this setting asks for.
  if (isSameAddress && config.replica!.whenUnreachable === 'continue') return undefined
  return (copy) => {
    // Even the right database lacks the branch if the process has crashed before it had copied its files.
    const isKnown = copy !== undefined && (isSameAddress || copy.history?.some(({ id }) => id === branch))
    if (!isKnown) throw otherReplicaError(config.data)
  }
}

function addressHashOf({ replica }: Config): number {
  return fnv(`${replica!.url} ${replica!.schema}`)
}

function hasLocalClasses(config: Config): boolean {
  return [config, ...config.listeners, ...config.durabilityByTopic].some(({ durability }) => durability === 'fsync')
}
