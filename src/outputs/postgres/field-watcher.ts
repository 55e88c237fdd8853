import { isMap } from '../../payloads/expressions/cel/types.ts'
import type { Value } from '../../payloads/expressions/expression.ts'
import { copyOfText } from '../../payloads/expressions/payload-text.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { SchemaField } from '../../payloads/formats/protobuf/outline.ts'
import type { Clock } from '../../base/host.ts'
import { maxNewFields, type NewField } from '../new-fields.ts'
import { proposeColumn } from '../proposal/columns.ts'
import { type FieldPath, fieldText } from '../proposal/paths.ts'
import { payloadValue } from './extra-column.ts'
import { MessageSampler } from './message-sampler.ts'
import { isStored, type StoredFields, storedFields, type StoredPart } from './stored-fields.ts'

interface UnstoredField extends FieldPath {
  readonly kind: SchemaField['kind'] | undefined
  /** The latest value of each kind, because devices may disagree about the type. */
  readonly values: Map<string, Value>
  topic: string
  seenMs: number
}

interface FieldNote extends FieldPath {
  readonly example: Value
}

/** An object at this depth is proposed as one column. */
const maxDepth = 4
const maxKeyLength = 200
/** Of a payload or element that is examined. */
const maxMembers = 2000
/** Of a topic or text that is kept. */
const maxTextLength = 200
/** A field is forgotten if it has not arrived for so long. A full list makes room sooner, as payloads may have ids as keys. */
const forgetMs = { usually: 7 * 86_400_000, whenFull: 600_000 }
const sweepMs = 60_000

/** Notices the fields that arrive at an output and are in none of its columns. It examines a sample of the messages. */
export class FieldWatcher {
  readonly #columns: readonly string[]
  readonly #stored: StoredFields
  readonly #clock: Pick<Clock, 'now' | 'wall'>
  readonly #sampler = new MessageSampler()
  readonly #fields = new Map<string, UnstoredField>()
  /** Qualified and quoted. */
  #table = ''
  #sweptMs = 0

  /** @param columns the expressions by the name of their column @param each the expression whose elements become rows */
  constructor(
    columns: ReadonlyMap<string, { readonly source: string }>,
    each: string | undefined,
    clock: Pick<Clock, 'now' | 'wall'>,
  ) {
    this.#columns = [...columns.keys()]
    this.#stored = storedFields(
      [...columns.values()].map(({ source }) => source),
      each,
    )
    this.#clock = clock
  }

  /** In the order of their first arrival. */
  list(): NewField[] {
    this.#sweep()
    const taken = new Set(this.#columns.map((name) => name.toLowerCase()))
    return [...this.#fields.values()].map((field) => {
      const seen = { ...field, values: [...field.values.values()] }
      const { name, expression, type } = proposeColumn(seen, taken, this.#clock.wall())
      taken.add(name)
      return { field: fieldText(field), topic: field.topic, table: this.#table, column: name, expression, type }
    })
  }

  /** Adding one column changes the output, which must not hide the other fields until their devices send again. */
  continueAfter(previous: FieldWatcher): void {
    this.#table = previous.#table
    for (const [id, field] of previous.#fields)
      if (!isStored(this.#stored[field.root], field.path)) this.#fields.set(id, field)
  }

  /**
   * Call it before a message is converted. It asks the conversion for `noteNewFields` if the message belongs to the sample.
   * @param table the qualified and quoted name of the table
   */
  observe(record: OutputRecord, table: string): void {
    this.#table = table
    const isChosen = this.#sampler.chooses(record.message.payloadLength, this.#clock.now())
    record.note = isChosen ? (note: FieldNote) => this.#note(record, note) : undefined
    if (isChosen && this.#clock.now() >= this.#sweptMs + sweepMs) this.#sweep()
  }

  #note(record: OutputRecord, { root, path, example }: FieldNote): void {
    const id = JSON.stringify([root, path])
    let field = this.#fields.get(id)
    if (field === undefined) {
      if (this.#fields.size >= maxNewFields) return
      const schema = root === 'payload' ? record.decoded?.format.fields : undefined
      const kind = schema?.find((one) => JSON.stringify([root, one.path]) === id)?.kind
      field = { root, path: path.map(copyOfText), kind, values: new Map(), topic: '', seenMs: 0 }
      this.#fields.set(id, field)
    }
    field.values.set(kindOf(example), example)
    field.topic = record.message.topic.shown.slice(0, maxTextLength)
    field.seenMs = this.#clock.now()
  }

  #sweep(): void {
    this.#sweptMs = this.#clock.now()
    const limitMs = this.#fields.size >= maxNewFields ? forgetMs.whenFull : forgetMs.usually
    for (const [id, { seenMs }] of this.#fields) if (this.#sweptMs - seenMs > limitMs) this.#fields.delete(id)
  }
}

/** Tells the `FieldWatcher` that has set `record.note` which fields of a row are in no column. */
export function noteNewFields(record: OutputRecord, { payload, item }: StoredFields): void {
  const { element } = record
  // The elements of a message mostly have the same fields.
  const noted = element?.shared.getOrInsertComputed(noteNewFields, () => new Set()) as Set<string> | undefined
  let membersLeft = maxMembers
  const visit = (root: FieldPath['root'], path: string[], value: Value, stored?: StoredPart): void => {
    // Null does not show the type of the field, and a column would hold nothing else so far.
    if (stored === 'whole' || value === null) return
    if (!isMap(value) || (path.length >= maxDepth && stored === undefined)) {
      const id = noted && JSON.stringify([root, path, kindOf(value)])
      if (path.length === 0 || (noted && (noted.size >= maxMembers || noted.has(id!)))) return
      noted?.add(id!)
      return record.note!({ root, path, example: exampleOf(value) } satisfies FieldNote as never)
    }
    for (const key of Object.keys(value)) {
      if (membersLeft-- <= 0) return
      if (isUsable(key)) visit(root, [...path, key], value[key] as Value, stored?.get(key))
    }
  }
  if (element) visit('item', [], element.item, item)
  if ((element?.index ?? 0) === 0 && payload !== 'whole') visit('payload', [], payloadValue(record), payload)
}

const kindOf = (value: Value): string => (Number.isInteger(value) ? 'integer' : typeof value)

/** The name must survive a terminal, an expression and a configuration file. */
export function isUsable(key: string): boolean {
  return key.length <= maxKeyLength && !/[\p{Cc}\p{Cs}]/u.test(key)
}

/** A small value of the same type, which keeps no part of the payload in memory. */
function exampleOf(value: Value): Value {
  if (typeof value === 'string') return copyOfText(value.slice(0, maxTextLength))
  if (value instanceof Uint8Array) return new Uint8Array()
  return typeof value !== 'object' || value instanceof Date ? value : []
}
