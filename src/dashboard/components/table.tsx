import type { ComponentChildren, VNode } from 'preact'
import { useState } from 'preact/hooks'
import { get, post, type Query } from '../api.ts'
import { number } from '../format.ts'
import { usePolling } from '../polling.ts'
import { Empty, Loaded, shown } from './display.tsx'

export interface Column<Row> {
  readonly head: string
  readonly cell: (row: Row) => ComponentChildren
  readonly right?: boolean
  /** The value of `sort` in the admin API. */
  readonly sort?: string
}

export interface Order {
  readonly sort: string
  readonly descending: boolean
}

interface TableProps<Row> {
  readonly columns: readonly Column<Row>[]
  /** Explains how to get rows. */
  readonly empty: ComponentChildren
  /** Required for rows with buttons: the focus must stay with its row when the list changes. */
  readonly rowKey?: (row: Row) => string
  readonly order?: Order
  readonly onOrder?: (order: Order) => void
}

export function Table<Row>({
  rows,
  columns,
  empty,
  rowKey,
  ...sorting
}: TableProps<Row> & { rows: readonly Row[] }): VNode {
  if (rows.length === 0) return <Empty>{empty}</Empty>
  return (
    <div class="scroll" tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <Head column={column} {...sorting} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey?.(row)}>
              {columns.map(({ cell, right }) => (
                <td class={right ? 'right' : ''}>{shown(cell(row))}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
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
    <th scope="col" class={right ? 'right' : ''} aria-sort={isSorted ? direction : undefined}>
      {sort === undefined ? head : <button onClick={() => onOrder?.({ sort, descending })}>{head}</button>}
    </th>
  )
}

type Cursor = string | number

interface Page<Row> {
  readonly items: readonly Row[]
  readonly total?: number
  readonly next?: Cursor
}

interface ListProps<Row> extends TableProps<Row> {
  readonly path: string
  readonly query?: Query
  /** For the queue of a session, which is read with POST. */
  readonly body?: object
}

const limit = 25

/** A list of the admin API, one page at a time. */
export function PagedTable<Row>({ path, query, body, ...table }: ListProps<Row>): VNode {
  const list = JSON.stringify([path, query, body, table.order])
  const [position, setPosition] = useState({ list, cursors: [] as readonly Cursor[] })
  const cursors = position.list === list ? position.cursors : []
  const cursor = cursors.at(-1)
  const page = usePolling<Page<Row>>(`${list} ${cursor}`, () =>
    body ? post(path, { ...body, limit, from: cursor }, query) : get(path, { ...query, ...table.order, limit, cursor }),
  )
  const { next, total } = page.data ?? {}
  return (
    <>
      <Loaded from={page}>{({ items }) => <Table {...table} rows={items} />}</Loaded>
      {(next ?? cursor) !== undefined && (
        <div class="pager">
          <span>
            Page {cursors.length + 1}
            {total !== undefined && ` · ${number(total)} in total`}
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
