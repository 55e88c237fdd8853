import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import { letterReasons } from '../../api/letter-reasons.ts'
import type { DeadLetterItem, LetterTotals } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { bulkOutcome, secondsOf, selection } from '../components/bulk.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Card, ClientLink, TopicLink } from '../components/display.tsx'
import { Field, Form, Select, type Values, valuesOf } from '../components/form.tsx'
import { StoredPayload } from '../components/letters.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { number, plural, time, visible, words } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'
import { isUnpublished, replayOne } from '../../api/resend.ts'
import { TenantField } from '../components/tenant-field.tsx'

const letterColumns: Column<DeadLetterItem>[] = [
  { head: 'Time', cell: (row) => row.at && time(row.at) },
  { head: 'Reason', cell: (row) => <Reason {...row} /> },
  {
    head: 'Recipient',
    cell: (row) =>
      isUnpublished(row) ? visible(row.client!) : <ClientLink client={row.client ?? ''} tenant={row.tenant} />,
  },
  { head: 'Topic', cell: (row) => <TopicLink topic={row.topic} tenant={row.tenant} /> },
  { head: 'Payload', cell: (row) => <StoredPayload route={api.deadLetters.show} of={row} /> },
  {
    head: 'Actions',
    right: true,
    cell: (row) => (
      <>
        <Action
          label="Replay"
          question={`Send the message to ${isUnpublished(row) ? row.topic : row.client} again, and remove the dead letter?`}
          run={() => replay(row)}
        />
        <Destructive
          label="Remove"
          question="Remove the dead letter? This cannot be undone."
          route={api.deadLetters.delete}
          input={() => ({ id: row.id, node: row.node })}
          done={() => 'The dead letter was removed.'}
        />
      </>
    ),
  },
]

const reasonLabels = Object.fromEntries(letterReasons.map((reason) => [reason, words(reason)]))

/** The address of the page has the filters, so that other pages can link to a search. */
export function DeadLetters({ query }: PageProps): VNode {
  const filters = filtersOf(query)
  const { data: totals } = useAnswer(api.deadLetters.counts, {})
  const sources = totals?.sources ?? []
  // The bulk actions begin with what the search form shows, whether it was submitted or not.
  const key = JSON.stringify(query)
  const [typed, setTyped] = useState({ key, query })
  const noteInput = ({ target }: Event): void =>
    setTyped({ key, query: queryOf(valuesOf((target as HTMLInputElement).form!)) })
  const shown = <FilterFields query={typed.key === key ? typed.query : query} sources={sources} />
  const search = (values: Values): Promise<void> => goTo(linkTo('dead-letters', queryOf(values)))
  return (
    <Card title="Dead letters" actions={<ManyLetters filterFields={shown} />}>
      <div onInput={noteInput}>
        <Form key={key} submit="Search" run={search}>
          <FilterFields query={query} sources={sources} />
        </Form>
      </div>
      {totals && totals.waiting > 0 && <p class="hint">{waitingText(totals, query)}</p>}
      <PagedTable
        route={api.deadLetters.list}
        query={filters}
        columns={letterColumns}
        rowKey={({ id, node }) => `${id} ${node}`}
      >
        {selection(filters).all
          ? 'No dead letters. Messages that could not be delivered are kept here.'
          : 'No dead letter matches.'}
      </PagedTable>
    </Card>
  )
}

/** The last error is the text of a worker or a destination, so it is shown unchanged. */
function Reason({ reason = 'damaged', detail, worker, tenant }: DeadLetterItem): VNode {
  return (
    <div class="letter-reason">
      <div class={detail === undefined ? undefined : 'muted'}>{words(reason)}</div>
      {detail !== undefined && <div>{visible(detail, 1000)}</div>}
      {worker !== undefined && (
        <div>
          <span class="muted">worker</span> <ClientLink client={worker} tenant={tenant} />
        </div>
      )}
    </div>
  )
}

const sourceKinds = ['queue', 'stream', 'output'] as const

/** The address of the queue, stream or output that the page is filtered by. */
function sourceOf(query: Values): string | undefined {
  const kind = sourceKinds.find((one) => query[one] !== undefined)
  return kind && `$${kind}/${query[kind]}`
}

/** The form has one field for the three filters `queue`, `stream` and `output`. */
function queryOf({ source = '', ...others }: Values): Values {
  const [, kind, name] = /^\$(\w+)\/(.*)$/s.exec(source) ?? []
  return kind === undefined ? others : { [kind]: name, ...others }
}

function waitingText({ waiting, sources }: LetterTotals, query: Values): string {
  const total = `${plural(waiting, 'dead letter')} ${waiting === 1 ? 'is' : 'are'} waiting`
  const chosen = sources.find(({ source }) => source === sourceOf(query))
  return chosen ? `${total} in total, ${number(chosen.waiting)} of them for ${chosen.source}.` : `${total} in total.`
}

function FilterFields({ query, sources }: PageProps & Pick<LetterTotals, 'sources'>): VNode {
  const chosen = sourceOf(query)
  // The chosen one must stay when its last letter is gone, or else the buttons would select all letters.
  const options = [...new Set(['', chosen ?? '', ...sources.map(({ source }) => source)])]
  const labels = Object.fromEntries(sources.map(({ source, waiting }) => [source, `${source} (${number(waiting)})`]))
  const field = (label: string, name: string, type?: 'datetime-local'): VNode => (
    <Field label={label} name={name} type={type} defaultValue={query[name]} />
  )
  return (
    <>
      <Select label="Queue or output" name="source" options={options} labels={labels} defaultValue={chosen} />
      {field('Recipient', 'client')}
      {field('Topic filter', 'filter')}
      <TenantField value={query.tenant} />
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
function ManyLetters({ filterFields }: { filterFields: VNode }): VNode {
  const selected = (values: Values) =>
    selection({ ...filtersOf(queryOf(values)), olderSeconds: secondsOf('Older than', values.older) })
  const fields = (
    <>
      {filterFields}
      <Field label="Older than" name="older" placeholder="e.g. 7d" />
    </>
  )
  return (
    <>
      <Destructive
        label="Replay in bulk"
        danger={false}
        question="Send the matching dead letters again, and remove them? Without filters, all match."
        route={api.deadLetters.replayAll}
        input={(values) => ({ ...selected(values), toClient: values.toClient })}
        done={({ messages, remaining, problem, unreachable }) =>
          bulkOutcome(`${plural(messages, 'dead letter')} replayed.`, {
            unreachable,
            problem: remaining > 0 ? `${remaining} could not be sent and were kept: ${problem}` : undefined,
          })
        }
      >
        {fields}
        <Field label="Send to another client" name="toClient" />
      </Destructive>
      <Destructive
        label="Remove in bulk"
        question="Remove the matching dead letters? Without filters, all match. This cannot be undone."
        route={api.deadLetters.deleteAll}
        input={selected}
        done={(answer) => bulkOutcome(`${plural(answer.messages, 'dead letter')} removed.`, answer)}
      >
        {fields}
      </Destructive>
    </>
  )
}

async function replay(item: DeadLetterItem): Promise<string> {
  const { recipient, problem } = await replayOne(call, { id: item.id, node: item.node })
  if (problem !== undefined) throw new Error(`The message was not sent: ${problem}`)
  return `The message was sent to ${recipient}.`
}
