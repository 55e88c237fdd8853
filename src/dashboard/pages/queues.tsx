import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { DeadLetterItem } from '../../api/stored-messages.ts'
import { api, type InputOf } from '../../api/index.ts'
import type { SourceSummary } from '../../api/destinations.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Bulk, secondsOf, selection } from '../components/bulk.tsx'
import { Create } from '../components/destination-actions.tsx'
import { Badge, Card, ClientLink, Code, TopicLink } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytes, many, payloadText, time, visible, words } from '../format.ts'
import { useScope } from '../login.tsx'
import { linkTo } from '../router.ts'

const destinationColumns = (kind: string): Column<SourceSummary>[] => [
  { head: 'Name', cell: ({ name }) => <a href={linkTo(kind, { name })}>{visible(name)}</a> },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Filter', cell: (row) => <Code text={row.filter} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Consumers', cell: (row) => row.consumers, right: true },
  { head: 'In flight', cell: (row) => row.inFlight, right: true, wide: true },
  { head: 'Messages', cell: (row) => row.messages, right: true },
  { head: 'Size', cell: (row) => bytes(row.bytes), right: true },
]

const letterColumns: Column<DeadLetterItem>[] = [
  { head: 'Time', cell: (row) => row.at && time(row.at) },
  { head: 'Reason', cell: (row) => words(row.detail ?? row.reason ?? 'damaged') },
  { head: 'Recipient', cell: ({ client = '', tenant }) => <ClientLink client={client} tenant={tenant} /> },
  { head: 'Topic', cell: (row) => <TopicLink topic={row.topic} tenant={row.tenant} /> },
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
          danger
          question="Remove the dead letter? This cannot be undone."
          run={() => call(api.deadLetters.delete, idOf(row)).then(() => 'The dead letter was removed.')}
        />
      </>
    ),
  },
]

export function Queues(): VNode {
  return (
    <>
      <Card title="Queues" actions={<Create kind="queue" />}>
        <PagedTable route={api.queues.list} prefer="natural" columns={destinationColumns('queue')}>
          No queues. A queue gives each message to one consumer.
        </PagedTable>
      </Card>
      <Card title="Streams" actions={<Create kind="stream" />}>
        <PagedTable route={api.streams.list} prefer="natural" columns={destinationColumns('stream')}>
          No streams. A stream keeps messages for replay.
        </PagedTable>
      </Card>
      <Card title="Dead letters" actions={<ManyLetters />}>
        <PagedTable route={api.deadLetters.list} columns={letterColumns} rowKey={({ id, node }) => `${id} ${node}`}>
          No dead letters. Undelivered messages are kept here if <code>deadLetters</code> is configured.
        </PagedTable>
      </Card>
    </>
  )
}

function ManyLetters(): VNode {
  const selected = ({ filter, client, older }: Values) =>
    selection({ filter, client, olderSeconds: secondsOf('Older than', older) })
  const replayAll = async (values: Values, dryRun: boolean) => {
    const { messages, remaining, problem, unreachable } = await call(api.deadLetters.replayAll, {
      ...selected(values),
      toClient: values.toClient,
      dryRun,
    })
    return {
      items: many(messages, 'dead letter'),
      unreachable,
      problem: remaining > 0 ? `${remaining} could not be sent, and stay: ${problem}` : undefined,
    }
  }
  const removeAll = async (values: Values, dryRun: boolean) => {
    const { messages, unreachable } = await call(api.deadLetters.deleteAll, { ...selected(values), dryRun })
    return { items: many(messages, 'dead letter'), unreachable }
  }
  const fields = (
    <>
      <Field label="Topic filter" name="filter" />
      <Field label="Recipient" name="client" hint="A client id, or an address such as $queue/jobs." />
      <Field label="Older than" name="older" placeholder="e.g. 7d" />
    </>
  )
  return (
    <>
      <Bulk
        label="Replay in bulk"
        done="replayed"
        danger={false}
        question="Send the matching dead letters again, and remove them? Without filters, all match."
        change={replayAll}
      >
        {fields}
        <Field label="Send to another client" name="toClient" />
      </Bulk>
      <Bulk
        label="Remove in bulk"
        done="removed"
        question="Remove the matching dead letters? Without filters, all match. This cannot be undone."
        change={removeAll}
      >
        {fields}
      </Bulk>
    </>
  )
}

function Payload(letter: DeadLetterItem): VNode {
  const [text, setText] = useState<string>()
  const isAllowed = useScope('operate')
  const load = (): void =>
    void call(api.deadLetters.show, idOf(letter))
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

function idOf({ id, node }: DeadLetterItem): InputOf<typeof api.deadLetters.show> {
  return { id, node }
}

type ReplayedMessage = Omit<InputOf<typeof api.queues.add>, 'name'>

/** The letter is removed last, so that a failure does not lose the message. */
async function replay(letter: DeadLetterItem): Promise<string> {
  const {
    client = '',
    tenant,
    isOfSource,
    publisher,
    arrival,
    topic,
    qos,
    payload,
    encoding,
    properties,
  } = await call(api.deadLetters.show, idOf(letter))
  const message = { topic, qos, payload, encoding, properties } as ReplayedMessage
  const original = { ...publisher, ...(arrival && { arrival }) }
  await (isOfSource ? addToDestination(client, { ...message, ...original }) : addToSession(client, tenant, message))
  await call(api.deadLetters.delete, idOf(letter))
  return `The message was sent to ${client}.`
}

/** @param address `$queue/NAME`, `$output/NAME` or `$share/GROUP/$stream/NAME` */
async function addToDestination(address: string, message: ReplayedMessage): Promise<void> {
  const [kind, name = ''] = address
    .replace(/^\$share\/[^/]+\//, '')
    .slice(1)
    .split('/')
  await call(api[`${kind}s` as 'queues' | 'streams' | 'outputs'].add, { ...message, name })
}

async function addToSession(id: string, tenant: string | undefined, message: ReplayedMessage): Promise<void> {
  const { refused, stopped } = await call(api.sessionQueue.add, { id, tenant, messages: [message] })
  const problem = refused[0] ?? stopped
  if (problem) throw new Error(`The message was not sent: ${problem.reason}`)
}
