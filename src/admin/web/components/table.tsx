import type { ComponentChildren, VNode } from 'preact'
import { useEffect } from 'preact/hooks'
import type { ApiRoute } from '../../api/index.ts'
import type { SearchReport } from '../../api/pages.ts'
import { number, plural } from '../format.ts'
import { useKept } from '../kept.ts'
import { type Pace, useAnswer } from '../polling.ts'
import { Empty, isOnlyNode, Loaded, Notices, shown } from './display.tsx'

export interface Column<Row> {
  readonly head: string
  readonly cell: (row: Row) => ComponentChildren
  readonly right?: boolean
  /** Left out on narrow screens. */
  readonly wide?: boolean
  /** The cells stay on one line, except on narrow screens. */
  readonly nowrap?: boolean
  /** Left out if none of the shown rows has a value. */
  readonly isOptional?: boolean
  /** The value of `sort` in the admin API. */
  readonly sort?: string
}

export interface Order {
  readonly sort: string
  readonly descending: boolean
}

interface TableProps<Row> {
  readonly columns: readonly Column<Row>[] | ((rows: readonly Row[]) => readonly Column<Row>[])
  /** Shown instead of a table without rows. Explains how to get some. */
  readonly children?: ComponentChildren
  /** Required for rows with buttons: the focus must stay with its row when the list changes. */
  readonly rowKey?: (row: Row) => string
  readonly rowClass?: (row: Row) => string | undefined
  /** On a narrow screen, the cells of a row are shown in several lines. Default: if there are many. */
  readonly isStacked?: boolean
  readonly order?: Order
  readonly onOrder?: (order: Order) => void
}

const mostNarrowColumns = 4

export function Table<Row>(props: TableProps<Row> & { rows: readonly Row[] }): VNode {
  const { rows, children = 'None.', rowKey, rowClass, order, onOrder } = props
  if (rows.length === 0) return <Empty>{children}</Empty>
  const given = typeof props.columns === 'function' ? props.columns(rows) : props.columns
  const columns = given.filter(({ head, cell, isOptional }, at) =>
    isOptional ? rows.some((row) => cell(row) !== undefined) : at === 0 || !isOnlyNode(head, cell(rows[0]!)),
  )
  const isStacked = props.isStacked ?? columns.filter(({ wide }) => !wide).length > mostNarrowColumns
  return (
    <div class="scroll" tabIndex={0}>
      <table class={isStacked ? 'stacked' : undefined}>
        <thead>
          <tr>
            {columns.map((column) => (
              <Head column={column} order={order} onOrder={onOrder} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey?.(row)} class={rowClass?.(row)}>
              {columns.map((column) => {
                const content = shown(column.cell(row))
                return (
                  <td class={classOf(column)} data-label={content === '–' ? undefined : column.head}>
                    {content}
                  </td>
                )
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

function classOf({ right, wide, nowrap }: Column<never>): string {
  return `${right ? 'right' : ''} ${wide ? 'wide' : ''} ${nowrap ? 'nowrap' : ''}`
}

function Head<Row>({
  column,
  order,
  onOrder,
}: Pick<TableProps<Row>, 'order' | 'onOrder'> & { column: Column<Row> }): VNode {
  const { head, sort, right = false } = column
  const isSorted = order !== undefined && order.sort === sort
  const direction = order?.descending ? 'descending' : 'ascending'
  // Numbers start with the largest.
  const descending = isSorted ? !order.descending : right
  return (
    <th scope="col" class={classOf(column)} aria-sort={isSorted ? direction : undefined}>
      {sort === undefined ? head : <button onClick={() => onOrder?.({ sort, descending })}>{head}</button>}
    </th>
  )
}

type Cursor = string | number

interface Page<Row> {
  readonly items: readonly Row[]
  readonly total?: number
  readonly isPartial?: boolean
  readonly next?: Cursor
  readonly search?: SearchReport
}

interface ListProps<Input, Row> extends TableProps<NoInfer<Row>> {
  readonly route: ApiRoute<Input, Page<Row>>
  readonly query?: NoInfer<Input>
  readonly pace?: Pace
  /** A change returns to the first page, although the query is the same. */
  readonly round?: number
}

const limit = 25

/** A list of the admin API, one page at a time. */
export function PagedTable<Input extends object, Row>(props: ListProps<Input, Row>): VNode {
  const { route, query, pace, round, ...table } = props
  const list = JSON.stringify([route.path, query, table.order, round])
  const [position, setPosition] = useKept(route.path, { list, cursors: [] as readonly Cursor[] })
  const cursors = position.list === list ? position.cursors : []
  const cursor = cursors.at(-1)
  // The queue of a session is read with POST, and has positions instead of cursors.
  const start = route.method === 'POST' ? { from: cursor } : { cursor }
  const page = useAnswer(route, { ...query!, ...table.order, limit, ...start }, pace)
  const { next, total, isPartial, search } = page.data ?? {}
  // Consumers or deletions can empty a later page, although the list has items.
  const isPastEnd = cursor !== undefined && page.data?.items.length === 0 && next === undefined && !search
  useEffect(() => {
    if (isPastEnd) setPosition({ list, cursors: [] })
  }, [page.data])
  return (
    <>
      {search && <Untested {...search} />}
      <Loaded from={page}>
        {({ items }) =>
          isPastEnd ? null : isPartial && items.length === 0 && next !== undefined ? (
            <Empty>No matches so far. Choose Next to continue the search.</Empty>
          ) : (
            <Table {...table} rows={items} />
          )
        }
      </Loaded>
      {(next ?? cursor) !== undefined && (
        <div class="pager">
          <span>
            Page {cursors.length + 1}
            {total !== undefined && !isPartial && ` · ${number(total)} in total`}
          </span>
          <button disabled={cursor === undefined} onClick={() => setPosition({ list, cursors: cursors.slice(0, -1) })}>
            Previous
          </button>
          <button
            disabled={next === undefined}
            onClick={() => next !== cursor && setPosition({ list, cursors: [...cursors, next!] })}
          >
            Next
          </button>
        </div>
      )}
    </>
  )
}

/** Says which messages may be missing from the result of a search. */
function Untested({ unknownPublisher, unreadable, problem = '' }: SearchReport): VNode {
  const omitted = [
    ...(unknownPublisher > 0 ? [`${plural(unknownPublisher, 'message')} with an unknown publisher.`] : []),
    ...(unreadable > 0 ? [`${plural(unreadable, 'message')} that could not be evaluated: ${problem}`] : []),
  ]
  return <Notices texts={omitted.map((text) => `Omitted: ${text}`)} />
}
