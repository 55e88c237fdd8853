import type { Hooks } from '../../peers/connections/hooks.ts'
import { FleetBroker } from '../../fleet/fleet-broker.ts'
import { defaultLimits, type Limits } from '../../peers/limits/limits.ts'
import type { Observer } from '../../peers/monitoring/observer.ts'
import { alone } from '../../cluster/alone.ts'
import type { Listener } from '../../node/config/listener.ts'
import type { Disk, Log } from '../../base/host.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { ClientListeners } from '../../node/listeners.ts'
import { random } from '../../base/platform/host.ts'
import { type ConnectionAdmission, PendingConnections } from '../../base/platform/net/pending-connections.ts'
import { heapBytes } from '../../base/platform/process/process.ts'
import { openDiskStore } from '../../store/disk-store.ts'
import { QueueEntryPages } from '../../store/queue-entry-pages.ts'
import { version } from '../../base/version.ts'
import type { TestClock } from './clock.ts'
import { type Faults, FaultyHandler } from './faults.ts'
import { MiB } from '../../base/util/units.ts'
import type { Refusal } from '../../base/message/reason.ts'

export interface RunningBrokerOptions {
  readonly disk: Disk
  readonly clock: TestClock
  readonly faults: Faults
  readonly hooks: Hooks
  readonly limits: Partial<Limits>
  readonly log: Log
  readonly observer: Observer
  /** For TCP and WebSocket; 0: a free one. */
  readonly ports: readonly [tcp: number, ws: number]
}

export interface RunningBroker {
  readonly broker: FleetBroker
  readonly urls: readonly string[]
  close(): Promise<void>
}

/** A small log, as it is in memory. */
const storeSizes = { segmentBytes: 4 * MiB, checkpointBytes: 8 * MiB, reserveBytes: 0 }
const storeId = 1

const unlimited: ConnectionAdmission = { open: () => undefined, identified() {}, close() {}, settings: {} }

/** Time for clients to close their connections. */
const graceMs = 500

/** Starts a broker with the data on `disk`. It is built as in `startNode`, from the parts that a test needs. */
export async function runBroker(options: RunningBrokerOptions): Promise<RunningBroker> {
  const { disk, clock, faults, hooks, log, observer, ports } = options
  const host = { clock, random, log }
  const topics = new TopicTable(random.below(0x1_0000_0000))
  const entryPages = new QueueEntryPages()
  const { store, recovered } = openDiskStore({ disk, clock, log, storeId, topics, entryPages, ...storeSizes })
  // A client that must stay connected while time advances can have the keep alive 0.
  const limits = { ...defaultLimits, sysSeconds: 0, ...options.limits }
  const parts = { host, limits, store, topics, entryPages, cluster: alone, hooks, observer, version, heapBytes }
  const growsWindow = options.limits.inflightMessages === undefined
  const broker = new FleetBroker({
    ...parts,
    growsWindow,
    // A test that reaches a limit must fail with its code, and not reconnect for ever.
    temporaryRefusals: 'code',
    createMqttHandler: (shared) => new FaultyHandler(shared, faults),
  })
  broker.restore(recovered)
  const report = (remote: string, refusal: Refusal): void => broker.parts.refusals.socket(remote, refusal)
  const pending = new PendingConnections({ clock, log, report, admission: unlimited, limits, maxSockets: Infinity })
  const listeners = new ClientListeners({ broker, host, pending, config: { threads: 0, listeners: [] } })
  const close = async (): Promise<void> => {
    const closing = listeners.close()
    broker.drain()
    await listeners.empty(graceMs)
    listeners.disconnectAll()
    await listeners.empty(graceMs)
    broker.settle()
    broker.stop()
    await store.close()
    await closing
  }
  try {
    await listeners.open([listenerAt('tcp', ports[0]), listenerAt('ws', ports[1])])
  } catch (error) {
    await close()
    throw error
  }
  return { broker, urls: listeners.urls, close }
}

function listenerAt(transport: 'tcp' | 'ws', port: number): Listener {
  const path = transport === 'ws' ? '/mqtt' : ''
  const url = `${transport}://127.0.0.1:${port}${path}`
  return { transport, host: '127.0.0.1', port, path, url, allowAnonymous: false, durability: 'fsync' }
}
