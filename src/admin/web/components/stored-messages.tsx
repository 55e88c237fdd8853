import type { VNode } from 'preact'
import type { DestinationKind } from '../../api/destination-settings.ts'
import type { DestinationItem } from '../../api/destinations.ts'
import { api } from '../../api/index.ts'
import { bytesText, offsetText, time, withLocalZone } from '../format.ts'
import { useKept } from '../kept.ts'
import { useScope } from '../login.tsx'
import { Card, Code } from './display.tsx'
import { Field, Form, type Values } from './form.tsx'
import { PayloadText } from './payload-text.tsx'
import { type Column, PagedTable } from './table.tsx'

const columns: Column<DestinationItem>[] = [
  { head: 'Offset', cell: offsetText },
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <PayloadText of={row} /> },
  { head: 'Publisher', cell: (row) => row.publisher?.client, wide: true },
  { head: 'Size', cell: (row) => bytesText(row.bytes), right: true },
]

interface MessagesProps {
  readonly kind: DestinationKind
  readonly name: string
  /** Where to publish a first message. */
  readonly topic: string
}

/** The messages of a queue or stream, the newest first. A stream has a search. */
export function StoredMessages({ kind, name, topic }: MessagesProps): VNode {
  const payload = useScope('inspect')
  // Each round begins on the first page, and does not show the result of the previous one while it loads.
  const [{ filters, round }, setSearch] = useKept<{ filters: Values; round: number }>('search', {
    filters: {},
    round: 0,
  })
  const { since, until } = filters
  const times = { since: since && withLocalZone(since), until: until && withLocalZone(until) }
  const isSearch = Object.keys(filters).length > 0
  return (
    <Card title="Messages">
      {kind === 'stream' && (
        <Form submit="Search" run={(filters) => setSearch({ filters, round: round + 1 })}>
          <SearchFields mayInspect={payload} />
        </Form>
      )}
      <PagedTable
        key={round}
        round={round}
        route={api[`${kind}s`].peek}
        query={{ ...filters, ...times, name, payload, newest: true }}
        rowKey={(row) => `${row.priority} ${offsetText(row)}`}
        pace={isSearch ? 'rare' : 'usual'}
        columns={columns}
      >
        {isSearch ? (
          'No message matches.'
        ) : (
          <>
            No messages. Publish to <Code text={topic} />.
          </>
        )}
      </PagedTable>
    </Card>
  )
}

function SearchFields({ mayInspect }: { mayInspect: boolean }): VNode {
  return (
    <>
      <Field label="Topic filter" name="filter" placeholder="e.g. meters/+/power" />
      <Field label="Publisher" name="publisher" placeholder="Client ID" />
      <Field label="User" name="user" />
      <Field label="Since" name="since" type="datetime-local" />
      <Field label="Until" name="until" type="datetime-local" />
      {mayInspect && (
        <>
          <Field label="Condition" name="where" placeholder="e.g. payload.order == 17" />
          <Field label="Key" name="key" />
          <Field label="Message ID" name="messageId" />
        </>
      )}
    </>
  )
}
