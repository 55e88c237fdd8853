import type { Topic } from '../../base/message/topic.ts'
import { closest } from '../../base/platform/text/spelling.ts'
import { isMap } from './cel/types.ts'
import { FieldArrivals } from './field-arrivals.ts'
import type { OutputRecord } from './record.ts'
import { type Replacement, TopicRenames, type WatchedField } from './topic-renames.ts'

/** A place where an expression reads a field or an element. All texts are parts of the expression. */
export interface FieldAccess {
  /** Such as `payload.gps.lat`. */
  readonly path: string
  /** Its container, such as `payload.gps`. */
  readonly from: string
  /** What follows `path`. */
  readonly rest: string
  /** In `has()`, with `.?` or `[?]`, or before `orValue()`. */
  readonly isOptional: boolean
  /** Before `orValue(null)`, whose only purpose is to say that the field may never come. */
  readonly mayBeAbsent: boolean
}

export interface FieldObserver {
  read(field: FieldAccess, container: unknown, key: unknown, isFound: boolean): void
  /** An expression has an error with this message. */
  failed(source: string): void
}

export interface MissingField {
  readonly path: string
  /** Messages without it. */
  readonly messages: number
  /** Each expression that reads it has a test, or a default other than null. */
  readonly isOptional: boolean
  /** No recent message has it, so the expression is probably wrong. */
  readonly isAbsent: boolean
  /** Earlier messages had it, and it is absent, or renamed on some topics. */
  readonly hasStopped: boolean
  /** The topics that send another name in its place. Of a large fleet, only a sample is counted. */
  readonly renamedTopics: number
  /** The likely spelling. It quotes a name from a payload. */
  readonly suggestion: string | undefined
}

class FieldCount implements WatchedField {
  missing = 0
  missingInRow = 0
  renamedTopics = 0
  readonly arrivals = new FieldArrivals()
  /** The number of the last message that was counted in `arrivals`. */
  foundMessage = 0
  /** The number of the last message that was counted in `missing`. */
  message = 0
  suggestion: string | undefined = undefined
  /** The similar field that its topics have had since it stopped. */
  successor: string | undefined = undefined
  /** `onAbsent` was called since the field last arrived. */
  isReported = false

  constructor(
    readonly path: string,
    public isOptional: boolean,
    public mayBeAbsent: boolean,
  ) {}
}

/** Paths come from the configuration, not from payloads. The limit bounds the size of an answer. */
const maxFields = 256
/** A field is absent after so many messages, if none has had it. */
export const absentMessages = 10
/** A field that messages have had before may be rare. This limit applies if nothing else shows that it has stopped. */
const vanished = { messages: 1000, ms: 3_600_000 }
/** In a warning. */
const namedFields = 5
/** Bounds the search for a spelling. */
const searched = { names: 256, length: 64, depth: 3 }

/** Counts the messages that lack a field which an expression reads. */
export class FieldCounts implements FieldObserver {
  /** The last expression that has failed for the current message. */
  failedSource: string | undefined = undefined
  /** A required field that the current message lacks; if possible one that no message has. */
  #lacking: FieldCount | undefined = undefined
  #message = 0
  #nowMs = 0
  #topic: Topic | undefined = undefined
  readonly #counts = new Map<string, FieldCount>()
  readonly #renames = new TopicRenames()
  readonly #onAbsent: (field: MissingField) => void

  /** @param onAbsent called when a field becomes absent, or is renamed on a first topic */
  constructor(onAbsent: (field: MissingField) => void = () => {}) {
    this.#onAbsent = onAbsent
  }

  /** The most frequent first. */
  get missing(): MissingField[] {
    const counts = [...this.#counts.values()].filter(({ missing }) => missing > 0)
    return counts.sort((a, b) => b.missing - a.missing).map((count) => this.#describe(count))
  }

  /** The path of an absent field that the current message has needed. */
  get neededAbsent(): string | undefined {
    return this.#lacking !== undefined && this.#isAbsent(this.#lacking) ? this.#lacking.path : undefined
  }

  /** Observes the expressions that are evaluated for this message. */
  observe(record: OutputRecord, nowMs: number): void {
    record.fields = this
    this.#message++
    this.#nowMs = nowMs
    this.#topic = record.message.topic
    this.#renames.begin(this.#topic.name, nowMs)
    this.#lacking = this.failedSource = undefined
  }

  failed(source: string): void {
    this.failedSource = source
  }

  /** Undefined: no message has lacked it. */
  get(path: string): MissingField | undefined {
    const count = this.#counts.get(path)
    return count !== undefined && count.missing > 0 ? this.#describe(count) : undefined
  }

  read(field: FieldAccess, container: unknown, key: unknown, isFound: boolean): void {
    const count = this.#counts.get(field.path) ?? this.#add(field)
    const topic = this.#topic
    if (count === undefined || topic === undefined) return
    const { arrivals } = count
    if (isFound) {
      count.missingInRow = 0
      count.successor = undefined
      count.isReported = false
      if (count.foundMessage === this.#message) return
      count.foundMessage = this.#message
      arrivals.found(topic, this.#nowMs)
      this.#renames.found(count, container, key)
      return
    }
    if (!field.isOptional && (this.#lacking === undefined || !this.#isAbsent(this.#lacking))) this.#lacking = count
    count.isOptional &&= field.isOptional
    count.mayBeAbsent &&= field.mayBeAbsent
    if (count.message === this.#message) return
    count.message = this.#message
    count.missing++
    count.missingInRow++
    const isLate = arrivals.missed(topic, this.#nowMs)
    const wasRenamed = count.renamedTopics > 0
    if (typeof key === 'string') {
      const replacement = this.#renames.missed(count, container)
      if (replacement && this.#isRename(field, key, replacement)) this.#renames.renamed(count)
      if (isSearchDue(count.missing)) count.suggestion ??= likelySpelling(field, container, key)
      if (isLate && isSearchDue(arrivals.lateMessages)) count.successor ??= this.#successorIn(field, container, key)
    }
    const isFirstRename = !wasRenamed && count.renamedTopics > 0
    if (count.isReported || !(isFirstRename || this.#isAbsent(count))) return
    count.isReported = true
    this.#onAbsent(this.#describe(count))
  }

  #add({ path, isOptional, mayBeAbsent }: FieldAccess): FieldCount | undefined {
    if (this.#counts.size >= maxFields) return undefined
    return this.#counts.getOrInsert(path, new FieldCount(path, isOptional, mayBeAbsent))
  }

  #isAbsent(count: FieldCount): boolean {
    if (count.successor !== undefined) return true
    if (count.mayBeAbsent) return false
    // An optional field may never come. Only a similar name shows that it is misspelt.
    if (count.isOptional && this.#suggestionOf(count) === undefined) return false
    const { arrivals, missing, missingInRow } = count
    if (arrivals.messages === 0) return missingInRow >= absentMessages
    const wasInMostMessages = arrivals.messages > missing - missingInRow
    if (wasInMostMessages && arrivals.isOverdue) return true
    return missingInRow >= vanished.messages && this.#nowMs - arrivals.lastMs >= vanished.ms
  }

  /** An unlike name counts only for a required field, because a device may send one optional field in place of another. */
  #isRename(field: FieldAccess, key: string, { newMembers, type, isOverdue }: Replacement): boolean {
    if (this.#successorIn(field, newMembers, key) !== undefined) return true
    if (field.isOptional || !isOverdue) return false
    return namesOf(newMembers).some(
      (name) => typeof newMembers[name] === type && !this.#isRead(field.from + accessOf(name)),
    )
  }

  /** Undefined: the container has no similar field, or the output reads that one too. */
  #successorIn(field: FieldAccess, container: unknown, key: string): string | undefined {
    const successor = likelySpelling(field, container, key) ?? otherLength(field, container, key)
    return successor === undefined || this.#isRead(successor) ? undefined : successor
  }

  #isRead(expression: string): boolean {
    const wanted = withDots(expression)
    return [...this.#counts.keys()].some((path) => withDots(path) === wanted)
  }

  /** A field that the output reads anyway is another one, as `payload.t1` is for `payload.t2`. */
  #suggestionOf({ suggestion }: FieldCount): string | undefined {
    return suggestion === undefined || this.#counts.has(suggestion) ? undefined : suggestion
  }

  #describe(count: FieldCount): MissingField {
    const { path, missing: messages, renamedTopics } = count
    const isOptional = count.isOptional && !count.mayBeAbsent
    const isAbsent = this.#isAbsent(count)
    const hasStopped = renamedTopics > 0 || (isAbsent && count.arrivals.messages > 0)
    return {
      path,
      messages,
      isOptional,
      isAbsent,
      hasStopped,
      renamedTopics,
      suggestion: count.successor ?? this.#suggestionOf(count),
    }
  }
}

/** The search for a spelling is slow, so it runs for the first messages, and then less and less often. */
function isSearchDue(messages: number): boolean {
  return messages <= absentMessages || (messages & (messages - 1)) === 0
}

/** The warning about the absent fields. It quotes no payload. */
export function absentWarning(output: string, fields: readonly MissingField[] = []): string | undefined {
  const unseen = fields.filter(({ isAbsent, hasStopped }) => isAbsent && !hasStopped)
  const stopped = fields.filter(({ hasStopped }) => hasStopped)
  const parts: string[] = []
  if (unseen.length > 0) parts.push(`no message has ${pathsText(unseen)}`)
  if (unseen.some(({ suggestion }) => suggestion !== undefined))
    parts.push(`godwit outputs test ${output} --from earliest shows the likely spelling`)
  const everywhere = stopped.filter(({ isAbsent }) => isAbsent)
  const inPart = stopped.filter(({ isAbsent }) => !isAbsent)
  if (everywhere.length > 0) parts.push(`messages no longer have ${pathsText(everywhere)}`)
  if (inPart.length > 0) {
    const topics = Math.max(...inPart.map(({ renamedTopics }) => renamedTopics))
    parts.push(`the messages of at least ${topics} topic${topics === 1 ? '' : 's'} no longer have ${pathsText(inPart)}`)
  }
  if (stopped[0] !== undefined)
    parts.push(`if a field was renamed, read both names, as in ${stopped[0].path}.orValue(payload.NEW_NAME)`)
  return parts.join('; ') || undefined
}

/** Adds the renames in other partitions. Their absent fields are left out, as a partition may have only one kind of device. */
export function withRenames(own: readonly MissingField[], others: readonly MissingField[]): MissingField[] {
  const fields = new Map(own.map((field) => [field.path, field]))
  for (const other of others) {
    if (other.renamedTopics === 0) continue
    const known = fields.get(other.path) ?? { ...other, isAbsent: false, renamedTopics: 0 }
    fields.set(other.path, { ...known, hasStopped: true, renamedTopics: known.renamedTopics + other.renamedTopics })
  }
  return [...fields.values()]
}

function pathsText(fields: readonly MissingField[]): string {
  const more = fields.length > namedFields ? ` and ${fields.length - namedFields} more fields` : ''
  const paths = fields.slice(0, namedFields).map(({ path }) => path)
  return paths.join(', ') + more
}

/** `payload.tmep (did you mean payload.temp?)` */
export function withSuggestion({ path, suggestion }: { path: string; suggestion?: string | undefined }): string {
  return suggestion === undefined ? path : `${path} (did you mean ${suggestion}?)`
}

/** The expression for the field of `container` that was probably meant by `key`. */
function likelySpelling({ from, rest }: FieldAccess, container: unknown, key: string): string | undefined {
  const names = namesOf(container)
  // CEL ends a name at a character such as `-` or `.`, and reads what follows as an operation.
  const written = (key + rest).toLowerCase()
  const isCutOff = (name: string): boolean =>
    name.length > key.length && written.startsWith(name.toLowerCase()) && !/\w/.test(written[name.length] ?? '')
  const name =
    names.filter(isCutOff).sort((a, b) => b.length - a.length)[0] ??
    names.find((one) => plain(one) !== '' && plain(one) === plain(key))
  if (name !== undefined) return from + accessOf(name)
  const nested = nestedAccess(container, key)
  if (nested !== undefined) return from + nested
  // Names that differ only in a number are those of other channels.
  const similar = names.filter((one) => one.length > 2 && one.replace(/\d/g, '') !== key.replace(/\d/g, ''))
  const near = closest(key, similar)
  return near === undefined ? undefined : from + accessOf(near)
}

/** The expression for a field whose name is `key` written out or abbreviated, as `temperature` is for `temp`. */
function otherLength({ from }: FieldAccess, container: unknown, key: string): string | undefined {
  // A further word, as in `temp_max` or `tempMax`, names another value.
  const abbreviates = (short: string, long: string): boolean =>
    short.length > 2 &&
    long.toLowerCase().startsWith(short.toLowerCase()) &&
    /^\p{Ll}+$/u.test(long.slice(short.length))
  const name = namesOf(container).find((one) => abbreviates(key, one) || abbreviates(one, key))
  return name === undefined ? undefined : from + accessOf(name)
}

/** `payload.?a['b']` becomes `payload.a.b`. */
function withDots(path: string): string {
  return path
    .replaceAll('?', '')
    .replace(/\[['"]/g, '.')
    .replace(/['"]\]/g, '')
}

/** Finds the name further down, the nearest first. */
function nestedAccess(container: unknown, key: string): string | undefined {
  const queue = [{ value: container, access: '', depth: 0 }]
  for (const { value, access, depth } of queue)
    for (const name of namesOf(value)) {
      if (name.toLowerCase() === key.toLowerCase()) return access + accessOf(name)
      const inner = (value as Record<string, unknown>)[name]
      if (isMap(inner) && depth < searched.depth && queue.length < searched.names)
        queue.push({ value: inner, access: access + accessOf(name), depth: depth + 1 })
    }
  return undefined
}

function namesOf(container: unknown): string[] {
  if (!isMap(container)) return []
  const names = Object.keys(container).slice(0, searched.names)
  return names.filter((name) => name.length <= searched.length && !/\p{Cc}/u.test(name))
}

const plain = (name: string): string => name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, '')

function accessOf(name: string): string {
  const isIdentifier = /^[A-Za-z_]\w*$/.test(name) && !['in', 'true', 'false', 'null'].includes(name)
  return isIdentifier ? `.${name}` : `['${name.replace(/['\\]/g, '\\$&')}']`
}
