import type { VNode } from 'preact'
import type { EventRecord } from '../../api/events.ts'
import { api, type InputOf } from '../../api/index.ts'
import { time, words } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { Badge, ClientLink, Loaded } from './display.tsx'
import { type Column, Table } from './table.tsx'

const columns: Column<EventRecord & { node: string }>[] = [
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Event', cell: (row) => <Badge state={row.type} /> },
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Address', cell: (row) => row.remote, wide: true },
  { head: 'Node', cell: (row) => row.node },
  {
    head: 'Details',
    cell: detailsOf,
  },
  { head: 'Count', cell: (row) => row.count, right: true },
]

function detailsOf({ packet, user, topic, reason, detail, by, remedy }: EventRecord): string {
  const cause = words(detail ?? reason ?? '')
  const parts = [packet, user && `user ${user}`, topic, cause, by && `by ${by}`, remedy && `remedy: ${remedy}`]
  return parts.filter(Boolean).join(' · ')
}

const limit = 25

/** The latest events of all nodes. */
export function Events({
  query,
  only = () => true,
}: {
  query: InputOf<typeof api.events.list>
  only?: (event: EventRecord) => boolean
}): VNode {
  return (
    <Loaded from={useAnswer(api.events.list, { ...query, limit })}>
      {({ nodes }) => {
        const all = nodes.flatMap(({ node, events }) => events.filter(only).map((event) => ({ node, ...event })))
        const rows = all
          .sort((a, b) => a.at.localeCompare(b.at))
          .reverse()
          .slice(0, limit)
        return (
          <Table columns={columns} rows={rows}>
            No events. Connections, rejections, takeovers and dropped messages appear here.
          </Table>
        )
      }}
    </Loaded>
  )
}
