import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { DelayedItem } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Bulk, secondsOf, selection } from '../components/bulk.tsx'
import { Card, Code } from '../components/display.tsx'
import { Field, TextArea, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytesText, plural, time } from '../format.ts'

const columns: Column<DelayedItem>[] = [
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Due', cell: (row) => time(row.dueAt) },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Retain', cell: (row) => row.retain, wide: true },
  { head: 'QoS', cell: (row) => row.qos, right: true, wide: true },
  { head: 'Size', cell: (row) => (row.bytes !== undefined ? bytesText(row.bytes) : undefined), right: true },
  {
    head: 'Action',
    right: true,
    cell: ({ id, node, dueAt }) => (
      <Action
        label="Delete"
        danger
        question={`Delete the message that is due at ${time(dueAt)}? It will not be published.`}
        run={() => call(api.delayed.delete, { id, node }).then(() => 'The delayed message was deleted.')}
      />
    ),
  },
]

export function Delayed(): VNode {
  const actions = (
    <>
      <Bulk
        label="Delete in bulk"
        done="deleted"
        question="Delete the matching delayed messages? Without filters, all match. This cannot be undone."
        change={removeAll}
      >
        <Field label="Topic filter" name="filter" />
        <Field label="Publisher client ID" name="client" />
      </Bulk>
      <Action
        label="Schedule message"
        primary
        question="The message is published with QoS 1 after the delay."
        run={schedule}
      >
        <Field label="Topic" name="topic" required />
        <Field label="Delay" name="delay" placeholder="e.g. 10m" required />
        <TextArea label="Payload" name="payload" />
      </Action>
    </>
  )
  return (
    <Card title="Waiting messages" actions={actions}>
      <PagedTable route={api.delayed.list} columns={columns} rowKey={({ id, node }) => `${id} ${node}`}>
        No delayed messages. Clients publish them to <code>$delayed/SECONDS/TOPIC</code>.
      </PagedTable>
    </Card>
  )
}

async function removeAll({ filter, client }: Values, dryRun: boolean) {
  const { messages, unreachable } = await call(api.delayed.deleteAll, { ...selection({ filter, client }), dryRun })
  return { items: plural(messages, 'delayed message'), unreachable }
}

async function schedule({ topic, delay, payload = '' }: Values): Promise<string> {
  const message = { topic: `$delayed/${secondsOf('Delay', delay)}/${topic}`, payload, qos: 1 }
  await call(api.messages.publish, { messages: [message] })
  return `The message will be published to ${topic} in ${delay}.`
}
