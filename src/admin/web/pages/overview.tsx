import type { VNode } from 'preact'
import type { LiveEvent, LiveNode } from '../../api/dashboard.ts'
import type { NodeAccount } from '../../api/status.ts'
import { AlarmList, distinctAlarms } from '../components/alarms.tsx'
import { DeviceCounts } from '../components/device-counts.tsx'
import { Card, Facts, Loaded } from '../components/display.tsx'
import { History, type Panel } from '../components/history.tsx'
import { listenerColumn, Nodes } from '../components/nodes.tsx'
import { type Column, Table } from '../components/table.tsx'
import { bytesText, number, plural, sum, words } from '../format.ts'
import { useLive } from '../live.tsx'
import { linkTo } from '../router.ts'
import '../styles/overview.css'

type OfNodes = { nodes: readonly LiveNode[] }
type Outcome = readonly [name: string, count: number]

const panels: readonly Panel[] = [
  ['Messages / s', { in: 'messagesIn', out: 'messagesOut' }],
  ['Drops / s', { 'dropped copies': 'dropped', 'rejected messages': 'refused' }],
  ['Connections', { clients: 'clients', sessions: 'sessions' }],
  ['Traffic / s', { in: 'bytesIn', out: 'bytesOut' }, bytesText],
  ['Queued for clients', { messages: 'queued' }],
  ['Commit latency, ms', { mean: 'commitMeanMs', p99: 'commitP99Ms' }],
  ['Event loop delay, ms', { max: 'delayMaxMs' }],
  ['Memory', { resident: 'residentBytes' }, bytesText],
]

export function Overview(): VNode {
  return (
    <Loaded from={{ data: useLive().sample }}>
      {(sample) => (
        <>
          <Alarms sample={sample} />
          <Totals nodes={sample.nodes} />
          <Letters nodes={sample.nodes} />
          <Forwarding nodes={sample.nodes} />
          <DeviceCounts title="Devices" filter={{}} />
          <Nodes sample={sample} more={[listenerColumn]} />
          <History panels={panels} />
          <Accounting nodes={sample.nodes} />
        </>
      )}
    </Loaded>
  )
}

function Alarms({ sample }: { sample: LiveEvent }): VNode {
  const { nodes } = sample
  const alarms = distinctAlarms(sample)
  if (alarms.length > 0) return <AlarmList alarms={alarms} showsNodes={nodes.some(({ links }) => links.length > 0)} />
  const isUnused = sample.unreachable === undefined && nodes.every(({ sessions }) => sessions === 0)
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

function Totals({ nodes }: OfNodes): VNode {
  const totals = {
    'Connected clients': sum(nodes, (node) => node.clients),
    Subscriptions: sum(nodes, (node) => node.subscriptions),
    'Messages in / s': sum(nodes, (node) => node.rates.messagesIn),
    'Messages out / s': sum(nodes, (node) => node.rates.messagesOut),
    'Queued for clients': sum(nodes, (node) => node.messages.queued),
    'Retained messages': Math.max(0, ...nodes.map((node) => node.retainedMessages)),
  }
  return <Facts large of={totals} />
}

function Letters({ nodes }: OfNodes): VNode | null {
  const waiting = sum(nodes, (node) => node.waitingLetters ?? 0)
  return waiting === 0 ? null : (
    <p class="notice warn">
      <a href={linkTo('dead-letters')}>{plural(waiting, 'dead letter')}</a> {waiting === 1 ? 'waits' : 'wait'} for
      replay or removal.
    </p>
  )
}

/** The totals count only the messages for the clients of each node. */
function Forwarding({ nodes }: OfNodes): VNode | null {
  const waiting = sum(nodes, ({ forwarding }) => forwarding?.waiting ?? 0)
  const dropped = sum(nodes, ({ forwarding }) => forwarding?.dropped ?? 0)
  const counts = [
    ...(waiting > 0 ? [`${plural(waiting, 'message')} waiting for unreachable nodes`] : []),
    ...(dropped > 0 ? [`${plural(dropped, 'message')} for other nodes dropped since the start`] : []),
  ]
  return counts.length === 0 ? null : <p class="notice warn">Not included: {counts.join(', and ')}.</p>
}

function Accounting({ nodes }: OfNodes): VNode {
  const total = (name: Exclude<keyof LiveNode['messages'], 'dropped'>): number =>
    sum(nodes, ({ messages }) => messages[name] ?? 0)
  // The statistics that the broker publishes for nobody are no traffic.
  const unread = sum(nodes, (node) => node.unmatchedSys ?? 0)
  const reasons = new Set(nodes.flatMap(({ messages }) => Object.keys(messages.dropped)))
  const dropped = [...reasons].map((reason): Outcome => [
    `Dropped: ${words(reason)}`,
    sum(nodes, ({ messages }) => messages.dropped[reason as keyof NodeAccount['dropped']] ?? 0),
  ])
  return (
    <div class="columns">
      <Outcomes
        title="Published messages"
        total={total('published') - unread}
        rows={[
          ['With a subscriber', total('matched')],
          ['Without a subscriber', total('unmatched') - unread],
          ['Rejected', total('refused')],
        ]}
      />
      <Outcomes
        title="Copies for subscribers"
        total={total('copies')}
        rows={[
          ['Delivered', total('delivered')],
          ['Queued or in flight', total('queued')],
          ['Kept as dead letters', total('deadLetters')],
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
    <Card title={title} actions={<span class="total">{number(total)} since the start</span>}>
      <Table columns={columns} rows={total === 0 ? [] : rows}>
        None yet.
      </Table>
    </Card>
  )
}
