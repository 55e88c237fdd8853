import { replicaState } from '../api/status.ts'
import type { ReplicaStats } from '../../store/replica/replicator.ts'
import { type Metric, metricsFrom } from './metric.ts'

type Stats = ReplicaStats & { readonly standIns: number }

const { counter, gauge } = metricsFrom<Stats>()

/** Metrics of a node with a replica. */
export const replicaMetrics: readonly Metric<Stats>[] = [
  gauge(
    'godwit_replica_state',
    '1 for the state of the replica, and 0 for the others: replicating, copying, unreachable, fenced.',
    (replica) => replicaState.options.map((state) => [state, Number(state === replica.state)] as const),
    'state',
  ),
  gauge(
    'godwit_replica_missing_bytes',
    'Replication lag: stored data that has not reached the database.',
    (replica) => replica.missingBytes,
  ),
  gauge(
    'godwit_replica_epoch',
    'Epoch of the replica. Each start and takeover increments it.',
    (replica) => replica.epoch,
  ),
  gauge('godwit_replica_stand_ins', 'Failed nodes that this node has taken over.', (replica) => replica.standIns),
  counter('godwit_replica_commits_total', 'Commits to the database.', (replica) => replica.commits),
  counter(
    'godwit_replica_commit_seconds_total',
    'Total time spent on database commits.',
    (replica) => replica.commitSeconds,
  ),
  counter(
    'godwit_replica_copied_bytes_total',
    'Data that was written to the database.',
    (replica) => replica.copiedBytes,
  ),
  counter('godwit_replica_errors_total', 'Failed database requests.', (replica) => replica.faults),
]
