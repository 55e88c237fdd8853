import { asBuffer } from '../../message/bytes.ts'
import { finish } from '../../util/steps.ts'
import { FormatError, ValueBudget } from '../decoded.ts'
import { maxValueBytes } from '../heap-cost.ts'
import { readFields } from '../protobuf/fields.ts'
import { ProtobufReader } from '../protobuf/wire.ts'
import { uncompressed } from './compression.ts'
import type { MetricNotes } from './decode.ts'
import { outlineType, type SentMetric, type SentPayload } from './schema.ts'

/** An outline is read without a pause. This is enough for about 40,000 metrics. */
const maxOutlineFields = 250_000
/** V8 hashes a much longer text by its length alone. */
const maxNameLength = 4096
const bytesPerMetric = 200
const bytesPerBirth = 600
/** Of the JSON around a name. */
const charactersPerNote = 8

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

function outlineOf(bytes: Buffer): SentPayload {
  const budget = new ValueBudget(bytes.length, maxValueBytes, maxOutlineFields)
  return finish(readFields(new ProtobufReader(bytes), outlineType, budget))
}

/** The number that the NBIRTH and the NDEATH of one session have in common. */
export function bdSeqOf({ metrics }: SentPayload): number | undefined {
  const metric = metrics?.find(({ name }) => name === 'bdSeq')
  return metric && Number(metric.long ?? metric.int ?? 0)
}

interface DefinedMetric {
  readonly name: string
  readonly type: number
  /** Of a template. */
  readonly members: Birth | undefined
  readonly noteLength: number
}

/** The metrics that a birth defines. */
export class Birth {
  /** The estimated memory. */
  readonly bytes: number = bytesPerBirth
  // Null: it is defined twice. Aliases are texts, because V8 hashes numbers without a secret.
  readonly #byAlias = new Map<string, DefinedMetric | null>()
  readonly #byName = new Map<string, DefinedMetric | null>()

  constructor(metrics: readonly SentMetric[] = []) {
    for (const { name = '', alias, type = 0, template } of metrics) {
      const members = template && new Birth(template.metrics)
      const isNamed = name !== '' && name.length <= maxNameLength
      const metric = isNamed ? { name, type, members, noteLength: Buffer.byteLength(JSON.stringify(name)) } : null
      if (isNamed) define(this.#byName, name, metric)
      if (alias !== undefined) define(this.#byAlias, `#${alias}`, metric)
      this.bytes += bytesPerMetric + 2 * name.length + (members?.bytes ?? 0)
    }
  }

  /** The birth note for the metrics of a later message. */
  noteFor(metrics: readonly SentMetric[], payloadBytes: number): string {
    const room = { left: Math.min(2 * maxNameLength + 32 * payloadBytes, 4 * 2 ** 20) }
    const notes = this.#notes(metrics, room)
    return JSON.stringify(room.left < 0 ? 'the names of the metrics are too long for a message of this size' : notes)
  }

  #notes(metrics: readonly SentMetric[], room: { left: number }): MetricNotes {
    return metrics.map(({ name, alias, template }) => {
      const metric = name ? this.#byName.get(name) : this.#byAlias.get(`#${alias}`)
      if (!metric) return 0
      room.left -= charactersPerNote + (name ? 0 : metric.noteLength)
      const note = [name ? '' : metric.name, metric.type] as const
      return metric.members && template?.metrics ? [...note, metric.members.#notes(template.metrics, room)] : note
    })
  }
}

function define(map: Map<string, DefinedMetric | null>, key: string, metric: DefinedMetric | null): void {
  const earlier = map.get(key)
  const isSame = earlier?.name === metric?.name && earlier?.type === metric?.type && !metric?.members
  map.set(key, earlier === undefined || isSame ? metric : null)
}

export function needsBirth(metrics: readonly SentMetric[] | undefined): boolean {
  return metrics?.some(({ name, type, template }) => !name || !type || needsBirth(template?.metrics)) === true
}
