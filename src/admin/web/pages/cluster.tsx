import type { VNode } from 'preact'
import { type AnswerOf, api } from '../../api/index.ts'
import type { LiveLink, LiveNode } from '../../api/dashboard.ts'
import { shownState, shownSuccessor } from '../../api/node-state.ts'
import type { ReplicaReport } from '../../api/replica.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, Loaded } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { Nodes } from '../components/nodes.tsx'
import { type Column, Table } from '../components/table.tsx'
import { bytesText, plural, sum, visible } from '../format.ts'
import { useLive } from '../live.tsx'
import { useAnswer } from '../polling.ts'
import type { PageProps } from '../router.ts'

const nodeColumns: Column<LiveNode>[] = [
  { head: 'Sessions', cell: (row) => row.sessions, right: true },
  { head: 'In / s', cell: (row) => row.rates.messagesIn, right: true },
  { head: 'Out / s', cell: (row) => row.rates.messagesOut, right: true },
  { head: 'Event loop', cell: (row) => `${Math.round(row.eventLoop.utilization * 100)} %`, right: true },
]

const successorColumn: Column<LiveNode> = { head: 'Successor', cell: (row) => shownSuccessor(row.successor) }

const linkColumns: Column<LiveLink & { from: string }>[] = [
  { head: 'Link', cell: (row) => `${row.from} → ${row.node}` },
  { head: 'Other node', cell: (row) => <Badge state={shownState(row)} /> },
  { head: 'Connected', cell: (row) => row.up },
  { head: 'Messages / s', cell: (row) => row.messagesOut, right: true },
  { head: 'Lag, messages', cell: (row) => row.queueMessages, right: true },
  { head: 'Lag, size', cell: (row) => bytesText(row.queueBytes), right: true },
]

const replicaColumns: Column<ReplicaReport & { node: string }>[] = [
  { head: 'Node', cell: (row) => row.node },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Stands in for', cell: (row) => row.standIns.join(', ') },
  { head: 'Last error', cell: (row) => row.lastFault },
  { head: 'Commits', cell: (row) => row.commits, right: true },
  { head: 'Lag', cell: (row) => bytesText(row.missingBytes), right: true },
  { head: 'Action', cell: ({ node }) => <Rebuild node={node} />, right: true },
]

export function Cluster({ query }: PageProps): VNode {
  return (
    <>
      <Unbalanced />
      <Loaded from={{ data: useLive().sample }}>
        {(sample) => (
          <>
            <Nodes
              sample={sample}
              more={sample.nodes.some(({ successor }) => successor) ? [...nodeColumns, successorColumn] : nodeColumns}
              marked={query.node}
              action={({ node, state, live }) =>
                state === 'dead' ? (
                  <Evict node={node} />
                ) : state !== 'taken-over' && live?.links.some(({ up }) => up) ? (
                  <Drain node={node} />
                ) : undefined
              }
            />
            <Card title="Links">
              <Table
                columns={linkColumns}
                rowClass={({ up, state }) => (up || state === 'left' ? undefined : 'bad')}
                rows={sample.nodes.flatMap(({ node, links }) => links.map((link) => ({ ...link, from: node })))}
              >
                There are no other nodes. To create a cluster, see <code>godwit cluster init --help</code>.
              </Table>
            </Card>
          </>
        )}
      </Loaded>
      <Card title="Replication">
        <Loaded from={useAnswer(api.replica.status, {})}>
          {({ nodes }) => (
            <Table
              columns={replicaColumns}
              rows={nodes.flatMap(({ node, replica }) => (replica ? [{ node, ...replica }] : []))}
            >
              No node has a replica. Configure <code>replica</code> to keep a copy in PostgreSQL.
            </Table>
          )}
        </Loaded>
      </Card>
    </>
  )
}

function Unbalanced(): VNode {
  const { unbalanced = [] } = useAnswer(api.cluster.status, {}).data ?? {}
  return (
    <>
      {unbalanced.map(({ node, partitions }) => (
        <div key={node} class="notice warn">
          Node {node} has {plural(partitions, 'partition')} fewer than its fair share. Run{' '}
          <code>godwit cluster rebalance</code>.
        </div>
      ))}
    </>
  )
}

function Evict({ node }: { node: string }): VNode {
  const done = ({ lost, kept = 0 }: AnswerOf<typeof api.cluster.evict>): string => {
    return `Node ${node} was evicted, and its data was abandoned. This node kept ${plural(kept, 'message')} for its subscribers, and dropped ${plural(lost.messages, 'message')}; the alarm "dropped" also counts the losses of the other nodes.`
  }
  const question = `Permanently remove node ${node} from the cluster? Messages queued for it on other nodes are kept until their recipients return, or become dead letters.`
  const details = async (): Promise<VNode> => {
    const items = (await call(api.cluster.inventory, { of: node })).items.filter((item) => item.node === node)
    const copy = (await call(api.cluster.status, {})).copies?.find((one) => one.node === node)
    return (
      <div class="notice warn">
        {items.length === 0 ? 'Nothing is known to be stored on it.' : 'This abandons:'}
        <ul>
          {items.map(({ text }) => (
            <li key={text}>{visible(text)}</li>
          ))}
        </ul>
        {copy && <p>An eviction does not use the replica, but {visible(`${copy.text}; ${copy.remedy}`)}.</p>}
      </div>
    )
  }
  return (
    <Destructive
      label="Evict"
      scope="admin"
      question={question}
      route={api.cluster.evict}
      input={() => ({ node })}
      details={details}
      done={done}
    />
  )
}

function Rebuild({ node }: { node: string }): VNode {
  const run = (): Promise<string> =>
    call(api.replica.rebuild, { node }).then(() => `Node ${node} started copying its data to the replica.`)
  const question = `Copy all data from node ${node} to the PostgreSQL replica again?`
  return <Action label="Rebuild" scope="admin" question={question} run={run} />
}

function Drain({ node }: { node: string }): VNode {
  const run = async ({ rate }: Values): Promise<string> => {
    const {
      moved,
      remaining,
      waiting,
      sources = [],
      unmoved = sources,
    } = await call(api.cluster.drain, { clientsPerSecond: Number(rate), node })
    const messages = sum(waiting, (queue) => queue.messages)
    if (remaining + messages + unmoved.length === 0)
      return `Node ${node} was drained: ${plural(moved, 'session')} moved.`
    const rest = [plural(remaining, 'session'), `${plural(messages, 'message')} for other nodes`, ...unmoved]
    throw new Error(`Node ${node} has not left the cluster. It still holds ${rest.join(', ')}.`)
  }
  return (
    <Action
      label="Drain"
      scope="admin"
      question={`Move all clients and sessions of node ${node} to other nodes? It then leaves the cluster and stops.`}
      run={run}
    >
      <Field label="Clients per second" name="rate" type="number" min={1} defaultValue="100" required />
    </Action>
  )
}
