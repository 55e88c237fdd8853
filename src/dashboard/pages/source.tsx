import type { VNode } from 'preact'
import { post } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Badge, Card, ClientLink, Code, Facts, Loaded } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytes, type Content, many, payloadText, time } from '../format.ts'
import { useScope } from '../login.tsx'
import { useGet } from '../polling.ts'
import type { PageProps } from '../router.ts'
import type { Source } from './queues.tsx'

interface Consumer {
  client: string
  node: string
  group?: string
  inFlight: number
}

const consumerColumns: Column<Consumer>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Group', cell: (row) => row.group },
  { head: 'Node', cell: (row) => row.node },
  { head: 'In flight', cell: (row) => row.inFlight, right: true },
]

const messageColumns: Column<Content & { offset: number; at: string; topic: string; bytes: number }>[] = [
  { head: 'Offset', cell: (row) => String(row.offset) },
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <Code text={payloadText(row)} /> },
  { head: 'Size', cell: (row) => bytes(row.bytes), right: true },
]

const positions = 'A position is earliest, latest, an offset or a time like 2030-01-31T14:00:00Z.'

/** One queue or stream. */
export function SourcePage({ kind, query: { name = '' } }: PageProps & { kind: 'queue' | 'stream' }): VNode {
  const path = `/v1/${kind}s/${encodeURIComponent(name)}`
  const address = `$${kind}/${name}`
  const payload = useScope('operate')
  return (
    <Loaded from={useGet<Source & { clients: Consumer[] }>(path)}>
      {(source) => (
        <>
          <Card title={address} actions={kind === 'stream' && <Replay path={path} />}>
            <Summary {...source} />
          </Card>
          {kind === 'stream' && <Groups path={path} address={address} />}
          <Card title="Consumers">
            <Table
              columns={consumerColumns}
              rows={source.clients}
              empty={
                <>
                  No consumers. Subscribe to <Code text={address} />.
                </>
              }
            />
          </Card>
          <Card title="Messages">
            <PagedTable
              path={`${path}/messages`}
              query={{ payload }}
              columns={messageColumns}
              empty={
                <>
                  No messages. Publish to <Code text={source.filter ?? address} />.
                </>
              }
            />
          </Card>
        </>
      )}
    </Loaded>
  )
}

function Summary(source: Source): VNode {
  const facts = {
    State: <Badge state={source.state} />,
    Node: source.node,
    Filter: <Code text={source.filter} />,
    Messages: source.messages,
    Size: bytes(source.bytes),
    Received: source.received,
    Acknowledged: source.acknowledged,
    Redelivered: source.redelivered,
  }
  return <Facts of={facts} />
}

function Replay({ path }: { path: string }): VNode {
  const run = async (values: Values): Promise<string> => {
    const { messages, problem } = await post<{ messages: number; problem?: string }>(`${path}/replay`, values)
    if (problem !== undefined) throw new Error(`The replay ended after ${many(messages, 'message')}: ${problem}`)
    return `Replayed ${many(messages, 'message')} to ${values.client}.`
  }
  return (
    <Action
      label="Replay"
      question={`Sends a client the messages that match its subscriptions. ${positions}`}
      run={run}
    >
      <Field label="Client id" name="client" required />
      <Field label="Position" name="since" defaultValue="earliest" required />
    </Action>
  )
}

function Groups({ path, address }: { path: string; address: string }): VNode {
  const reset = async (group: string, { to }: Values): Promise<string> => {
    const { offset } = await post<{ offset: number }>(`${path}/groups/reset`, { group, to })
    return `${group} continues at offset ${offset}.`
  }
  const columns: Column<{ group: string; offset: number; lag: number; consumers: number }>[] = [
    { head: 'Group', cell: (row) => row.group },
    { head: 'Members', cell: (row) => row.consumers, right: true },
    { head: 'Offset', cell: (row) => String(row.offset), right: true },
    { head: 'Lag', cell: (row) => row.lag, right: true },
    {
      head: 'Action',
      right: true,
      cell: ({ group }) => (
        <Action
          label="Set offset"
          question={`Where should ${group} continue? ${positions}`}
          run={(values) => reset(group, values)}
        >
          <Field label="Position" name="to" required />
        </Action>
      ),
    },
  ]
  return (
    <Card title="Consumer groups">
      <PagedTable
        path={`${path}/groups`}
        columns={columns}
        rowKey={(row) => row.group}
        empty={
          <>
            No groups. Subscribe to <Code text={`$share/GROUP/${address}`} />.
          </>
        }
      />
    </Card>
  )
}
