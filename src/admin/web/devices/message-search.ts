import type { DestinationItem, SourceSummary } from '../../api/destinations.ts'
import type { DeviceItem } from '../../api/devices.ts'
import type { api, InputOf } from '../../api/index.ts'
import type { ListPage } from '../../api/pages.ts'

// Finds the last messages of a device. Streams have no index, so each is read from its end, a limited part at a time.

type Sender = Pick<DeviceItem, 'id' | 'user' | 'tenant' | 'client' | 'topics'>
type Stream = Pick<SourceSummary, 'name' | 'filter' | 'filters'>
export type PeekQuery = InputOf<typeof api.streams.peek>
export type FoundMessage = DestinationItem & { readonly stream: string }

export interface MessageSearch {
  /** The requests that are still to be made. */
  readonly pending: readonly PeekQuery[]
  /** The newest first. */
  readonly messages: readonly FoundMessage[]
  /** Messages were left out because their publisher is not stored. */
  readonly lacksPublishers: boolean
  /** Why streams could not be read. */
  readonly problems: readonly string[]
}

const mostMessages = 10
/** The broker works for about a quarter of a second on each. */
const requestsPerRound = 12

/** Nothing is pending if no stream can have messages of the device. */
export function newSearch(device: Sender, streams: readonly Stream[]): MessageSearch {
  const pending = streams
    .filter(({ name }) => name.split('@')[1] === device.tenant)
    // Devices rarely publish to a stream by its name, so those with filters are read first.
    .sort((one, other) => filtersOf(other).length - filtersOf(one).length)
    .flatMap((stream) =>
      conditionsFor(device, stream).map((condition) => ({
        name: stream.name,
        newest: true,
        limit: mostMessages,
        ...condition,
      })),
    )
  return { pending, messages: [], lacksPublishers: false, problems: [] }
}

/** Makes one round of requests. The streams take turns, so that a large one does not hide the others. */
export async function continueSearch(
  search: MessageSearch,
  peek: (query: PeekQuery) => Promise<ListPage<DestinationItem>>,
): Promise<MessageSearch> {
  const pending = [...search.pending]
  const problems = new Set(search.problems)
  let { messages, lacksPublishers } = search
  for (let made = 0; made < requestsPerRound && pending.length > 0; made++) {
    const query = pending.shift()!
    const stream = query.name
    try {
      const { items, next, search: report, unreachable = [] } = await peek(query)
      messages = newestOf([...messages, ...items.map((item) => ({ ...item, stream }))])
      lacksPublishers ||= (report?.unknownPublisher ?? 0) > 0
      for (const node of unreachable) problems.add(`Stream ${stream}: node ${node} is not responding.`)
      const limit = Number(query.limit) - items.length
      if (next !== undefined && limit > 0) pending.push({ ...query, cursor: next, limit })
    } catch (error) {
      problems.add(`Stream ${stream}: ${(error as Error).message}`)
    }
  }
  return { pending, messages, lacksPublishers, problems: [...problems] }
}

function conditionsFor({ id, user, client, topics }: Sender, stream: Stream): Partial<PeekQuery>[] {
  if (topics)
    return topics
      .filter((topic) => filtersOf(stream).some((filter) => overlap(filter, topic)))
      .map((filter) => ({ filter }))
  // A device that is listed under its user can have had many client ids.
  return [id === user && client !== id ? { user } : { publisher: id, user: user ?? '' }]
}

function filtersOf({ filter, filters = [] }: Stream): string[] {
  return filter === undefined ? filters.map((one) => (typeof one === 'string' ? one : one.topic)) : [filter]
}

/** Whether a topic can match both filters. */
function overlap(one: string, other: string): boolean {
  // A wildcard in the first level does not match `$` [MQTT-4.7.2-1].
  if (one.startsWith('$') !== other.startsWith('$')) return false
  const [ones, others] = [one.split('/'), other.split('/')]
  for (let at = 0; at < Math.max(ones.length, others.length); at++) {
    const levels = [ones[at], others[at]]
    if (levels.includes('#')) return true
    if (levels.includes(undefined) || (levels[0] !== levels[1] && !levels.includes('+'))) return false
  }
  return true
}

/** Two topic filters of a device can find the same message. */
function newestOf(messages: readonly FoundMessage[]): FoundMessage[] {
  const distinct = new Map(messages.map((one) => [`${one.stream}:${one.partition}:${one.offset}`, one]))
  return [...distinct.values()].sort((one, other) => Date.parse(other.at) - Date.parse(one.at)).slice(0, mostMessages)
}
