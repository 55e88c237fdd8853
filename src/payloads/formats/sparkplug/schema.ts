// The payload of Sparkplug B, from chapter 6 of the specification 3.0.

import type { DecodedMap } from '../decoded.ts'
import type { MessageType } from '../protobuf/fields.ts'
import { readText, type ScalarType, scalarTypes } from '../protobuf/wire.ts'
import { textOf } from './texts.ts'

/** At most one of these is sent. */
export interface SentValue {
  readonly int?: number
  readonly long?: number | bigint
  readonly float?: number
  readonly double?: number
  readonly boolean?: boolean
  readonly string?: string
  readonly bytes?: Buffer
  readonly dataSet?: SentDataSet
  readonly template?: SentTemplate
  readonly propertySet?: SentProperties
  readonly propertySets?: { readonly sets?: readonly SentProperties[] }
  readonly isNull?: boolean
}

export interface SentMetric extends SentValue {
  readonly name?: string
  readonly alias?: number | bigint
  readonly timestamp?: number | bigint
  readonly type?: number
  readonly isHistorical?: boolean
  readonly isTransient?: boolean
  readonly metadata?: DecodedMap
  readonly properties?: SentProperties
}

export interface SentPayload {
  readonly timestamp?: number | bigint
  readonly metrics?: readonly SentMetric[]
  readonly seq?: number | bigint
  readonly uuid?: string
  readonly body?: Buffer
}

export interface SentDataSet {
  readonly columns?: string[]
  readonly types?: readonly number[]
  readonly rows?: readonly { readonly cells?: readonly SentValue[] }[]
}

export interface SentTemplate {
  readonly version?: string
  readonly metrics?: readonly SentMetric[]
  readonly parameters?: readonly SentMetric[]
  readonly templateRef?: string
  readonly isDefinition?: boolean
}

export interface SentProperties {
  readonly keys?: readonly string[]
  readonly values?: readonly SentMetric[]
}

/** In the order of their numbers. A list stands for a repeated field. */
type FieldTable = Record<string, ScalarType | MessageType | [ScalarType | MessageType]>

function define(type: MessageType, table: FieldTable): MessageType {
  for (const [name, of] of Object.entries(table))
    type.fields.set(type.fields.size + 1, { name, type: Array.isArray(of) ? of[0] : of, isRepeated: Array.isArray(of) })
  return type
}

const message = (name: string, table: FieldTable = {}): MessageType => define({ name, fields: new Map() }, table)

const { uint32, uint64, float, double, bool, bytes } = scalarTypes
const string: ScalarType = { ...scalarTypes.string, read: (reader) => readText(reader, textOf) }
const plainValue = { int: uint32, long: uint64, float, double, boolean: bool, string }
const metric = message('Metric')
const propertySet = message('PropertySet')
const propertySets = message('PropertySetList', { sets: [propertySet] })
const property = message('PropertyValue', { type: uint32, isNull: bool, ...plainValue, propertySet, propertySets })
const row = message('Row', { cells: [message('DataSetValue', plainValue)] })
const dataSet = message('DataSet', { columnCount: uint64, columns: [string], types: [uint32], rows: [row] })
const parameter = message('Parameter', { name: string, type: uint32, ...plainValue })
const template = message('Template', {
  version: string,
  metrics: [metric],
  parameters: [parameter],
  templateRef: string,
  isDefinition: bool,
})
const metadata = message('MetaData', {
  isMultiPart: bool,
  contentType: string,
  size: uint64,
  seq: uint64,
  fileName: string,
  fileType: string,
  md5: string,
  description: string,
})
define(propertySet, { keys: [string], values: [property] })
define(metric, {
  name: string,
  alias: uint64,
  timestamp: uint64,
  type: uint32,
  isHistorical: bool,
  isTransient: bool,
  isNull: bool,
  metadata,
  properties: propertySet,
  ...plainValue,
  bytes,
  dataSet,
  template,
})

export const payloadType = message('Payload', {
  timestamp: uint64,
  metrics: [metric],
  seq: uint64,
  uuid: string,
  body: bytes,
})

/** The payload with only these fields. Of the timestamps, it has only its own. */
function outlineWith(names: readonly string[]): MessageType {
  const outlines = new Map<MessageType, MessageType>()
  const outlineOf = (type: MessageType): MessageType => {
    const known = outlines.get(type)
    if (known) return known
    const outline = message(type.name)
    outlines.set(type, outline)
    for (const [number, field] of type.fields)
      if (names.includes(field.name) || (field.name === 'timestamp' && type === payloadType))
        outline.fields.set(number, { ...field, type: 'fields' in field.type ? outlineOf(field.type) : field.type })
    return outline
  }
  return outlineOf(payloadType)
}

const outlineFields = ['metrics', 'seq', 'uuid', 'body', 'name', 'alias', 'type', 'int', 'long', 'template']
const attributeFields = [
  'isDefinition',
  'parameters',
  'properties',
  'keys',
  'values',
  'propertySet',
  'propertySets',
  'sets',
]

/** Only the fields that are needed when a message arrives. */
export const outlineType = outlineWith([...outlineFields, ...attributeFields])
/** The same without properties and parameters. */
export const shortOutlineType = outlineWith(outlineFields)

const numberTypes = ['Int8', 'Int16', 'Int32', 'Int64', 'UInt8', 'UInt16', 'UInt32', 'UInt64', 'Float', 'Double']
const elementTypes = [...numberTypes, 'Boolean', 'String', 'DateTime']

/** By number. */
export const dataTypes: readonly string[] = [
  'Unknown',
  ...elementTypes,
  'Text',
  'UUID',
  'DataSet',
  'Bytes',
  'File',
  'Template',
  'PropertySet',
  'PropertySetList',
  ...elementTypes.map((name) => `${name}Array`),
]
