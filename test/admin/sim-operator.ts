import { onTestFinished, vi } from 'vitest'
import type { OtherNodes, PeerAnswer, PeerRequest } from '../../src/admin/cluster/across-nodes.ts'
import { clusterControl } from '../../src/admin/cluster/cluster-control.ts'
import { DestinationAdmin } from '../../src/admin/destinations/destination-admin.ts'
import { AdminApi } from '../../src/admin/http/api.ts'
import { workQueueRoutes } from '../../src/admin/routes/destinations.ts'
import { BusiestSampler } from '../../src/admin/sessions/busiest.ts'
import { messageRoutes } from '../../src/admin/routes/diagnostics.ts'
import { deadLetterRoutes, delayedRoutes } from '../../src/admin/routes/stored-messages.ts'
import { DeviceScans } from '../../src/admin/devices/scans.ts'
import type { AccessInUse } from '../../src/admin/routes/access.ts'
import { banRoutes } from '../../src/admin/routes/bans.ts'
import { clusterRoutes } from '../../src/admin/routes/cluster.ts'
import { withImpacts } from '../../src/admin/routes/impacts.ts'
import { deviceRoutes } from '../../src/admin/routes/devices.ts'
import { exchangeRoutes } from '../../src/admin/routes/exchanges.ts'
import { kafkaTransactionRoutes } from '../../src/admin/routes/kafka-transactions.ts'
import { sessionRoutes } from '../../src/admin/routes/sessions.ts'
import { streamRoutes } from '../../src/admin/routes/streams.ts'
import { tokenRoutes } from '../../src/admin/routes/tokens.ts'
import { StoredTokens } from '../../src/admin/callers/stored-tokens.ts'
import type { People } from '../../src/admin/callers/people.ts'
import { adminServices } from '../../src/admin/services.ts'
import { SessionAdmin } from '../../src/admin/sessions/sessions.ts'
import type { OverviewParts } from '../../src/admin/status.ts'
import { type ApiCall, httpRequestOf } from '../../src/admin/api/index.ts'
import { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import type { ClusterNode } from '../../src/cluster/cluster.ts'
import type { TestCluster } from '../cluster/support/test-cluster.ts'
import { recordedLog } from './kit.ts'

const noUsers = { methods: [], stored: { unused: () => 'not configured' } } as unknown as AccessInUse

interface NodeAdmin {
  readonly api: AdminApi
  /** Answers the request of another node. */
  readonly answer: Parameters<OtherNodes['serve']>[0]
}

/** Uses the admin API of one node in a simulated cluster. No time passes, so an answer shows a single moment. */
export class SimOperator {
  readonly cluster: TestCluster
  /** Also finds the brokers of stand-ins. */
  readonly #starts = vi.spyOn(FleetBroker.prototype, 'restore')
  readonly #admins = new Map<FleetBroker, NodeAdmin>()
  readonly #node: string

  constructor(node: string, startCluster: () => TestCluster) {
    onTestFinished(() => this.#starts.mockRestore())
    this.#node = node
    this.cluster = startCluster()
  }

  readonly call: ApiCall = (route, input) => {
    const { target, body } = httpRequestOf(route, input)
    return this.#adminOf(this.#node).api.call(route.method, target, body) as never
  }

  /** As `call`, for a request that waits for the disk or for other nodes. */
  readonly change: ApiCall = async (route, input) => {
    const request = this.call(route, input)
    let isDone = false
    void request.catch(() => {}).then(() => (isDone = true))
    for (let turns = 0; turns < 2000 && !isDone; turns++) this.cluster.run(await Promise.resolve(10))
    return request
  }

  /** The broker that has last started with this name. */
  brokerOf(node: string): FleetBroker {
    return (this.#starts.mock.contexts as FleetBroker[]).findLast(({ destinations }) => destinations.self === node)!
  }

  tokensOf(node: string): StoredTokens {
    const { collections, store, host } = this.brokerOf(node).parts
    return new StoredTokens(collections, store, host)
  }

  #adminOf(node: string): NodeAdmin {
    const broker = this.brokerOf(node)
    const admin = this.#admins.get(broker) ?? this.#createAdmin(broker, node)
    this.#admins.set(broker, admin)
    return admin
  }

  #createAdmin(broker: FleetBroker, self: string): NodeAdmin {
    const services = adminServices(broker)
    const outputs = { hosted: new Map() } as unknown as OverviewParts['outputs']
    const control = clusterControl({
      cluster: broker.parts.cluster as ClusterNode,
      clusterId: 'city',
      sessions: broker.sessions,
      left() {},
    })
    const ways = {
      tokens: this.tokensOf(self),
      people: { groups: new Map() } as unknown as People,
      isReported: () => false,
    }
    const routes = withImpacts([
      ...clusterRoutes(control),
      ...messageRoutes(
        { broker, control, version: 'test', outputs, alarms: { read: () => [] } },
        new BusiestSampler(broker),
        self,
      ),
      ...workQueueRoutes(new DestinationAdmin('queue', services, self)),
      ...streamRoutes(new DestinationAdmin('stream', services, self), new SessionAdmin(services, self)),
      ...kafkaTransactionRoutes(broker, self),
      ...sessionRoutes(new SessionAdmin(services, self), services, control),
      ...exchangeRoutes(broker),
      ...banRoutes(broker, self),
      ...tokenRoutes(services, { ways, isTokenFile: () => false }),
      ...deviceRoutes(services, new DeviceScans(services.devices, services.clock), () => noUsers, ways),
      ...deadLetterRoutes(services, self),
      ...delayedRoutes(services, self),
    ])
    let answer!: NodeAdmin['answer']
    const serve: OtherNodes['serve'] = (given) => void (answer = given)
    const nodes = { self, serve, names: () => this.#otherNodes(), ask: this.#ask.bind(this) }
    const { log } = recordedLog()
    const api = new AdminApi({ routes, nodes, log, tokens: [], host: '', audited() {} })
    return { api, answer }
  }

  #otherNodes(): string[] {
    const all = this.cluster.node(this.#node).status()
    return all.filter(({ state }) => !['self', 'left', 'evicted'].includes(state)).map(({ node }) => node)
  }

  async #ask(node: string, request: PeerRequest): Promise<PeerAnswer | undefined> {
    if (![...this.cluster.node(this.#node).reachable()].includes(node)) return undefined
    return JSON.parse(JSON.stringify(await this.#adminOf(node).answer(request))) as PeerAnswer
  }
}
