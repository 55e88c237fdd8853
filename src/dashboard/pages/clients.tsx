import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { SessionSummary } from '../../api/sessions.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Badge, Card, ClientLink } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, type Order, PagedTable } from '../components/table.tsx'
import { time } from '../format.ts'
import { linkTo } from '../router.ts'

const columns: Column<SessionSummary>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} />, sort: 'client' },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Since', cell: (row) => time(row.since), sort: 'since' },
  { head: 'User', cell: ({ user, tenant }) => (tenant === undefined ? user : `${user} (${tenant})`) },
  { head: 'Address', cell: (row) => row.address },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Subscriptions', cell: (row) => row.subscriptions, sort: 'subscriptions', right: true },
  { head: 'In flight', cell: (row) => row.inflight, sort: 'inflight', right: true },
  { head: 'Queued', cell: (row) => row.queued, sort: 'queued', right: true },
  { head: 'Action', cell: (row) => <Disconnect {...row} />, right: true },
]

export function Clients(): VNode {
  const [search, setSearch] = useState<Values>({})
  const [order, setOrder] = useState<Order>({ sort: 'client', descending: false })
  const empty =
    Object.keys(search).length > 0 ? (
      'No session matches the search.'
    ) : (
      <>
        No sessions yet. Connect a device, or use the <a href={linkTo('test-client')}>test client</a>.
      </>
    )
  return (
    <Card title="Sessions">
      <Form submit="Search" run={setSearch}>
        <Field label="Client id" name="client" placeholder="Part of an id, or sensor-*" />
        <Field label="User" name="user" />
        <Field label="Address" name="address" placeholder="10.0.0.0/8" />
        <Select label="State" name="state" options={['', 'online', 'offline']} />
      </Form>
      <PagedTable
        route={api.sessions.list}
        query={{ ...search, client: patternOf(search.client), user: patternOf(search.user) }}
        columns={columns}
        rowKey={({ node, tenant, user, client }) => JSON.stringify([node, tenant, user, client])}
        order={order}
        onOrder={setOrder}
      >
        {empty}
      </PagedTable>
    </Card>
  )
}

export function Disconnect({ client, tenant, user, state }: SessionSummary): VNode | null {
  if (state === 'offline') return null
  const run = async (): Promise<string> => {
    await call(api.sessions.disconnect, { id: client, tenant, user })
    return `${client} was disconnected.`
  }
  return (
    <Action
      label="Disconnect"
      question={`Disconnect ${client}? A persistent session is kept, and the client may connect again.`}
      run={run}
    />
  )
}

function patternOf(text: string | undefined): string | undefined {
  return text === undefined || text.includes('*') ? text : `*${text}*`
}
