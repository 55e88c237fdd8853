import type { Hooks } from '../../clients/connections/hooks.ts'
import type { FleetBroker } from '../../fleet/fleet-broker.ts'
import { defaultLimits, type Limits } from '../../clients/limits/limits.ts'
import type { Observer } from '../../clients/monitoring/observer.ts'
import type { Listener } from '../../node/config/listener.ts'
import type { Disk, Log } from '../../base/host.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { NodeAssembly, storedPartsOf } from '../../node/assembly.ts'
import { type Config, loadConfig } from '../../node/config/config.ts'
import { runSequence } from '../../node/sequence.ts'
import { PasswordPool } from '../../base/platform/passwords/password-pool.ts'
import { ClientListeners } from '../../node/listeners.ts'
import { random } from '../../base/platform/host.ts'
import { type ConnectionAdmission, PendingConnections } from '../../base/platform/net/pending-connections.ts'
import { heapBytes } from '../../base/platform/process/process.ts'
import { openDiskStore } from '../../store/disk-store.ts'
import { QueueEntryPages } from '../../store/queue-entry-pages.ts'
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

/** Starts a broker with the data on `disk`. It has no alarms and no admin API. */
export async function runBroker(options: RunningBrokerOptions): Promise<RunningBroker> {
  const { disk, clock, faults, hooks, log, observer } = options
  const config = configOf(options)
  const { limits } = config
  const host = { clock, random, log }
  const topics = new TopicTable(random.below(0x1_0000_0000))
  const entryPages = new QueueEntryPages()
  const { store, recovered } = openDiskStore({ disk, clock, log, storeId, topics, entryPages, ...storeSizes })
  const report = (remote: string, refusal: Refusal): void => broker.parts.refusals.socket(remote, refusal)
  const pending = new PendingConnections({ clock, log, report, admission: unlimited, limits, maxSockets: Infinity })
  const node: NodeAssembly<ClientListeners> = new NodeAssembly(config, {
    ...storedPartsOf(config, host, store, []),
    hostOf: () => host,
    topics,
    entryPages,
    hooks,
    observer,
    heapBytes,
    hasher: new PasswordPool({ threads: 1 }),
    createMqttHandler: (shared) => new FaultyHandler(shared, faults),
    listenersOf: (broker) => new ClientListeners({ broker, host, pending, config }),
  })
  const { broker, listeners } = node
  broker.restore(recovered)
  const close = async (): Promise<void> => {
    const closing = listeners.close()
    await runSequence(node.drain(graceMs))
    await runSequence(node.stop())
    await store.close()
    await closing
  }
  try {
    await runSequence(node.start())
    await runSequence(node.finishStart())
  } catch (error) {
    await close()
    throw error
  }
  return { broker, urls: listeners.urls, close }
}

function configOf({ limits, ports }: RunningBrokerOptions): Config {
  return {
    ...loadConfig({ flags: {}, env: {}, readFile: () => '', adminByDefault: false }),
    listeners: [listenerAt('tcp', ports[0]), listenerAt('ws', ports[1])],
    threads: 0,
    // A client that must stay connected while time advances can have the keep alive 0.
    limits: { ...defaultLimits, sysSeconds: 0, ...limits },
    growsWindow: limits.inflightMessages === undefined,
    // A test that reaches a limit must fail with its code, and not reconnect for ever.
    temporaryRefusals: 'code',
  }
}

function listenerAt(transport: 'tcp' | 'ws', port: number): Listener {
  const path = transport === 'ws' ? '/mqtt' : ''
  const url = `${transport}://127.0.0.1:${port}${path}`
  return { transport, host: '127.0.0.1', port, path, url, allowAnonymous: false, durability: 'fsync' }
}
