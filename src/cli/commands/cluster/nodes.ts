import { setTimeout as wait } from 'node:timers/promises'
import { Argument, type Command } from 'commander'
import type { ClusterStatus, GivenUp, TableReport, Verified } from '../../../admin/api/cluster.ts'
import { drainFailure } from '../../../admin/api/drain-failure.ts'
import { api, type AnswerOf } from '../../../admin/api/index.ts'
import { shownState, shownSuccessor } from '../../../admin/api/node-state.ts'
import type { BrokerStatus } from '../../../admin/api/status.ts'
import { AdminClient, adminCommand, AdminRefusal, type AdminFlags } from '../../support/admin/client.ts'
import { confirm } from '../../support/confirm.ts'
import { decimal } from '../../support/flags.ts'
import { CliError, Exit, interruptible, note, type Io, noteLines } from '../../support/io.ts'
import {
  type Column,
  isForScreen,
  jsonLine,
  numbers,
  printJson,
  rowsText,
  showFlags,
  type ShowFlags,
} from '../../support/output.ts'
import { Progress } from '../../support/progress.ts'
import { bytesText, countText, escapeControls, plural } from '../../support/text.ts'
import { alarmLines, statusFlags, type StatusFlags, wrapped } from '../status.ts'
import { evictionLines, watchLosses } from './eviction-losses.ts'

const statusHelp = `
WAITING counts the messages that this node has queued for another node. With a replica, FAILOVER shows whether a node's
successor is ready to take over, or "-" if it has none, like the first upgraded node in a rolling upgrade.
--wide and piped output show each node's address, link, queue and successor.`

/** `godwit cluster status`: shows the nodes, and the messages queued for each. */
export function statusCommand(io: Io): Command {
  return statusFlags(adminCommand('status', "show each node's state, clients, traffic, queued messages and alarms"))
    .addHelpText('after', statusHelp)
    .action(async (flags: AdminFlags & StatusFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const status = await client.call(api.cluster.status, {})
      if (flags.json) return printJson(io, status)
      const notes = [...statusNotes(status)]
      if (!isForScreen(flags, io)) {
        io.stdout.write(rowsText(status.nodes, allColumns(status), flags, io))
        for (const line of notes) note(io, line)
        return
      }
      // The membership is still of use when the figures of the nodes are not available.
      const overview = await client.call(api.diagnostics.status, {}).catch((error: unknown) => {
        if (error instanceof CliError) return error
        throw error
      })
      io.stdout.write(clusterScreen(status, overview, flags, io))
      for (const line of notes) noteLines(io, wrapped(`${escapeControls(line)}\n`, io).trimEnd())
    })
}

export function clusterScreen(
  status: ClusterStatus,
  overview: BrokerStatus | Error,
  flags: StatusFlags,
  io: Io,
): string {
  const hasFailed = overview instanceof Error
  const overviews = new Map(hasFailed ? [] : overview.nodes.map((one) => [one.node, one]))
  const rate = (head: string, key: 'messagesIn' | 'messagesOut'): Column<Member> =>
    numbers(
      head,
      ({ node }) => overviews.get(node)?.rates[key],
      (value) => countText(Math.round(value)),
    )
  const load = [
    numbers<Member>('CLIENTS', ({ node }) => overviews.get(node)?.clients),
    rate('IN/S', 'messagesIn'),
    rate('OUT/S', 'messagesOut'),
  ]
  const details = flags.wide
    ? allColumns(status).slice(leadColumns.length)
    : [waitingColumn, ...(hasSuccessors(status) ? [failoverColumn] : [])]
  const rows = rowsText(status.nodes, [...leadColumns, ...load, ...details], flags, io)
  const alarms = hasFailed
    ? `could not read clients, traffic and alarms: ${escapeControls(overview.message)}\n`
    : alarmLines(overview)
  return wrapped(`${summary(status)}${rows}\n${alarms}`, io)
}

function* statusNotes({ nodes, room, copies = [], unbalanced = [] }: ClusterStatus): Iterable<string> {
  if (room?.devices === 0)
    yield `no capacity for more devices, because node ${room.node} is full: give it more memory, or delete devices`
  else if (room)
    yield `capacity for about ${plural(Number(room.devices.toPrecision(2)), 'more device')}; node ${room.node} will fill up first`
  const faults = new Map(nodes.flatMap(({ node, linkFault }) => (linkFault ? [[node, linkFault]] : [])))
  for (const [node, { text }] of faults) yield `no link to node ${node}: ${text}`
  yield* new Set(Array.from(faults.values(), ({ remedy }) => remedy))
  for (const { node, text, remedy } of copies) if (!faults.has(node)) yield* [text, remedy]
  for (const { node, standInOn } of nodes)
    if (standInOn !== undefined)
      yield `node ${node} has stopped or failed: node ${standInOn} is serving its data from the replica, and will move it to the running nodes unless ${node} returns soon`
  for (const { node, lost } of nodes)
    if (lost)
      yield `node ${node} has failed, and the other nodes have taken over its data: start or replace it, or run godwit cluster evict ${node}`
  for (const { node, partitions } of unbalanced)
    yield `node ${node} is ${plural(partitions, 'partition')} short of an even share: run godwit cluster rebalance`
}

function summary({
  clusterId,
  state,
  clients,
  sessions,
  evicted,
  unserved,
  lost: { offline = 0, 'queue-full': overflowed = 0 },
}: ClusterStatus): string {
  const who = clusterId === undefined ? 'a single node' : `cluster ${escapeControls(clusterId)}`
  const losses = [
    ...(evicted > 0 ? [`${plural(evicted, 'message')} dropped with evicted nodes`] : []),
    ...(unserved > 0 ? [`${plural(unserved, 'message')} for shared subscriptions with no members`] : []),
    ...(offline > 0 ? [`${plural(offline, 'message')} for clients of unreachable nodes`] : []),
    ...(overflowed > 0 ? [`${plural(overflowed, 'message')} for nodes whose queue was full`] : []),
  ]
  const lost = losses.length > 0 ? `lost since startup: ${losses.join(', ')}\n` : ''
  const gone = state === 'evicted' ? 'the other nodes have evicted this node: restart it\n' : ''
  return `${who}, ${escapeControls(state)}; ${plural(clients, 'client')} and ${plural(sessions, 'session')} on this node\n${gone}${lost}\n`
}

type Member = ClusterStatus['nodes'][number]

function hasSuccessors({ nodes }: ClusterStatus): boolean {
  return nodes.some(({ successor }) => successor)
}

function allColumns(status: ClusterStatus): readonly Column<Member>[] {
  return hasSuccessors(status) ? [...statusColumns, successorColumn] : statusColumns
}

const leadColumns: readonly Column<Member>[] = ['node', { head: 'STATE', plain: shownState }]
const waitingColumn = numbers<Member>('WAITING', ({ queueMessages }) => queueMessages)

const statusColumns: readonly Column<Member>[] = [
  ...leadColumns,
  'address',
  { head: 'INCARNATION', plain: ({ incarnation }) => incarnation, right: true },
  // The wire version.
  { head: 'LINK', plain: ({ version }) => version, shown: ({ version }) => (version === 0 ? '-' : `v${version}`) },
  waitingColumn,
  numbers('BYTES', ({ queueBytes }) => queueBytes, bytesText),
  { head: 'HANDOFF', plain: ({ handoff }) => handoff, shown: ({ handoff }) => (handoff ? 'yes' : 'no') },
  numbers('DROPPED', ({ droppedQos0 }) => droppedQos0),
  numbers('REFUSED', ({ refused }) => refused),
]

const failoverColumn: Column<Member> = {
  head: 'FAILOVER',
  plain: ({ successor }) => (successor ? (successor.ready ? 'ready' : 'not ready') : '-'),
}

const successorColumn: Column<Member> = {
  head: 'SUCCESSOR',
  plain: ({ successor }) => shownSuccessor(successor),
}

const drainHelp = `
The node stops accepting clients and redirects its connected clients to other nodes (MQTT 5: 0x9D with a server
reference). It moves its sessions, queues, streams, delayed messages, dead letters and open transactions, then leaves
the cluster and exits. If anything cannot be moved, the command reports it and the node stays in the cluster.
Interrupting this command does not stop the drain. A drained node rejoins if it is started again, so disable its
service or its container's restart policy first.`

/** `godwit cluster drain`: moves everything on a node, and removes it from the cluster. */
export function drainCommand(io: Io): Command {
  return adminCommand('drain', 'move all sessions and messages to other nodes, then remove the node from the cluster')
    .option('--rate <clients>', 'clients to move per second (default: 100)', decimal(0.1, 1_000_000))
    .option('--json', 'print JSON')
    .addHelpText('after', drainHelp)
    .action((flags: DrainFlags) => drain(flags, io))
}

const rejoinNote =
  'it rejoins if it is started again, even by a restart policy; check godwit cluster status before you delete its data'

interface DrainFlags extends AdminFlags {
  readonly rate?: number
}

async function drain(flags: DrainFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const request = client.call(api.cluster.drain, { clientsPerSecond: flags.rate ?? 100 }, Infinity)
  const answer = await withDrainProgress(io, client, request)
  if (flags.json) printJson(io, answer)
  else note(io, `${plural(answer.moved, 'session')} moved`)
  const failure = drainFailure(answer)
  if (failure !== undefined) throw new CliError(Exit.failure, escapeControls(failure))
  if (flags.json) return
  note(io, 'the node has left the cluster and is shutting down')
  note(io, rejoinNote)
}

async function withDrainProgress<Answer>(
  io: Io,
  client: AdminClient,
  request: Promise<Answer>,
  node?: string,
): Promise<Answer> {
  using progress = new Progress(io)
  progress.poll(() => statusText(client, node))
  return await interruptible(io, request)
}

/** Ignores errors: the node may stop at any moment, and the drain request returns the result. */
async function statusText(client: AdminClient, node: string | undefined): Promise<string | undefined> {
  const status = await client.call(api.cluster.status, { node }).catch(() => undefined)
  if (status?.state !== 'draining') return undefined
  const { clients, sessions, unmoved: [first, ...others] = [] } = status
  const text = `draining: ${plural(clients, 'client')}, ${plural(sessions, 'session')} remaining`
  if (first === undefined) return text
  return `${text}; ${others.length > 0 ? `${others.length + 1} other items, such as ` : ''}${escapeControls(first)}`
}

const leaveHelp = `
The node is drained first, as with godwit cluster drain, so its sessions and messages move to the other nodes. If the
drain cannot finish, the command fails, even with --yes. The last node of a cluster and a failed node's stand-in leave
without a drain: the command lists the data that will be given up and asks for confirmation. To stop a node
temporarily, stop its process instead: the other nodes then queue messages for it.`

/** `godwit cluster leave`: removes a node, after a drain if there are nodes that can take over. */
export function leaveCommand(io: Io): Command {
  return adminCommand('leave', "drain a node and remove it from the cluster, or stop a failed node's stand-in")
    .option('--node <name>', "another cluster node, or a failed node's stand-in")
    .option('--yes', 'do not ask for confirmation when a stand-in or the last node gives up data')
    .option('--json', 'print JSON')
    .addHelpText('after', leaveHelp)
    .action(async (flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const leave = (force: boolean) =>
        withDrainProgress(io, client, client.call(api.cluster.leave, { node: flags.node, force }, Infinity), flags.node)
      const answer = await leave(flags.yes ?? false).catch(async (error: unknown) => {
        if (!(error instanceof AdminRefusal) || error.error !== 'would-lose') throw error
        await confirm(io, `${error.message}. Leave anyway?`)
        return leave(true)
      })
      if (flags.json) return printJson(io, answer)
      const { sessions, messages, waiting } = answer.lost
      if (answer.moved !== undefined) note(io, `${plural(answer.moved, 'session')} moved`)
      note(io, 'the node has left the cluster and is shutting down')
      if (answer.moved !== undefined) note(io, rejoinNote)
      if (answer.givenUp) return recordGivenUp(io, 'given up:', answer.givenUp)
      for (const address of answer.sources ?? [])
        note(io, `${address} stays on the node: its messages are unavailable until the node is restarted`)
      if (sessions > 0) note(io, `${plural(sessions, 'session')} with ${plural(messages, 'message')} remain on it`)
      for (const { node, messages } of waiting) note(io, `${plural(messages, 'message')} for ${node} remain on it`)
    })
}

const evictHelp = `
The command first lists the data that will be lost, based on the node's last report. The other nodes keep queued and
new messages for its persistent sessions and shared subscriptions for 48 hours, and deliver them when the clients
resubscribe. Messages waiting for its queues and streams are kept for five minutes, or indefinitely if the queue or
stream is defined in the configuration. When that time is up, the messages become dead letters.`

function recordGivenUp(io: Io, head: string, items: readonly GivenUp[]): void {
  if (items.length > 0) note(io, head)
  for (const { text } of items) note(io, `  ${text}`)
}

/** `godwit cluster evict NODE`: removes a lost node. */
export function evictCommand(io: Io): Command {
  return adminCommand('evict', 'remove a permanently lost node from the cluster, giving up its data')
    .argument('<node>', 'node name, as shown by godwit cluster status')
    .option('--yes', 'do not ask for confirmation')
    .option('--json', 'print JSON')
    .addHelpText('after', evictHelp)
    .action(async (node: string, flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const { nodes, copies } = await client.call(api.cluster.status, {})
      const found = nodes.find((one) => one.node === node)
      const name = escapeControls(node)
      if (!found) throw new CliError(Exit.notFound, `node ${name} not found: see godwit cluster status`)
      const { queueMessages, queueBytes } = found
      const queue = `${plural(queueMessages, 'message')} (${bytesText(queueBytes)})`
      const question = `${name} is ${shownState(found)}, with ${queue} queued for it on this node. Evict it and give up its data?`
      const { items } = await client.call(api.cluster.inventory, { of: node })
      const stored = items.filter((item) => item.node === node)
      if (!(flags.json && flags.yes)) recordGivenUp(io, `evicting ${name} gives up:`, stored)
      const copy = copies?.find((one) => one.node === node)
      for (const line of copy ? [copy.text, copy.remedy] : []) note(io, line)
      await confirm(io, copy ? `An eviction does not use the replica. ${question}` : question, flags.yes)
      const lossesElsewhere = await watchLosses(client, nodes, node)
      const answer = await client.call(api.cluster.evict, { node })
      const lostElsewhere = await lossesElsewhere()
      if (flags.json) return printJson(io, { ...answer, lostElsewhere })
      for (const line of evictionLines(answer, nodes[0]?.node ?? '', lostElsewhere)) note(io, line)
      note(io, 'if it is still running, restart it: it may not know that it was evicted')
      note(io, 'to add a replacement node, set --join or cluster.join to the address of a running node')
    })
}

const routesHelp = `
verify compares table hashes with every node that this node is linked to. The exit code is 1 if tables that should
match differ, or if a running node does not respond.`

/** `godwit cluster routes [verify]`: shows and compares the subscription tables. */
export function routesCommand(io: Io): Command {
  return showFlags(adminCommand('routes', "show each node's subscription table, and check that all nodes agree"))
    .addArgument(new Argument('[verify]', 'compare the tables with those of the other nodes').choices(['verify']))
    .addHelpText('after', routesHelp)
    .action(async (verify: string | undefined, flags: AdminFlags & ShowFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const routes = verify === undefined ? await client.call(api.cluster.routes, {}) : await verified(client)
      io.stdout.write(flags.json ? jsonLine(routes) : rowsText(routes.tables, routesColumns, flags, io))
      if (routes.verified) checkTables(routes.verified, io)
    })
}

/** Number of comparisons, so that updates in transit do not count as differences. */
const maxAttempts = 10
const pauseMs = 500

async function verified(client: AdminClient): Promise<AnswerOf<typeof api.cluster.routes>> {
  for (let attempt = 1; ; attempt++) {
    const routes = await client.call(api.cluster.routes, { verify: '' })
    const { differences = [] } = routes.verified ?? {}
    if (attempt === maxAttempts || !differences.some(({ behind }) => behind)) return routes
    await wait(pauseMs)
  }
}

/** @throws CliError when the tables are not what they should be */
function checkTables({ asked, silent, differences }: Verified, io: Io): void {
  for (const { owner, peer, behind } of differences) {
    const how = behind ? 'has not caught up' : 'has different entries for the same version'
    note(io, `subscription table of ${owner}: ${peer} ${how}`)
  }
  for (const node of silent) note(io, `${node} is not responding`)
  if (differences.length > 0) throw new CliError(Exit.failure, `${plural(differences.length, 'table')} differ`)
  if (silent.length > 0) throw new CliError(Exit.failure, `${plural(silent.length, 'node')} did not respond`)
  note(io, `all tables match on this node and ${plural(asked.length, 'other')}`)
}

const routesColumns: readonly Column<TableReport>[] = [
  'node',
  { head: 'INCARNATION', plain: ({ incarnation }) => incarnation, right: true },
  { head: 'VERSION', plain: ({ version }) => version, right: true },
  numbers('ENTRIES', ({ entries }) => entries),
  'hash',
]
