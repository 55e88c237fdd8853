// Proposes filters and columns for a topic, from its recent payloads.

import { numberOf, type Payload, readable } from '../explorer/payload.ts'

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

export interface ProposedColumn {
  readonly name: string
  readonly expression: string
  readonly type: (typeof columnTypes)[number]
}

export interface Proposal {
  readonly name: string
  readonly filters: readonly string[]
  readonly each?: string
  /** The expression for the time of a row. */
  readonly time: string
  /** They say where a row is from. */
  readonly tags: readonly ProposedColumn[]
  readonly fields: readonly ProposedColumn[]
}

type RowSource = Pick<Proposal, 'name' | 'filters' | 'tags'>
type ColumnType = ProposedColumn['type']
const column = (name: string, expression: string, type: ColumnType = 'text'): ProposedColumn => ({
  name,
  expression,
  type,
})

const mostFields = 50
const mostDepth = 4
/** PostgreSQL allows 63, and a name may get a suffix. */
const mostNameBytes = 56

export function propose(topic: string, samples: readonly Payload[]): Proposal {
  const levels = topic.split('/')
  const hasMetrics = samples.some(({ format }) => format === 'sparkplug')
  const ofEdge = hasMetrics ? ofEdgeTopic(topic.replace(/^\$sparkplug\/certificates\//, '')) : undefined
  if (ofEdge) return withMetrics(ofEdge)
  const ids = levels.flatMap((level, at) => (at > 0 && isId(level, at === levels.length - 1) ? [at] : []))
  const tags = [
    column('topic', 'topic'),
    ...ids.map((at) => column(ids.length === 1 ? 'device' : `level_${at}`, `levels[${at}]`)),
  ]
  const source: RowSource = {
    name: outputName(levels.filter((_, at) => !ids.includes(at))),
    filters: [levels.map((level, at) => (ids.includes(at) ? '+' : level)).join('/')],
    tags,
  }
  if (hasMetrics) return withMetrics(source)
  const { fields, ...each } = ofPayloads(samples)
  const taken = new Set(['time', ...tags.map(({ name }) => name)])
  return {
    ...source,
    ...each,
    time: 'time',
    fields: fields.map((field) => {
      const name = unusedName(columnName(field.name), taken)
      taken.add(name)
      return { ...field, name }
    }),
  }
}

export function unusedName(name: string, taken: ReadonlySet<string>): string {
  let unused = name
  for (let count = 2; taken.has(unused); count++) unused = `${name}_${count}`
  return unused
}

/** The last level often names a quantity, such as `co2` or `pm2_5`. */
function isId(level: string, isLast: boolean): boolean {
  return isLast ? /^\d+$|-\d|\d{3}/.test(level) : /\d/.test(level) && !/^v\d[\d.]*$/i.test(level)
}

/** A bridge can put levels before the namespace. Undefined: it is no topic of an edge node or device. */
function ofEdgeTopic(topic: string): RowSource | undefined {
  const found = /(?:^|\/)spBv1\.0\/([^/]+)\/([ND](?:BIRTH|DATA|DEATH|CMD))((?:\/[^/]+){1,2})$/.exec(topic)
  if (found === null) return undefined
  const [, group = '', kind = '', rest = ''] = found
  const start = topic.slice(0, -(kind + rest).length)
  const edgeLevel = start.split('/').length
  // Births have the first values.
  const kinds = /BIRTH|DATA/.test(kind) ? ['NBIRTH', 'NDATA', 'DBIRTH', 'DDATA'] : [kind]
  return {
    name: outputName([topic.slice(0, found.index), group, 'metrics']),
    filters: kinds.map((one) => `${start}${one}/#`),
    tags: [column('edge_node', `levels[${edgeLevel}]`), column('device', `levels[?${edgeLevel + 1}].orValue('')`)],
  }
}

/** One row for each metric, as a message has only those that have changed. */
function withMetrics(source: RowSource): Proposal {
  return {
    ...source,
    each: 'sparkplug.flatten(payload.metrics)',
    time: 'item.?timestamp.orValue(time)',
    tags: [...source.tags, column('metric', 'item.name')],
    fields: [
      column('value', 'type(item.value) in [int, uint, double] ? item.value : null', 'numeric'),
      column('value_bool', 'type(item.value) == bool ? item.value : null', 'boolean'),
      column(
        'value_text',
        'type(item.value) in [int, uint, double, bool] ? null : type(item.value) == bytes ? dyn(base64.encode(item.value)) : item.value',
      ),
      // 192 is good, 0 bad and 500 stale. A metric without the property is good.
      column('quality', 'item.?properties.?Quality.orValue(192)', 'numeric'),
    ],
  }
}

const typeOfKind = {
  integer: 'numeric',
  float: 'double precision',
  boolean: 'boolean',
  text: 'text',
  bytes: 'bytea',
  time: 'timestamptz',
  json: 'jsonb',
} as const

/** The fields without a column must not get lost. */
function limited(fields: ProposedColumn[], whole: string): ProposedColumn[] {
  return fields.length > mostFields ? [...fields.slice(0, mostFields), column(whole, whole, 'jsonb')] : fields
}

function ofPayloads(samples: readonly Payload[]): Pick<Proposal, 'each' | 'fields'> {
  const ofSchema = samples
    .find(({ schemaFields }) => schemaFields)
    ?.schemaFields!.map(({ path, kind }) =>
      column(path.join('_'), `payload${path.map(accessOf).join('')}`, typeOfKind[kind]),
    )
  if (ofSchema) return { fields: limited(ofSchema, 'payload') }
  const usable = samples.map(readable).filter(({ payload, decodeError }) => payload && decodeError === undefined)
  if (usable.some(({ encoding }) => encoding === 'base64')) return { fields: [column('payload', 'raw', 'bytea')] }
  const values = usable.filter(({ truncated }) => !truncated).map(({ payload }) => parsed(payload!))
  if (values.includes(undefined)) return { fields: [column('value', 'text')] }
  const items = values.flat()
  const isList = values.every(Array.isArray) && items.length > 0 && items.every(isObject)
  const bytes = new Set(samples.flatMap(({ bytesFields = [] }) => bytesFields.map((path) => JSON.stringify(path))))
  const fields = isList ? columnsOf(items, 'item', [], bytes) : columnsOf(values, 'payload', [], bytes)
  return { ...(isList && { each: 'payload' }), fields: limited(fields, isList ? 'item' : 'payload') }
}

/** With the faults of devices that outputs tolerate too. Undefined: it is no JSON. */
function parsed(text: string): unknown {
  const repaired = text
    .replace(/([:,[] ?|^)-?(?:nan|inf|ovf)\b/gi, '$10.5')
    .replaceAll('\0', '')
    .trim()
  for (const json of [text, repaired])
    try {
      return JSON.parse(json)
    } catch {
      continue
    }
  return numberOf(repaired)
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/**
 * @param all the values that the samples have at one path
 * @param bytes the paths, as JSON, whose texts are bytes in Base64
 */
function columnsOf(
  all: readonly unknown[],
  expression: string,
  path: readonly string[],
  bytes: ReadonlySet<string>,
): ProposedColumn[] {
  const values = all.filter((value) => value !== null)
  const members = new Map<string, unknown[]>()
  if (path.length < mostDepth && values.every(isObject))
    for (const [key, value] of values.flatMap((one) => Object.entries(one)))
      (members.get(key) ?? members.set(key, []).get(key)!).push(value)
  if (members.size > 0)
    return [...members].flatMap(([key, inner]) => columnsOf(inner, expression + accessOf(key), [...path, key], bytes))
  const type = typeOf(values, bytes.has(JSON.stringify(path)))
  // For bytea, `payload` alone is the message before it is decoded.
  return [column(path.join('_'), type === 'bytea' && expression === 'payload' ? 'dyn(payload)' : expression, type)]
}

const zonedTime = /^[1-9]\d{3}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d)$/

function typeOf(values: readonly unknown[], hasBytes: boolean): ColumnType {
  if (values.length === 0 || values.some((value) => typeof value === 'object')) return 'jsonb'
  if (hasBytes) return 'bytea'
  if (values.every((value) => typeof value === 'boolean')) return 'boolean'
  if (values.every((value) => typeof value === 'string' && zonedTime.test(value))) return 'timestamptz'
  if (!values.every((value) => typeof value === 'number')) return 'text'
  // 21 may be followed by 21.5, which bigint refuses, or by a 64-bit number, which a double rounds.
  const mustBeExact =
    values.every(Number.isInteger) || values.some((value) => Math.abs(value) > Number.MAX_SAFE_INTEGER)
  return mustBeExact ? 'numeric' : 'double precision'
}

function accessOf(key: string): string {
  return /^[a-z]\w*$/i.test(key) && !/^(in|true|false|null)$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`
}

/** Likely names of fields that a query would have to quote. */
const sqlWords =
  /^(all|check|column|default|desc|end|false|from|group|in|left|limit|null|offset|on|order|right|table|to|true|user|when|where|window)$/
/** Every table has these already. */
const systemColumns = /^([cx]m(in|ax)|ctid|tableoid)$/

function columnName(text: string): string {
  const words = text
    .replace(/(\p{Ll}{2})(\p{Lu})/gu, '$1_$2')
    .toLowerCase()
    .match(/[\p{L}\p{M}\d]+/gu) ?? ['value']
  const name = words.join('_').replace(/^\d/, '_$&')
  if (sqlWords.test(name) || systemColumns.test(name)) return `${name}_value`
  return name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(mostNameBytes)).read)
}

/** Also the name of the table, for which two prefixes are reserved. */
function outputName(levels: readonly string[]): string {
  const words = levels
    .join('_')
    .normalize('NFD')
    .replace(/\p{M}/gu, '')
    .match(/[a-z\d]+/gi) ?? ['messages']
  return columnName(words.join('_').replace(/^(godwit|pg|\d)/i, 'mqtt_$&'))
}
