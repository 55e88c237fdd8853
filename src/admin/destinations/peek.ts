import type { z } from 'zod'
import { Slices } from '../../base/util/steps.ts'
import type { peekPage, peekQuery, DestinationItem } from '../api/destinations.ts'
import type { Clock } from '../../base/host.ts'
import { timeText } from '../../base/platform/host.ts'
import type { OpenMessage } from '../../destinations/dispatch/lane.ts'
import type { LogEntry } from '../../destinations/log/tail.ts'
import { publisherFactsIn } from '../../base/message/origin.ts'
import type { Destination } from '../../destinations/destination.ts'
import type { WorkQueue } from '../../destinations/queue/work-queue.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { contentOf, expiryField } from '../messages/messages.ts'
import { malformed } from '../http/problem.ts'
import { amqpField } from './amqp.ts'
import { cursorAt, type LogRange, offsetOfLast, positions } from './positions.ts'

export type PeekQuery = z.output<typeof peekQuery> & { readonly last?: number | undefined }
export type PeekPage = z.output<typeof peekPage>

/** A page ends when messages of this size were read. */
const pageBytes = 512 * 1024

/** Reads messages without changing anything: the highest priority first, then the oldest or newest. @param first offset in a stream */
export async function peek(clock: Clock, destination: Destination, query: PeekQuery, first = 0): Promise<PeekPage> {
  const slices = new Slices(clock, 1)
  const found = new PeekedItems(clock, destination, query)
  for (const position of positions(destination.logs, rangeOf(destination, query, first), query.cursor)) {
    if (found.isFull) return { items: found.items, total: destination.messages, next: cursorAt(position) }
    const entry = position.log.read(position.offset, true)
    if (entry !== undefined) found.add(entry, position.priority)
    if (slices.isOver()) await slices.next()
  }
  return { items: found.items, total: destination.messages }
}

/** A stream finds a time without a scan. @param from offset in a stream @throws AdminProblem */
export function rangeOf({ logs, arrivals }: Destination, query: PeekQuery, from: number): LogRange {
  const { cursor, last, since, until, newest = false } = query
  if (cursor?.includes('.')) throw malformed('cursor: belongs to a listing of all partitions')
  const offsetAt = (time: string | undefined): number | undefined =>
    time === undefined ? undefined : arrivals?.offsetAt(Date.parse(time))
  // New messages move the start that `last` or `latest` gives, so a cursor replaces it.
  const start = cursor !== undefined ? 0 : last === undefined ? from : offsetOfLast(logs[0]!, last)
  return { first: Math.max(start, offsetAt(since) ?? 0), end: offsetAt(until) ?? Infinity, newest }
}

/** Collects the items of one page. */
export class PeekedItems {
  readonly items: DestinationItem[] = []
  readonly #clock: Clock
  readonly #query: PeekQuery
  readonly #deliveryOf: ReturnType<typeof deliveriesOf> | undefined
  #bytes = 0

  constructor(clock: Clock, { host }: Destination, query: PeekQuery) {
    this.#clock = clock
    this.#query = query
    this.#deliveryOf = host.queue && deliveriesOf(host.queue)
  }

  get isFull(): boolean {
    return this.items.length === this.#query.limit || this.#bytes >= pageBytes
  }

  add({ offset, atMs, message }: LogEntry, priority: number): void {
    const { payload } = this.#query
    const { origin } = message
    this.#bytes += message.bytes + origin.client.length + origin.user.length
    this.items.push({
      offset,
      at: timeText(atMs),
      topic: message.topic.name,
      qos: message.qos,
      bytes: message.payloadLength,
      ...(origin.client !== '' && { publisher: publisherFactsIn(origin) }),
      ...expiryField(this.#clock, message.expiresAtMs),
      ...this.#deliveryOf?.(priority, offset),
      ...(payload && contentOf(message)),
      ...amqpField(message, payload),
    })
  }
}

function deliveriesOf({ dispatcher }: WorkQueue) {
  const byPriority = dispatcher.lanes
    .toReversed()
    .map((lane) => new Map<number, OpenMessage>(lane.select(() => true).map((open) => [open.offset, open])))
  return (priority: number, offset: number): Pick<DestinationItem, 'priority' | 'failures' | 'consumer'> => {
    const { failures = 0, member } = byPriority[priority]?.get(offset) ?? {}
    return { priority, failures, ...(member && { consumer: clientIdOf(member.request.client) }) }
  }
}
