import type { OpenOptions } from '../store/replica/open.ts'
import type { Broker } from '../broker/broker.ts'
import { ClusterNode } from '../cluster/cluster.ts'
import type { StandInRequest } from '../cluster/failover/failover.ts'
import { Tunnels } from '../cluster/failover/tunnels.ts'
import type { ClusterOptions } from '../cluster/options.ts'
import { storedName, storeName } from '../cluster/tables.ts'
import type { ClusterConfig } from './config/cluster.ts'
import { hostPortText } from '../base/util/host-port.ts'
import type { Log, Net } from '../base/host.ts'
import { attempt } from '../base/util/attempt.ts'
import { ClusterDirectory } from '../base/platform/identity/cluster-directory.ts'
import {
  checkReplacedKey,
  identityExpiries,
  openNodeIdentity,
  readIdentity,
  recordReplacedKey,
} from '../base/platform/identity/node-identity.ts'
import type { MemberAddress } from '../base/platform/identity/join-wire.ts'
import { NodeKeys } from '../base/platform/identity/node-keys.ts'
import { KeyReplacedError } from '../base/platform/identity/succession.ts'
import { TlsNet } from '../base/platform/tls/cluster-net.ts'
import type { Expiry } from '../base/platform/tls/expiry.ts'
import { ListenError } from './listen-error.ts'

/** A failed node that runs inside the process of another one. */
export interface StandIn extends StandInRequest, Pick<OpenOptions, 'warmFiles' | 'makeRoom'> {
  /** The node that runs it. */
  readonly on: string
  /** The broker of that node. */
  readonly runner: Broker
  readonly clusterId: string
}

export interface OpenCluster {
  readonly node: ClusterNode
  readonly clusterId: string
  /** Where other nodes connect to this node. */
  readonly address: string
  /** Resolves with a `KeyReplacedError`. Undefined: the node has no key. */
  readonly failed?: Promise<Error>
  /** Undefined: the node runs no stand-ins. */
  readonly tunnels: Tunnels | undefined
  /** The expiry of the certificate of this node, which is renewed before, and then that of its authority. */
  expiries(): readonly Expiry[]
  close(): Promise<void>
}

export interface ClusterHost extends Pick<ClusterOptions, 'host' | 'store' | 'recovered' | 'topics'> {
  /** The data directory; undefined: nothing is stored. */
  readonly data: string | undefined
  readonly standIn?: StandIn | undefined
}

/** How often the expiry of the certificate is checked. It is renewed weeks before. */
const renewMs = 12 * 3_600_000

/** The id of the cluster, before the store is open. A new node with a token fetches its identity. @throws ClusterIdentityError, JoinError */
export async function clusterIdOf(config: ClusterConfig, data: string, log: Log): Promise<string> {
  const { directory, node, joinToken, join } = config
  if (directory !== undefined) return new ClusterDirectory(directory).clusterId
  return (readIdentity(data) ?? (await openNodeIdentity({ node, directory, joinToken, join, data, log }))).clusterId
}

/**
 * Opens the cluster port with the identity of the node, which is created if there is none. Other nodes may connect from now on, so
 * the caller must create and restore the broker before the next event.
 * @throws ClusterIdentityError, JoinError, ListenError
 */
export async function openCluster(config: ClusterConfig, context: ClusterHost): Promise<OpenCluster> {
  if (context.standIn) return openStandIn(config, context, context.standIn)
  const { joinToken, join, listen, settings, clientAddress } = config
  const { host, data, store, recovered, topics } = context
  const { log } = host
  const directory = config.directory === undefined ? undefined : new ClusterDirectory(config.directory)
  const identityOptions = { node: config.node, directory, joinToken, join, data, log }
  const identity = await openNodeIdentity(identityOptions)
  if (data !== undefined) checkReplacedKey(data, identity)
  let expiries = identityExpiries(identity, data)
  const certifiedNodes = directory?.nodes()
  const keys: NodeKeys = new NodeKeys(identityOptions, identity, {
    members: () => membersOf(node),
    use(fresh, freshDirectory) {
      net.renew(fresh, freshDirectory)
      expiries = identityExpiries(fresh, data)
    },
  })
  const { promise: failed, resolve: fail } = Promise.withResolvers<Error>()
  const keyReplaced = (): void => {
    fail(new KeyReplacedError())
    if (data !== undefined) attempt(() => recordReplacedKey(data, keys.identity))
  }
  const net = new TlsNet({ identity, directory, reportKeys: (apply) => keys.report(apply), keyReplaced, log })
  const port = await net
    .listen(listen, (stream, peer) => node.links.accept(stream, peer))
    .catch((error: unknown) => {
      throw new ListenError(`cluster://${hostPortText(listen)}`, error)
    })
  const { clusterId } = identity
  storeName(store, config.node, clusterId)
  const address = config.advertise ?? hostPortText({ host: listen.host, port })
  keys.recordAddress(address)
  const node: ClusterNode = new ClusterNode({
    node: config.node,
    clusterId,
    address,
    join,
    certifiedNodes,
    settings,
    host,
    net,
    store,
    recovered,
    topics,
    ...(clientAddress !== undefined && { clientAddress }),
  })
  // The process may run longer than its certificate is valid.
  const stopRenewing = host.clock.every(renewMs, () => {
    keys.renew().catch((err: unknown) => log.error({ err }, 'the certificate of this node could not be renewed'))
  })
  return {
    node,
    clusterId,
    address,
    failed,
    tunnels: store.replica && new Tunnels(node, host.clock),
    expiries: () => expiries,
    async close() {
      stopRenewing()
      node.stop()
      await net.close()
    },
  }
}

/** The other nodes that must confirm a key rotation. A lost node counts, because it may return. */
function membersOf(cluster: ClusterNode): MemberAddress[] | undefined {
  if (cluster.firstJoin.isWaiting) return undefined
  return cluster
    .status()
    .filter(({ state, lost }) => state !== 'self' && (state !== 'left' || lost))
    .map(({ node, address, version }) => ({
      node,
      address: address === '-' ? undefined : address,
      isLinked: version > 0,
    }))
}

/**
 * Runs a member that was started without its cluster options as in a partition, so that it keeps what the other nodes must get.
 * It opens no port and dials nobody. Undefined: the data directory does not tell which node it is.
 */
export function openIsolated(context: ClusterHost): OpenCluster | undefined {
  const name = storedName(context.store) ?? attempt(() => readIdentity(context.data!))
  if (name === undefined) return undefined
  const { clusterId } = name
  const why = 'this node was started without its cluster'
  context.host.log.warn({ node: name.node }, `${why}: messages for other nodes wait here`)
  const net: Net = { dial: (_address, _opened, failed) => failed(new Error(why)) }
  const node = new ClusterNode({ ...context, node: name.node, clusterId, address: '', join: [], net, isIsolated: true })
  return withoutPort(node, clusterId, '')
}

function openStandIn({ settings }: ClusterConfig, context: ClusterHost, standIn: StandIn): OpenCluster {
  const node = new ClusterNode({ ...context, ...standIn, settings, standInOn: standIn.on })
  // Other stand-ins connect to this one.
  new Tunnels(node, context.host.clock)
  return withoutPort(node, standIn.clusterId, standIn.address)
}

function withoutPort(node: ClusterNode, clusterId: string, address: string): OpenCluster {
  return {
    node,
    clusterId,
    address,
    tunnels: undefined,
    expiries: () => [],
    close: () => Promise.resolve(node.stop()),
  }
}
