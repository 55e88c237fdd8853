import assert from 'node:assert/strict'
import { ClusterNode } from '../../../src/cluster/cluster.ts'
import { Failover, type StandInRequest } from '../../../src/cluster/failover/failover.ts'
import { mutedWhen } from '../../../src/cluster/failover/muted-net.ts'
import { successorOf } from '../../../src/cluster/failover/successor-keys.ts'
import { Successors } from '../../../src/cluster/failover/successors.ts'
import { TakeoverRoom } from '../../../src/cluster/failover/takeover-room.ts'
import { Tunnels } from '../../../src/cluster/failover/tunnels.ts'
import type { Host, Net } from '../../../src/base/host.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { type ReplicaDatabase, ReplicaError } from '../../../src/store/replica/database.ts'
import { openReplica, type OpenOptions } from '../../../src/store/replica/open.ts'
import { run } from '../../../src/store/replica/procedure.ts'
import { answerRecall } from '../../../src/store/replica/recall.ts'
import type { Replicator } from '../../../src/store/replica/replicator.ts'
import { WarmCopies } from '../../../src/store/replica/warm-copies.ts'
import { openDiskStore } from '../../../src/store/disk-store.ts'
import { gather } from '../../../src/coordination/port/node-calls.ts'
import type { Listeners, NodeAssembly, NodeHost, NodeReplica } from '../../../src/node/assembly.ts'
import { standInConfig } from '../../../src/node/replication.ts'
import type { Sequence } from '../../../src/node/sequence.ts'
import { assemblyOf, simulateSequence } from '../../cluster/support/node.ts'
import { Machine } from '../../cluster/support/machine.ts'
import { Process } from '../process.ts'
import type { Deployment } from './deployment.ts'
import { checkRestored, Folder, standInDisk, warmFolders } from './folders.ts'

const usualCloseMs = 100

/** A broker or a stand-in. */
interface Instance extends Pick<StandInRequest, 'node' | 'address' | 'join' | 'net'>, Pick<OpenOptions, 'warmFiles'> {
  readonly host: Host & { readonly clock: Process }
  readonly folder: Folder
  readonly standIn: string | undefined
  readonly failed: (fault: Error) => void
}

/** A machine with a replica, connected as in src/node/replication.ts. */
export class ReplicatedMachine extends Machine {
  folder = new Folder(this.disk, this.name.charCodeAt(0))
  replicator!: Replicator
  room!: TakeoverRoom
  warm!: WarmCopies
  keepsWarmCopies = true
  /** A test has damaged a warm copy, so a restored store may differ from its copy. */
  hasDamagedFiles = false
  /** What it has read of each copy. */
  readonly fetchedBytes = new Map<string, number>()
  /** What its memory guard reports. */
  readonly memory = { spareBytes: Infinity, isExhausted: false }
  /** Also while it starts. */
  isRunning = false
  /** Why its processes have ended by themselves. */
  readonly exits: string[] = []
  /** Those that have opened their store have a function that stops them in order. */
  readonly #standIns = new Map<Process, ((done: () => void) => void) | undefined>()
  #stopTakeovers = (): void => {}
  #failover: Failover | undefined = undefined

  /** @param node the name of its copy */
  constructor(
    name: string,
    readonly deployment: Deployment,
    join: readonly string[],
    readonly node = name,
  ) {
    super(name, deployment, join)
  }

  override start(): void {
    const { node, address, folder, process, deployment } = this
    const host = this.#host(process)
    const net: Net = { dial: (...call) => this.dial(...call) }
    const join = this.join.map((name) => `${name}:7001`)
    const failed = (fault: Error) => {
      this.exits.push(fault.message)
      process.endOfTurn(() => deployment.crash(this.name))
    }
    const instance = { node, address, join, net, host, folder, failed, standIn: undefined }
    folder.disk = this.disk
    this.isRunning = true
    const warm = (this.warm = new WarmCopies({
      host,
      database: this.#connect(process),
      folders: warmFolders(this.disk, process, [...deployment.machines.keys()]),
      disk: this.disk,
      sizes: deployment.options.keeps,
      isEnabled: this.keepsWarmCopies,
    }))
    this.#open(instance, (replicator) => {
      replicator.disk.freeBytes = () => warm.makeRoom()
      const { broker, store, cluster, tunnels, start } = this.#assemble(instance, replicator)
      Object.assign(this, { broker, store, cluster, replicator, isUp: true })
      const database = deployment.database.connect(this.name, process)
      const startStandIn = (request: StandInRequest) => this.#startStandIn(request)
      const parts = { host, address, database, replicator, startStandIn, tunnels: tunnels! }
      start(() => {
        this.ready = true
        if (!cluster) return
        const memory = { spareBytes: () => this.memory.spareBytes, isExhausted: () => this.memory.isExhausted }
        const store = { disk: replicator.disk, sizes: deployment.options.keeps }
        this.room = new TakeoverRoom({ ...store, cluster, clock: process, memory, sharedBytes: () => 0 })
        this.#failover = new Failover({
          ...parts,
          cluster,
          room: this.room,
          successorOf: (failed) => successorOf(cluster, failed),
        })
        const successors = new Successors({ cluster, clock: process, room: this.room, warm })
        this.#stopTakeovers = () => [this.room, successors].forEach((part) => part.stop())
      })
    })
  }

  /** Starts without a replica. */
  override startAlone(): void {
    super.startAlone()
    this.isRunning = this.ready = true
  }

  /** Starts in the cluster, without a replica. */
  startUnreplicated(): void {
    super.start()
    this.isRunning = true
  }

  /** Stops in order. @param closeMs how long the store takes to close */
  stop(closeMs = usualCloseMs): void {
    this.ready = false
    const { process } = this
    simulateSequence(this.#drainAndStop(closeMs))
    this.deployment.until(() => process.isOver)
  }

  *#drainAndStop(closeMs: number): Sequence {
    const node = assemblyOf(this.broker)
    yield* node.drain(5000)
    yield* node.stop()
    yield* this.#closeStore(this.process, this.replicator, closeMs)
    yield (done) => this.process.endOfTurn(done)
    this.deployment.crash(this.name)
  }

  /** `Store.close` needs promises, so the store gets time for its last sync instead. */
  *#closeStore(process: Process, replicator: Replicator, closeMs = usualCloseMs): Sequence {
    yield (done) => this.deployment.time.after(closeMs, () => process.enter(done))
    yield (done) => replicator.stop(done)
  }

  /** Suspends the process with its stand-ins. @returns a function that continues it */
  pause(): () => void {
    const processes = [this.process, ...this.#standIns.keys()]
    for (const process of processes) process.stop()
    return () => processes.forEach((process) => process.resume(true))
  }

  override crash(how: 'kill' | 'power'): void {
    for (const process of this.#standIns.keys()) process.kill()
    this.#standIns.clear()
    this.isRunning = this.ready = false
    super.crash(how)
  }

  override replaceDisk(): void {
    super.replaceDisk()
    this.folder = new Folder(this.disk, 1000 + this.deployment.starts)
  }

  #startStandIn(request: StandInRequest): () => void {
    const process = new Process(this.deployment.time, 0)
    const host = this.#host(process)
    const folder = new Folder(standInDisk(this.disk, request.node, process), 1)
    const whenEnded: (() => void)[] = []
    let node: NodeAssembly | undefined
    let closeStore: Sequence | undefined
    let state: 'running' | 'stopping' | 'ending' = 'running'
    const ended = (why: string) => {
      process.kill()
      this.#standIns.delete(process)
      this.warm.takeBack(request.node)
      request.ended(why)
      for (const done of whenEnded) done()
    }
    function* end(why: string): Sequence {
      if (state === 'ending') return
      state = 'ending'
      yield (done) => process.endOfTurn(done)
      if (node) yield* node.stop()
      if (closeStore) yield* closeStore
      ended(why)
    }
    const failed = (fault: Error) => simulateSequence(end(fault.message))
    // As in the broker, a start is not interrupted, and the last frames are sent before the end.
    const stop = () => {
      if (state === 'running') state = 'stopping'
      if (node) this.deployment.time.after(20, () => failed(new Error('it was stopped')))
    }
    const serve = (instance: Instance, replicator: Replicator) => {
      closeStore = this.#closeStore(process, replicator)
      try {
        const { broker, start } = this.#assemble(instance, replicator, { ...request, runner: this.broker, end: stop })
        node = assemblyOf(broker)
        start()
        this.#standIns.set(process, (done) => {
          whenEnded.push(done)
          stop()
        })
        this.#block([this.process, process], this.deployment.standInReadMs)
        if (state === 'stopping') stop()
      } catch (error) {
        failed(expected(error as Error))
      }
    }
    this.#standIns.set(process, undefined)
    run(this.warm.lend(request.node), (fault, warmFiles) => {
      assert.ifError(fault)
      const net = mutedWhen(request.net, () => warmFiles!.isDamaged)
      const instance = { ...request, net, host, folder, failed, warmFiles, standIn: this.name }
      this.#open(instance, (replicator) => serve(instance, replicator))
    })
    return stop
  }

  #block(processes: readonly Process[], ms: number): void {
    if (ms === 0) return
    for (const process of processes) process.stop()
    this.deployment.time.after(ms, () => processes.forEach((process) => process.resume(true)))
  }

  #host(clock: Process) {
    return { clock, random: this.deployment.random.fork(1000 + this.deployment.starts++), log: this.logger() }
  }

  #connect(process: Process): ReplicaDatabase {
    const database = this.deployment.database.connect(this.name, process)
    const chunks: ReplicaDatabase['chunks'] = (node, file, after, done) =>
      database.chunks(node, file, after, (fault, found) => {
        for (const { bytes } of found ?? [])
          this.fetchedBytes.set(node, (this.fetchedBytes.get(node) ?? 0) + bytes.length)
        done(fault, found)
      })
    return Object.assign(Object.create(database) as ReplicaDatabase, { chunks })
  }

  #open(instance: Instance, then: (replicator: Replicator) => void): void {
    const database = this.#connect(instance.host.clock)
    const own = this.deployment.settings
    const settings = instance.standIn === undefined ? own : { ...own, whenUnreachable: 'reject' as const }
    run(
      openReplica({ ...instance, database, settings, makeRoom: (bytes) => this.warm.makeRoom(bytes) }),
      (fault, replicator) => (fault ? instance.failed(expected(fault)) : then(replicator!)),
    )
  }

  #assemble(instance: Instance, replica: Replicator, standIn?: NodeHost<Listeners>['standIn']) {
    const { host, folder } = instance
    if (replica.restore && !this.hasDamagedFiles)
      checkRestored(folder.disk, this.deployment.database, instance.node, replica.branch)
    const topics = new TopicTable()
    const options = { ...host, ...this.deployment.options.keeps, topics, replica }
    const { store, ...opened } = openDiskStore({ ...options, disk: replica.disk, storeId: folder.storeId })
    const recovered = { ...opened.recovered, sessions: [...opened.recovered.sessions] }
    store.onFailure((fault) => instance.failed(expected(fault)))
    store.onLoss(() => assert(instance.warmFiles?.isDamaged, 'a part of the log is lost'))
    const parts = { ...instance, store, recovered, topics, clusterId: 'city', standInOn: instance.standIn }
    const cluster = this.join.length > 0 ? new ClusterNode(parts) : undefined
    const tunnels = cluster && new Tunnels(cluster, host.clock)
    const own = this.configFor(store)
    const config = standIn ? standInConfig(own, instance.node) : own
    const replication = this.#replicationOf(instance, replica)
    const node = this.assemble(config, { cluster, store, topics, replication, standIn }, host.clock)
    const start = (ready?: () => void) =>
      simulateSequence(
        this.startNode(node, recovered, () => {
          replica.serve()
          ready?.()
        }),
      )
    return { broker: node.broker, store, cluster, tunnels, start }
  }

  #replicationOf({ node, host, standIn }: Instance, replicator: Replicator): NodeReplica {
    let stopAnswering = (): void => {}
    return {
      answerRecall: (parts) => {
        const settleOutputs = this.deployment.settlesOutputs ? parts.settleOutputs : () => {}
        stopAnswering = answerRecall({ ...parts, settleOutputs, node, replicator, database: this.#connect(host.clock) })
      },
      refuseTakeovers: () => this.#failover?.stop(),
      requireCopy: () => replicator.requireCopy(),
      stopStandIns: () => {
        if (standIn !== undefined) return stopAnswering()
        this.#stopTakeovers()
        const stops = [...this.#standIns.values()].filter((stop) => stop !== undefined)
        return (done) => gather(stops, (stop, stopped: (result: void) => void) => stop(stopped), done)
      },
    }
  }
}

function expected(fault: Error): Error {
  if (fault instanceof ReplicaError) return fault
  throw fault
}
