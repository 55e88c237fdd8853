import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { SlowClient } from '../../api/diagnostics.ts'
import { api, type InputOf } from '../../api/index.ts'
import type { OfNodes } from '../../api/route.ts'
import type { TraceStepRecord } from '../../api/events.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { secondsOf } from '../components/bulk.tsx'
import { Badge, Card, ClientLink, Code, Empty, Loaded } from '../components/display.tsx'
import { Events } from '../components/events.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytesText, durationText, time, words } from '../format.ts'
import { useKept } from '../kept.ts'
import { useScope } from '../login.tsx'
import { usePolling } from '../polling.ts'
import type { PageProps } from '../router.ts'

const stepColumns: Column<TraceStepRecord>[] = [
  { head: 'Time', cell: (row) => time(row.at) + row.at.slice(19, 23) },
  { head: 'Step', cell: (row) => <Badge state={row.step} /> },
  { head: 'Client', cell: (row) => row.client },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Details', cell: (row) => words(row.detail ?? '') },
  { head: 'Payload', cell: (row) => <Code text={row.payload} /> },
]

const slowColumns: Column<SlowClient>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Unacknowledged for', cell: (row) => durationText(row.unacknowledgedSeconds), right: true },
  { head: 'In flight', cell: (row) => `${row.inFlight} of ${row.window}`, right: true },
  { head: 'Queued', cell: (row) => row.queued, right: true },
  { head: 'Unsent', cell: (row) => bytesText(row.unsentBytes), right: true },
]

type Target = Pick<InputOf<typeof api.traces.start>, 'kind' | 'value'>

const mostSteps = 200

export function Diagnostics({ query }: PageProps): VNode {
  const [search, setSearch] = useKept<Values>('search', { type: query.type })
  return (
    <>
      <Trace client={query.client} />
      <Card title="Slow subscribers">
        <PagedTable route={api.diagnostics.slow} columns={slowColumns}>
          All connected clients keep up with their messages.
        </PagedTable>
      </Card>
      <Card title="Events" actions={<LogLevel />}>
        <Form submit="Filter" run={setSearch}>
          <Select
            label="Type"
            name="type"
            defaultValue={query.type}
            options={[
              '',
              'connected',
              'disconnected',
              'refused',
              'taken-over',
              'dropped',
              'dead-letter',
              'limit',
              'session-removed',
              'warning',
            ]}
            labels={{ 'taken-over': 'taken over', 'dead-letter': 'dead letter', 'session-removed': 'session removed' }}
          />
          <Field label="Client ID" name="client" />
        </Form>
        <Events query={search} />
      </Card>
    </>
  )
}

function LogLevel(): VNode {
  const run = async ({ level, period }: Values): Promise<string> => {
    const input = { level, seconds: secondsOf('For', period) } as InputOf<typeof api.logLevel.set>
    const { unreachable } = await call(api.logLevel.set, input)
    if (unreachable) throw new Error(`The level was set, except on node ${unreachable.join(', ')}: no response.`)
    return level === 'configured' ? 'The configured log level applies again.' : `The log level is ${level}.`
  }
  return (
    <Action
      label="Set log level"
      scope="admin"
      question="The level applies to all nodes, and is reset when a node restarts."
      run={run}
    >
      <Select label="Level" name="level" options={['debug', 'info', 'warn', 'error', 'configured']} />
      <Field label="For" name="period" defaultValue="10m" />
    </Action>
  )
}

function Trace({ client }: { client: string | undefined }): VNode {
  const start = async ({ kind, value, payloads }: Values): Promise<VNode> => {
    const target = { kind, value } as Target
    const started = await call(api.traces.start, { ...target, payloads: payloads !== undefined })
    return <Steps target={target} after={positionsOf(started)} />
  }
  if (!useScope('inspect'))
    return (
      <Card title="Trace">
        <Empty>A trace shows topics and payloads, so it requires the inspect scope.</Empty>
      </Card>
    )
  return (
    <Card title="Trace">
      <p class="hint">Records what happens to each packet, for up to 10 minutes while this page is visible.</p>
      <Form submit="Start trace" run={start}>
        <Select label="Kind" name="kind" options={['client', 'topic', 'ip']} labels={{ ip: 'address' }} />
        <Field label="Client ID, topic filter or address" name="value" defaultValue={client} required />
        <Field label="Payloads" name="payloads" type="checkbox" />
      </Form>
    </Card>
  )
}

function Steps({ target, after }: { target: Target; after: string }): VNode {
  const trace = useRef({ after, steps: [] as TraceStepRecord[], isRunning: true, hasGaps: false })
  const [isStopped, setStopped] = useState(false)
  const polled = usePolling(String(isStopped), async () => {
    const { after, steps, isRunning, hasGaps } = trace.current
    if (isStopped || !isRunning) return { ...trace.current, isRunning: false }
    const { nodes } = await call(api.traces.read, { ...target, after })
    const added = nodes.flatMap((node) => node.steps).sort((a, b) => a.at.localeCompare(b.at))
    trace.current = {
      after: positionsOf({ nodes }),
      steps: [...added.reverse(), ...steps].slice(0, mostSteps),
      isRunning: nodes.some(({ running }) => running),
      hasGaps: hasGaps || nodes.some(({ missed }) => missed),
    }
    return trace.current
  })
  return (
    <Loaded from={polled}>
      {({ steps, isRunning, hasGaps }) => (
        <div aria-live="off">
          <div class="pager">
            <span>
              {isRunning ? 'Recording.' : 'The trace has ended.'} {hasGaps && 'Some steps were skipped.'}
            </span>
            <button disabled={!isRunning} onClick={() => setStopped(true)}>
              Stop
            </button>
          </div>
          <Table columns={stepColumns} rows={steps}>
            No matching packets yet.
          </Table>
        </div>
      )}
    </Loaded>
  )
}

function positionsOf({ nodes }: OfNodes<{ next: number }>): string {
  return nodes.map(({ node, next }) => `${node}:${next}`).join(',')
}
