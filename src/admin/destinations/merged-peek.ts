import type { Clock } from '../../base/host.ts'
import { type DestinationItem, isSearch } from '../api/destinations.ts'
import { sum } from '../api/units.ts'
import { pageBytes, sumOfSearches, textBytes } from '../pages.ts'
import { malformed } from '../http/problem.ts'
import { type AllPartitions, needsPartition } from './all-partitions.ts'
import type { PeekPage as Page, PeekQuery } from './peek.ts'
import { cursorAt } from './positions.ts'
import { searchMs } from './search.ts'

type Query = PeekQuery & { readonly from?: string | undefined }
type Rank = Pick<DestinationItem, 'priority' | 'at'>

/** The start of the last messages is found by reading them. */
const maxLast = 10_000

/**
 * The messages of all partitions by priority and time. Each partition keeps its own order. The cursor has those of the
 * partitions, separated by dots; an empty one has reached its end.
 */
export async function mergedPeek(all: AllPartitions, { last, ...query }: Query, clock: Clock): Promise<Page> {
  const endMs = isSearch(query) ? clock.now() + searchMs : Infinity
  const given = query.cursor?.split('.')
  if (given?.length === 1) throw malformed('cursor: belongs to a single-partition listing')
  const pages = await firstPages(all, query, given ?? (last === undefined ? undefined : await cursorsOfLast(all, last)))
  const items: DestinationItem[] = []
  let bytes = 0
  for await (const item of merged(all, query, pages, () => clock.now() >= endMs)) {
    items.push(item)
    bytes += textBytes(item)
    if (bytes >= pageBytes) break
  }
  const cursors = pages.map(({ items: [first], next = '' }) => (first ? cursorAt(first) : next))
  return {
    items,
    total: sum(pages, ({ total }) => total),
    ...(isSearch(query) && { total: items.length, isPartial: true, search: sumOfSearches(pages) }),
    ...(cursors.some(Boolean) && { next: cursors.join('.') }),
    ...all.unreachable,
  }
}

async function cursorsOfLast(all: AllPartitions, limit: number): Promise<string[]> {
  if (limit > maxLast) throw needsPartition(`last: a number above ${maxLast}`)
  const query = { limit, newest: true, payload: false }
  const cursors: string[] = []
  for await (const item of merged(all, query, await firstPages(all, query))) cursors[item.partition] = cursorAt(item)
  return cursors
}

function firstPages(all: AllPartitions, query: Query, cursors?: readonly string[]): Promise<Page[]> {
  return all.each(async (partition) => {
    if (cursors === undefined || cursors[partition]) return pageOf(all, query, partition, cursors?.[partition])
    if (isSearch(query)) return { items: [], total: 0 }
    const { total } = await pageOf(all, { limit: 1, payload: false }, partition, undefined)
    return { items: [], total }
  })
}

async function pageOf(all: AllPartitions, query: Query, partition: number, cursor: string | undefined): Promise<Page> {
  const limit = Math.min(1000, Math.ceil(query.limit / all.count))
  return (await all.read(all.routes.peek, { ...query, limit, cursor }, partition)) ?? { items: [], total: 0 }
}

/**
 * Takes `limit` items out of the pages, and replaces an empty page with the next one. A search continues in a partition only when
 * its next message could come before the matches of the others.
 */
async function* merged(all: AllPartitions, query: Query, pages: Page[], isLate = (): boolean => false) {
  const sign = query.newest ? -1 : 1
  const order = (a: Rank, b: Rank): number => (b.priority ?? 0) - (a.priority ?? 0) || sign * (a.at < b.at ? -1 : 1)
  const readNext = async (partition: number): Promise<void> => {
    const before = pages[partition]!
    const page = await pageOf(all, query, partition, before.next)
    const search = before.search && { ...sumOfSearches([before, page]), remaining: page.search?.remaining ?? 0 }
    pages[partition] = { ...page, search }
  }
  for (let count = 0; count < query.limit;) {
    let best: { readonly partition: number; readonly rank: Rank } | undefined
    for (const [partition, page] of pages.entries()) {
      if (page.next !== undefined && rankOfNext(page) === undefined) await readNext(partition)
      const rank = rankOfNext(pages[partition]!)
      if (rank && (best === undefined || order(rank, best.rank) < 0)) best = { partition, rank }
    }
    if (best === undefined) return
    const { partition } = best
    const item = pages[partition]!.items.shift()
    if (item !== undefined) {
      count++
      yield { partition, ...item } as DestinationItem & { partition: number }
    } else if (isLate()) return
    else await readNext(partition)
  }
}

/** Of the first item, or else of the message at which a search has stopped. */
function rankOfNext({ items: [first], next, nextAt }: Page): Rank | undefined {
  if (first !== undefined || next === undefined || nextAt === undefined) return first
  return { priority: Number(next.split('-')[0]), at: nextAt }
}
