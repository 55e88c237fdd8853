import type { VNode } from 'preact'
import type { Check } from '../../api/diagnostics.ts'
import { verdictOf } from '../../api/verdict.ts'
import { get, post } from '../api.ts'
import { Badge, Card, Code, Facts, Loaded } from '../components/display.tsx'
import { Events } from '../components/events.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytes, type Content, duration, number, payloadText, time, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { usePolling } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import { Disconnect, type Session } from './clients.tsx'

interface Details extends Session {
  expirySeconds: number | null
  connection?: { protocol: string; transport: string; keepAliveSeconds: number }
  will?: { topic: string }
  filters: { filter: string; qos: number; noLocal: boolean }[]
  limits: { queueMessages: number; inflight: number }
  disconnects: { at: string; address: string; reason: string }[]
}

interface RecentMessage {
  state: string
  text: string
}

const filterColumns: Column<Details['filters'][number]>[] = [
  { head: 'Filter', cell: (row) => <Code text={row.filter} /> },
  { head: 'No local', cell: (row) => row.noLocal },
  { head: 'QoS', cell: (row) => row.qos, right: true },
]

const disconnectColumns: Column<Details['disconnects'][number]>[] = [
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Address', cell: (row) => row.address },
  { head: 'Reason', cell: (row) => row.reason },
]

const messageColumns: Column<Content & { state: string; topic?: string; qos: number; bytes?: number }>[] = [
  { head: 'State', cell: ({ state }) => <Badge state={state === 'queued' ? state : 'in flight'} /> },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <Code text={payloadText(row)} /> },
  { head: 'QoS', cell: (row) => row.qos, right: true },
  { head: 'Size', cell: (row) => row.bytes && bytes(row.bytes), right: true },
]

const checkColumns: Column<Check>[] = [
  { head: 'Check', cell: (row) => row.check },
  { head: 'Result', cell: (row) => <Badge state={row.result} /> },
  { head: 'Finding', cell: (row) => row.found },
  { head: 'What to change', cell: (row) => row.change },
]

const recentColumns: Column<RecentMessage>[] = [
  { head: 'Recent messages on this topic', cell: (row) => row.text },
  { head: 'State', cell: (row) => <Badge state={row.state} />, right: true },
]

export function Client({ query: { id = '', tenant, user } }: PageProps): VNode {
  const body = { id, tenant, user }
  const payload = useScope('operate')
  return (
    <>
      <Loaded from={usePolling(id, () => post<Details>('/v1/session/show', body))}>
        {(session) => (
          <>
            <Summary {...session} />
            <Why {...session} />
            <div class="columns">
              <Card title="Subscriptions">
                <Table
                  columns={filterColumns}
                  rows={session.filters}
                  empty="The client gets no messages until it subscribes."
                />
              </Card>
              <Card title="Last disconnects">
                <Table columns={disconnectColumns} rows={session.disconnects} empty="None on this node." />
              </Card>
            </div>
            <Card title="In-flight and queued messages">
              <PagedTable
                path="/v1/session/queue/show"
                body={body}
                query={{ payload }}
                columns={messageColumns}
                empty="No messages wait for this client."
              />
            </Card>
          </>
        )}
      </Loaded>
      <Card title="Takeovers and other events">
        <Events query={{ client: id }} only={(event) => event.tenant === tenant} />
      </Card>
    </>
  )
}

function Summary(session: Details): VNode {
  const { client, connection, expirySeconds, limits } = session
  const facts = {
    State: <Badge state={session.state} />,
    Since: time(session.since),
    Node: session.node,
    User: session.user,
    Tenant: session.tenant,
    Address: session.address,
    Protocol: connection && `MQTT ${connection.protocol}, ${connection.transport}`,
    'Keep alive': connection && duration(connection.keepAliveSeconds),
    'Session expiry': expirySeconds === null ? 'never' : duration(expirySeconds),
    Will: session.will?.topic,
    'In flight': `${number(session.inflight)} of ${number(limits.inflight)}`,
    Queued: `${number(session.queued)} of ${number(limits.queueMessages)}`,
  }
  const actions = (
    <>
      <a href={linkTo('diagnostics', { client })}>Trace</a>
      <Disconnect {...session} />
    </>
  )
  return (
    <Card title={`Session of ${client}`} actions={actions}>
      <Facts of={facts} />
    </Card>
  )
}

function Why({ client, tenant }: Session): VNode {
  const explain = async (values: Values): Promise<VNode> => {
    const { checks, recent } = await get<{ checks: Check[]; recent: RecentMessage[] }>('/v1/why', {
      client,
      tenant,
      ...values,
    })
    const { answer, text } = verdictOf(checks)
    return (
      <>
        <p class={`notice ${{ yes: 'good', queued: 'warn', no: 'bad' }[answer]}`}>{visible(text)}</p>
        <Table columns={checkColumns} rows={checks} empty="No checks apply." />
        <Table
          columns={recentColumns}
          rows={recent}
          empty="No message on this topic waits for the client, or was lost recently."
        />
      </>
    )
  }
  return (
    <Card title="Would it get a message?">
      <Form submit="Explain" run={explain}>
        <Field label="Topic" name="topic" required />
        <Select label="QoS" name="qos" options={['1', '0', '2']} />
      </Form>
    </Card>
  )
}
