import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { DelayedItem } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { bulkOutcome, secondsOf, selection } from '../components/bulk.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Card, Code } from '../components/display.tsx'
import { Field, TextArea, type Values } from '../components/form.tsx'
import { StoredPayload } from '../components/letters.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytesText, plural, time } from '../format.ts'

const columns: Column<DelayedItem>[] = [
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <StoredPayload route={api.delayed.show} of={row} /> },
  {
    head: 'Publisher',
    cell: ({ publisher }) => (publisher?.user ? `${publisher.client} (user ${publisher.user})` : publisher?.client),
  },
  { head: 'Due', cell: (row) => time(row.dueAt) },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Retain', cell: (row) => row.retain, wide: true },
  { head: 'QoS', cell: (row) => row.qos, right: true, wide: true },
  { head: 'Size', cell: (row) => (row.bytes !== undefined ? bytesText(row.bytes) : undefined), right: true },
  {
    head: 'Action',
    right: true,
    cell: ({ id, node, dueAt }) => (
      <Destructive
        label="Delete"
        question={`Delete the message that is due at ${time(dueAt)}? It will not be published.`}
        route={api.delayed.delete}
        input={() => ({ id, node })}
        done={() => 'The delayed message was deleted.'}
      />
    ),
  },
]

export function Delayed(): VNode {
  const actions = (
    <>
      <Destructive
        label="Delete in bulk"
        question="Delete the matching delayed messages? Without filters, all match. This cannot be undone."
        route={api.delayed.deleteAll}
        input={({ filter, client }) => selection({ filter, client })}
        done={(answer) => bulkOutcome(`${plural(answer.messages, 'delayed message')} deleted.`, answer)}
      >
        <Field label="Topic filter" name="filter" />
        <Field label="Publisher client ID" name="client" />
      </Destructive>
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

/** From 1,000,000,000 on, the number in a `$delayed` topic is a Unix time. */
const mostDelayDays = 11_574

async function schedule({ topic, delay, payload = '' }: Values): Promise<string> {
  const seconds = secondsOf('Delay', delay)!
  if (seconds > mostDelayDays * 86_400) throw new Error(`Delay: must be at most ${mostDelayDays}d.`)
  const message = { topic: `$delayed/${seconds}/${topic}`, payload, qos: 1 }
  await call(api.messages.publish, { messages: [message] })
  return `The message will be published to ${topic} in ${delay}.`
}
