import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { Recipient } from '../../api/subscriptions.ts'
import { AdminLink } from '../components/action.tsx'
import { Chart } from '../components/chart.tsx'
import { Badge, Card, ClientLink, Code, Empty, Facts, Loaded, Problem } from '../components/display.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { DeleteRetained, Publish } from '../explorer/actions.tsx'
import { listOf, listText, toggled, usePageState } from '../explorer/page-state.ts'
import { fieldsOf, numberOf } from '../explorer/payload.ts'
import { Changes, Formatted, Preview } from '../explorer/value-view.tsx'
import {
  type Publisher,
  loadRetained,
  splitTenant,
  streamOf,
  useRecent,
  useStored,
  type Value,
} from '../explorer/values.ts'
import { bytesText, durationText, plural, time, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { useAnswer, usePolling } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'

const subscriberColumns: Column<Recipient>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Filters', cell: (row) => <Code text={[...row.filters, ...(row.omitted ? ['…'] : [])].join(', ')} /> },
  { head: 'Permission', cell: (row) => <Badge state={row.allowed ? 'allowed' : 'denied'} /> },
  { head: 'Node', cell: (row) => row.node, wide: true },
  { head: 'QoS', cell: (row) => row.qos, right: true, wide: true },
]

const publisherColumns: Column<Publisher>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Latest', cell: (row) => time(row.at) },
  { head: 'Messages', cell: (row) => row.messages, right: true },
]

export function Topic({ query }: PageProps): VNode {
  const { name = '' } = query
  if (name === '' || /[+#]/.test(name))
    return <Empty>A topic must not be empty, or contain the wildcards + and #.</Empty>
  return <Explored name={name} query={query} />
}

function Explored({ name, query }: PageProps & { name: string }): VNode {
  const { topic, tenant } = splitTenant(name)
  const payload = useScope('inspect')
  const [{ chart }, setState] = usePageState('topic', query)
  const [selected, select] = useState<Value>()
  const recent = useRecent(name, payload)
  const retained = usePolling(name, () => loadRetained(name, payload)).data
  const stream = streamOf(useAnswer(api.subscriptions.match, { topic, tenant }).data?.items)
  const stored = useStored(name, stream, payload)
  const live = recent.data?.values ?? []
  const values = [...stored.values.filter(({ at }) => live[0] === undefined || at < live[0].at), ...live]
  const value = selected ?? values.at(-1) ?? retained
  const charted = listOf(chart)
  const onChart = (path: string): void => setState({ chart: listText(toggled(charted, path)) })
  const isText = value?.encoding === 'utf8' && !value.truncated && value.format === undefined
  return (
    <>
      <div class="toolbar">
        {tenant !== undefined && <span class="badge">Tenant {visible(tenant)}</span>}
        <Publish topic={topic} tenant={tenant} text={isText ? value.payload : undefined} />
        <AdminLink label="Store" to={linkTo('new-output', { topic: name })} />
        {retained && <DeleteRetained label="Delete retained message" filter={topic} tenant={tenant} />}
        <DeleteRetained label="Delete subtree" filter={`${topic}/#`} tenant={tenant} />
      </div>
      <div class="explorer">
        <div>
          <Card
            title={selected ? 'Earlier value' : 'Latest value'}
            actions={selected && <button onClick={() => select(undefined)}>Show the latest</button>}
          >
            <Loaded from={recent}>
              {() =>
                value === undefined ? (
                  <Empty>No message yet. The next one appears here.</Empty>
                ) : (
                  <>
                    <Facts of={factsOf(value, tenant)} />
                    {payload && <Formatted value={value} charted={charted} onChart={onChart} />}
                    {!payload && <p class="hint">Viewing payloads requires the inspect scope.</p>}
                  </>
                )
              }
            </Loaded>
          </Card>
          {retained && !value?.retain && (
            <Card title="Retained message" actions={<button onClick={() => select(retained)}>Show</button>}>
              <Facts of={{ Value: <Preview value={retained} />, Age: durationText(retained.ageSeconds) }} />
            </Card>
          )}
          <Card title="Publishers">
            <Table columns={publisherColumns} rows={recent.data?.publishers ?? []}>
              No client has published since this page was opened.
            </Table>
          </Card>
        </div>
        <div>
          {payload &&
            charted.map((path) => (
              <FieldChart
                key={path}
                path={path}
                values={values.length > 0 || !value ? values : [value]}
                onClose={() => onChart(path)}
              />
            ))}
          <Card
            title="Recent values"
            actions={stored.loadEarlier && <button onClick={stored.loadEarlier}>Load earlier</button>}
          >
            {stream !== undefined && (
              <p class="hint">
                {plural(values.length, 'value')}, with history from the stream{' '}
                <a href={linkTo('stream', { name: stream })}>{visible(stream)}</a>.
              </p>
            )}
            <Problem text={stored.error} />
            {recent.data?.hasGaps && (
              <p class="notice warn">Some values are omitted: they arrived faster than the page could read them.</p>
            )}
            <RecentTable values={values} select={select} />
          </Card>
        </div>
      </div>
      <Card title="Subscribers">
        <PagedTable route={api.subscriptions.match} query={{ topic, tenant }} columns={subscriberColumns}>
          No subscription matches this topic.
        </PagedTable>
      </Card>
    </>
  )
}

function factsOf({ at, client, qos, retain, format, bytes: size, properties = {} }: Value, tenant: string | undefined) {
  const { contentType, responseTopic, correlationData, userProperties } = properties
  return {
    Time: time(at),
    Publisher: client && <ClientLink client={client} tenant={tenant} />,
    Delivery: `QoS ${qos}${retain ? ', retained' : ''}`,
    Size: bytesText(size),
    ...(format && { Format: format }),
    ...(contentType && { 'Content type': contentType }),
    ...(responseTopic && { 'Response topic': responseTopic }),
    ...(correlationData && { 'Correlation data (Base64)': correlationData }),
    ...(userProperties && { 'User properties': userProperties.map((pair) => pair.join('=')).join(', ') }),
  }
}

function FieldChart({ path, values, onClose }: { path: string; values: Value[]; onClose: () => void }): VNode {
  const points = values
    .map((value) => [Date.parse(value.at) / 1000, fieldsOf(value)?.get(path) ?? ''] as const)
    .filter(([, token]) => numberOf(token) !== undefined)
    .sort(([a], [b]) => a - b)
  return (
    <Chart
      title={path}
      seconds={points.map(([seconds]) => seconds)}
      series={{ [path]: points.map(([, token]) => numberOf(token)!) }}
      digits={points.map(([, token]) => /^"?(-?\d{16,})"?$/.exec(token)?.[1])}
      fit
      height={190}
      actions={<button onClick={onClose}>Close</button>}
    />
  )
}

const rowsAtFirst = 10
const mostRows = 100

/** The newest first, each with its differences from the one before. */
function RecentTable({ values, select }: { values: Value[]; select: (value: Value) => void }): VNode {
  const [count, setCount] = useState(rowsAtFirst)
  const rows = values
    .map((after, at) => ({ after, before: values[at - 1] }))
    .slice(-count)
    .reverse()
  const columns: Column<(typeof rows)[number]>[] = [
    { head: 'Time', cell: ({ after }) => <button onClick={() => select(after)}>{time(after.at)}</button> },
    { head: 'Differences', cell: (row) => <Changes {...row} /> },
  ]
  return (
    <>
      <Table columns={columns} rows={rows} rowKey={({ after }) => `${after.node} ${after.number} ${after.at}`}>
        Messages appear here while this page is open.
      </Table>
      {values.length > count && count < mostRows && (
        <div class="pager">
          <button onClick={() => setCount(mostRows)}>Show more</button>
        </div>
      )}
    </>
  )
}
