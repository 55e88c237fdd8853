// Keeps a row out of a table without the extra column if another field has replaced one that a column needs, as after a firmware update.
// Names prove nothing, so the history of the topic decides:
//
//   {temp, hum}  {temp, hum}  {temperature, hum}   each message had `temp`, and none had `temperature`: the layout is rejected
//   {temp, hum}  {temp, hum}  {event, hum}  {temp, hum}   `temp` soon returns, so this is another kind of message: it is accepted again
//
// A verdict is about a layout, and is stored. So it also holds for a message that is read again, for other topics, and after a restart.

import { checksum } from '../../base/platform/files/checksum.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { isMap } from '../../payloads/expressions/cel/types.ts'
import type { Value } from '../../payloads/expressions/expression.ts'
import { copyOfText } from '../../payloads/expressions/payload-text.ts'
import { type OutputRecord, RecordError } from '../../payloads/expressions/record.ts'
import { typeOfValue } from '../../payloads/formats/value-type.ts'
import { type FieldPath, fieldText } from '../proposal/paths.ts'
import { layoutKey, type OutputState } from '../states.ts'
import { payloadValue } from './extra-column.ts'
import { isUsable } from './field-watcher.ts'
import type { StoredFields, StoredPart } from './stored-fields.ts'
import type { Cell, NeededField } from './values.ts'

/** The fields of a row or a message. The values of the maps are types. */
export interface FieldLayout {
  /** The needed fields that it has. */
  readonly present: Map<string, string>
  /** The needed fields without which a column is NULL. */
  readonly lacking: readonly string[]
  /** The fields that no column stores. */
  readonly others: Map<string, string>
}

interface Verdict {
  readonly field: string
  readonly successor: string
  /** False: the field has returned. */
  readonly isRejected: boolean
}

interface TopicHistory {
  /** Of its last message. */
  offset: number
  atMs: number
  accepted: number
  /** The fields that an accepted message has lacked. */
  lacked: readonly string[]
  /** The rejected messages since the last accepted one, and the key of the first one's verdict. */
  rejected: number
  firstRejected: string | undefined
}

const maxVerdicts = 1000
/** Of a larger fleet, these are a sample. A history takes about 100 bytes. */
const maxTopics = 20_000
const maxOthers = 256
const maxCompanions = 1000
const maxDepth = 4
/** A single message may be the one that a device sends when it starts. */
const leastAccepted = 2
/** If a field returns after so many messages, an update was rolled back, and may be tried again. */
const rollbackMessages = 10
/** A topic that is silent for so long makes room for another one. */
const forgetMs = 2 * 86_400_000
const sweepMs = 3_600_000
const none: readonly string[] = []

/** Undefined: the row lacks nothing, and is not in the sample of the `FieldWatcher`. */
export function layoutOf(
  record: OutputRecord,
  row: readonly Cell[],
  needed: readonly NeededField[],
  stored: StoredFields,
): FieldLayout | undefined {
  const { element } = record
  if (record.note === undefined && element === undefined && needed.every(({ column }) => row[column] !== null))
    return undefined
  const roots = { payload: payloadValue(record), item: element?.item ?? null }
  const present = new Map<string, string>()
  const lacking: string[] = []
  for (const { root, path, text, column } of needed) {
    let value: unknown = roots[root]
    for (const key of path)
      if (value !== null) value = isMap(value) && Object.hasOwn(value, key) ? value[key] : undefined
    if (value !== undefined) present.set(text, typeOf(value))
    else if (row[column] === null) lacking.push(text)
  }
  const others = new Map<string, string>()
  const visit = (root: FieldPath['root'], path: string[], value: Value, part: StoredPart | undefined): void => {
    if (value === null) return
    if (!isMap(value) || path.length >= maxDepth) return void others.set(fieldText({ root, path }), typeOf(value))
    for (const key of Object.keys(value)) {
      if (others.size >= maxOthers) return
      const inner = part === 'whole' ? part : part?.get(key)
      if (inner !== 'whole' && isUsable(key)) visit(root, [...path, key], value[key] as Value, inner)
    }
  }
  if (isMap(roots.item)) visit('item', [], roots.item, stored.item)
  if (isMap(roots.payload) && !element?.index) visit('payload', [], roots.payload, stored.payload)
  return { present, lacking, others }
}

function typeOf(value: unknown): string {
  return typeof value === 'number' || typeof value === 'bigint' ? 'number' : typeOfValue(value)
}

/** A message lacks a field if all its elements do. */
function joined(layouts: readonly FieldLayout[]): FieldLayout {
  const all = { present: new Map<string, string>(), others: new Map<string, string>() }
  for (const { present, others } of layouts) {
    for (const [name, type] of present) all.present.set(name, type)
    for (const [name, type] of others) if (all.others.size < maxOthers) all.others.set(name, type)
  }
  return { ...all, lacking: layouts[0]!.lacking.filter((name) => !all.present.has(name)) }
}

export class ReplacedFields {
  readonly #state: OutputState | undefined
  readonly #verdicts: Map<string, Verdict>
  /** By needed field: its type, and the other fields that are known not to replace it. */
  readonly #fields = new Map<string, { type: string; readonly companions: Set<string> }>()
  /** By the checksum of the topic. */
  readonly #topics = new Map<number, TopicHistory>()
  #sweptMs = 0

  constructor(state: OutputState | undefined) {
    this.#state = state
    this.#verdicts = new Map(state?.under<Verdict>(layoutKey))
  }

  /** @param rows those of the message, with the results of `layoutOf` @throws RecordError */
  check(record: OutputRecord, rows: readonly { readonly layout?: FieldLayout | undefined }[]): void {
    const layout = rows.length > 1 ? joined(rows.map((row) => row.layout!)) : rows[0]?.layout
    const history = this.#historyOf(record)
    const lacking = layout?.lacking ?? none
    if (layout && lacking.length > 0 && layout.others.size > 0) this.#judge(layout, history)
    if (layout && record.note) this.#learn(layout)
    if (history === undefined) return
    history.accepted++
    if (lacking.some((name) => !history.lacked.includes(name)))
      history.lacked = [...new Set([...history.lacked, ...lacking])]
    if (history.firstRejected === undefined) return
    const verdict = this.#verdicts.get(history.firstRejected)
    if (verdict && lacking.includes(verdict.field)) return
    if (verdict?.isRejected && history.rejected < rollbackMessages) {
      this.#setVerdict(history.firstRejected, { ...verdict, isRejected: false })
      this.#fields.get(verdict.field)?.companions.add(verdict.successor)
    }
    history.rejected = 0
    history.firstRejected = undefined
  }

  #judge(layout: FieldLayout, history: TopicHistory | undefined): void {
    const found = history && history.accepted >= leastAccepted ? this.#replacementIn(layout, history) : undefined
    if (found === undefined && this.#verdicts.size === 0) return
    const key = fingerprint(JSON.stringify([layout.lacking, [...layout.others.keys()].sort()]))
    if (found && !this.#verdicts.has(key)) this.#setVerdict(key, found)
    const verdict = this.#verdicts.get(key)
    if (!verdict?.isRejected) return
    const { field, successor } = verdict
    if (history && history.accepted > 0 && !history.lacked.includes(field)) {
      history.rejected++
      history.firstRejected ??= key
    }
    throw new RecordError(
      `the payload has the new field ${successor} in place of ${field}, so the row would lose its value. If the field was renamed, read ${field}.orValue(${successor}). If it is optional, read ${field}.orValue(null)`,
      `another field has replaced ${field}`,
    )
  }

  #replacementIn({ lacking, others }: FieldLayout, { lacked }: TopicHistory): Verdict | undefined {
    for (const field of lacking) {
      const known = lacked.includes(field) ? undefined : this.#fields.get(field)
      if (known === undefined || known.companions.size >= maxCompanions) continue
      for (const [name, type] of others)
        if (type === known.type && !known.companions.has(name))
          return { field, successor: copyOfText(name), isRejected: true }
    }
    return undefined
  }

  #learn({ present, others }: FieldLayout): void {
    for (const [field, type] of present) {
      const known = this.#fields.getOrInsertComputed(field, () => ({ type, companions: new Set() }))
      if (type !== 'null') known.type = type
      const { companions } = known
      for (const name of others.keys())
        if (companions.size < maxCompanions && !companions.has(name)) companions.add(copyOfText(name))
    }
  }

  /** Undefined: the message is out of order, or its topic is not in the sample. */
  #historyOf({ message, offset, firstOffset, atMs }: OutputRecord): TopicHistory | undefined {
    if (firstOffset !== undefined) return undefined
    if (atMs >= this.#sweptMs + sweepMs) this.#sweep(atMs)
    const { bytes } = message.topic
    const key = checksum(bytes, 0, bytes.length, 0) | 0
    const history = this.#topics.get(key)
    if (history === undefined) {
      if (this.#topics.size >= maxTopics) return undefined
      const first = { offset, atMs, accepted: 0, lacked: none, rejected: 0, firstRejected: undefined }
      return this.#topics.getOrInsert(key, first)
    }
    if (offset <= history.offset) return undefined
    history.offset = offset
    history.atMs = atMs
    return history
  }

  #sweep(nowMs: number): void {
    this.#sweptMs = nowMs
    for (const [key, { atMs }] of this.#topics) if (nowMs - atMs > forgetMs) this.#topics.delete(key)
  }

  #setVerdict(key: string, verdict: Verdict): void {
    this.#verdicts.set(key, verdict)
    this.#state?.set(layoutKey + key, verdict)
    if (this.#verdicts.size <= maxVerdicts) return
    const [oldest] = this.#verdicts.keys()
    this.#verdicts.delete(oldest!)
    this.#state?.set(layoutKey + oldest!, undefined)
  }
}
