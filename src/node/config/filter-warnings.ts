import { plainKey } from '../../admin/api/destination-settings.ts'
import { deviceEvents, eventLevel, presenceEvents } from '../../base/message/event-topic.ts'
import { DeviceTopic, nameLevel, nameLevels } from '../../fleet/devices/gateways/device-topic.ts'
import { filtersOverlap } from '../../outputs/bridges/settings.ts'
import type { KeyPath } from './problem.ts'

// Filters that are valid, but probably match nothing. In YAML, `a, b` is one filter.

const bridgeKeys = (direction: string): string[][] => [
  ['bridges', '*', direction],
  ['bridges', '*', direction, 'filter'],
]

/** The keys whose filters select the local messages to keep. `*` is any name. A list stands for its items. */
const collectingKeys = [
  ...['outputs', 'queues', 'streams'].map((section) => [section, '*', 'filter']),
  ...['out', 'both'].flatMap(bridgeKeys),
  ...['queues', 'streams'].map((section) => [section, '*', 'filter', 'topic']),
]

/** All keys that take topic filters. */
const filterKeys = [
  ...collectingKeys,
  // The remote broker may have other wildcards.
  ...bridgeKeys('in'),
  ['deadLetters', 'filters'],
  ['devices', 'attributes', '*', 'filter'],
  ['devices', 'topics'],
  ['devices', 'topics', 'topic'],
  ['durabilityByTopic', 'filter'],
  ['formats', 'filter'],
]

const prefixKeys = ['localPrefix', 'remotePrefix'].flatMap((key) => [
  ['bridges', '*', key],
  ['bridges', '*', '*', key],
])

const starLevel = /(^|\/)\*+(\/|$)/
/** A comma in the last level may be part of a name, such as `Kitchen, left`. */
const joinedFilters = /[,;].*\//

/** @param remedy how to give several filters */
export function filterWarning(filter: string, remedy = 'write each as its own list item'): string | undefined {
  if (starLevel.test(filter)) return '* is not an MQTT wildcard; use + for one level, or # for all remaining levels'
  if (!/[,;]/.test(filter)) return undefined
  return `this is one topic filter that contains a ${filter.includes(',') ? 'comma' : 'semicolon'}; for several, ${remedy}`
}

/** @param written the values of a configuration file */
export function filterWarnings(written: unknown, remedy?: string): [KeyPath, string][] {
  const ofFilters = filterKeys.flatMap((keys) =>
    textsAt(written, keys, []).flatMap(([path, filter]): [KeyPath, string][] => {
      const warning = filterWarning(filter, remedy)
      return warning === undefined ? [] : [[path, warning]]
    }),
  )
  return [
    ...ofFilters,
    ...eventWarnings(written),
    ...prefixWarnings(written),
    ...keyWarnings(written),
    ...attributeWarnings(written),
    ...nameWarnings(written),
  ]
}

/** The warnings that are errors in a configuration, because messages would be acknowledged and kept nowhere. */
export function filterMistakes(written: unknown): [KeyPath, string][] {
  const { presence } = (written ?? {}) as { presence?: unknown }
  const spellings = collectingKeys
    .flatMap((keys) => textsAt(written, keys, []))
    .filter(([, filter]) => starLevel.test(filter) || joinedFilters.test(filter))
    .map(([path, filter]): [KeyPath, string] => [
      path,
      `${filterWarning(filter)}; if a topic level contains this character, write + for that level`,
    ])
  // Without presence, these are ordinary topics, which a bridge may bring from another broker.
  const remedy = presence ? '' : '; if clients or bridges publish this topic, write presence: false'
  const events = presence === false ? [] : eventWarnings(written)
  return [...spellings, ...events.map(([path, warning]): [KeyPath, string] => [path, warning + remedy])]
}

/** Finds outputs that wait for events which the broker does not publish. */
function eventWarnings(written: unknown): [KeyPath, string][] {
  const { presence = false } = (written ?? {}) as { presence?: unknown }
  return textsAt(written, ['outputs', '*', 'filter'], []).flatMap(([path, filter]): [KeyPath, string][] => {
    if (filter.split('/')[0] !== eventLevel) return []
    const matches = (events: readonly string[]): boolean =>
      events.some((event) => filtersOverlap(filter, `${eventLevel}/${event}/+`))
    const alwaysPublished = [...deviceEvents, 'alarm']
    if (matches(alwaysPublished)) return []
    if (matches(presenceEvents))
      return presence === false ? [[path, 'the broker publishes these events only with presence: true']] : []
    const known = [...presenceEvents, ...alwaysPublished].map((event) => `${eventLevel}/${event}/#`).join(', ')
    return [[path, `it matches none of the broker's events: ${known} (the first two need presence: true)`]]
  })
}

/** A name at the end of a pattern would take in the levels of commands. */
function nameWarnings(written: unknown): [KeyPath, string][] {
  const { devices } = (written ?? {}) as { devices?: { topics?: (string | { topic?: string; except?: unknown })[] } }
  const warning =
    'each topic below a name, such as lamp/set, becomes a device too; list such levels in except, or write except: []'
  return (Array.isArray(devices?.topics) ? devices.topics : []).flatMap((entry, at): [KeyPath, string][] => {
    const { topic, except } = typeof entry === 'string' ? { topic: entry, except: undefined } : entry
    return topic?.endsWith(nameLevels) && except === undefined ? [[['devices', 'topics', at], warning]] : []
  })
}

/** Finds attributes from a topic like `site/+/info`, if only `site/%d/data` names devices. */
function attributeWarnings(written: unknown): [KeyPath, string][] {
  const entries = [[], ['topic']].flatMap((keys) => textsAt(written, ['devices', 'topics', ...keys], []))
  const patterns = entries.map(([, pattern]) => pattern)
  return textsAt(written, ['devices', 'attributes', '*', 'filter'], []).flatMap(
    ([path, filter]): [KeyPath, string][] => {
      if (patterns.some((pattern) => filtersOverlap(new DeviceTopic(pattern).filter, filter))) return []
      const [missing] = patterns.flatMap((pattern) => siblingPattern(pattern, filter) ?? [])
      if (missing === undefined) return []
      const effect = 'no entry of devices.topics matches it, so the attribute is assigned to the publishing client'
      return [[path, `${effect}; if that is a gateway, add ${JSON.stringify(missing)} to devices.topics`]]
    },
  )
}

/** The filter with `%d` where the pattern has it. Undefined: it has no `+` there, or they differ before that level. */
function siblingPattern(pattern: string, filter: string): string | undefined {
  const [named, levels] = [pattern.split('/'), filter.split('/')]
  const nameAt = named.findIndex((level) => level.startsWith(nameLevel))
  const beginsAlike = filtersOverlap(named.slice(0, nameAt).join('/'), levels.slice(0, nameAt).join('/'))
  return beginsAlike && levels[nameAt] === '+' ? levels.with(nameAt, named[nameAt]!).join('/') : undefined
}

/** `level:N` counts from 1, and `levels[N]` of an expression from 0. */
function keyWarnings(written: unknown): [KeyPath, string][] {
  const sections = (written ?? {}) as Record<string, Record<string, { key?: string; filter?: unknown }> | undefined>
  return ['queues', 'streams'].flatMap((section) =>
    Object.entries(sections[section] ?? {}).flatMap(([name, { key = '', filter }]): [KeyPath, string][] => {
      const plain = plainKey(key)
      if (!plain.startsWith('level:')) return []
      const filters = [...textsAt(filter, [], []), ...textsAt(filter, ['topic'], [])].map(([, text]) => text)
      const warning = levelWarning(Number(plain.slice('level:'.length)), filters)
      const counting = plain === key ? 'levels are numbered from 1' : 'the first level is levels[0]'
      return warning === undefined ? [] : [[[section, name, 'key'], `${warning}; ${counting}`]]
    }),
  )
}

function levelWarning(level: number, filters: readonly string[]): string | undefined {
  const texts = new Set(
    filters.map((filter) => filter.split('/')[level - 1] ?? (filter.endsWith('#') ? '#' : undefined)),
  )
  const [text] = texts
  if (texts.size !== 1 || text === '+' || text === '#') return undefined
  return text === undefined
    ? `the filter has no level ${level}, so the key is the whole topic`
    : `level ${level} of the filter is always ${JSON.stringify(text)}, so its messages have the same key`
}

function prefixWarnings(written: unknown): [KeyPath, string][] {
  return prefixKeys
    .flatMap((keys) => textsAt(written, keys, []))
    .filter(([, prefix]) => /[\p{L}\p{N}]$/u.test(prefix))
    .map(([path, prefix]) => [path, `it does not end with /, so the topic a/b becomes ${prefix}a/b`])
}

function textsAt(value: unknown, keys: readonly string[], path: KeyPath): [KeyPath, string][] {
  if (typeof value === 'string') return keys.length === 0 ? [[path, value]] : []
  if (Array.isArray(value)) return value.flatMap((item, at) => textsAt(item, keys, [...path, at]))
  return Object.entries(value ?? {})
    .filter(([key]) => keys[0] === '*' || keys[0] === key)
    .flatMap(([key, member]) => textsAt(member, keys.slice(1), [...path, key]))
}
