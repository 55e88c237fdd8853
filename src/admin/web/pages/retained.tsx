import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { RetainedItem } from '../../api/retained.ts'
import { Card, ClientLink, TopicLink } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { TenantField } from '../components/tenant-field.tsx'
import { DeleteRetained } from '../explorer/actions.tsx'
import { bytesText, durationText } from '../format.ts'
import { useScope } from '../login.tsx'
import { goTo, linkTo, type PageProps } from '../router.ts'
import '../styles/explorer.css'

const columns: Column<RetainedItem>[] = [
  { head: 'Topic', cell: ({ topic, tenant }) => <TopicLink topic={topic} tenant={tenant} /> },
  { head: 'Payload', cell: (row) => <PayloadText of={row} /> },
  { head: 'Publisher', cell: ({ client = '', tenant }) => <ClientLink client={client} tenant={tenant} />, wide: true },
  { head: 'Age', cell: (row) => durationText(row.ageSeconds), right: true },
  { head: 'QoS', cell: (row) => row.qos, right: true, wide: true },
  { head: 'Size', cell: (row) => bytesText(row.bytes), right: true },
  {
    head: 'Action',
    cell: ({ topic, tenant }) => <DeleteRetained label="Delete" filter={topic} tenant={tenant} />,
    right: true,
  },
]

export function Retained({ query }: PageProps): VNode {
  const { filter = '#', tenant } = query
  const payload = useScope('inspect')
  // Deleting everything needs a search for `#`.
  const actions = query.filter && <DeleteRetained label="Delete in bulk" filter={filter} tenant={tenant} />
  return (
    <Card title="Messages" actions={actions}>
      <Form submit="Search" run={(values) => goTo(linkTo('retained', values))}>
        <Field label="Topic filter" name="filter" placeholder="e.g. plant/+/valve" defaultValue={query.filter} />
        <TenantField value={tenant} />
      </Form>
      <div class="retained">
        <PagedTable
          route={api.retained.list}
          query={{ filter, tenant, payload }}
          columns={columns}
          rowKey={(row) => row.topic}
        >
          {filter === '#' ? (
            'No retained messages. A message that is published with the retain flag is kept for later subscribers.'
          ) : (
            <>
              No retained message matches. End the filter with <code>/#</code> to include the levels below.
            </>
          )}
        </PagedTable>
      </div>
    </Card>
  )
}
