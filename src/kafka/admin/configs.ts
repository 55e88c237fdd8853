import { type StreamDefinition, streamDefaults } from '../../destinations/definition.ts'
import type { Limits } from '../../limits/limits.ts'
import { cutText } from '../../message/own-text.ts'
import type { TopicDefinition } from '../topics.ts'

// Translates between the settings of a stream and the configuration of a Kafka topic.

export interface ConfigEntry {
  readonly name: string
  readonly value: string | null
}

const maxCompactionLagMs = 365 * 24 * 3600 * 1000
/** Kafka's default of `max.message.bytes`. */
const kafkaMessageBytes = 1_048_588
/** Java programs also write `Long.MAX_VALUE` for no limit. */
const unlimited = /^(-1|[1-9]\d{15,18})$/

export function topicConfigs(definition: TopicDefinition, limits: Limits): ConfigEntry[] {
  const { compact, compactAfterSeconds, maxAgeSeconds, maxBytes, maxMessages } = definition
  const hasRetention = (maxAgeSeconds ?? maxBytes ?? maxMessages) !== undefined
  // A Kafka client can choose the policy `delete` without a retention.
  const deletes = !definition.keepsKeys && (hasRetention || definition.incarnation !== undefined)
  return entriesOf({
    'cleanup.policy': compact ? (deletes ? 'compact,delete' : 'compact') : 'delete',
    'retention.ms': maxAgeSeconds === undefined ? -1 : maxAgeSeconds * 1000,
    'retention.bytes': definition.keepsKeys && !compact ? -1 : (maxBytes ?? -1),
    'min.compaction.lag.ms': compactAfterSeconds * 1000,
    'max.message.bytes': limits.packetBytes,
    'message.timestamp.type': 'CreateTime',
    'min.insync.replicas': 1,
    'compression.type': 'producer',
    'delete.retention.ms': 86_400_000,
  })
}

export function brokerConfigs(limits: Limits): ConfigEntry[] {
  return entriesOf({
    'auto.create.topics.enable': false,
    'default.replication.factor': 1,
    'num.partitions': 1,
    'message.max.bytes': limits.packetBytes,
  })
}

/**
 * A topic has only the retention that its entries ask for. Without one, its user's share of the disk limits it.
 * @returns an error message for an entry that would have no effect, or is above a limit
 */
export function definitionFrom(configs: readonly ConfigEntry[], limits: Limits): StreamDefinition | string {
  let definition = streamDefaults
  for (const { name, value } of configs) {
    const change = value === null ? {} : changeOf(name, value, limits)
    if (typeof change === 'string') return `${cutText(name, 100)} ${change}`
    definition = { ...definition, ...change }
  }
  // In Kafka, retention applies only with the policy `delete`.
  return definition.keepsKeys ? { ...definition, maxAgeSeconds: undefined } : definition
}

function changeOf(name: string, value: string, limits: Limits): Partial<StreamDefinition> | string {
  const number = /^\d{1,15}$/.test(value) ? Number(value) : Number.NaN
  switch (name) {
    case 'cleanup.policy':
      if (!/^(compact|delete)(, ?(compact|delete))?$/.test(value)) return 'must be compact, delete or both'
      return { compact: value.includes('compact'), keepsKeys: !value.includes('delete') || undefined }
    case 'retention.ms':
      if (unlimited.test(value)) return { maxAgeSeconds: undefined }
      return number > 0 ? { maxAgeSeconds: Math.ceil(number / 1000) } : 'must be -1 or positive'
    case 'retention.bytes':
      if (unlimited.test(value)) return { maxBytes: undefined, hasRetentionBytes: undefined }
      return number > 0 ? { maxBytes: number, hasRetentionBytes: true } : 'must be -1 or positive'
    case 'min.compaction.lag.ms':
      return number <= maxCompactionLagMs ? { compactAfterSeconds: Math.ceil(number / 1000) } : 'must be at most a year'
    case 'max.message.bytes': {
      // Tools send Kafka's default or more to allow large records, without meaning a limit.
      const least = Math.min(kafkaMessageBytes, limits.packetBytes)
      if (number >= least && number <= limits.packetBytes) return {}
      return `must be from ${least} to ${limits.packetBytes} (limits.packetBytes)`
    }
    // They only tune Kafka's files.
    case 'segment.bytes':
    case 'segment.ms':
      return number > 0 ? {} : 'must be positive'
    default: {
      const fixed = topicConfigs(streamDefaults, limits).find((entry) => entry.name === name)
      if (fixed === undefined) return 'is not supported'
      return fixed.value === value ? {} : `must be ${fixed.value}`
    }
  }
}

function entriesOf(values: Record<string, string | number | boolean>): ConfigEntry[] {
  return Object.entries(values).map(([name, value]) => ({ name, value: String(value) }))
}
