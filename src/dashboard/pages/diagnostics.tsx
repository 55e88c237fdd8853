import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { get, type OfNodes, post } from '../api.ts'
import { Badge, Card, ClientLink, Code, Loaded } from '../components/display.tsx'
import { Events } from '../components/events.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytes, duration, time } from '../format.ts'
import { usePolling } from '../polling.ts'
import type { PageProps } from '../router.ts'

interface Step {
  at: string
  step: string
  client: string
  topic?: string
  detail?: string
  payload?: string
}

interface SlowClient {
  client: string
  tenant?: string
  unacknowledgedSeconds: number
  inFlight: number
  window: number
  queued: number
  unsentBytes: number
}

const stepColumns: Column<Step>[] = [
  { head: 'Time', cell: (row) => time(row.at) + row.at.slice(19, 23) },
  { head: 'Step', cell: (row) => <Badge state={row.step} /> },
  { head: 'Client', cell: (row) => row.client },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Details', cell: (row) => row.detail },
  { head: 'Payload', cell: (row) => <Code text={row.payload} /> },
]

const slowColumns: Column<SlowClient>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Unacknowledged for', cell: (row) => duration(row.unacknowledgedSeconds), right: true },
  { head: 'In flight', cell: (row) => `${row.inFlight} of ${row.window}`, right: true },
  { head: 'Queued', cell: (row) => row.queued, right: true },
  { head: 'Unsent', cell: (row) => bytes(row.unsentBytes), right: true },
]

const mostSteps = 200

export function Diagnostics({ query }: PageProps): VNode {
  const [search, setSearch] = useState<Values>({})
  return (
    <>
      <Trace client={query.client} />
      <Card title="Slow subscribers">
        <PagedTable path="/v1/slow" columns={slowColumns} empty="All connected clients keep up with their messages." />
      </Card>
      <Card title="Events">
        <Form submit="Filter" run={setSearch}>
          <Select
            label="Type"
            name="type"
            options={['', 'connected', 'disconnected', 'refused', 'taken-over', 'dropped', 'limit']}
          />
          <Field label="Client id" name="client" />
        </Form>
        <Events query={search} />
      </Card>
    </>
  )
}

function Trace({ client }: { client: string | undefined }): VNode {
  const start = async ({ kind, value, payloads }: Values): Promise<VNode> => {
    const started = await post<OfNodes<{ next: number }>>('/v1/trace', {
      kind,
      value,
      payloads: payloads !== undefined,
    })
    return <Steps target={{ kind, value }} after={positionsOf(started)} />
  }
  return (
    <Card title="Trace">
      <p class="hint">Records what happens to each packet, for up to 10 minutes while this page is visible.</p>
      <Form submit="Start trace" run={start}>
        <Select label="Kind" name="kind" options={['client', 'topic', 'ip']} />
        <Field label="Client id, topic filter or address" name="value" defaultValue={client} required />
        <Field label="Payloads" name="payloads" type="checkbox" />
      </Form>
    </Card>
  )
}

function Steps({ target, after }: { target: Values; after: string }): VNode {
  const trace = useRef({ after, steps: [] as Step[], isRunning: true, hasGaps: false })
  const [isStopped, setStopped] = useState(false)
  const polled = usePolling(String(isStopped), async () => {
    const { after, steps, isRunning, hasGaps } = trace.current
    if (isStopped || !isRunning) return { ...trace.current, isRunning: false }
    const { nodes } = await get<OfNodes<{ steps: Step[]; next: number; running: boolean; missed: boolean }>>(
      '/v1/trace',
      { ...target, after },
    )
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
          <Table columns={stepColumns} rows={steps} empty="No matching packets yet." />
        </div>
      )}
    </Loaded>
  )
}

function positionsOf({ nodes }: OfNodes<{ next: number }>): string {
  return nodes.map(({ node, next }) => `${node}:${next}`).join(',')
}
