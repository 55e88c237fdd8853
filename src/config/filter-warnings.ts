import type { KeyPath } from './readings.ts'

// Filters that are valid, but probably match nothing. In YAML, `a, b` is one filter.

/** The keys that take topic filters. `*` is any name. A list stands for its items. */
const filterKeys = [
  ...['outputs', 'queues', 'streams'].map((section) => [section, '*', 'filter']),
  ...['in', 'out', 'both'].flatMap((direction) => [
    ['bridges', '*', direction],
    ['bridges', '*', direction, 'filter'],
  ]),
  ['deadLetters', 'filters'],
  ['durabilityByTopic', 'filter'],
]

const prefixKeys = ['localPrefix', 'remotePrefix'].flatMap((key) => [
  ['bridges', '*', key],
  ['bridges', '*', '*', key],
])

/** @param takesList the key can have several filters */
export function filterWarning(filter: string, takesList: boolean): string | undefined {
  if (/(^|\/)\*+(\/|$)/.test(filter)) return '* is no wildcard in MQTT; use + for one level, or # for all that follow'
  if (!/[,;]/.test(filter)) return undefined
  const remedy = takesList ? 'for several, write each as its own list item' : 'only one filter is possible here'
  return `this is one topic filter that contains a ${filter.includes(',') ? 'comma' : 'semicolon'}; ${remedy}`
}

/** @param written the values of a configuration file */
export function filterWarnings(written: unknown): [KeyPath, string][] {
  const ofFilters = filterKeys.flatMap((keys) =>
    textsAt(written, keys, []).flatMap(([path, filter]): [KeyPath, string][] => {
      const warning = filterWarning(filter, keys[0] !== 'queues' && keys[0] !== 'streams')
      return warning === undefined ? [] : [[path, warning]]
    }),
  )
  return [...ofFilters, ...prefixWarnings(written)]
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
