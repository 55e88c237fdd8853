import type { BrokerServices } from '../../../clients/broker-services.ts'
import { type KafkaRules, type StreamDefinition, streamDefaults } from '../../../destinations/definition.ts'
import type { Limits } from '../../../clients/limits/limits.ts'
import {
  flag,
  gzipLevel,
  int,
  itemsOf,
  kafkaVersion,
  long,
  maxLong,
  oneOf,
  policies,
  ratio,
  replicas,
  type SettingType,
} from './setting-types.ts'

export type SettingParts = Pick<BrokerServices, 'limits' | 'store'>

/** What the settings of a topic change. */
export type Effects = KafkaRules &
  Pick<StreamDefinition, 'compact' | 'compactAfterSeconds' | 'keepsKeys' | 'maxAgeSeconds' | 'maxBytes'>

export interface TopicSetting {
  readonly type: SettingType
  /** Its default. Without one, the setting is described only if it is set, because Kafka 4.3 does not have it. */
  readonly preset?: string | ((limits: Limits) => string)
  /** Without it, the value is only stored and described. */
  readonly apply?: (value: string) => Partial<Effects>
  /** The value that a stream has, for a setting that an operator can change too. */
  readonly read?: (definition: StreamDefinition) => string
  /** Why this broker cannot do what a valid value asks for. */
  readonly refusal?: (value: string, parts: SettingParts) => string | undefined
  /** Why a valid value has no effect, if it has one in Kafka that users rely on. */
  readonly warning?: (value: string) => string | undefined
}

const dayMs = 86_400_000
const never = String(maxLong)
/** The highest values that an operator can give a stream. Java programs write `Long.MAX_VALUE` for no limit. */
const highest = { ageMs: 36_500 * dayMs, bytes: 2 ** 50, compactionLagMs: 365 * dayMs } as const

const noTiers = 'godwit has no tiered storage, so all records stay on the disk of their node'

/** The topic settings of Kafka 3 and 4. They are applied in this order, so a later one overrides an earlier one. */
export const topicSettings: ReadonlyMap<string, TopicSetting> = new Map(
  Object.entries<TopicSetting>({
    'cleanup.policy': {
      type: policies,
      preset: 'delete',
      apply: (value) => ({
        compact: itemsOf(value).includes('compact'),
        keepsKeys: itemsOf(value).includes('delete') ? undefined : true,
      }),
      read: policyOf,
    },
    'retention.ms': {
      type: long(-1),
      preset: '-1',
      apply: (value) => ({ maxAgeSeconds: limitOf(value, highest.ageMs, 1000) }),
      read: ({ maxAgeSeconds }) => String(maxAgeSeconds === undefined ? -1 : maxAgeSeconds * 1000),
    },
    'retention.bytes': {
      type: long(),
      preset: '-1',
      apply: (value) => ({ maxBytes: limitOf(value, highest.bytes, 1) }),
      read: ({ maxBytes = -1 }) => String(maxBytes),
    },
    'max.compaction.lag.ms': {
      type: long(1),
      preset: never,
      // Compaction runs as soon as it may, so only the default delay can be too long.
      apply: (value) => ({
        compactAfterSeconds: Math.min(streamDefaults.compactAfterSeconds, Math.floor(Number(value) / 1000)),
      }),
    },
    'min.compaction.lag.ms': {
      type: long(0),
      preset: String(streamDefaults.compactAfterSeconds * 1000),
      apply: (value) => ({ compactAfterSeconds: Math.ceil(Number(value) / 1000) }),
      read: ({ compactAfterSeconds }) => String(compactAfterSeconds * 1000),
      refusal: (value) => (Number(value) > highest.compactionLagMs ? 'must be at most a year' : undefined),
    },
    'delete.retention.ms': {
      type: long(0),
      preset: String(dayMs),
      apply: (value) => ({ tombstoneMs: Number(value) }),
    },
    'max.message.bytes': {
      type: int(0),
      preset: ({ packetBytes }) => String(packetBytes),
      apply: (value) => ({ maxBatchBytes: Number(value) }),
      refusal: (value, { limits: { packetBytes } }) =>
        Number(value) > packetBytes ? `must be at most ${packetBytes} (limits.packetBytes)` : undefined,
    },
    'message.timestamp.type': {
      type: oneOf('CreateTime', 'LogAppendTime'),
      preset: 'CreateTime',
      apply: (value) => ({ usesAppendTime: value === 'LogAppendTime' }),
    },
    'message.timestamp.difference.max.ms': {
      type: long(0),
      apply: (value) => ({ maxPastMs: Number(value), maxFutureMs: Number(value) }),
    },
    'message.timestamp.before.max.ms': {
      type: long(0),
      preset: never,
      apply: (value) => ({ maxPastMs: Number(value) }),
    },
    'message.timestamp.after.max.ms': {
      type: long(0),
      preset: never,
      apply: (value) => ({ maxFutureMs: Number(value) }),
    },
    'min.insync.replicas': {
      type: int(1),
      preset: '1',
      refusal: (value, parts) => copiesRefusal(Number(value), parts),
      warning: (value) =>
        Number(value) > 1 ? 'the replica database and replica.whenUnreachable determine replication' : undefined,
    },

    'compression.type': {
      type: oneOf('producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd'),
      preset: 'producer',
    },
    'compression.gzip.level': { type: gzipLevel, preset: '-1' },
    'compression.lz4.level': { type: int(1, 17), preset: '9' },
    'compression.zstd.level': { type: int(-131_072, 22), preset: '3' },
    'file.delete.delay.ms': { type: long(0), preset: '60000' },
    'flush.messages': { type: long(1), preset: never },
    'flush.ms': { type: long(0), preset: never },
    'follower.replication.throttled.replicas': { type: replicas, preset: '' },
    'index.interval.bytes': { type: int(0), preset: '4096' },
    'leader.replication.throttled.replicas': { type: replicas, preset: '' },
    'local.retention.bytes': { type: long(-2), preset: '-2', warning: ifLimited(noTiers) },
    'local.retention.ms': { type: long(-2), preset: '-2', warning: ifLimited(noTiers) },
    'message.downconversion.enable': { type: flag },
    'message.format.version': { type: kafkaVersion },
    'min.cleanable.dirty.ratio': { type: ratio, preset: '0.5' },
    preallocate: { type: flag, preset: 'false' },
    'remote.copy.lag.bytes': { type: long(-1) },
    'remote.copy.lag.ms': { type: long(-1) },
    'remote.log.copy.disable': { type: flag, preset: 'false' },
    'remote.log.delete.on.disable': { type: flag, preset: 'false' },
    'remote.storage.enable': { type: flag, preset: 'false', warning: ifTrue(noTiers) },
    // The lowest value of Kafka 3. Kafka 4 asks for 1 MiB.
    'segment.bytes': { type: int(14), preset: '1073741824' },
    'segment.index.bytes': { type: int(4), preset: '10485760' },
    'segment.jitter.ms': { type: long(0), preset: '0' },
    'segment.ms': { type: long(1), preset: String(7 * dayMs) },
    'unclean.leader.election.enable': {
      type: flag,
      preset: 'false',
      warning: ifTrue('a partition has no follower that could replace its node'),
    },
  }),
)

/** For a replication factor and `min.insync.replicas`. How many copies the replica has is up to its database. */
export function copiesRefusal(copies: number, { store }: SettingParts): string | undefined {
  if (copies <= 1 || store.replica !== undefined) return undefined
  return "must be 1, because the broker has no replica: use 1, or set replica.url in godwit's configuration"
}

function ifTrue(why: string): (value: string) => string | undefined {
  return (value) => (value.toLowerCase() === 'true' ? why : undefined)
}

function ifLimited(why: string): (value: string) => string | undefined {
  return (value) => (Number(value) >= 0 ? why : undefined)
}

function policyOf({ compact, keepsKeys, maxAgeSeconds, maxBytes, maxMessages, incarnation }: StreamDefinition): string {
  if (keepsKeys) return compact ? 'compact' : ''
  if (!compact) return 'delete'
  // A Kafka client can choose the policy `delete` without a retention.
  return (maxAgeSeconds ?? maxBytes ?? maxMessages ?? incarnation) === undefined ? 'compact' : 'compact,delete'
}

/** In whole units, and at least one. Undefined: there is no limit. */
function limitOf(value: string, most: number, unit: number): number | undefined {
  const number = Number(value)
  return number < 0 || number > most ? undefined : Math.max(1, Math.ceil(number / unit))
}
