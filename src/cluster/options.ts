import type { Host, Net } from '../base/host.ts'
import type { TopicTable } from '../base/message/topic.ts'
import type { RecoveredSession, Store } from '../store/port.ts'
import type { LinkLimits } from './transport/links.ts'
import type { NodeId } from './transport/peers.ts'

export const defaultClusterSettings = {
  /** When the node of a client's session is unreachable: refuse the client for now, or give it an empty session. */
  absentOwner: 'wait' as 'wait' | 'fresh',
  /** `fresh` applies only when the node has been unreachable for this long. */
  freshAfterSeconds: 0,
  /** Limits of the queue for one unreachable node. */
  handoffMessages: 1_000_000,
  handoffBytes: 1024 * 1024 * 1024,
  /** Messages for a node without a link are stored here after this time. */
  handoffAfterMs: 2000,
  /** Longest time that SUBACK waits for a node that neither answers nor is suspected. */
  barrierMs: 60_000,
  /** Shortest time that the removal of a retained message is remembered. */
  tombstoneSeconds: 86_400,
}

/** The `cluster` section of the configuration. */
export type ClusterSettings = Readonly<typeof defaultClusterSettings>

/** The settings that a reload can change. */
export type AbsentOwnerPolicy = Pick<ClusterSettings, 'absentOwner' | 'freshAfterSeconds'>

export interface ClusterOptions {
  /** Unique in the cluster, and the same at each start. */
  readonly node: NodeId
  readonly clusterId: string
  /** Where other nodes dial this one. */
  readonly address: string
  /** Addresses of nodes to contact first. */
  readonly join: readonly string[]
  /** The nodes that have a certificate from this node's cluster directory; undefined: it has no such directory. */
  readonly certifiedNodes?: readonly NodeId[] | undefined
  /** The node was started without its cluster options, so `net` reaches nobody. */
  readonly isIsolated?: boolean
  /** For the stand-in of a failed node: the node that runs it. */
  readonly standInOn?: NodeId | undefined
  readonly host: Host
  readonly net: Net
  /** The broker's store. The cluster keeps its queues there, under client ids that no client can have. */
  readonly store: Store
  readonly recovered: { readonly sessions: readonly RecoveredSession[]; readonly restoreMarker?: object | undefined }
  /** Shared with the broker and the store. */
  readonly topics: TopicTable
  readonly settings?: ClusterSettings
  /** Host name and port for clients that other nodes send here. */
  readonly clientAddress?: string
  readonly limits?: Partial<LinkLimits>
}
