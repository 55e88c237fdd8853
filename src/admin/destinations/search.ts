import type { Clock } from '../../base/host.ts'
import { type Topic, topicMatches } from '../../base/message/topic.ts'
import { timeText } from '../../base/platform/host.ts'
import { serial, Slices, type WaitingSteps } from '../../base/util/steps.ts'
import { topicPrefixOf } from '../../destinations/address.ts'
import type { ClientDefinition } from '../../destinations/definition.ts'
import type { Destination } from '../../destinations/destination.ts'
import type { LogEntry } from '../../destinations/log/tail.ts'
import { keyFunction } from '../../destinations/message-key.ts'
import { isSearch } from '../api/destinations.ts'
import { AdminProblem } from '../http/problem.ts'
import { MessageTest } from '../stored/message-test.ts'
import type { DestinationAdmin } from './destination-admin.ts'
import { peek, PeekedItems, type PeekPage, type PeekQuery, rangeOf } from './peek.ts'
import { countFrom, cursorAt, type LogPosition, positions } from './positions.ts'

/** A page ends after this time, so that its caller can show progress, and a search ends soon after its caller. */
export const searchMs = 250
/** A partition without matches must not delay the matches of another one for the whole time. */
export const searchedMessages = 20_000

/** Reads the pages of `peek` on one node. With filters, it scans the log in time slices. */
export class LogSearch {
  readonly #admin: DestinationAdmin
  readonly #clock: Clock
  /** All partitions are searched at once. They take turns, so that clients wait for one slice and not for one of each. */
  readonly #inOrder = serial()

  constructor(admin: DestinationAdmin) {
    this.#admin = admin
    this.#clock = admin.services.clock
  }

  /** @param first offset in a stream @throws AdminProblem */
  async page(destination: Destination<ClientDefinition>, query: PeekQuery, first = 0): Promise<PeekPage> {
    if (!isSearch(query)) return peek(this.#clock, destination, query, first)
    const page = await this.#scan(destination, query, first)
    // Its log is empty then, which would look like the end of the search.
    if (this.#admin.services.destinations.hosted.get(destination.address)?.destination !== destination)
      throw new AdminProblem(409, 'moving', `the ${this.#admin.kind} was moved or deleted during the search: try again`)
    return page
  }

  async #scan(destination: Destination<ClientDefinition>, query: PeekQuery, first: number): Promise<PeekPage> {
    const clock = this.#clock
    const endMs = clock.now() + searchMs
    const test = new MessageTest(query, destination.context.formats)
    const isCandidate = topicAndTimeTest(destination, query)
    const keyOf = keyFunction(destination.definition.key)
    const range = rangeOf(destination, query, first)
    const found = new PeekedItems(clock, destination, query)
    const slices = new Slices(clock, 1)
    let scanned = 0
    let isLate = false
    const pageWith = (remaining: number): PeekPage => ({
      items: found.items,
      total: found.items.length,
      isPartial: true,
      search: { scanned, remaining, ...test.untested },
    })
    await this.#nextSlice(slices)
    for (const position of positions(destination.logs, range, query.cursor)) {
      const { log, priority, offset } = position
      let entry = log.read(offset, false, test.needsOrigins)
      if (entry === undefined) {
        await this.#fetch(position)
        await this.#nextSlice(slices)
        isLate = scanned > 0 && clock.now() >= endMs
        entry = wholeEntry(position)
        if (entry === undefined) continue
      }
      if (found.isFull || isLate || scanned === searchedMessages) {
        const remaining = countFrom(destination.logs, range, position)
        return { ...pageWith(remaining), next: cursorAt(position), nextAt: timeText(entry.atMs) }
      }
      scanned++
      const outcome =
        isCandidate(entry) && test.matches(test.decodes(entry.message) ? wholeEntry(position)! : entry, keyOf)
      const isInSteps = typeof outcome !== 'boolean'
      const match = (isInSteps ? await this.#finish(outcome, slices) : outcome) && wholeEntry(position)
      if (match) found.add(match, priority)
      const isOver = slices.isOver()
      if (isOver) await this.#nextSlice(slices)
      if (isOver || isInSteps) isLate = clock.now() >= endMs
    }
    return pageWith(0)
  }

  #nextSlice(slices: Slices): Promise<void> {
    return this.#inOrder(() => slices.next())
  }

  async #finish(steps: WaitingSteps<boolean>, slices: Slices): Promise<boolean> {
    for (;;) {
      const { done, value } = steps.next()
      if (done) return value
      if (value) await value
      if (slices.isOver()) await this.#nextSlice(slices)
    }
  }

  /** Brings a message into the store's cache without blocking. */
  async #fetch({ log, offset }: LogPosition): Promise<void> {
    if (!log.has(offset)) return
    const segment = log.segmentAt(offset)
    const lsn = segment ? segment.lsnOf(segment.head) : log.tail.lsnOf(offset)
    await new Promise((resolve) => this.#admin.services.store.fetch(lsn, resolve))
  }
}

/** With its origin. Undefined: it was removed during a pause. */
function wholeEntry({ log, offset }: LogPosition): LogEntry | undefined {
  return log.has(offset) ? log.read(offset, true) : undefined
}

function topicAndTimeTest(
  { address, arrivals }: Destination,
  { filter, since, until }: PeekQuery,
): (entry: LogEntry) => boolean {
  // In a stream, `rangeOf` has applied the times.
  const sinceMs = arrivals || since === undefined ? -Infinity : Date.parse(since)
  const untilMs = arrivals || until === undefined ? Infinity : Date.parse(until)
  const isOfTenant = topicPrefixOf(address) !== undefined
  const hasTopic = (topic: Topic): boolean =>
    filter === undefined || topicMatches(filter, topic.name) || (isOfTenant && topicMatches(filter, topic.shown))
  return ({ atMs, message }) => atMs >= sinceMs && atMs < untilMs && hasTopic(message.topic)
}
