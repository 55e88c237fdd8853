import { once } from 'node:events'
import { parseFilter, topicMatches } from '../../mqtt/topic.ts'
import { type OutputStream, whenClosed } from '../io.ts'
import type { Receive } from './link.ts'
import type { Printer } from './printer.ts'

export interface InboxSettings {
  readonly filterOut: readonly string[]
  /** Show retained messages? */
  readonly stale: boolean
  readonly retainedOnly: boolean
  readonly removeRetained: boolean
  /** Percentage of messages to show. */
  readonly share: number
  /** Messages to show before it is full. */
  readonly count: number
}

/** Filters and prints received messages, and stops reading while stdout is blocked. */
export class Inbox {
  /** Resolves after `count` messages. Later ones are not acknowledged, so that the session keeps them. */
  readonly full: Promise<void>
  /** Resolves when stdout was closed. */
  readonly closed: Promise<true>
  /** Retained messages that are being cleared. */
  readonly clearing = new Set<Promise<unknown>>()
  readonly #settings: InboxSettings
  readonly #filtersOut: readonly string[]
  readonly #print: Printer
  readonly #stdout: OutputStream
  #left: number
  #isFinished = false
  #end!: () => void

  constructor(settings: InboxSettings, print: Printer, stdout: OutputStream) {
    this.#settings = settings
    this.#filtersOut = settings.filterOut.map((text) => parseFilter(text).filter)
    this.#left = settings.count
    this.#print = print
    this.#stdout = stdout
    this.full = new Promise((resolve) => (this.#end = resolve))
    this.closed = whenClosed(stdout)
  }

  readonly receive: Receive = (topic, packet, client) => {
    if (this.#isFinished) return false
    const { stale, retainedOnly, removeRetained, share } = this.#settings
    if (retainedOnly && !packet.retain) {
      this.#finish()
      return false
    }
    if (this.#filtersOut.some((filter) => topicMatches(filter, topic))) return true
    if (removeRetained && packet.retain) this.#track(client.publishAsync(topic, '', { qos: 1, retain: true }))
    if (packet.retain && !stale) return true
    if (share < 100 && Math.random() * 100 >= share) return true
    const text = this.#print({ topic, payload: Buffer.from(packet.payload as Buffer), packet, at: new Date() })
    if (text.length === 0 || this.#stdout.write(text)) return this.#shown()
    return once(this.#stdout, 'drain').then(() => this.#shown())
  }

  #shown(): true {
    if (--this.#left === 0) this.#finish()
    return true
  }

  #finish(): void {
    this.#isFinished = true
    // Not before this message has been acknowledged.
    setImmediate(this.#end)
  }

  #track(work: Promise<unknown>): void {
    this.clearing.add(work)
    const done = (): unknown => this.clearing.delete(work)
    work.then(done, done)
  }
}
