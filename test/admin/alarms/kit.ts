import { join } from 'node:path'
import { onTestFinished, vi } from 'vitest'
import type { Alarm, BrokerStatus } from '../../../src/admin/api/status.ts'
import { defaultClusterSettings } from '../../../src/cluster/cluster.ts'
import type { Config } from '../../../src/node/config/config.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { temporaryFolder, type TestBroker, type TestBrokerOptions } from '../../support/broker.ts'
import { RawClient } from '../../support/raw.ts'
import { type AdminNode, adminNode } from '../node.ts'
import { pollTimeoutMs } from '../../support/timeouts.ts'

export const patient = { timeout: pollTimeoutMs, interval: 20 }
export const persistent = { clean: false, properties: { sessionExpiryInterval: 86_400 } }

/** Returns a function that moves the clocks of all brokers forward, until the test ends. */
export function useClock(): (seconds: number) => void {
  const real = { ...clock }
  let aheadMs = 0
  Object.assign(clock, { now: () => real.now() + aheadMs, wall: () => real.wall() + aheadMs })
  onTestFinished(() => {
    Object.assign(clock, real)
    vi.restoreAllMocks()
  })
  return (seconds) => void (aheadMs += seconds * 1000)
}

export async function alarmsAt({ node }: TestBroker): Promise<readonly Alarm[]> {
  return ((await node.api.call('GET', '/v1/status')) as BrokerStatus).nodes[0]!.alarms
}

export function destinations(definitions: Record<string, Partial<Definition>>): Pick<Config, 'destinations'> {
  const complete = Object.entries(definitions).map(([address, given]) => {
    const defaults = address.startsWith('$queue/') ? queueDefaults : streamDefaults
    return [address, { ...defaults, ...given } as Definition] as const
  })
  return { destinations: new Map(complete) }
}

export async function subscribed(broker: TestBroker, clientId: string, filter: string, more = {}): Promise<RawClient> {
  const client = await RawClient.connect(broker, 5, { clientId, keepalive: 0, ...persistent, ...more })
  await client.subscribe(filter, 1)
  return client
}

export async function offline(broker: TestBroker, clientId: string, filter: string): Promise<void> {
  await (await subscribed(broker, clientId, filter)).disconnect()
}

/** Returns a function that starts a node of one cluster. @param seeds default: the address of the first node */
export async function useCluster(seeds: readonly string[] = []) {
  const directory = join(temporaryFolder(), 'identity')
  await initCluster(directory)
  const listen = { host: '127.0.0.1', port: 0 }
  return async (node: string, config: TestBrokerOptions['config'] = {}): Promise<AdminNode> => {
    const unset = { joinToken: undefined, advertise: undefined, clientAddress: undefined }
    const cluster = { directory, node, listen, settings: defaultClusterSettings, join: seeds, ...unset }
    const started = await adminNode({ config: { ...config, cluster } })
    if (seeds.length === 0) seeds = [started.broker.node.cluster!.address]
    return started
  }
}
