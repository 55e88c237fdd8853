import { type ClusterSettings, defaultClusterSettings } from '../../cluster/options.ts'
import type { ParsedFile, ProblemPlace } from './file.ts'
import { besideFile } from './files.ts'
import { type HostPort, hostPortText } from '../../base/util/host-port.ts'
import { flagKeys, flagOf, variableOf, type Overrides } from './overrides.ts'
import type { Problem } from './problem.ts'
import type { ClusterKey } from './schema.ts'

export interface ClusterConfig {
  /** Directory that `godwit cluster init` has created; undefined: this node has its certificate, or a token for one. */
  readonly directory: string | undefined
  readonly joinToken: string | undefined
  /** Name of this node. */
  readonly node: string
  /** Address for links of other nodes. Port 0: any free one. */
  readonly listen: HostPort
  /** Address at which other nodes reach this one; undefined: `listen`. */
  readonly advertise: string | undefined
  /** Addresses of some nodes; the others are learned from them. */
  readonly join: readonly string[]
  /** Server reference for MQTT 5 clients that other nodes redirect to this one. */
  readonly clientAddress: string | undefined
  readonly settings: ClusterSettings
}

/** @returns undefined without any key of a cluster. Adds mistakes to `problems`. */
export function clusterOf(
  flags: Overrides['cluster'],
  env: Overrides['cluster'],
  file: ParsedFile | undefined,
  problems: Problem[],
): ClusterConfig | undefined {
  const inFile = file?.values.cluster
  const merged = { ...inFile, ...env, ...flags }
  const keys = Object.keys(merged) as ClusterKey[]
  // `godwit init` of 0.9.0 wrote these two keys, and its file must also start a single broker.
  const first = keys.find((key) => key !== 'absentOwner' && key !== 'freshAfterSeconds')
  if (first === undefined && (inFile === undefined || keys.length > 0)) return undefined
  const where = (key: ClusterKey): ProblemPlace => {
    if (flags[key] !== undefined) return { source: flagOf(flagKeys[`cluster.${key}`]!) }
    if (env[key] !== undefined) return { source: variableOf('cluster', key) }
    return file!.where(inFile?.[key] === undefined ? ['cluster'] : ['cluster', key])
  }
  const wrong = (key: ClusterKey, message: string): void => void problems.push({ ...where(key), message })
  const needs = (key: ClusterKey, message: string): void => wrong(first ?? key, message)

  const { directory, joinToken, node, listen, advertise, join = [], clientAddress, ...numbers } = merged
  if (node === undefined) needs('node', 'this node needs a name: --node NAME, GODWIT_CLUSTER_NODE or cluster.node')
  if (listen === undefined)
    needs(
      'listen',
      'this node needs an address for connections from other nodes: --cluster-listen HOST:PORT, ' +
        'GODWIT_CLUSTER_LISTEN or cluster.listen',
    )
  if (joinToken !== undefined && directory !== undefined)
    wrong('joinToken', 'a join token is only for a machine without the cluster directory: remove one of the two')
  if (joinToken !== undefined && join.length === 0)
    wrong(
      'joinToken',
      'the join token needs the address of a cluster node: --join HOST:PORT, GODWIT_CLUSTER_JOIN or cluster.join',
    )
  if (listen && advertise === undefined && (listen.host === '0.0.0.0' || listen.host === '::'))
    wrong(
      'listen',
      `other nodes cannot connect to ${hostPortText(listen)}: set the address at which they reach this node: --cluster-advertise HOST:PORT, GODWIT_CLUSTER_ADVERTISE or cluster.advertise`,
    )
  if (node === undefined || listen === undefined) return undefined
  const beside = file && directory !== undefined && (flags.directory ?? env.directory) === undefined
  return {
    directory: beside ? besideFile(file.source, directory) : directory,
    joinToken,
    node,
    listen,
    advertise: advertise && hostPortText(advertise),
    join: join.map(hostPortText),
    clientAddress: clientAddress && hostPortText(clientAddress),
    settings: { ...defaultClusterSettings, ...(numbers as Partial<ClusterSettings>) },
  }
}

/** A file that was written for a cluster without a replica may still choose `fresh` after one is added. */
export function clusterWarnings(config: {
  readonly cluster?: ClusterConfig | undefined
  readonly replica?: object | undefined
}): [string[], string][] {
  if (!config.replica || config.cluster?.settings.absentOwner !== 'fresh') return []
  const message =
    'with a replica, a failover preserves sessions, but "fresh" gives clients empty ones if it takes longer than ' +
    `cluster.freshAfterSeconds (${config.cluster.settings.freshAfterSeconds}); set "wait" unless this is intended`
  return [[['cluster', 'absentOwner'], message]]
}
