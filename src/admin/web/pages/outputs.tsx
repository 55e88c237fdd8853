import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { OutputSummary } from '../../api/outputs.ts'
import { rewindText } from '../../api/rewind-text.ts'
import { call } from '../api.ts'
import { Action, AdminLink } from '../components/action.tsx'
import { AddMessage, positions } from '../components/destination-actions.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, ClientLink, Code, Facts, Loaded, Problem } from '../components/display.tsx'
import { Field } from '../components/form.tsx'
import { SourceCharts } from '../components/history.tsx'
import { LettersLink } from '../components/letters.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytesText, durationText, filtersText, plural, visible, withLocalZone, words } from '../format.ts'
import { useScope } from '../login.tsx'
import { NewFields } from '../outputs/new-fields.tsx'
import { LatestRows } from '../outputs/rows.tsx'
import { useAnswer } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'

const columns: Column<OutputSummary>[] = [
  { head: 'Name', cell: ({ name }) => <a href={linkTo('output', { name })}>{visible(name)}</a> },
  { head: 'State', cell: (row) => <State {...row} /> },
  { head: 'Last error', cell: (row) => words(row.lastError ?? row.warning ?? '') },
  { head: 'Kind', cell: (row) => row.kind, wide: true },
  { head: 'Target', cell: (row) => <Code text={row.to} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Lag', cell: (row) => row.lagMessages, right: true },
  { head: 'Oldest', cell: oldest, right: true },
  { head: 'Sent since start', cell: (row) => row.sent, right: true },
  { head: 'Dead letters', cell: (row) => <LettersLink kind="output" of={row} />, right: true },
]

const fieldColumns: Column<NonNullable<OutputSummary['missingFields']>[number]>[] = [
  { head: 'Field', cell: (row) => <Code text={row.path} /> },
  { head: 'Found in', cell: (row) => (row.isAbsent ? 'no recent message' : undefined) },
  { head: 'Messages without it', cell: (row) => row.messages, right: true },
]

export function Outputs(): VNode {
  return (
    <Card title="Outputs and bridges" actions={<AdminLink label="New output" to={linkTo('new-output')} />}>
      <PagedTable route={api.outputs.list} query={{ natural: true }} columns={columns}>
        Outputs and bridges send messages to databases, webhooks and other brokers. Add one to <code>outputs</code> or{' '}
        <code>bridges</code> in the configuration, or choose Store on the page of a topic.
      </PagedTable>
    </Card>
  )
}

/** One output or bridge. */
export function Output({ query: { name = '', follow } }: PageProps): VNode {
  const isAdmin = useScope('admin')
  return (
    <Loaded from={useAnswer(api.outputs.show, { name })}>
      {(output) => (
        <>
          <Card
            title="Summary"
            actions={output.state === 'removed' ? <DeleteBuffer {...output} /> : <Controls {...output} />}
          >
            <Problem text={output.lastError && words(output.lastError)} />
            <Problem text={output.warning} />
            <Facts of={factsOf(output)} />
          </Card>
          {output.newFields && <NewFields name={name} isStored={output.isStored === true} fields={output.newFields} />}
          {isAdmin && output.isStored && output.state !== 'removed' && (
            <LatestRows output={output} follows={follow !== undefined} />
          )}
          {output.missingFields && (
            <Card title="Missing fields">
              <Table columns={fieldColumns} rows={output.missingFields} />
            </Card>
          )}
          <SourceCharts kind="output" name={name} />
        </>
      )}
    </Loaded>
  )
}

function factsOf(output: OutputSummary) {
  const { stream, maxBytes } = output
  return {
    State: <State {...output} />,
    Node: output.node,
    Kind: output.kind,
    Target: <Code text={output.to} />,
    Source:
      stream === undefined ? <Code text={filtersText(output.filters)} /> : <ClientLink client={`$stream/${stream}`} />,
    'Defined in':
      output.state === 'removed' ? undefined : output.isStored ? 'the built-in database' : 'a file (read-only)',
    Offset: String(output.offset),
    Lag: plural(output.lagMessages, 'message'),
    Size: bytesText(output.lagBytes) + (maxBytes === undefined ? '' : ` of ${bytesText(maxBytes)}`),
    Oldest: oldest(output),
    'Sent since start': output.sent,
    'Skipped since start': output.skipped,
    'Skipped due to errors': output.undecided,
    'Retries since start': output.retries,
    'Dead letters': <LettersLink kind="output" of={output} />,
    'Rejected since start': output.deadLetters,
    'Expired since start': output.expired,
    Dropped: output.dropped,
  }
}

function State({ state, isFull }: OutputSummary): VNode {
  return (
    <>
      <Badge state={state} /> {isFull && <Badge state="full" />}
    </>
  )
}

function oldest({ lagMessages, lagSeconds }: OutputSummary): string | undefined {
  return lagMessages === 0 ? undefined : durationText(lagSeconds)
}

function Controls({ name, state, stream, isStored }: OutputSummary): VNode {
  const resume = async (): Promise<string> => {
    const { lastError } = await call(api.outputs.resume, { name })
    return lastError === undefined ? `${name} was resumed.` : `${name} is retrying. Last error: ${words(lastError)}`
  }
  return (
    <>
      {isStored && <AdminLink label="Change" to={linkTo('change-output', { name })} />}
      {stream === undefined && <AddMessage kind="output" name={name} />}
      {state !== 'paused' && (
        <Action
          label="Pause"
          question={`Stop sending? Messages for ${name} are buffered until it is resumed.`}
          run={() => call(api.outputs.pause, { name }).then(() => `${name} was paused.`)}
        />
      )}
      {state !== 'running' && state !== 'degraded' && (
        <Action label="Resume" question={`Let ${name} send its messages now?`} run={resume} />
      )}
      <Destructive
        label="Rewind"
        question={`Where should ${name} resume? Moving back sends messages again. Skipped messages are never sent. ${positions}`}
        route={api.outputs.rewind}
        input={({ to = '' }) => ({ name, to: withLocalZone(to) })}
        details={({ to }) => insertedRows(name, String(to))}
        done={({ offset, skippedUnsent }) =>
          `${name} resumes at offset ${offset}.${skippedUnsent ? ` It has skipped ${plural(skippedUnsent, 'unsent message')}.` : ''}`
        }
      >
        <Field label="Position" name="to" required />
      </Destructive>
      {isStored && <RemoveStored name={name} />}
    </>
  )
}

/** What resending means for a table. */
async function insertedRows(name: string, to: string): Promise<VNode | false> {
  const effect = await call(api.outputs.rewindEffect, { name, to })
  const inserts = effect.kind === 'postgres' && effect.repeatedMessages > 0
  return inserts && <p class="notice warn">{rewindText({ ...effect, skippedUnsent: 0 }, plural)}</p>
}

function RemoveStored({ name }: { name: string }): VNode {
  return (
    <Destructive
      label="Remove"
      scope="admin"
      question={`Remove ${name}? It stops receiving messages. Its unsent messages are kept, and data that it already sent remains at the target.`}
      route={api.storedOutputs.remove}
      input={() => ({ name })}
      // This page would ask for an output that is gone.
      before={() => goTo(linkTo('outputs'))}
      done={({ unsent, warning }) => {
        const kept = unsent > 0 ? ` It keeps ${plural(unsent, 'unsent message')} until you delete it.` : ''
        return `${name} was removed.${kept}${warning === undefined ? '' : ` Warning: ${warning}`}`
      }}
    />
  )
}

function DeleteBuffer({ name }: OutputSummary): VNode {
  return (
    <Destructive
      label="Delete"
      question={`Delete ${name} with its unsent messages? This cannot be undone.`}
      route={api.outputs.delete}
      input={() => ({ name })}
      done={async ({ messages }) => {
        await goTo(linkTo('outputs'))
        return `${name} was deleted with ${plural(messages, 'unsent message')}.`
      }}
    />
  )
}
