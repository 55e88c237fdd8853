import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import type { Log } from '../../src/base/host.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import type { DiskStoreOptions } from '../../src/store/disk-options.ts'
import { type DiskStore, openDiskStore } from '../../src/store/disk-store.ts'
import { readStore } from '../../src/store/inspect/offline.ts'
import type { Lsn } from '../../src/store/port.ts'
import type { SimulationRandom } from './random.ts'
import { SimDisk } from './disk.ts'
import { Probe } from './probe.ts'
import { Process } from './process.ts'
import type { StoreRecords } from './records.ts'
import { RecordingStore } from './store.ts'
import type { SimulatedClock } from './clock.ts'

const storeId = 0x5eed

/**
 * How a broker crashes: by SIGKILL, by SIGKILL after a failed sync that was not reported yet, or by a power failure,
 * which loses all unsynced data.
 */
export type CrashKind = 'kill' | 'failed sync' | 'power'

export type StoreSizes = Pick<
  DiskStoreOptions,
  'segmentBytes' | 'checkpointBytes' | 'cacheBytes' | 'batchBytes' | 'collectBytesPerSecond' | 'checksum'
>

export interface MachineParts {
  readonly time: SimulatedClock
  readonly random: SimulationRandom
  readonly records: StoreRecords
  /** The longest duration of a disk call; occasionally one takes 20 times as long. */
  readonly syncMs: number
  readonly habits: StoreSizes
  readonly log: Log
  broker(process: Process, store: RecordingStore, topics: TopicTable): FleetBroker
}

/**
 * The machine that the broker runs on. Its disk survives crashes.
 *
 *   start ─▶ Process · FleetBroker ── RecordingStore ── DiskStore ─▶ SimDisk ─▶ crash ─▶ start …
 */
export class Machine {
  process!: Process
  probe!: Probe
  store!: RecordingStore
  disk!: DiskStore
  broker!: FleetBroker
  isUp = false
  /** The number of trie nodes of a broker without sessions. */
  emptyNodes = 0
  readonly #parts: MachineParts
  /** Records below this LSN are durable, whichever process wrote them. */
  #durable: Lsn = 0
  #files: SimDisk
  #later!: (run: () => void) => void

  constructor(parts: MachineParts) {
    this.#parts = parts
    this.#begin(0)
    this.#files = new SimDisk(parts.random.fork(1), this.#later)
    this.start()
  }

  /** Starts a broker with the data on the disk. */
  start(): void {
    const { records, habits, log } = this.#parts
    const topics = new TopicTable()
    const opened = openDiskStore({
      disk: this.#files,
      clock: this.process,
      log,
      storeId,
      topics,
      reserveBytes: 0,
      ...habits,
    })
    const { store, recovered } = opened
    this.disk = store
    const sessions = [...recovered.sessions]
    const known = sessions.map(({ number, clientId }) => [number, clientId] as const)
    this.store = new RecordingStore(store, records, known)
    this.probe = new Probe()
    this.broker = this.probe.watch(() => this.#parts.broker(this.process, this.store, topics))
    this.emptyNodes = this.broker.tree.nodes
    this.broker.restore({ ...recovered, sessions })
    this.isUp = true
  }

  /** Crashes the broker. Returns the keys of the records that may be lost, as in `StoreRecords`. */
  crash(how: CrashKind): ReadonlySet<string> {
    const { random, records, time } = this.#parts
    this.isUp = false
    this.process.kill()
    this.#durable = Math.max(this.#durable, this.store.durable)
    const lost = records.crash(this.#durable)
    // The monotonic clock of the next process starts at another value.
    this.#begin(time.now() - random.between(0, 1e6))
    if (how === 'failed sync') this.#files.forget()
    this.#files = how === 'power' ? this.#files.crash(random, this.#later) : this.#files.kill(random, this.#later)
    if (random.chance(0.1)) this.#checkEmptied()
    if (random.chance(0.2)) this.#damageIndexFile()
    return lost
  }

  /** Damages a file of the index. Of two equal copies it always damages the same one. */
  #damageIndexFile(): void {
    const { random } = this.#parts
    const own = this.#files.list('index').findLast((name) => name.endsWith(parseInt(name, 16) % 2 === 0 ? '.1' : '.2'))
    if (own === undefined) return
    const name = `index/${own}`
    if (random.chance(0.2)) this.#files.remove(name)
    else this.#files.damage(name, random.below(this.#files.contentOf(name)!.length + 1))
  }

  /** Checks on a copy of the disk that an empty last log file is reported as damage. @throws if it is not */
  #checkEmptied(): void {
    const disk = new SimDisk(this.#parts.random, this.#later)
    for (const folder of ['log', 'index'])
      for (const name of this.#files.list(folder))
        disk.put(`${folder}/${name}`, this.#files.contentOf(`${folder}/${name}`)!)
    const last = disk.list('log').findLast((name) => name.endsWith('.seg'))
    if (last === undefined) return
    disk.put(`log/${last}`, Buffer.alloc(0))
    const { checksum } = this.#parts.habits
    const { damage } = readStore({ disk, storeId, ...(checksum && { checksum }) })
    if (damage.length === 0) throw new Error(`silent loss: nobody is told that ${last} is empty`)
  }

  #begin(sinceMs: number): void {
    const { time, random, syncMs } = this.#parts
    const process = (this.process = new Process(time, sinceMs))
    this.#later = (run) => {
      const ms = random.between(0, syncMs) * (random.chance(0.02) ? 20 : 1)
      time.after(ms, () => process.enter(run))
    }
  }
}
