import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { get, post, request, withQuery } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Badge, Card, Code } from '../components/display.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytes, type Content, payloadText, time, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { linkTo } from '../router.ts'

/** A queue or a stream. */
export interface Source {
  name: string
  node: string
  state: string
  filter?: string
  messages: number
  bytes: number
  received: number
  consumers: number
  inFlight: number
  acknowledged: number
  redelivered: number
}

interface Letter extends Content {
  id: number
  node: string
  at?: string
  reason?: string
  client?: string
  isOfSource?: boolean
  tenant?: string
  topic?: string
  qos?: number
  properties?: object
}

const sourceColumns = (kind: string): Column<Source>[] => [
  { head: 'Name', cell: ({ name }) => <a href={linkTo(kind, { name })}>{visible(name)}</a> },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Filter', cell: (row) => <Code text={row.filter} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Consumers', cell: (row) => row.consumers, right: true },
  { head: 'In flight', cell: (row) => row.inFlight, right: true },
  { head: 'Messages', cell: (row) => row.messages, right: true },
  { head: 'Size', cell: (row) => bytes(row.bytes), right: true },
]

const letterColumns: Column<Letter>[] = [
  { head: 'Time', cell: (row) => row.at && time(row.at) },
  { head: 'Reason', cell: (row) => row.reason ?? 'damaged' },
  { head: 'Recipient', cell: (row) => row.client },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <Payload {...row} /> },
  {
    head: 'Actions',
    right: true,
    cell: (row) => (
      <>
        <Action
          label="Replay"
          question={`Send the message to ${row.client} again, and remove the dead letter?`}
          run={() => replay(row)}
        />
        <Action
          label="Remove"
          question="Remove the dead letter? This cannot be undone."
          run={() => request('DELETE', pathOf(row)).then(() => 'The dead letter was removed.')}
        />
      </>
    ),
  },
]

export function Queues(): VNode {
  return (
    <>
      <Card title="Queues">
        <PagedTable
          path="/v1/queues"
          columns={sourceColumns('queue')}
          empty={
            <>
              A queue gives each message to one consumer. Create one with <code>godwit queues add NAME</code>.
            </>
          }
        />
      </Card>
      <Card title="Streams">
        <PagedTable
          path="/v1/streams"
          columns={sourceColumns('stream')}
          empty={
            <>
              A stream keeps messages for replay. Create one with <code>godwit streams add NAME</code>.
            </>
          }
        />
      </Card>
      <Card title="Dead letters">
        <PagedTable
          path="/v1/dead-letters"
          columns={letterColumns}
          rowKey={pathOf}
          empty={
            <>
              No dead letters. Undelivered messages are kept here if <code>deadLetters</code> is configured.
            </>
          }
        />
      </Card>
    </>
  )
}

function Payload(letter: Letter): VNode {
  const [text, setText] = useState<string>()
  const isAllowed = useScope('operate')
  const load = (): void =>
    void get<Letter>(pathOf(letter))
      .then(payloadText, ({ message }: Error) => `(${message})`)
      .then(setText)
  return text === undefined ? (
    <button disabled={!isAllowed} onClick={load}>
      Show
    </button>
  ) : (
    <Code text={text} />
  )
}

function pathOf({ id, node }: Letter): string {
  return withQuery(`/v1/dead-letters/${id}`, { node })
}

/** The letter is removed last, so that a failure does not lose the message. */
async function replay(letter: Letter): Promise<string> {
  const {
    client = '',
    tenant,
    isOfSource,
    topic,
    qos,
    payload,
    encoding,
    properties,
  } = await get<Letter>(pathOf(letter))
  const message = { topic, qos, payload, encoding, properties }
  await (isOfSource ? addToSource(client, message) : addToSession(client, tenant, message))
  await request('DELETE', pathOf(letter))
  return `The message was sent to ${client}.`
}

/** @param address `$queue/NAME` or `$share/GROUP/$stream/NAME` */
async function addToSource(address: string, message: object): Promise<void> {
  const [kind, name = ''] = address
    .replace(/^\$share\/[^/]+\//, '')
    .slice(1)
    .split('/')
  await post(`/v1/${kind}s/${encodeURIComponent(name)}/messages`, message)
}

async function addToSession(id: string, tenant: string | undefined, message: object): Promise<void> {
  type Answer = { refused: { reason: string }[]; stopped?: { reason: string } }
  const { refused, stopped } = await post<Answer>('/v1/session/queue/add', { id, tenant, messages: [message] })
  const problem = refused[0] ?? stopped
  if (problem) throw new Error(`The message was not sent: ${problem.reason}`)
}
