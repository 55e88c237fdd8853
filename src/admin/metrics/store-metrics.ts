import type { StoreStats } from '../../store/disk-options.ts'
import { type Metric, metricsFrom } from './metric.ts'

const { counter, gauge } = metricsFrom<StoreStats>()

/** Metrics of a node that stores data on disk. */
export const storeMetrics: readonly Metric<StoreStats>[] = [
  {
    name: 'godwit_store_commit_duration_seconds',
    help: 'Time from the first record of a commit until it is synced to disk. Acknowledgements wait for it.',
    type: 'histogram',
    read: (store) => store.commitLatency,
  },
  gauge('godwit_store_free_bytes', "Free space on the data directory's disk.", (store) => store.freeBytes),
  gauge(
    'godwit_store_full',
    '1 if the disk has less free space than the reserve, so that new messages are rejected; otherwise 0.',
    (store) => Number(store.full),
  ),
  gauge('godwit_store_log_bytes', 'Size of the write-ahead log.', (store) => store.logBytes),
  gauge(
    'godwit_store_replay_bytes',
    'Size of the log written since the last checkpoint, which the next start must replay.',
    (store) => store.replayBytes,
  ),
  counter('godwit_store_checkpoints_total', 'Checkpoints since startup.', (store) => store.checkpoints),
  gauge(
    'godwit_store_checkpoint_age_seconds',
    'Time since the last checkpoint, or since startup. It grows while there is little to store.',
    (store) => store.checkpointAgeSeconds,
  ),
  counter(
    'godwit_store_damaged_ranges_total',
    'Corrupt log ranges found at or since startup.',
    (store) => store.quarantined,
  ),
  counter('godwit_store_lost_messages_total', 'Queued messages lost to log corruption.', (store) => store.lostCopies),
]
