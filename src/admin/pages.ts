import { z } from 'zod'
import { finish, type Steps } from '../base/util/steps.ts'
import {
  cursorOf,
  keySchema,
  type ListPage,
  type Page,
  type PageRequest,
  searchReport,
  type SearchReport,
  type SortKey,
} from './api/pages.ts'
import { sum } from './api/units.ts'
import { KeyedHash } from '../base/util/keyed-hash.ts'
import { type Compare, comparisonOf, PageSelection } from './page-selection.ts'
import { AdminProblem } from './http/problem.ts'

/** A cursor contains two keys of a list, and must fit into a URL. */
const maxKey = 400
const hash = new KeyedHash('cursor')

/** The text, or its prefix and a hash if it is too long for a cursor. */
export function shortKey(text: string): string {
  return text.length <= maxKey ? text : `${text.slice(0, maxKey)}${hash.hash53(text)}`
}

/** A page of one node ends with the item that reaches this size, because each topic or client id may have 64 KiB. */
export const pageBytes = 1024 * 1024

/** The characters in the texts of plain data. */
export function textBytes(item: unknown): number {
  if (typeof item === 'string') return item.length
  if (typeof item !== 'object' || item === null) return 0
  if (!Array.isArray(item) && item.constructor !== Object) return 0
  return Object.values(item).reduce((bytes: number, value) => bytes + textBytes(value), 0)
}

/** Converts the items of a page, and ends it at `pageBytes`. */
export function showPage<Source, Item>(page: Page<Source>, show: (item: Source) => Item): Page<Item> {
  const items: Item[] = []
  for (let bytes = 0; items.length < page.items.length && bytes < pageBytes; bytes += textBytes(items.at(-1)))
    items.push(show(page.items[items.length]!))
  const keys = page.keys.slice(0, items.length)
  return { ...page, items, keys, ...(items.length < page.items.length && { searchedTo: keys.at(-1)! }) }
}

export interface PageOrder<Source> {
  readonly value: (item: Source) => string | number
  /** The same item has the same id on each node, and no other item has it. */
  readonly id: (item: Source) => string
  readonly descending?: boolean
  /** Items that belong to the list. Default: all. */
  readonly where?: ((item: Source) => boolean) | undefined
}

/** One page of a short list that is not sorted. */
export function selectPage<Source, Item>(
  source: Iterable<Source>,
  request: PageRequest,
  order: PageOrder<Source>,
  show: (item: Source) => Item,
): Page<Item> {
  return finish(pageSteps(source, request, order, show))
}

/** Items that `offerAll` visits one after the other. */
const blockLength = 64

/**
 * The numbers below `count` in a scattered order, 0 first. Blocks are visited in this order, because in a list
 * that is sorted the opposite way, each item would be a candidate for the page.
 */
export function* scattered(count: number): Generator<number, void> {
  // With a power of two, each odd stride leads to all numbers.
  const range = 2 ** Math.ceil(Math.log2(Math.max(1, count)))
  const stride = Math.floor(range * 0.618) | 1
  for (let step = 0, at = 0; step < range; step++, at = (at + stride) % range) if (at < count) yield at
}

/** `selectPage` in steps, for long lists. */
export function* pageSteps<Source, Item>(
  source: Iterable<Source>,
  request: PageRequest,
  order: PageOrder<Source>,
  show: (item: Source) => Item,
): Steps<Page<Item>> {
  const selection = new PageSelection<Source>({ ...request, descending: order.descending })
  yield* offerAll(selection, source, order)
  return showPage(yield* selection.page(), show)
}

/** Offers and counts each item once, of the list as it was at the first step. */
export function* offerAll<Item, Source extends Item>(
  selection: PageSelection<Item>,
  source: Iterable<Source>,
  { value, id, where }: Omit<PageOrder<Source>, 'descending'>,
): Steps<void> {
  const items = [...source]
  for (const block of scattered(items.length / blockLength)) {
    for (const item of items.slice(block * blockLength, (block + 1) * blockLength)) {
      if (where !== undefined && !where(item)) continue
      selection.total++
      const found = value(item)
      if (selection.mayInclude(found)) selection.offer(found, id(item), item)
    }
    if (selection.isOverfull) yield* selection.trim()
    yield
  }
}

/**
 * Merges the pages of several nodes. `next` is set when further items follow. A session that is being moved can be on two
 * nodes for a moment: only its later state is shown.
 */
export function mergePages(
  pages: readonly Page<unknown>[],
  limit: number,
  natural?: boolean,
  mergeItems?: (a: never, b: never) => object,
): { items: unknown[]; total: number; isPartial?: true; search?: SearchReport; next?: string } {
  const sign = pages[0]?.descending ? -1 : 1
  const byId = new Map<string, { readonly item: unknown; readonly key: SortKey }>()
  let total = 0
  for (const page of pages) {
    total += page.total
    for (const [at, item] of page.items.entries()) {
      const key = page.keys[at]!
      const known = byId.get(key[1])
      if (known && !mergeItems) total--
      if (known && mergeItems) byId.set(key[1], { item: mergeItems(known.item as never, item as never), key })
      else if (!known || isLater(item, known.item)) byId.set(key[1], { item, key })
    }
  }
  if (mergeItems) total = Math.max(total, byId.size)
  const compare = comparisonOf(natural)
  const order = (a: SortKey, b: SortKey): number => sign * compareKeys(a, b, compare)
  // Behind the end of the shortest search, items of its node could be missing.
  const [end] = pages.flatMap(({ searchedTo }) => (searchedTo ? [searchedTo] : [])).sort(order)
  const complete = [...byId.values()].filter(({ key }) => end === undefined || order(key, end) <= 0)
  const shown = complete.sort((a, b) => order(a.key, b.key)).slice(0, limit)
  // A full page may be the last one. Then the next page is empty.
  const last = shown.length === limit ? shown.at(-1)!.key : end
  const partial = pages.some(({ isPartial }) => isPartial) && ({ isPartial: true } as const)
  const search = pages.some((page) => page.search) && { search: sumOfSearches(pages) }
  return { items: shown.map(({ item }) => item), total, ...partial, ...search, ...(last && { next: cursorOf(last) }) }
}

/** The answer for a list that each node has completely. */
export function wholePage<Item>(page: Page<Item>, limit: number, natural?: boolean): ListPage<Item> {
  return mergePages([page], limit, natural) as ListPage<Item>
}

export function sumOfSearches(pages: readonly { readonly search?: SearchReport | undefined }[]): SearchReport {
  const reports = pages.flatMap(({ search }) => search ?? [])
  return {
    ...reports.find(({ problem }) => problem !== undefined),
    scanned: sum(reports, ({ scanned }) => scanned),
    remaining: sum(reports, ({ remaining }) => remaining),
    unknownPublisher: sum(reports, ({ unknownPublisher }) => unknownPublisher),
    unreadable: sum(reports, ({ unreadable }) => unreadable),
  }
}

interface Movable {
  readonly state?: string
  readonly since?: string
}

/** Whether `a` is the later state of a session than `b`: its client is connected, or was connected more recently. */
function isLater(a: unknown, b: unknown): boolean {
  const [one, other] = [a as Movable, b as Movable]
  if (one.state !== other.state) return one.state === 'online'
  return (one.since ?? '') > (other.since ?? '')
}

function compareKeys([a, aId]: SortKey, [b, bId]: SortKey, compare: Compare): number {
  return compare(a, b) || compare(aId, bId)
}

/** The page of another node, as it came over the link. @throws AdminProblem */
export function parsePage(value: unknown): Page<unknown> {
  const page = wirePageSchema.safeParse(value)
  if (page.success) return page.data
  throw new AdminProblem(504, 'unknown-answer', 'another node responded in a format that this node does not support')
}
const wirePageSchema = z.object({
  items: z.array(z.unknown()),
  keys: z.array(keySchema),
  total: z.number(),
  descending: z.boolean(),
  isPartial: z.boolean().exactOptional(),
  search: searchReport.exactOptional(),
  searchedTo: keySchema.exactOptional(),
})
