import {
  boolean,
  nullable,
  number,
  objectWith,
  optional,
  string,
  type TypeOf,
} from '../../../coordination/port/wire/shapes.ts'
import { type StreamDefinition, streamDefaults } from '../../../destinations/definition.ts'
import { withOperatorLimit } from '../../../destinations/kafka-topic.ts'
import type { Limits } from '../../../clients/limits/limits.ts'
import type { ListenerRules } from '../../../mqtt/listener-rules.ts'
import { cutText } from '../../../base/message/own-text.ts'
import { isList, itemsOf } from './setting-types.ts'
import { type Effects, type SettingParts, topicSettings } from './topic-settings.ts'

// Translates between the definition of a stream and the configuration of a Kafka topic.

export const ConfigSource = { topic: 1, brokerFile: 4, preset: 5 } as const
export const ConfigOperation = { set: 0, delete: 1, append: 2, subtract: 3 } as const

/** As DescribeConfigs answers it. */
export type ConfigEntry = TypeOf<typeof configEntryShape>
export const configEntryShape = objectWith({
  name: string,
  value: string,
  isReadOnly: boolean,
  isDefault: boolean,
  configSource: number,
  valueType: optional(number),
})

export type ConfigChange = TypeOf<typeof configChangeShape>
export const configChangeShape = objectWith({
  name: string,
  /** Null selects the default. */
  value: nullable(string),
  /** Default: `set`. */
  operation: optional(number),
})

/** By the names of `topicSettings`. */
type Settings = Map<string, string>

export function topicConfigs(definition: StreamDefinition, limits: Limits, isReadOnly: boolean): ConfigEntry[] {
  const own = ownSettings(definition)
  return [...topicSettings].flatMap(([name, { type, preset, read }]) => {
    const value = own.get(name) ?? read?.(definition) ?? (typeof preset === 'function' ? preset(limits) : preset)
    if (value === undefined) return []
    const isDefault = !own.has(name)
    const configSource = isDefault ? ConfigSource.preset : ConfigSource.topic
    return { name, value, isReadOnly, isDefault, configSource, valueType: type.code }
  })
}

export function brokerConfigs(limits: Limits, { autoCreateTopics, topicPartitions }: ListenerRules): ConfigEntry[] {
  return entriesOf({
    'auto.create.topics.enable': autoCreateTopics,
    'default.replication.factor': 1,
    'min.insync.replicas': 1,
    'num.partitions': topicPartitions,
    'message.max.bytes': limits.packetBytes,
  })
}

/**
 * The definition with exactly these settings. A topic has only the retention that they ask for; without one, its user's share of the
 * disk limits it.
 * @returns an error message that names the setting, if one is refused
 */
export function withConfigs(
  definition: StreamDefinition,
  configs: readonly ConfigChange[],
  parts: SettingParts,
): StreamDefinition | string {
  return withChangedConfigs(withSettings(definition, new Map()), configs, parts)
}

/** As `withConfigs`, but the other settings stay. */
export function withChangedConfigs(
  definition: StreamDefinition,
  changes: readonly ConfigChange[],
  parts: SettingParts,
): StreamDefinition | string {
  const settings = ownSettings(definition)
  for (const change of changes) {
    const why = applyChange(settings, change, parts)
    if (why !== undefined) return `${cutText(change.name, 100)} ${why}`
  }
  const [least, most] = ['min.compaction.lag.ms', 'max.compaction.lag.ms']
  if (Number(settings.get(least) ?? 0) > Number(settings.get(most) ?? Infinity))
    return `${least} must not be above ${most}`
  const changed = withSettings(definition, settings)
  const keepsLimit =
    definition.keepsKeys && changed.keepsKeys && !changes.some(({ name }) => name === 'retention.bytes')
  return keepsLimit ? withOperatorLimit(changed, definition.maxBytes) : changed
}

/** The log messages for those of these accepted settings that do not work as in Kafka. */
export function configWarnings(configs: readonly ConfigChange[]): string[] {
  const last = new Map(configs.map((change) => [change.name, change]))
  return [...last.values()].flatMap(({ name, value, operation }) => {
    if (value === null || operation === ConfigOperation.delete) return []
    const why = topicSettings.get(name)?.warning?.(value.trim())
    return why === undefined ? [] : `the topic setting ${name} has no effect: ${why}`
  })
}

/** @returns why it is refused */
function applyChange(settings: Settings, change: ConfigChange, parts: SettingParts): string | undefined {
  const { name, operation = ConfigOperation.set } = change
  const setting = topicSettings.get(name)
  if (setting === undefined) return 'is not a topic setting'
  if (operation === ConfigOperation.delete || change.value === null) return void settings.delete(name)
  const { type, preset, refusal } = setting
  let value = change.value.trim()
  if (operation !== ConfigOperation.set) {
    if (!isList(type)) return 'is not a list, so it can only be set or deleted'
    const before = itemsOf(settings.get(name) ?? String(preset))
    const given = new Set(itemsOf(value))
    const after = operation === ConfigOperation.append ? [...before, ...given] : before.filter((one) => !given.has(one))
    value = [...new Set(after)].join(',')
  }
  const why = type.accepts(value) ? refusal?.(value, parts) : `must be ${type.rule}`
  if (why === undefined) settings.set(name, value)
  return why
}

/** The settings as the client has written them, except those that an operator has changed since. */
function ownSettings(definition: StreamDefinition): Settings {
  const settings = new Map(Object.entries(definition.kafka?.settings ?? {}))
  for (const [name, { read }] of topicSettings)
    if (read && read(definition) !== read(withSettings(definition, settings))) settings.set(name, read(definition))
  return settings
}

function withSettings(definition: StreamDefinition, settings: Settings): StreamDefinition {
  let effects: Effects = { compact: streamDefaults.compact, compactAfterSeconds: streamDefaults.compactAfterSeconds }
  for (const [name, { apply }] of topicSettings) {
    const value = settings.get(name)
    if (apply && value !== undefined) effects = { ...effects, ...apply(value) }
  }
  const { compact, compactAfterSeconds, keepsKeys, maxAgeSeconds, maxBytes, ...rules } = effects
  // In Kafka, retention applies only with the policy `delete`.
  const retention = keepsKeys ? {} : { maxAgeSeconds, maxBytes }
  return {
    ...definition,
    compact,
    compactAfterSeconds,
    keepsKeys,
    maxAgeSeconds: retention.maxAgeSeconds,
    maxBytes: retention.maxBytes,
    hasRetentionBytes: retention.maxBytes === undefined ? undefined : true,
    kafka: settings.size === 0 ? undefined : { ...rules, settings: Object.fromEntries(settings) },
  }
}

function entriesOf(values: Record<string, string | number | boolean>): ConfigEntry[] {
  return Object.entries(values).map(([name, value]) => ({
    name,
    value: String(value),
    isReadOnly: true,
    isDefault: false,
    configSource: ConfigSource.brokerFile,
  }))
}
