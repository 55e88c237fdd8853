import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api, type InputOf } from '../../api/index.ts'
import { letterReasons } from '../../api/letter-reasons.ts'
import type { DeadLetterItem } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Bulk, secondsOf, selection } from '../components/bulk.tsx'
import { Card, ClientLink, Code, TopicLink } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { many, payloadText, time, words } from '../format.ts'
import { useScope } from '../login.tsx'
import { goTo, linkTo, type PageProps } from '../router.ts'
import { recipientOf, resend } from '../../api/resend.ts'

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

const reasonLabels = Object.fromEntries(letterReasons.map((reason) => [reason, words(reason)]))

/** The address of the page has the filters, so that other pages can link to a search. */
export function DeadLetters({ query }: PageProps): VNode {
  const filters = filtersOf(query)
  return (
    <Card title="Dead letters" actions={<ManyLetters query={query} />}>
      <Form key={JSON.stringify(query)} submit="Search" run={(values) => goTo(linkTo('dead-letters', values))}>
        <FilterFields query={query} />
      </Form>
      <PagedTable
        route={api.deadLetters.list}
        query={filters}
        columns={letterColumns}
        rowKey={({ id, node }) => `${id} ${node}`}
      >
        {selection(filters).all ? (
          <>
            No dead letters. Queues, streams and outputs keep undelivered messages here, and sessions do if{' '}
            <code>deadLetters</code> is configured.
          </>
        ) : (
          'No dead letter matches.'
        )}
      </PagedTable>
    </Card>
  )
}

function FilterFields({ query }: PageProps): VNode {
  const field = (label: string, name: string, type?: 'datetime-local'): VNode => (
    <Field label={label} name={name} type={type} defaultValue={query[name]} />
  )
  return (
    <>
      {field('Queue', 'queue')}
      {field('Stream', 'stream')}
      {field('Output', 'output')}
      {field('Recipient', 'client')}
      {field('Topic filter', 'filter')}
      {field('Tenant', 'tenant')}
      <Select
        label="Reason"
        name="reason"
        options={['', ...letterReasons]}
        labels={reasonLabels}
        defaultValue={query.reason}
      />
      {field('Since', 'since', 'datetime-local')}
      {field('Until', 'until', 'datetime-local')}
    </>
  )
}

function filtersOf({ queue, stream, output, client, filter, tenant, reason, since, until }: Values) {
  // The fields have local times. The admin API reports a text that is no time.
  const zoned = (text: string | undefined): string | undefined => text && (new Date(text).toJSON() ?? text)
  const known = reason as (typeof letterReasons)[number] | undefined
  return { queue, stream, output, client, filter, tenant, reason: known, since: zoned(since), until: zoned(until) }
}

/** Its fields begin with the filters of the search. */
function ManyLetters({ query }: PageProps): VNode {
  const selected = (values: Values) =>
    selection({ ...filtersOf(values), olderSeconds: secondsOf('Older than', values.older) })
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
      <FilterFields query={query} />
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

/** The letter is removed last, so that a failure does not lose the message. */
async function replay(item: DeadLetterItem): Promise<string> {
  const letter = await call(api.deadLetters.show, idOf(item))
  const problem = await resend(call, letter, recipientOf(letter, undefined))
  if (problem !== undefined) throw new Error(`The message was not sent: ${problem}`)
  await call(api.deadLetters.delete, idOf(item))
  return `The message was sent to ${letter.client}.`
}
