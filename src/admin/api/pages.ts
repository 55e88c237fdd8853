import { z } from 'zod'
import { parseJson } from '../../base/util/attempt.ts'
import { cursorRule, int, pageLimit } from './fields.ts'
import type { Scope } from './scopes.ts'

/** Position in a sorted list: the value that it is sorted by, and an id for items with the same value. */
export type SortKey = readonly [value: string | number, id: string]

/** Query parameters of a list. Add them to the schema of the query: `pageQuery.extend({ … })`. */
export const pageQuery = z.object({
  limit: pageLimit.describe('Maximum number of items to return.'),
  cursor: z
    .string()
    .optional()
    .transform((text, context) => {
      if (text === undefined) return undefined
      const key: SortKey | undefined = keySchema.safeParse(parseJson(Buffer.from(text, 'base64url').toString())).data
      if (key) return key
      context.addIssue(cursorRule)
      return z.NEVER
    })
    .describe('The `next` value from the previous page.'),
})

/** For lists that are sorted by a name. It is not the default, as all nodes must sort in the same way. */
export const naturalQuery = {
  natural: z.stringbool().optional().describe('Sort numbers in names numerically: `a2` before `a10`.'),
}

export type PageRequest = z.output<typeof pageQuery> & { readonly natural?: boolean | undefined }

export const searchReport = z
  .object({
    scanned: int.describe('Messages that were read.'),
    remaining: int.describe('Estimated number of messages still to be read.'),
    unknownPublisher: int.describe('Messages that were skipped because their publisher is not known.'),
    unreadable: int.describe('Messages that were skipped because `where` or `key` could not be evaluated.'),
    problem: z.string().optional().describe('Why one of them could not be evaluated.'),
  })
  .describe('Only in a message search: the work done for this page. The next page may count a message again.')
export type SearchReport = z.output<typeof searchReport>

/** The part of a sorted list that one node has. */
export interface Page<Item> {
  readonly items: readonly Item[]
  /** For each item. */
  readonly keys: readonly SortKey[]
  /** Items on all pages. */
  readonly total: number
  readonly descending: boolean
  /** As in `ListPage`. */
  readonly isPartial?: boolean
  /** A search or a large page has ended after this key. Further items may follow it. */
  readonly searchedTo?: SortKey
  readonly search?: SearchReport
}

export function pageSchema<Item extends z.ZodType>(item: Item) {
  return z.object({
    items: z.array(item),
    total: int.describe('Total number of items across all pages.'),
    isPartial: z
      .boolean()
      .optional()
      .describe(
        'The search covered only part of the list: `total` counts only its matches, and a short or empty page may have `next`.',
      ),
    search: searchReport.optional(),
    next: z.string().optional().describe('The cursor for the next page; absent on the last page.'),
    unreachable: z.array(z.string()).optional().describe('Nodes that did not respond. Their items are not included.'),
  })
}

export function cursorOf(key: SortKey): string {
  return Buffer.from(JSON.stringify(key)).toString('base64url')
}

export const keySchema = z.tuple([z.union([z.string(), z.number()]), z.string()])

// The routes of the admin API as methods of `createBroker`.

/** One page of a list. */
export interface ListPage<Item> {
  readonly items: readonly Item[]
  /** Items on all pages. */
  readonly total: number
  /** A search has seen a part of the list: `total` counts only its matches, and a short or empty page may have `next`. */
  readonly isPartial?: boolean
  /** The progress of a search for messages, and what it could not test. */
  readonly search?: SearchReport
  /** `cursor` of the next page; absent on the last one. */
  readonly next?: string
  /** Nodes of the cluster that did not answer: their items are missing. */
  readonly unreachable?: readonly string[]
}

/** Declares a list of which each node has a part. `query` adds parameters to `pageQuery`. */
export function listOf<Item extends z.ZodType, Query extends z.ZodRawShape>(list: {
  readonly summary: string
  readonly scope: Scope
  readonly contentFilters?: readonly string[]
  readonly query: Query
  readonly item: Item
}) {
  const { summary, scope, contentFilters, query, item } = list
  return { summary, scope, contentFilters, nodes: 'pages', query: pageQuery.extend(query), answer: item } as const
}
