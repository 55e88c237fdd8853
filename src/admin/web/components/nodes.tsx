import type { ComponentChildren, VNode } from 'preact'
import type { LiveEvent, LiveNode } from '../../api/dashboard.ts'
import { naturalOrder } from '../../api/natural-order.ts'
import { shownState } from '../../api/node-state.ts'
import { bytesText, durationText } from '../format.ts'
import '../styles/overview.css'
import { Badge, Card, Code } from './display.tsx'
import { type Column, Table } from './table.tsx'

interface NodeRow {
  readonly node: string
  readonly state: string
  /** Absent if it does not answer. */
  readonly live?: LiveNode
}

export const listenerColumn: Column<LiveNode> = {
  head: 'Listeners',
  cell: ({ listeners }) =>
    listeners?.map(({ url }) => (
      <div>
        <Code text={url} />
      </div>
    )),
}

const shared: Column<LiveNode>[] = [
  { head: 'Version', cell: (row) => row.version },
  { head: 'Uptime', cell: (row) => durationText(row.uptimeSeconds), right: true },
  { head: 'Clients', cell: (row) => row.clients, right: true },
  { head: 'Memory', cell: (row) => bytesText(row.residentBytes), right: true },
  { head: 'Disk', cell: ({ disk }) => disk && <Disk {...disk} /> },
]

interface NodesProps {
  readonly sample: LiveEvent
  /** Columns after the common ones. */
  readonly more: readonly Column<LiveNode>[]
  readonly action?: (row: NodeRow) => ComponentChildren
  /** The node that a link has led to. */
  readonly marked?: string
}

/** All nodes of the cluster. One that does not answer, or was taken over, is a red row. */
export function Nodes({ sample, more, action, marked }: NodesProps): VNode {
  const { nodes, unreachable = [] } = sample
  // The first node serves the dashboard, and decides whether another one can be evicted.
  const isDead = (name: string) => nodes[0]?.links.some(({ node, state }) => node === name && state === 'dead')
  const rows: NodeRow[] = [
    ...nodes.map((live) => ({ node: live.node, state: shownState(live), live })),
    ...unreachable.map((node) => ({ node, state: isDead(node) ? 'dead' : 'unreachable' })),
  ]
  const nameOf = ({ node }: NodeRow): ComponentChildren => {
    if (rows.length === 1 && node === 'alone') return 'single node'
    return node === marked ? <mark>{node}</mark> : node
  }
  const columns: Column<NodeRow>[] = [
    { head: 'Node', cell: nameOf },
    { head: 'State', cell: (row) => <Badge state={row.state} /> },
    // These describe a process, and a stand-in has none of its own.
    ...shared.map((column) => ({
      ...column,
      cell: ({ live }: NodeRow) => (live && live.standInOn === undefined ? column.cell(live) : undefined),
    })),
    ...more.map((column) => ({ ...column, cell: ({ live }: NodeRow) => live && column.cell(live) })),
    ...(action ? [{ head: 'Action', cell: action, right: true }] : []),
  ]
  return (
    <Card title="Nodes">
      <Table
        columns={columns}
        rows={rows.sort((a, b) => naturalOrder(a.node, b.node))}
        rowKey={(row) => row.node}
        rowClass={({ live }) => (live && live.standInOn === undefined ? undefined : 'bad')}
      >
        No node is responding.
      </Table>
    </Card>
  )
}

function Disk({ freeBytes, totalBytes }: NonNullable<LiveNode['disk']>): VNode {
  const used = 1 - freeBytes / (totalBytes ?? Infinity)
  return (
    <span class="disk">
      {totalBytes !== undefined && (
        <span class="meter">
          <i style={{ width: `${100 * used}%`, background: used > 0.9 ? '#d64b3f' : undefined }} />
        </span>
      )}
      {bytesText(freeBytes)} free{totalBytes !== undefined && ` of ${bytesText(totalBytes)}`}
    </span>
  )
}
