import type { VNode } from 'preact'
import type { OfNodes, Query } from '../api.ts'
import { time } from '../format.ts'
import { useGet } from '../polling.ts'
import { Badge, ClientLink, Loaded } from './display.tsx'
import { type Column, Table } from './table.tsx'

interface BrokerEvent {
  at: string
  type: string
  client: string
  tenant?: string
  remote?: string
  by?: string
  packet?: string
  topic?: string
  reason?: string
  count: number
}

const columns: Column<BrokerEvent & { node: string }>[] = [
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Event', cell: (row) => <Badge state={row.type} /> },
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Address', cell: (row) => row.remote },
  { head: 'Node', cell: (row) => row.node },
  {
    head: 'Details',
    cell: ({ packet, topic, reason, by }) => [packet, topic, reason, by && `by ${by}`].filter(Boolean).join(' · '),
  },
  { head: 'Count', cell: (row) => row.count, right: true },
]

const limit = 25

/** The latest events of all nodes. */
export function Events({ query, only = () => true }: { query: Query; only?: (event: BrokerEvent) => boolean }): VNode {
  return (
    <Loaded from={useGet<OfNodes<{ events: BrokerEvent[] }>>('/v1/events', { ...query, limit })}>
      {({ nodes }) => {
        const all = nodes.flatMap(({ node, events }) => events.filter(only).map((event) => ({ node, ...event })))
        const rows = all
          .sort((a, b) => a.at.localeCompare(b.at))
          .reverse()
          .slice(0, limit)
        return (
          <Table
            columns={columns}
            rows={rows}
            empty="No events. Connections, refusals, takeovers and dropped messages appear here."
          />
        )
      }}
    </Loaded>
  )
}
