import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { OutputSummary } from '../../api/outputs.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Badge, Card, Code, Facts, Loaded, Problem } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytes, duration, many, visible } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import { positions } from './destination.tsx'

const columns: Column<OutputSummary>[] = [
  { head: 'Name', cell: ({ name }) => <a href={linkTo('output', { name })}>{visible(name)}</a> },
  { head: 'State', cell: (row) => <State {...row} /> },
  { head: 'Last error', cell: (row) => visible(row.lastError ?? row.warning ?? '') },
  { head: 'Kind', cell: (row) => row.kind },
  { head: 'Destination', cell: (row) => <Code text={row.to} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Lag', cell: (row) => row.lagMessages, right: true },
  { head: 'Oldest', cell: oldest, right: true },
  { head: 'Sent', cell: (row) => row.sent, right: true },
  { head: 'Dead letters', cell: (row) => row.deadLetters, right: true },
]

export function Outputs(): VNode {
  return (
    <Card title="Outputs and bridges">
      <PagedTable route={api.outputs.list} columns={columns}>
        They send messages to databases, webhooks and other brokers. Add one to <code>outputs</code> or{' '}
        <code>bridges</code> in the configuration.
      </PagedTable>
    </Card>
  )
}

/** One output or bridge. */
export function Output({ query: { name = '' } }: PageProps): VNode {
  return (
    <Loaded from={useAnswer(api.outputs.show, { name })}>
      {(output) => (
        <Card title={name} actions={output.state === 'removed' ? <Remove {...output} /> : <Controls {...output} />}>
          <Problem text={output.lastError ?? output.warning} />
          <Facts of={factsOf(output)} />
        </Card>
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
    Destination: <Code text={output.to} />,
    Source: <Code text={stream === undefined ? output.filters.join(' ') : `$stream/${stream}`} />,
    Offset: String(output.offset),
    Lag: many(output.lagMessages, 'message'),
    Size: bytes(output.lagBytes) + (maxBytes === undefined ? '' : ` of ${bytes(maxBytes)}`),
    Oldest: oldest(output),
    Sent: output.sent,
    Skipped: output.skipped,
    'Skipped by an error': output.undecided,
    Retries: output.retries,
    'Dead letters': output.deadLetters,
    Expired: output.expired,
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
  return lagMessages === 0 ? undefined : duration(lagSeconds)
}

function Controls({ name, state }: OutputSummary): VNode {
  const rewind = async ({ to = '' }: Values): Promise<string> =>
    `${name} continues at offset ${(await call(api.outputs.rewind, { name, to })).offset}.`
  return (
    <>
      {state !== 'paused' && (
        <Action
          label="Pause"
          question={`Stop sending? Messages for ${name} are buffered until it is resumed.`}
          run={() => call(api.outputs.pause, { name }).then(() => `${name} was paused.`)}
        />
      )}
      {state !== 'running' && (
        <Action
          label="Resume"
          question={`Let ${name} send its messages now?`}
          run={() => call(api.outputs.resume, { name }).then(() => `${name} was resumed.`)}
        />
      )}
      <Action
        label="Rewind"
        question={`Where should ${name} continue? Earlier messages are sent again, and skipped ones never. ${positions}`}
        run={rewind}
      >
        <Field label="Position" name="to" required />
      </Action>
    </>
  )
}

function Remove({ name, lagMessages }: OutputSummary): VNode {
  const remove = async (): Promise<string> => {
    await call(api.outputs.delete, { name })
    location.hash = linkTo('outputs')
    return `${name} was deleted.`
  }
  const question = `Delete ${name} with ${many(lagMessages, 'unsent message')}? This cannot be undone.`
  return <Action label="Delete" question={question} run={remove} />
}
