// The content of the output form, and its conversion from and to a definition.

import type { OutputKindName } from '../../api/output-kinds.ts'
import type { OutputProposal, StoredDefinition } from '../../api/stored-outputs.ts'

/** The choices in the form. */
export const columnTypes = [
  'text',
  'double precision',
  'numeric',
  'bigint',
  'integer',
  'boolean',
  'timestamptz',
  'date',
  'uuid',
  'jsonb',
  'bytea',
] as const

type ProposedColumn = OutputProposal['fields'][number]

export interface DraftColumn extends Omit<ProposedColumn, 'type'> {
  /** Undefined: the broker proposes it from the expression and the messages. */
  readonly type?: ProposedColumn['type'] | undefined
}

export interface Setting {
  readonly key: keyof StoredDefinition
  readonly label: string
  /** `lines`: a list of filters. `map`: expressions by name. Default: a text. */
  readonly shape?: 'lines' | 'map'
  readonly hint: string
}

const filters = (key: Setting['key'], label: string): Setting => ({
  key,
  label,
  shape: 'lines',
  hint: 'One per line. + matches one level, and # matches all remaining levels.',
})
const source: readonly Setting[] = [
  filters('filter', 'Topic filters'),
  { key: 'when', label: 'Only when', hint: 'Optional, such as payload.temp > 30' },
  { key: 'each', label: 'For each', hint: 'Optional: a list. Each element is available as item.' },
]
const settingsByKind: Readonly<Record<OutputKindName, readonly Setting[]>> = {
  postgres: [
    { key: 'table', label: 'Table', hint: 'Default: the name.' },
    ...source,
    {
      key: 'columns',
      label: 'Column',
      shape: 'map',
      hint: 'Without columns, a row contains the time, the topic and the whole payload.',
    },
  ],
  influxdb: [
    { key: 'measurement', label: 'Measurement', hint: 'Default: the name.' },
    ...source,
    { key: 'timestamp', label: 'Timestamp', hint: 'An expression. Default: the arrival time.' },
    { key: 'tags', label: 'Tag', shape: 'map', hint: 'Without tags, a point has the tag topic.' },
    { key: 'fields', label: 'Field', shape: 'map', hint: 'Without fields, a point uses the payload fields.' },
  ],
  webhook: [{ key: 'body', label: 'Body', hint: 'An expression. Default: the message as JSON.' }, ...source],
  kafka: [
    { key: 'key', label: 'Key', hint: 'An expression. Default: the topic.' },
    ...source,
    { key: 'value', label: 'Value', hint: 'An expression. Default: the payload.' },
  ],
  topic: [
    { key: 'topic', label: 'New topic', hint: "An expression, such as 'copy/' + topic" },
    ...source,
    { key: 'payload', label: 'New payload', hint: 'An expression. Default: as published.' },
  ],
  bridge: [
    { key: 'remotePrefix', label: 'Remote prefix', hint: 'Optional prefix for each topic on the remote broker.' },
    filters('out', 'Filters to send'),
    filters('in', 'Filters to receive'),
    filters('both', 'Filters for both directions'),
  ],
}

/** A node of a newer version may name a kind that has no form here. */
export function settingsOf(kind: string): readonly Setting[] {
  return Object.hasOwn(settingsByKind, kind) ? settingsByKind[kind as OutputKindName] : []
}

export interface Target {
  readonly kind: string
  /** Undefined: a topic. */
  readonly connector?: string | undefined
}

export interface Draft extends Target {
  readonly name: string
  readonly texts: Readonly<Record<string, string>>
  readonly maps: Readonly<Record<string, readonly DraftColumn[]>>
  /** JSON with the keys and values for which the form has no field, so that a change keeps them. */
  readonly more: string
}

export function proposedDraft(
  { name, filters, each = '', time, tags, fields }: OutputProposal,
  target: Target,
  tenant?: string,
): Draft {
  const filter = filters.join('\n')
  const isOfRows = target.kind === 'postgres' || target.kind === 'influxdb'
  return {
    ...target,
    name,
    texts: {
      filter,
      out: filter,
      each: isOfRows ? each : '',
      topic: "'copy/' + topic",
      timestamp: time === 'time' ? '' : time,
    },
    maps: { columns: [{ name: 'time', expression: time, type: 'timestamptz' }, ...tags, ...fields], tags, fields },
    more: tenant === undefined ? '' : JSON.stringify({ tenant }),
  }
}

const isLine = (value: unknown): value is string =>
  typeof value === 'string' && /^.+$/.test(value) && value === value.trim()

export function draftOf(name: string, kind: string, { connector, to: _to, ...settings }: StoredDefinition): Draft {
  const texts: Record<string, string> = {}
  const maps: Record<string, DraftColumn[]> = {}
  const more: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(settings)) {
    const setting = settingsOf(kind).find((one) => one.key === key)
    const pairs = setting?.shape === 'map' ? Object.entries(value as Record<string, string>) : []
    if (pairs.length > 0 && pairs.flat().every(isLine))
      maps[key] = pairs.map(([name, expression]) => ({ name, expression }))
    else if (setting?.shape === 'lines' && Array.isArray(value) && value.every(isLine)) texts[key] = value.join('\n')
    else if (setting && isLine(value)) texts[key] = value
    else more[key] = value
  }
  return {
    name,
    kind,
    connector,
    texts,
    maps,
    more: Object.keys(more).length === 0 ? '' : JSON.stringify(more, null, 2),
  }
}

export function linesOf(text = ''): string[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
}

/** Without the rows that are still empty. */
export function filledRows(rows: readonly DraftColumn[] = []): DraftColumn[] {
  return rows
    .map((row) => ({ ...row, name: row.name.trim(), expression: row.expression.trim() }))
    .filter(({ name, expression }) => name || expression)
}

/** The types that the columns of a draft have so far, by name. */
export function typesOf({ maps }: Draft): Record<string, ProposedColumn['type']> {
  return Object.fromEntries(filledRows(maps['columns']).flatMap(({ name, type }) => (type ? [[name, type]] : [])))
}

/** @throws Error that names the field */
export function definitionOf(draft: Draft): StoredDefinition {
  const { connector } = draft
  const definition: Record<string, unknown> = connector === undefined ? { to: 'topic' } : { connector }
  for (const setting of settingsOf(draft.kind)) {
    const value = valueOf(draft, setting)
    if (value) definition[setting.key] = value
  }
  const more = moreOf(draft.more)
  const twice = Object.keys(more).find((key) => Object.hasOwn(definition, key))
  if (twice !== undefined) throw new Error(`More settings: ${twice} is already set in its own field.`)
  return { ...definition, ...more }
}

function valueOf({ texts, maps }: Draft, { key, label, shape }: Setting): unknown {
  if (shape !== 'map') {
    const lines = linesOf(texts[key])
    return lines.length > 1 ? lines : lines[0]
  }
  const expressions = new Map<string, string>()
  for (const { name, expression } of filledRows(maps[key])) {
    if (!name || !expression) throw new Error(`${label} ${name || expression}: needs a name and an expression.`)
    if (expressions.has(name)) throw new Error(`${label} ${name}: the name is used twice.`)
    expressions.set(name, expression)
  }
  return expressions.size > 0 && Object.fromEntries(expressions)
}

function moreOf(text: string): object {
  const rule = 'More settings: must be a JSON object, such as {"keep": "1d"}.'
  if (!/^\s*(\{|$)/.test(text)) throw new Error(rule)
  try {
    return JSON.parse(text.trim() || '{}') as object
  } catch (cause) {
    throw new Error(rule, { cause })
  }
}

/** A definition has no types. With those of its table, it can be given a new table like that one. */
export function withTypes(draft: Draft, existing: readonly { name: string; type: string }[]): Draft {
  const types = new Map(existing.map(({ name, type }) => [name, type.replace(/^timestamp.*/, 'timestamptz')]))
  const columns = (draft.maps['columns'] ?? []).map((column) => ({
    ...column,
    type: columnTypes.find((type) => type === types.get(column.name)) ?? column.type,
  }))
  return { ...draft, maps: { ...draft.maps, columns } }
}
