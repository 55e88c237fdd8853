import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { SessionSummary } from '../../api/sessions.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { bulkOutcome, secondsOf } from '../components/bulk.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, ClientLink } from '../components/display.tsx'
import { Field, Form, patternOf, Select, type Values } from '../components/form.tsx'
import { type Column, type Order, PagedTable } from '../components/table.tsx'
import { bytesText, plural, sum, time } from '../format.ts'
import { useKept } from '../kept.ts'
import { useLive } from '../live.tsx'
import { goTo, linkTo } from '../router.ts'

const columns: Column<SessionSummary>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} />, sort: 'client' },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Since', cell: (row) => time(row.since), sort: 'since' },
  { head: 'User', cell: ({ user, tenant }) => (tenant === undefined ? user : `${user} (${tenant})`) },
  { head: 'Address', cell: (row) => row.address, wide: true },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Subscriptions', cell: (row) => row.subscriptions, sort: 'subscriptions', right: true, wide: true },
  { head: 'In flight', cell: (row) => row.inflight, sort: 'inflight', right: true, wide: true },
  { head: 'Queued', cell: (row) => row.queued, sort: 'queued', right: true },
  { head: 'Size', cell: (row) => bytesText(row.totalBytes), sort: 'bytes', right: true, wide: true },
  {
    head: 'Action',
    cell: (row) => (row.state === 'online' ? <Disconnect {...row} /> : <DeleteSession {...row} />),
    right: true,
  },
]

export function Clients(): VNode {
  const [search, setSearch] = useKept<Values>('search', {})
  const [order, setOrder] = useKept<Order>('order', { sort: 'client', descending: false })
  const names = { client: patternOf(search.client), user: patternOf(search.user) }
  // During a rolling upgrade, nodes of 0.9.0 would reject this parameter.
  const isUpgrading = new Set(useLive().sample?.nodes.map(({ version }) => version)).size > 1
  const ignoreCase = (!isUpgrading && (names.client ?? names.user) !== undefined) || undefined
  const empty =
    Object.keys(search).length > 0 ? (
      'No session matches the search.'
    ) : (
      <>
        No sessions yet. Connect a device, or use the <a href={linkTo('test-client')}>test client</a>.
      </>
    )
  return (
    <Card title="Sessions" actions={<ManySessions />}>
      <Form submit="Search" run={setSearch}>
        <Field label="Client ID" name="client" placeholder="Part of an ID, or sensor-*" />
        <Field label="User" name="user" />
        <Field label="Address" name="address" placeholder="10.0.0.0/8" />
        <Select label="State" name="state" options={['', 'online', 'offline']} />
      </Form>
      <PagedTable
        route={api.sessions.list}
        query={{ ...search, ...names, ignoreCase, natural: true }}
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
    return `${client} was disconnected. It may connect again.`
  }
  return (
    <Action
      label="Disconnect"
      question={`Disconnect ${client}? A persistent session is kept, and the client may connect again.`}
      run={run}
    />
  )
}

/** @param stays the page has something to show without the session */
export function DeleteSession({ client, tenant, user, stays }: SessionSummary & { stays?: boolean }): VNode {
  return (
    <Destructive
      label="Delete"
      question={`Delete the session of ${client}, including its subscriptions and messages? This cannot be undone.`}
      route={api.sessions.delete}
      input={() => ({ id: client, tenant, user })}
      done={async ({ queued, inflight }) => {
        if (!stays) await goTo(linkTo('clients'))
        return `The session of ${client} was deleted.${undeliveredText(queued + inflight)}`
      }}
    />
  )
}

function undeliveredText(messages: number): string {
  if (messages === 0) return ''
  return ` ${plural(messages, 'undelivered message')} ${messages === 1 ? 'was' : 'were'} discarded, or kept under Dead letters where those are enabled.`
}

function ManySessions(): VNode {
  const fields = (
    <>
      <Field label="Client ID" name="client" hint="The full ID; * matches any characters." />
      <Field label="User" name="user" />
    </>
  )
  return (
    <>
      <Destructive
        label="Disconnect in bulk"
        question="Disconnect the matching clients? Without filters, all match."
        route={api.sessions.disconnectAll}
        input={({ client = '*', user }) => ({ client, user })}
        done={(answer) => {
          const clients = sum(answer.nodes, (node) => node.sessions)
          return bulkOutcome(`${plural(clients, 'client')} disconnected.`, answer)
        }}
      >
        {fields}
      </Destructive>
      <Destructive
        label="Delete offline sessions"
        question="Delete the matching offline sessions with their subscriptions and messages? Without filters, all match. This cannot be undone."
        route={api.sessions.deleteAll}
        input={({ client, user, offline }) => ({
          client,
          user,
          state: 'offline' as const,
          offlineSeconds: secondsOf('Offline for at least', offline),
        })}
        done={(answer) => {
          const total = (field: 'sessions' | 'messages'): number => sum(answer.nodes, (node) => node[field])
          return bulkOutcome(
            `${plural(total('sessions'), 'session')} deleted.${undeliveredText(total('messages'))}`,
            answer,
          )
        }}
      >
        {fields}
        <Field label="Offline for at least" name="offline" placeholder="e.g. 7d" />
      </Destructive>
    </>
  )
}
