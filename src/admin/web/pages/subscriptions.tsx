import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { SubscriptionSummary } from '../../api/subscriptions.ts'
import { Card, ClientLink, Code } from '../components/display.tsx'
import { Field, Form, patternOf } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { TenantField } from '../components/tenant-field.tsx'
import { goTo, linkTo, type PageProps } from '../router.ts'

const columns: Column<SubscriptionSummary>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Filter', cell: (row) => <Code text={row.filter} /> },
  { head: 'Tenant', cell: (row) => row.tenant, isOptional: true },
  { head: 'Node', cell: (row) => row.node, wide: true },
  { head: 'QoS', cell: (row) => row.qos, right: true },
]

export function Subscriptions({ query: { filter, client, group, tenant } }: PageProps): VNode {
  const isSearch = (filter ?? client ?? group ?? tenant) !== undefined
  return (
    <Card title="Subscriptions of all sessions">
      <Form submit="Search" run={(values) => goTo(linkTo('subscriptions', values))}>
        <Field label="Filter prefix" name="filter" placeholder="e.g. plant/" defaultValue={filter} />
        <Field label="Client ID" name="client" placeholder="Part of an ID, or sensor-*" defaultValue={client} />
        <Field label="Shared group" name="group" defaultValue={group} />
        <TenantField value={tenant} />
      </Form>
      <PagedTable
        route={api.subscriptions.list}
        query={{ filter, client: patternOf(client), group, tenant }}
        columns={columns}
      >
        {isSearch ? 'No subscription matches the search.' : 'No subscriptions. They appear when a client subscribes.'}
      </PagedTable>
    </Card>
  )
}
