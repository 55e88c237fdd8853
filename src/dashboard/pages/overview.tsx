import type { VNode } from 'preact'
import { alarmsOf } from '../../api/alarm-kinds.ts'
import type { LiveEvent, LiveNode } from '../../api/dashboard.ts'
import type { NodeAccount } from '../../api/status.ts'
import { AlarmList } from '../components/alarms.tsx'
import { Chart } from '../components/chart.tsx'
import { Card, Facts, Loaded } from '../components/display.tsx'
import { type Column, Table } from '../components/table.tsx'
import { number, sum } from '../format.ts'
import { useLive } from '../live.tsx'
import { linkTo } from '../router.ts'

type Figure = (node: LiveNode) => number
type Nodes = { nodes: readonly LiveNode[] }
type Outcome = readonly [name: string, count: number]

export function Overview(): VNode {
  const { samples } = useLive()
  return (
    <Loaded from={{ data: samples.at(-1) }}>
      {(sample) => (
        <>
          <Alarms sample={sample} />
          <Totals nodes={sample.nodes} />
          <Charts samples={samples} />
          <Accounting nodes={sample.nodes} />
        </>
      )}
    </Loaded>
  )
}

function Alarms({ sample }: { sample: LiveEvent }): VNode {
  const { nodes } = sample
  const alarms = alarmsOf(sample)
  if (alarms.length > 0) return <AlarmList alarms={alarms} showsNodes={nodes.some(({ links }) => links.length > 0)} />
  const isUnused = nodes.every(({ sessions }) => sessions === 0)
  return (
    <p class="notice good">
      No active alarms.{' '}
      {isUnused && (
        <>
          There are no clients yet: connect a device, or use the <a href={linkTo('test-client')}>test client</a>.
        </>
      )}
    </p>
  )
}

function Totals({ nodes }: Nodes): VNode {
  const totals = {
    'Connected clients': sum(nodes, (node) => node.clients),
    Subscriptions: sum(nodes, (node) => node.subscriptions),
    'Messages in / s': sum(nodes, (node) => node.rates.messagesIn),
    'Messages out / s': sum(nodes, (node) => node.rates.messagesOut),
    'Queued messages': sum(nodes, (node) => node.messages.queued),
    'Retained messages': Math.max(0, ...nodes.map((node) => node.retainedMessages)),
  }
  return <Facts large of={totals} />
}

function Charts({ samples }: { samples: readonly LiveEvent[] }): VNode {
  const seconds = samples.map(({ at }) => Date.parse(at) / 1000)
  const total = (figure: Figure): number[] => samples.map(({ nodes }) => sum(nodes, figure))
  const worst = (figure: Figure): number[] => samples.map(({ nodes }) => Math.max(0, ...nodes.map(figure)))
  const charts = {
    'Messages / s': { in: total(({ rates }) => rates.messagesIn), out: total(({ rates }) => rates.messagesOut) },
    'Traffic, KiB / s': {
      in: total(({ rates }) => rates.bytesIn / 1024),
      out: total(({ rates }) => rates.bytesOut / 1024),
    },
    Connections: { clients: total((node) => node.clients), sessions: total((node) => node.sessions) },
    'Queue depth': { messages: total((node) => node.messages.queued) },
    'Commit latency, ms': {
      mean: worst(({ commits }) => commits?.meanMs ?? 0),
      p99: worst(({ commits }) => commits?.p99Ms ?? 0),
    },
    'Event loop delay, ms': {
      p99: worst(({ eventLoop }) => eventLoop.delayP99Ms),
      max: worst(({ eventLoop }) => eventLoop.delayMaxMs),
    },
  }
  return (
    <div class="charts">
      {Object.entries(charts).map(([title, series]) => (
        <Chart key={title} title={title} seconds={seconds} series={series} />
      ))}
    </div>
  )
}

function Accounting({ nodes }: Nodes): VNode {
  const total = (name: Exclude<keyof LiveNode['messages'], 'dropped'>): number =>
    sum(nodes, ({ messages }) => messages[name])
  const reasons = new Set(nodes.flatMap(({ messages }) => Object.keys(messages.dropped)))
  const dropped = [...reasons].map((reason): Outcome => [
    `Dropped: ${reason}`,
    sum(nodes, ({ messages }) => messages.dropped[reason as keyof NodeAccount['dropped']] ?? 0),
  ])
  return (
    <div class="columns">
      <Outcomes
        title="Published messages"
        total={total('published')}
        rows={[
          ['With a subscriber', total('matched')],
          ['Without a subscriber', total('unmatched')],
          ['Refused', total('refused')],
        ]}
      />
      <Outcomes
        title="Copies for subscribers"
        total={total('copies')}
        rows={[
          ['Delivered', total('delivered')],
          ['Queued or in flight', total('queued')],
          ...(dropped.length > 0 ? dropped : [['Dropped', 0] as const]),
        ]}
      />
    </div>
  )
}

function Outcomes({ title, total, rows }: { title: string; total: number; rows: readonly Outcome[] }): VNode {
  const columns: Column<Outcome>[] = [
    { head: 'Outcome', cell: ([name]) => name },
    { head: 'Count', cell: ([, count]) => count, right: true },
    { head: 'Share', cell: ([, count]) => `${number((100 * count) / total)} %`, right: true },
  ]
  return (
    <Card title={title} actions={<span class="legend">{number(total)} since the start</span>}>
      <Table columns={columns} rows={total === 0 ? [] : rows}>
        None yet.
      </Table>
    </Card>
  )
}
