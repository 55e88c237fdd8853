import { asBuffer } from '../../base/message/bytes.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { JobWorker } from '../../base/util/steps.ts'
import { cborDecoder } from './cbor.ts'
import { type Decoded, FormatError, ValueBudget } from './decoded.ts'
import { isJsonText } from './json-text.ts'
import { decodeProtobuf } from './protobuf/decode.ts'
import { type SchemaField, schemaFields } from './protobuf/outline.ts'
import { ProtobufSchema } from './protobuf/schema.ts'
import { mayBeCompressed, mostExpandedBytes } from './sparkplug/compression.ts'
import { decodeSparkplug } from './sparkplug/decode.ts'
import { certificatePrefix, isStateTopic, matchesEdge } from './sparkplug/topic.ts'
import { portable } from './portable.ts'

export const formatNames = ['sparkplug', 'protobuf', 'cbor'] as const

export interface PayloadFormat {
  readonly name: (typeof formatNames)[number]
  /** What else the nodes of a cluster must agree on. */
  readonly settings?: unknown
  /** The fields of its schema. */
  readonly fields?: SchemaField[]
  /** The most bytes that a payload stands for, if that can be more than its length. */
  contentBytes?(bytes: Uint8Array, birthNote?: string): number
  /**
   * @param bytes must not change while the result is in use
   * @param birthNote a result of `birthNoteOf`
   * @param limitBytes of the heap, for the result
   * @throws FormatError
   */
  decode(bytes: Uint8Array, birthNote?: string, limitBytes?: number): Decoded
}

/** An entry of the key `formats`. */
export interface FormatRule {
  readonly filter: string
  readonly format: PayloadFormat
  /** The key `requestRebirth`. */
  readonly requestsRebirth?: boolean | undefined
}

export const sparkplugFormat = portable('sparkplugFormat', (): PayloadFormat => ({
  name: 'sparkplug',
  contentBytes: (bytes, birthNote = '') =>
    (mayBeCompressed(bytes) ? mostExpandedBytes(bytes.length) : bytes.length) + birthNote.length,
  decode: explained('Sparkplug B', decodeSparkplug),
}))()

export const cborFormat = portable('cborFormat', (): PayloadFormat => ({
  name: 'cbor',
  decode: explained('CBOR', cborDecoder()),
}))

/** @throws Error if the schema lacks the type */
export function protobufFormat({ path, files }: ProtobufSchema, typeName: string): PayloadFormat {
  return formatOfFiles(path, files, typeName)
}

const formatOfFiles = portable(
  'protobufFormat',
  (path: string, files: ProtobufSchema['files'], typeName: string): PayloadFormat => {
    const schema = new ProtobufSchema(path, (name) => {
      if (!files.has(name)) throw new Error('no such file')
      return files.get(name)!
    })
    const type = schema.type(typeName)
    // These errors have only names of the schema, and no part of the payload.
    const decode = explained(
      type.name,
      (bytes, budget) => decodeProtobuf(type, bytes, budget),
      (error) => error.message,
    )
    return { name: 'protobuf', settings: [type.name, schema.definitions], fields: schemaFields(type), decode }
  },
)

function explained(
  title: string,
  decode: (bytes: Buffer, budget: ValueBudget, birthNote?: string) => Decoded,
  summaryOf: (error: FormatError) => string | undefined = (error) => error.summary,
): PayloadFormat['decode'] {
  const failure = `cannot decode the payload as ${title}`
  const isJson = `${failure}: it is JSON. Set the format only for the topics that use it`
  return (bytes, birthNote, limitBytes) => {
    try {
      return decode(asBuffer(bytes), new ValueBudget(bytes.length, limitBytes), birthNote)
    } catch (error) {
      if (!(error instanceof FormatError)) throw error
      if (isJsonText(asBuffer(bytes))) throw new FormatError(isJson, isJson)
      const summary = summaryOf(error)
      throw new FormatError(`${failure}: ${error.message}`, summary === undefined ? failure : `${failure}: ${summary}`)
    }
  }
}

/** Which topics have which format, and where payloads are decoded. */
export class Formats {
  /** A reload replaces them. */
  rules: readonly FormatRule[]
  /** Decodes and converts large payloads. Undefined: this thread does, as in simulations. */
  readonly worker: JobWorker | undefined

  constructor(rules: readonly FormatRule[] = [], worker?: JobWorker) {
    this.worker = worker
    this.rules = rules
  }

  ofTopic(name: string): PayloadFormat | undefined {
    return this.ruleOf(name)?.format
  }

  /** The first rule whose filter matches, with or without the prefix of the tenant. */
  ruleOf(name: string): FormatRule | undefined {
    if (this.rules.length === 0) return undefined
    const tenantEnd = hiddenPrefixLength(name)
    const start = name.startsWith(certificatePrefix, tenantEnd) ? tenantEnd + certificatePrefix.length : tenantEnd
    const shown = name.slice(start)
    for (const rule of this.rules) {
      const { filter, format } = rule
      if (topicMatches(filter, shown) || (tenantEnd > 0 && topicMatches(filter, name.slice(0, tenantEnd) + shown)))
        return format === sparkplugFormat && isStateTopic(shown) ? undefined : rule
    }
    return undefined
  }

  /** Whether a filter for Sparkplug matches any topic of an edge node. @param edge `SparkplugTopic.edge` */
  coversEdge(edge: string): boolean {
    const shown = edge.slice(hiddenPrefixLength(edge))
    return this.rules.some(
      ({ filter, format }) => format === sparkplugFormat && (matchesEdge(filter, shown) || matchesEdge(filter, edge)),
    )
  }

  /** The deletion of a retained message has none. As Protobuf, it would be a reading of zeros. */
  ofMessage(topic: string, retain: boolean, payloadBytes: number): PayloadFormat | undefined {
    return retain && payloadBytes === 0 ? undefined : this.ofTopic(topic)
  }
}
