import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { DestinationKind } from '../../api/destination-settings.ts'
import type { SourceSummary } from '../../api/destinations.ts'
import { Create } from '../components/destination-actions.tsx'
import { Badge, Card, Code } from '../components/display.tsx'
import { LettersLink } from '../components/letters.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { atLeast, bytesText, filtersText, lacksMessages, plural, visible } from '../format.ts'
import { linkTo } from '../router.ts'

const destinationColumns = (kind: DestinationKind): Column<SourceSummary>[] => [
  {
    head: 'Name',
    cell: ({ name, amqp }) => (
      <a href={linkTo(kind, { name })}>{visible(name.replace(/^[^@]+/, (own) => amqp?.name ?? own))}</a>
    ),
  },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  {
    head: 'Filter',
    cell: (row) =>
      row.bindingCount ? plural(row.bindingCount, 'binding') : <Code text={filtersText(row.filters ?? [row.filter])} />,
  },
  { head: 'Node', cell: (row) => (row.hasOneCopy ? `${row.node} (one copy, no replica)` : row.node) },
  { head: 'Consumers', cell: (row) => row.consumers, right: true },
  { head: 'In flight', cell: (row) => row.inFlight, right: true, wide: true },
  { head: 'Messages', cell: (row) => atLeast(row.messages, lacksMessages(row)), right: true },
  { head: 'Size', cell: (row) => bytesText(row.bytes), right: true },
  { head: 'Dead letters', cell: (row) => <LettersLink kind={kind} of={row} />, right: true },
]

export function Queues(): VNode {
  return (
    <>
      <Card title="Queues" actions={<Create kind="queue" />}>
        <PagedTable route={api.queues.list} query={{ natural: true }} columns={destinationColumns('queue')}>
          No queues. A queue gives each message to one consumer.
        </PagedTable>
      </Card>
      <Card title="Streams" actions={<Create kind="stream" />}>
        <PagedTable route={api.streams.list} query={{ natural: true }} columns={destinationColumns('stream')}>
          No streams. A stream keeps messages for replay.
        </PagedTable>
      </Card>
    </>
  )
}
