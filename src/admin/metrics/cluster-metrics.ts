import type { NodeStatus } from '../../cluster/cluster.ts'
import { type ClusterStats, type Metric, metricsFrom } from './metric.ts'

const { counter, gauge } = metricsFrom<ClusterStats>()
const nodeStates: readonly NodeStatus['state'][] = ['alive', 'suspect', 'dead', 'left', 'evicted']

/** Metrics of a node in a cluster. */
export const clusterMetrics: readonly Metric<ClusterStats>[] = [
  gauge(
    'godwit_cluster_nodes',
    'Other nodes in the cluster, by the state in which this node sees them.',
    ({ nodes }) => nodeStates.map((state) => [state, nodes.filter((node) => node.state === state).length] as const),
    'state',
  ),
  perNode(gauge, 'link_up', '1 if there is a link to the other node, otherwise 0.', ({ version }) =>
    Number(version > 0),
  ),
  perNode(gauge, 'queued_messages', 'Messages queued on this node for another node.', (node) => node.queueMessages),
  perNode(
    gauge,
    'queued_bytes',
    'Size of the messages queued on this node for another node.',
    (node) => node.queueBytes,
  ),
  perNode(
    counter,
    'dropped_qos0_messages_total',
    'QoS 0 messages for another node that were dropped because its link was too slow.',
    (node) => node.droppedQos0,
  ),
  perNode(
    counter,
    'refused_messages_total',
    'Messages that were rejected because the queue for another node was full.',
    (node) => node.refused,
  ),
  counter(
    'godwit_cluster_dropped_messages_total',
    'Messages for other nodes that were dropped, by reason: `evicted` with the queue of a removed node, `unserved` for ' +
      'a shared subscription without a member; the others as in `godwit_dropped_messages_total`.',
    ({ lost, evicted, unserved }) => [...Object.entries(lost), ['evicted', evicted], ['unserved', unserved]],
    'reason',
  ),
  counter(
    'godwit_cluster_handovers_total',
    'Sessions that have moved: `in` to this node, `out` to another one, `merged` into a newer session here.',
    ({ handovers }) => [
      ['in', handovers.arrived],
      ['out', handovers.left],
      ['merged', handovers.merged],
    ],
    'direction',
  ),
  gauge('godwit_cluster_draining', '1 if this node is moving its sessions to other nodes, otherwise 0.', ({ state }) =>
    Number(state === 'draining'),
  ),
]

/** One sample for each other node, except those that have left. */
function perNode(
  define: typeof gauge,
  name: string,
  help: string,
  read: (node: NodeStatus) => number,
): Metric<ClusterStats> {
  const values = ({ nodes }: ClusterStats) =>
    nodes.filter(({ state }) => state !== 'self' && state !== 'left').map((one) => [one.node, read(one)] as const)
  return define(`godwit_cluster_${name}`, help, values, 'node')
}
