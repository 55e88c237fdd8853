import { Alarms } from '../../admin/alarms/alarms.ts'
import { noOtherNodes } from '../../admin/cluster/across-nodes.ts'
import { ConnectionRates } from '../../clients/limits/rates/connection-rates.ts'
import { NodeAdmin } from '../../node/admin.ts'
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
  /** 0: a free one. */
  readonly ports: readonly [tcp: number, ws: number, api: number]
  /** For the REST API, with the scope `admin`. */
  readonly token: string
}

export interface RunningBroker {
  readonly broker: FleetBroker
  /** In the order of `ports`. */
  readonly urls: readonly string[]
  close(): Promise<void>
}

/** A small log, as it is in memory. */
const storeSizes = { segmentBytes: 4 * MiB, checkpointBytes: 8 * MiB, reserveBytes: 0 }
const storeId = 1

const unlimited: ConnectionAdmission = { open: () => undefined, identified() {}, close() {}, settings: {} }

/** Time for clients to close their connections. */
const graceMs = 500

/** Starts a broker with the data on `disk`. It publishes no alarms and records no history, so that its clock advances quickly. */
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
  const parts = {
    ...storedPartsOf(config, host, store, []),
    hasher: new PasswordPool({ threads: 1 }),
    storeStats: () => store.stats,
    data: undefined,
    cluster: undefined,
  }
  const node: NodeAssembly<ClientListeners> = new NodeAssembly(config, {
    ...parts,
    hostOf: () => host,
    topics,
    entryPages,
    hooks,
    observer,
    heapBytes,
    createMqttHandler: (shared) => new FaultyHandler(shared, faults),
    listenersOf: (broker) => new ClientListeners({ broker, host, pending, config }),
  })
  const { broker, listeners } = node
  const alarms = new Alarms({
    name: noOtherNodes.self,
    broker,
    log,
    outputs: node.outputs,
    store: parts.storeStats,
    certificates: () => ({ listeners, cluster: [] }),
    replica: undefined,
    cluster: undefined,
  })
  const admin = new NodeAdmin({
    config,
    host,
    log,
    parts,
    alarms,
    pending,
    assembly: node,
    otherNodes: noOtherNodes,
    connectionRates: new ConnectionRates(),
    logLevels: undefined,
    configuration: undefined,
    leave() {},
  })
  broker.restore(recovered)
  const close = async (): Promise<void> => {
    const closing = listeners.close()
    await runSequence(node.drain(graceMs))
    admin.stop()
    await runSequence(node.stop())
    await admin.close()
    await store.close()
    await closing
  }
  try {
    await runSequence(node.start())
    await admin.open()
    await runSequence(node.finishStart())
  } catch (error) {
    await close()
    throw error
  }
  return { broker, urls: [...listeners.urls, admin.url!], close }
}

function configOf({ limits, ports, token }: RunningBrokerOptions): Config {
  return {
    ...loadConfig({ flags: {}, env: {}, readFile: () => '', adminByDefault: false }),
    listeners: [listenerAt('tcp', ports[0]), listenerAt('ws', ports[1])],
    admin: { host: '127.0.0.1', port: ports[2], chosen: true, tokenFile: undefined, secret: token },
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
