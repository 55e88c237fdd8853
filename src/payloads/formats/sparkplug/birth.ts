import { asBuffer } from '../../../base/message/bytes.ts'
import { FormatError, ValueBudget } from '../decoded.ts'
import { maxValueBytes } from '../heap-cost.ts'
import { readMessage } from '../protobuf/fields.ts'
import { type Attribute, attributesOf, type AttributeTypes, lacksType, definedType } from './attributes.ts'
import { mayBeCompressed, uncompressed } from './compression.ts'
import type { MetricDefinitions } from './decode.ts'
import { dataTypes, outlineType, type SentMetric, type SentPayload, shortOutlineType } from './schema.ts'

/** An outline is read on the main thread. This is enough for about 40,000 metrics. */
const maxOutlineFields = 250_000
/** V8 hashes a much longer text by its length alone. */
const maxNameLength = 4096
const bytesPerMetric = 200
const bytesPerBirth = 600
/** Memory for each character of `AttributeTypes` as JSON. */
const bytesPerTypeCharacter = 12
/** The length of the JSON around a name. */
const charactersPerDefinition = 8

/** The sequence number of a message, and the names, aliases and types of its metrics. */
export function readOutline(bytes: Uint8Array): SentPayload | FormatError {
  try {
    const outline = outlineOf(asBuffer(bytes))
    const inner = uncompressed(outline)
    return inner ? outlineOf(inner) : outline
  } catch (error) {
    if (error instanceof FormatError) return error
    throw error
  }
}

function outlineOf(bytes: Buffer, type = outlineType): SentPayload {
  try {
    const budget = new ValueBudget(bytes.length, maxValueBytes, maxOutlineFields)
    return readMessage(bytes, type, budget)
  } catch (error) {
    // Too many or invalid properties must not cost the names.
    if (error instanceof FormatError && type === outlineType) return outlineOf(bytes, shortOutlineType)
    throw error
  }
}

/** The number that the NBIRTH and the NDEATH of one session have in common. */
export interface BdSeq {
  readonly value: number
  readonly alias: SentMetric['alias']
}

/** @param born that of the NBIRTH, because an NDEATH may have only its alias */
export function bdSeqOf({ metrics }: SentPayload, born?: BdSeq): BdSeq | undefined {
  const metric = metrics?.find(({ name, alias }) =>
    name ? name === 'bdSeq' : alias !== undefined && alias === born?.alias,
  )
  return metric && { value: Number(metric.long ?? metric.int ?? 0), alias: metric.alias }
}

interface DefinedMetric {
  readonly name: string
  readonly type: number
  /** The members of a template. */
  readonly members: Birth | undefined
  readonly attributes: AttributeTypes
  readonly nameBytes: number
}

/** The metrics that a birth defines. */
export class Birth {
  /** The estimated memory. */
  readonly bytes: number = bytesPerBirth
  // Null: it is defined twice. Aliases are texts, because V8 hashes numbers without a secret.
  readonly #byAlias = new Map<string, DefinedMetric | null>()
  readonly #byName = new Map<string, DefinedMetric | null>()

  /** @param shared by their JSON, because most metrics have the same properties */
  constructor(metrics: readonly SentMetric[] = [], shared = new Map<string, AttributeTypes>()) {
    // A birth may have several values of one metric.
    const groups = new Map<string, SentMetric[]>()
    for (const sent of metrics) {
      const { name = '', alias, type = 0, template } = sent
      const key = `${template?.isDefinition === true} ${type} ${name}`
      const isNamed = name !== '' && name.length <= maxNameLength
      if (isNamed) groups.getOrInsert(key, []).push(sent)
      else if (alias !== undefined) this.#byAlias.set(`#${alias}`, null)
      this.bytes += bytesPerMetric + 2 * name.length
    }
    const definitions: DefinedMetric[] = []
    for (const group of groups.values()) {
      const { name = '', type = 0, template } = group[0]!
      const sentMembers = group.flatMap((sent) => sent.template?.metrics ?? [])
      const members = sentMembers.length > 0 ? new Birth(sentMembers, shared) : undefined
      const own = integerTypes(group.flatMap(attributesOf))
      const json = JSON.stringify(own)
      const attributes = shared.get(json) ?? own
      if (attributes === own && json.length <= maxNameLength) shared.set(json, own)
      this.bytes += (members?.bytes ?? 0) + (attributes === own ? bytesPerTypeCharacter * json.length : 0)
      const metric = { name, type, members, attributes, nameBytes: Buffer.byteLength(JSON.stringify(name)) }
      if (template?.isDefinition) definitions.push(metric)
      else define(this.#byName, name, metric)
      for (const { alias } of group) if (alias !== undefined) define(this.#byAlias, `#${alias}`, metric)
    }
    // An instance may have the name of its definition.
    for (const metric of definitions) if (!this.#byName.has(metric.name)) this.#byName.set(metric.name, metric)
  }

  /** Whether a later message has an alias that is unknown here, or that has another name or type. */
  isContradictedBy(metrics: readonly SentMetric[] = []): boolean {
    return metrics.some(({ name, alias, type }) => {
      const metric = alias === undefined ? null : this.#byAlias.get(`#${alias}`)
      if (!metric) return metric === undefined && !name
      return name ? name !== metric.name : Boolean(type && metric.type) && type !== metric.type
    })
  }

  /** What this birth defines for the metrics of a later message, as JSON for `Origin.sparkplug.birth`. */
  definitionsFor(metrics: readonly SentMetric[], payload: Uint8Array): string {
    // A metric with an alias has at least 6 bytes, or fewer than 2 if it is compressed.
    const perByte = mayBeCompressed(payload) ? 256 : 32
    const budget = { left: Math.min(2 * maxNameLength + perByte * payload.length, 4 * 2 ** 20) }
    const definitions = this.#definitions(metrics, budget)
    return JSON.stringify(budget.left < 0 ? 'the metric names are too long for a message of this size' : definitions)
  }

  #definitions(metrics: readonly SentMetric[], budget: { left: number }): MetricDefinitions {
    return metrics.map((sent) => {
      const { name, alias, template } = sent
      const metric = name ? this.#byName.get(name) : this.#byAlias.get(`#${alias}`)
      if (!metric) return 0
      budget.left -= charactersPerDefinition + (name ? 0 : metric.nameBytes)
      const definition = [name ? '' : metric.name, metric.type] as const
      const members = metric.members && template?.metrics && metric.members.#definitions(template.metrics, budget)
      const untyped = attributesOf(sent).filter(lacksType)
      if (untyped.length === 0) return members ? [...definition, members] : definition
      const types = Object.fromEntries(untyped.map(([path]) => [path, definedType(metric.attributes, path)]))
      budget.left -= Buffer.byteLength(JSON.stringify(types))
      return [...definition, members ?? [], types]
    })
  }
}

function define(map: Map<string, DefinedMetric | null>, key: string, metric: DefinedMetric): void {
  map.set(key, !map.has(key) || map.get(key) === metric ? metric : null)
}

/** 0: it has two types. */
function integerTypes(attributes: readonly Attribute[]): AttributeTypes {
  const types: Record<string, number> = {}
  for (const [path, { type = 0 }] of attributes)
    if (/^(U?Int\d+|DateTime)$/.test(dataTypes[type] ?? '')) types[path] = (types[path] ?? type) === type ? type : 0
  return types
}

/** Whether a message needs a name or a type that its `Origin.sparkplug.birth` does not give. */
export function lacksDefinitions(payload: Uint8Array, birthNote: string): boolean {
  // Most notes are lists without a 0, and are not worth reading.
  if (!/^"|[[,]0[,\]]/.test(birthNote)) return false
  const outline = readOutline(payload)
  const definitions = JSON.parse(birthNote) as MetricDefinitions | string
  if (outline instanceof FormatError) return false
  return needsBirth(outline.metrics?.filter((_, at) => typeof definitions === 'string' || !definitions[at]))
}

export function needsBirth(metrics: readonly SentMetric[] = []): boolean {
  return metrics.some(
    (sent) => !sent.name || !sent.type || needsBirth(sent.template?.metrics) || attributesOf(sent).some(lacksType),
  )
}
