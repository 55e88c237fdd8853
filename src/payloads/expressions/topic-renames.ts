// Judges for each topic whether a field was renamed, because an update of the firmware reaches a fleet in stages.
//
//   topic ─┬─ names    those in its messages, each with the message in which it was noticed
//          └─ fields   for each field that it has had: the arrivals, and the messages without it

import { isMap } from './cel/types.ts'

/** A field that the expressions of an output read. */
export interface WatchedField {
  /** The topics that send another name in its place. */
  renamedTopics: number
}

class TopicField {
  arrivals = 0
  lastMs = 0
  /** The number of the last message that had it. */
  lastMessage = 0
  /** Messages without it, since it last arrived. */
  misses = 0
  /** The most misses that were followed by an arrival. */
  longestGap = 0
  /** The misses since it has become late, or overdue. */
  lateMisses = 0
  isOverdue = false
  isRenamed = false

  /** @param type the `typeof` of its first value */
  constructor(
    readonly type: string,
    readonly firstMs: number,
  ) {}
}

interface TopicHistory {
  readonly names: Map<string, number>
  readonly fields: Map<WatchedField, TopicField>
  entries: number
  seenMs: number
}

/** A field that is late on a topic, and what the topic sends instead. */
export interface Replacement {
  /** The members of the container whose names are new on the topic since the field last arrived. */
  readonly newMembers: Readonly<Record<string, unknown>>
  /** The `typeof` of the field. */
  readonly type: string
  /** Each message had the field for so long that its pause is no part of a cycle. */
  readonly isOverdue: boolean
}

/** An entry takes up to about 100 bytes. The difference lets known topics get further fields. */
const entryLimit = { forNewTopics: 24_000, forAll: 32_000 }
const topicEntries = 3
const charactersPerEntry = 50
/** Of one container. */
const maxNames = 256
/** A field is steady on a topic when so many messages have had it, and none has lacked it. */
const steadyArrivals = 10
const leastMisses = { steady: 3, otherwise: 10 }
const gapFactor = 2
const leastPauseMs = 30_000
const established = { afterMs: 3_600_000, leastPauseMs: 300_000 }
/** A topic that is silent for so long makes room for another one. Devices that report once a day stay. */
const forgetMs = 2 * 86_400_000
const sweepMs = 3_600_000

/** The history of the fields on as many topics as the limit allows. Of a larger fleet, that is a sample. */
export class TopicRenames {
  readonly #topics = new Map<string, TopicHistory>()
  #entries = 0
  #sweptMs = 0
  #topic = ''
  #history: TopicHistory | undefined = undefined
  #nowMs = 0
  #message = 0

  /** The further calls are about a message of this topic. */
  begin(topic: string, nowMs: number): void {
    if (nowMs >= this.#sweptMs + sweepMs) this.#sweep(nowMs)
    this.#topic = topic
    this.#nowMs = nowMs
    this.#message++
    this.#history = this.#topics.get(topic)
    if (this.#history) this.#history.seenMs = nowMs
  }

  /** Call it once for each message that has the field. */
  found(field: WatchedField, container: unknown, key: unknown): void {
    if (this.#history === undefined && this.#entries >= entryLimit.forNewTopics) return
    let known = this.#history?.fields.get(field)
    if (known === undefined) {
      if (typeof key !== 'string' || !isMap(container)) return
      known = this.#addField((this.#history ??= this.#addTopic()), field, typeof container[key])
    }
    const history = this.#history!
    if (known.isRenamed) this.#undoRename(history, field, known)
    else known.longestGap = Math.max(known.longestGap, known.misses)
    known.misses = known.lateMisses = 0
    known.lastMs = this.#nowMs
    known.lastMessage = this.#message
    if (isPowerOfTwo(++known.arrivals) && isMap(container)) this.#addNames(history, container)
    if (this.#entries > entryLimit.forAll) this.#forget(this.#topic, history)
  }

  /** Call it once for each message that lacks the field. Undefined: there is nothing to judge. */
  missed(field: WatchedField, container: unknown): Replacement | undefined {
    const history = this.#history
    const known = history?.fields.get(field)
    if (history === undefined || known === undefined || known.isRenamed) return undefined
    const { arrivals, longestGap, firstMs, lastMs, lastMessage, type } = known
    const isSteady = arrivals >= steadyArrivals && longestGap === 0
    const neededMisses = isSteady ? leastMisses.steady : Math.max(leastMisses.otherwise, gapFactor * longestGap)
    const pauseMs = this.#nowMs - lastMs
    // A single arrival may be the message that a device sends when it starts.
    if (++known.misses < neededMisses || pauseMs < leastPauseMs || arrivals < 2 || !isMap(container)) return undefined
    const isOverdue = isSteady && lastMs - firstMs >= established.afterMs && pauseMs >= established.leastPauseMs
    if (isOverdue && !known.isOverdue) known.lateMisses = 0
    known.isOverdue = isOverdue
    // The search for a similar name is slow, so it runs less and less often.
    if (!isPowerOfTwo(++known.lateMisses)) return undefined
    const newNames = namesIn(container).filter((name) => (history.names.get(name) ?? Infinity) > lastMessage)
    return {
      newMembers: Object.fromEntries(newNames.map((name) => [name, container[name]])),
      type,
      isOverdue,
    }
  }

  /** The verdict on the `Replacement` of the current message. It holds until the topic has the field again, or is forgotten. */
  renamed(field: WatchedField): void {
    this.#history!.fields.get(field)!.isRenamed = true
    field.renamedTopics++
  }

  #addTopic(): TopicHistory {
    const history: TopicHistory = { names: new Map(), fields: new Map(), entries: 0, seenMs: this.#nowMs }
    this.#topics.set(this.#topic, history)
    this.#count(history, topicEntries + entriesOf(this.#topic))
    return history
  }

  #addField(history: TopicHistory, field: WatchedField, type: string): TopicField {
    const known = new TopicField(type, this.#nowMs)
    history.fields.set(field, known)
    this.#count(history, 1)
    return known
  }

  #addNames(history: TopicHistory, container: object): void {
    for (const name of namesIn(container)) {
      if (history.names.has(name)) continue
      history.names.set(name, this.#message)
      this.#count(history, entriesOf(name))
    }
  }

  /** An update that was rolled back leaves nothing behind, so that the next attempt is noticed too. */
  #undoRename(history: TopicHistory, field: WatchedField, known: TopicField): void {
    known.isRenamed = false
    field.renamedTopics--
    for (const [name, message] of history.names) {
      if (message <= known.lastMessage || message === this.#message) continue
      history.names.delete(name)
      this.#count(history, -entriesOf(name))
    }
  }

  #count(history: TopicHistory, entries: number): void {
    history.entries += entries
    this.#entries += entries
  }

  #sweep(nowMs: number): void {
    this.#sweptMs = nowMs
    for (const [topic, history] of this.#topics) if (nowMs - history.seenMs > forgetMs) this.#forget(topic, history)
  }

  #forget(topic: string, history: TopicHistory): void {
    for (const [field, { isRenamed }] of history.fields) if (isRenamed) field.renamedTopics--
    this.#topics.delete(topic)
    this.#entries -= history.entries
    this.#history = undefined
  }
}

const entriesOf = (name: string): number => 1 + Math.floor(name.length / charactersPerEntry)
const namesIn = (container: object): string[] => Object.keys(container).slice(0, maxNames)
const isPowerOfTwo = (count: number): boolean => (count & (count - 1)) === 0
