import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { DesiredRequest } from '../../../src/admin/api/desired.ts'
import { DesiredAdmin } from '../../../src/admin/desired/desired-admin.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { adminServices } from '../../../src/admin/services.ts'
import type { SessionOptions, TestClient } from '../../cluster/support/client.ts'
import { parseConfig } from '../../cluster/support/node.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../devices/kit.ts'

/** Meters report on `status/NAME`, or on `site/NAME` behind a gateway, and take their interval on `config/NAME`. */
export const meterSettings = {
  topics: ['site/%d'],
  attributes: {
    interval: { filter: '+/+', value: 'payload.interval' },
    mode: { filter: '+/+', value: 'payload.mode' },
    site: { filter: '+/+', value: 'payload.site' },
  },
  desired: { config: { attributes: ['interval'], topic: 'config/%d', payload: "{'interval': int(desired.interval)}" } },
}

export function meterOptions(devices: object = {}, more: object = {}): TestClusterOptions {
  const config = parseConfig({ auth: { stored: true }, devices: { ...meterSettings, ...devices }, ...more })
  return { logIns: true, joinsAll: true, configOf: () => ({ ...config, tenants: anyTenant }) }
}

const unlimited = { connections: Infinity, sessions: Infinity, subscriptions: Infinity, rates: {} }
const anyTenant = { named: new Map(), others: { ...unlimited, retained: { messages: Infinity, bytes: Infinity } } }

export function adminOf(cluster: TestCluster, node: string): DesiredAdmin {
  const { broker } = cluster.machine(node)
  return new DesiredAdmin(adminServices(broker), new DeviceScans(broker.devices, broker.parts.clock))
}

/** Runs the cluster until a request has ended. Undefined: `isLost` has held before that. */
export async function outcomeOf<T>(
  cluster: TestCluster,
  request: Promise<T>,
  isLost = (): boolean => false,
): Promise<T | undefined> {
  let hasEnded = false
  const end = (): void => void (hasEnded = true)
  request.then(end, end)
  for (const untilMs = cluster.time.now() + 60_000; ; cluster.run(2)) {
    await nextTurn()
    if (hasEnded) return request
    if (isLost()) return undefined
    assert(cluster.time.now() < untilMs, 'a request has no response')
  }
}

export function intervalsOf({ texts }: TestClient): number[] {
  return texts.map((text) => (JSON.parse(text) as { interval: number }).interval)
}

/** Meters and their operator. */
export class Meters {
  constructor(readonly cluster = new TestCluster(['a'], meterOptions())) {}

  static with(devices: object, more?: object, nodes = ['a']): Meters {
    return new Meters(new TestCluster(nodes, meterOptions(devices, more)))
  }

  async ask<T>(request: (admin: DesiredAdmin) => Promise<T>, node = 'a'): Promise<T> {
    return (await outcomeOf(this.cluster, request(adminOf(this.cluster, node))))!
  }

  /** @returns the ID of the change */
  async want(
    interval: number,
    to: DesiredRequest['to'] = { all: true },
    { node, ...more }: Partial<DesiredRequest> & { node?: string } = {},
  ): Promise<string> {
    return (await this.ask((admin) => admin.set({ to, values: { interval }, ...more }), node)).id!
  }

  /** Connects with a clean session, and subscribes. */
  connect(id: string, { node = 'a', ...options }: SessionOptions & { node?: string } = {}): TestClient {
    const client = this.cluster.client(node, id, { username: id, ...options })
    this.cluster.subscribe(client, `config/${id}`, 1)
    return client
  }

  report(client: TestClient, values: object, topic = `status/${client.id}`): void {
    client.publish(topic, JSON.stringify(values), 0)
    this.cluster.run(50)
  }

  /** One wake-up of a tenth of a second, in which the meter applies and reports what it gets. @returns what it has got */
  wake(
    id: string,
    interval: number,
    options: SessionOptions & { node?: string; site?: string; obeys?: false } = {},
  ): number[] {
    const client = this.connect(id, options)
    this.report(client, { interval, site: options.site })
    const got = intervalsOf(client)
    if (got.length > 0 && options.obeys !== false) client.publish(`status/${id}`, `{"interval":${got.at(-1)}}`, 0)
    client.disconnect()
    this.cluster.run(50)
    return got
  }

  /** The state and the reason of each device that has desired values. */
  states(node = 'a'): Record<string, string> {
    const entries = listOf(this.cluster.machine(node).broker).flatMap(({ id, desired }) =>
      desired ? [[id, [desired.state, desired.reason ?? []].flat().join(' ')] as const] : [],
    )
    return Object.fromEntries(entries)
  }

  restart(node: string, how: 'kill' | 'power' = 'kill'): void {
    this.cluster.crash(node, how)
    this.cluster.restart(node)
    this.cluster.until(() => this.cluster.machine(node).ready)
  }
}
