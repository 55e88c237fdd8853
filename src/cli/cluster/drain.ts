import type { Command } from 'commander'
import type { DrainReport } from '../../api/cluster.ts'
import { api } from '../../api/index.ts'
import { decimal } from '../flags.ts'
import { CliError, Exit, interruptible, type Io, note } from '../io.ts'
import { printJson } from '../output.ts'
import { Progress } from '../progress.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'

const help = `
The node accepts no new clients, sends its clients to other nodes (MQTT 5: 0x9D with a server reference), moves their
sessions, leaves the cluster and ends. If something cannot be moved, the command reports it, and the node stays in the
cluster. The node continues even if this command is interrupted.

A node with queues or streams moves its sessions, and stays in the cluster to serve them. Give each another node
(godwit queues add NAME --node OTHER, or streams add), and drain again when their messages on this node are gone.`

/** `godwit cluster drain`: moves all sessions of a node, and removes it from the cluster. */
export function drainCommand(io: Io): Command {
  return adminCommand('drain', 'move all sessions to other nodes, then take the node out of the cluster')
    .option('--rate <clients>', 'clients to move per second (default: 100)', decimal(0.1, 1_000_000))
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action((flags: DrainFlags) => drain(flags, io))
}

interface DrainFlags extends AdminFlags {
  readonly rate?: number
}

async function drain(flags: DrainFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const request = client.call(api.cluster.drain, { clientsPerSecond: flags.rate ?? 100 }, Infinity)
  const progress = new Progress(io)
  progress.poll(() => statusText(client))
  const answer = await interruptible(io, request).finally(() => progress.end())
  if (flags.json) printJson(io, answer)
  else note(io, `${plural(answer.moved, 'session')} moved`)
  const failure = failureText(answer)
  if (failure !== undefined) throw new CliError(Exit.failure, failure)
  if (!flags.json) note(io, 'the node has left the cluster, and stops')
}

/** Ignores errors: the node may stop at any moment, and the drain request returns the result. */
async function statusText(client: AdminClient): Promise<string | undefined> {
  const status = await client.call(api.cluster.status, {}).catch(() => undefined)
  return status && `draining: ${plural(status.clients, 'client')}, ${plural(status.sessions, 'session')} remaining`
}

/** Why the node has not left the cluster; undefined if it has. */
function failureText({ remaining, waiting, sources = [] }: DrainReport): string | undefined {
  if (remaining > 0)
    return `${plural(remaining, 'session')} could not be moved: the node still has them, and has not left the cluster; try again, or see its log`
  const queues = waiting.map(({ node, messages }) => `${plural(messages, 'message')} for ${escapeControls(node)}`)
  if (queues.length > 0)
    return `${queues.join(', ')} could not be delivered, because that node cannot be reached: this node has not left the cluster, and accepts no clients; try again when the other node is back, or evict it first`
  return sources.length > 0 ? stayingText(sources) : undefined
}

function stayingText(sources: readonly string[]): string {
  const names = escapeControls(sources.slice(0, 10).join(', ')) + (sources.length > 10 ? ', …' : '')
  return (
    `the node stays in the cluster without clients, because it stores ${names}. Give each another node ` +
    '(godwit queues add NAME --node OTHER, or streams add), and drain again when their messages on this node are ' +
    'consumed or trimmed. To give them up, run godwit cluster leave. For maintenance, the node can be stopped now'
  )
}
