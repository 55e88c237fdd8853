import type { Command } from 'commander'
import type { ClusterStatus, DrainReport } from '../../admin/control.ts'
import { decimal } from '../flags.ts'
import { CliError, Exit, interruption, type Io, note } from '../io.ts'
import { many } from '../store/text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import type { Staying } from './staying.ts'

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
    .action(async (flags: AdminFlags & { rate?: number; json?: true }) => {
      const client = await AdminClient.of(flags, io.env)
      const body = { clientsPerSecond: flags.rate ?? 100 }
      const drained = client.post<DrainReport>('/v1/cluster/drain', body, Infinity)
      const watch = showProgress(client, io)
      const interrupted = interruption(io)
      let answer: DrainReport & Staying
      try {
        answer = await Promise.race([drained, interrupted.asked])
      } finally {
        interrupted.stop()
        watch()
      }
      const { moved, remaining, waiting, sources = [] } = answer
      if (flags.json) io.stdout.write(`${JSON.stringify(answer)}\n`)
      else note(io, `${many(moved, 'session')} moved`)
      if (remaining > 0)
        throw new CliError(
          Exit.failure,
          `${many(remaining, 'session')} could not be moved: the node still has them, and has not left the cluster; try again, or see its log`,
        )
      if (waiting.length > 0)
        throw new CliError(
          Exit.failure,
          `${waiting.map(({ node, messages }) => `${many(messages, 'message')} for ${escapeControls(node)}`).join(', ')} could not be delivered, because that node cannot be reached: this node has not left the cluster, and accepts no clients; try again when the other node is back, or evict it first`,
        )
      if (sources.length > 0) throw new CliError(Exit.failure, stayingText(sources))
      if (!flags.json) note(io, 'the node has left the cluster, and stops')
    })
}

function stayingText(sources: readonly string[]): string {
  const names = escapeControls(sources.slice(0, 10).join(', ')) + (sources.length > 10 ? ', …' : '')
  return (
    `the node stays in the cluster without clients, because it stores ${names}. Give each another node ` +
    '(godwit queues add NAME --node OTHER, or streams add), and drain again when their messages on this node are ' +
    'consumed or trimmed. To give them up, run godwit cluster leave. For maintenance, the node can be stopped now'
  )
}

/** Shows the progress: in place on a terminal, else a line every 5 s. @returns a function that stops it */
function showProgress(client: AdminClient, { stderr }: Io): () => void {
  let ended = false
  let asking = false
  let drawn = false
  const look = async (): Promise<void> => {
    if (asking) return
    asking = true
    // Ignores errors: the node may stop at any moment, and the drain request returns the result.
    const status = await client.get<ClusterStatus>('/v1/cluster').catch(() => undefined)
    asking = false
    if (ended || !status) return
    const text = `draining: ${many(status.clients, 'client')}, ${many(status.sessions, 'session')} remaining`
    drawn = true
    stderr.write(stderr.isTTY ? `\r\u001b[K${text}` : `${text}\n`)
  }
  const timer = setInterval(() => void look(), stderr.isTTY ? 500 : 5000)
  return () => {
    ended = true
    clearInterval(timer)
    if (drawn && stderr.isTTY) stderr.write('\r\u001b[K')
  }
}
