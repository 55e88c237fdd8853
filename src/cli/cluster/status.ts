import type { Command } from 'commander'
import type { ClusterStatus } from '../../api/cluster.ts'
import { api } from '../../api/index.ts'
import type { Io } from '../io.ts'
import { bytesText, plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { type Column, numbers, printJson, rowsText, showFlags, type ShowFlags } from '../output.ts'

/** `godwit cluster status`: shows the nodes, and the messages queued for each. */
export function statusCommand(io: Io): Command {
  const command = adminCommand('status', 'show the nodes as one of them sees them, and the messages that wait for each')
  return showFlags(command).action(async (flags: AdminFlags & ShowFlags) => {
    const client = await AdminClient.of(flags, io.env)
    const status = await client.call(api.cluster.status, {})
    if (flags.json) return printJson(io, status)
    if (io.stdout.isTTY) io.stdout.write(summary(status))
    io.stdout.write(rowsText(status.nodes, columns, flags, io))
  })
}

function summary({
  clusterId,
  state,
  clients,
  sessions,
  evicted,
  unserved,
  lost: { offline = 0 },
}: ClusterStatus): string {
  const who = clusterId === undefined ? 'a single node' : `cluster ${escapeControls(clusterId)}`
  const losses = [
    ...(evicted > 0 ? [`${plural(evicted, 'message')} dropped with evicted nodes`] : []),
    ...(unserved > 0 ? [`${plural(unserved, 'message')} for shared subscriptions without a member`] : []),
    ...(offline > 0 ? [`${plural(offline, 'message')} for clients of unreachable nodes`] : []),
  ]
  const lost = losses.length > 0 ? `lost since the start: ${losses.join(', ')}\n` : ''
  const gone = state === 'evicted' ? 'the other nodes have evicted this node: restart it\n' : ''
  return `${who}, ${escapeControls(state)}; here ${plural(clients, 'client')}, ${plural(sessions, 'session')}\n${gone}${lost}\n`
}

const columns: readonly Column<ClusterStatus['nodes'][number]>[] = [
  'node',
  { head: 'STATE', plain: ({ state, draining }) => (draining && state !== 'dead' ? 'draining' : state) },
  'address',
  { head: 'INCARNATION', plain: ({ incarnation }) => incarnation, right: true },
  // The wire version.
  { head: 'LINK', plain: ({ version }) => version, shown: ({ version }) => (version === 0 ? '-' : `v${version}`) },
  numbers('WAITING', ({ queueMessages }) => queueMessages),
  numbers('BYTES', ({ queueBytes }) => queueBytes, bytesText),
  { head: 'HANDOFF', plain: ({ handoff }) => handoff, shown: ({ handoff }) => (handoff ? 'yes' : 'no') },
  numbers('DROPPED', ({ droppedQos0 }) => droppedQos0),
  numbers('REFUSED', ({ refused }) => refused),
]
