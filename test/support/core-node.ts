import type { Log } from '../../src/base/host.ts'
import { nodeHost } from '../../src/base/platform/host.ts'
import { PendingConnections } from '../../src/base/platform/net/pending-connections.ts'
import { Broker } from '../../src/broker/broker.ts'
import type { BrokerCoreOptions } from '../../src/broker/options.ts'
import { alone } from '../../src/cluster/alone.ts'
import type { Config } from '../../src/node/config/config.ts'
import { ClientListeners } from '../../src/node/listeners.ts'
import type { RunningNode } from '../../src/node/node.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'

type Extras = { readonly [Name in 'hooks' | 'observer']?: BrokerCoreOptions[Name] | undefined } & { hasher?: unknown }

/** Only a `Broker` and its listeners. The result has those members of a node that the conformance tests use. */
export async function startNode(config: Config, log: Log, { hooks = {}, observer = {} }: Extras): Promise<RunningNode> {
  const host = nodeHost(log)
  const { limits, growsWindow, temporaryRefusals } = config
  const store = new MemoryStore()
  const broker = new Broker({
    host,
    limits,
    growsWindow,
    temporaryRefusals,
    store,
    cluster: alone,
    hooks,
    observer,
    version: 'core',
    heapBytes: () => 0,
  })
  const pending = new PendingConnections({
    clock: host.clock,
    log,
    report: (remote, refusal) => broker.parts.refusals.socket(remote, refusal),
    admission: { open: () => undefined, identified() {}, close() {}, settings: {} },
    limits,
    maxSockets: Infinity,
  })
  const listeners = new ClientListeners({ broker, host, pending, config: { ...config, threads: 0 } })
  await listeners.open(config.listeners)
  const node = {
    broker,
    listeners: listeners.urls.map((url) => ({ url })),
    get clients() {
      return broker.sessions.online
    },
    drain: () => Promise.resolve(broker.drain()),
    async close() {
      const closing = listeners.close()
      listeners.disconnectAll()
      await listeners.empty(1000)
      broker.settle()
      broker.stop()
      await closing
    },
  }
  return node as unknown as RunningNode
}
