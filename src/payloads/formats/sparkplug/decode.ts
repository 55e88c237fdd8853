import { checkKeyCount, type Decoded, type DecodedMap, FormatError, quoted, type ValueBudget } from '../decoded.ts'
import { readMessage } from '../protobuf/fields.ts'
import { type AttributeTypes, definedType, parameterPath, propertyPath } from './attributes.ts'
import { uncompressed } from './compression.ts'
import {
  dataTypes,
  payloadType,
  type SentDataSet,
  type SentMetric,
  type SentPayload,
  type SentProperties,
  type SentTemplate,
  type SentValue,
} from './schema.ts'
import { timeOf } from './times.ts'
import { arrayValue, plainValue, typeMismatch } from './values.ts'

/** What the birth says about each metric of a message, in their order. 0: nothing. The name is empty if the metric has its own. */
export type MetricDefinitions = readonly (0 | MetricDefinition)[]

type MetricDefinition = readonly [name: string, type: number, members?: MetricDefinitions, attributes?: AttributeTypes]

/** Ends the summary of the error for an alias without a name. */
export const unknownAlias =
  'no current birth defines an alias; with requestRebirth: true in formats, godwit asks the edge node for a new birth'

/** @param birthNote JSON of `MetricDefinitions`, or of a text that says why there are none */
export function decodeSparkplug(
  bytes: Buffer,
  budget: ValueBudget,
  birthNote = '"no birth is known for this message"',
): Decoded {
  let payload = readMessage(bytes, payloadType, budget)
  const inner = uncompressed(payload)
  if (inner) {
    budget = budget.renewed(inner.length)
    payload = readMessage(inner, payloadType, budget)
    if (uncompressed(payload)) throw new FormatError('it is compressed twice')
  }
  const { timestamp, metrics } = payload as SentPayload
  const definitions = JSON.parse(birthNote) as MetricDefinitions | string
  const time = timeOf(timestamp)
  if (time) payload['timestamp'] = time
  else delete payload['timestamp']
  const converter = new MetricConverter(
    budget,
    typeof definitions === 'string' ? definitions : 'its birth does not define it exactly once',
  )
  payload['metrics'] = converter.metrics(metrics, typeof definitions === 'string' ? undefined : definitions, time)
  return payload
}

class MetricConverter {
  readonly #budget: ValueBudget
  readonly #whyUnknown: string

  constructor(budget: ValueBudget, whyUnknown: string) {
    this.#budget = budget
    this.#whyUnknown = whyUnknown
  }

  /** @param time for metrics without their own */
  metrics(all: readonly SentMetric[] = [], definitions?: MetricDefinitions, time?: Date): Decoded[] {
    const metrics: Decoded[] = []
    for (const sent of all) {
      const definition = definitions?.[metrics.length] || undefined
      const name = sent.name || definition?.[0]
      if (!name)
        throw sent.alias === undefined
          ? new FormatError('a metric has no name and no alias')
          : new FormatError(`alias ${sent.alias} has no name: ${this.#whyUnknown}`, unknownAlias)
      try {
        const type = this.#typeOf(sent.type || definition?.[1], sent)
        const timestamp = timeOf(sent.timestamp) ?? time
        const metric: DecodedMap = { name, type, value: this.#value(type, sent, definition, timestamp) }
        if (timestamp) metric['timestamp'] = timestamp
        if (sent.alias !== undefined) metric['alias'] = sent.alias
        if (sent.isHistorical) metric['isHistorical'] = true
        if (sent.isTransient) metric['isTransient'] = true
        if (sent.metadata) metric['metadata'] = sent.metadata
        if (sent.properties) metric['properties'] = this.#properties(sent.properties, definition, '')
        metrics.push(metric)
      } catch (error) {
        throw inPart(error, `metric ${quoted(name)}`)
      }
    }
    return metrics
  }

  #typeOf(number: number | undefined, sent: SentValue): string {
    const type = number ? dataTypes[number] : evidentType(sent)
    if (type !== undefined) return type
    throw new FormatError(number ? `unknown data type ${number}` : `it has no data type: ${this.#whyUnknown}`)
  }

  /** @param path of a property */
  #value(type: string, sent: SentValue, definition?: MetricDefinition, time?: Date, path = ''): Decoded {
    this.#budget.spend()
    if (sent.isNull) return null
    const plain = plainValue(type, sent)
    if (plain !== undefined) return plain
    if (sent.bytes && type.endsWith('Array')) return arrayValue(type, sent.bytes, this.#budget)
    if (sent.dataSet && type === 'DataSet') return this.#dataSet(sent.dataSet)
    if (sent.template && type === 'Template') return this.#template(sent.template, definition, time)
    if (sent.propertySet) return this.#properties(sent.propertySet, definition, path)
    if (sent.propertySets) {
      const sets: Decoded[] = []
      for (const set of sent.propertySets.sets ?? []) sets.push(this.#properties(set, definition, path))
      return sets
    }
    if (evidentType(sent) === 'Unknown') return null
    throw typeMismatch(type, sent)
  }

  #dataSet({ columns = [], types: numbers = [], rows: sent = [] }: SentDataSet): Decoded {
    if (numbers.length !== columns.length) throw new FormatError('its DataSet needs one type for each column')
    const types = numbers.map((number) => this.#typeOf(number, {}))
    const rows: Decoded[] = []
    for (const { cells = [] } of sent) {
      if (cells.length !== columns.length) throw new FormatError('a row of its DataSet needs one value for each column')
      const row: Decoded[] = []
      try {
        for (const cell of cells) row.push(this.#value(types[row.length]!, cell))
      } catch (error) {
        throw inPart(error, `column ${quoted(columns[row.length] ?? '')} of row ${rows.length + 1}`)
      }
      rows.push(row)
    }
    return { columns, types, rows }
  }

  #template({ metrics, parameters, ...rest }: SentTemplate, definition?: MetricDefinition, time?: Date): Decoded {
    const types = parameters?.map(({ name }): MetricDefinition => [
      '',
      definedType(definition?.[3], parameterPath(name)),
    ])
    return {
      ...rest,
      metrics: this.metrics(metrics, definition?.[2], time),
      parameters: this.metrics(parameters, types),
    }
  }

  #properties(
    { keys = [], values = [] }: SentProperties,
    definition: MetricDefinition | undefined,
    parent: string,
  ): Decoded {
    if (keys.length !== values.length) throw new FormatError('its properties need one value for each key')
    checkKeyCount(keys.length)
    this.#budget.spend()
    const properties = this.#budget.emptyMap()
    for (const [at, sent] of values.entries()) {
      const path = propertyPath(parent, keys[at]!)
      try {
        const type = this.#typeOf(sent.type || definedType(definition?.[3], path), sent)
        this.#budget.set(properties, keys[at]!, this.#value(type, sent, definition, undefined, path))
      } catch (error) {
        throw inPart(error, `property ${quoted(keys[at] ?? '')}`)
      }
    }
    return properties
  }
}

/** The error with the metric, property or column around it. Their names are parts of the payload, so the summary lacks them. */
function inPart(error: unknown, part: string): unknown {
  return error instanceof FormatError ? new FormatError(`${part}: ${error.message}`, error.summary) : error
}

/** `Unknown`: there is no value. Undefined: it depends on the type, as the sign of an integer does. */
function evidentType(sent: SentValue): string | undefined {
  if ((sent.int ?? sent.long ?? sent.bytes) !== undefined) return undefined
  if (sent.float !== undefined) return 'Float'
  if (sent.double !== undefined) return 'Double'
  if (sent.boolean !== undefined) return 'Boolean'
  if (sent.string !== undefined) return 'String'
  return sent.dataSet ? 'DataSet' : sent.template ? 'Template' : 'Unknown'
}
