import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import { confirm } from '../confirm.ts'
import { type Io, note } from '../io.ts'
import { printJson } from '../output.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags, AdminRefusal } from '../admin/client.ts'

const help = `
The other nodes forget this node, and it ends. Its remaining sessions are not available until it is started again, and
messages that it has stored for unreachable nodes may never be delivered. To move sessions first, use drain. To stop a
node for a while, end its process instead: the other nodes then keep messages for it.`

/** `godwit cluster leave`: removes a node without moving its sessions. */
export function leaveCommand(io: Io): Command {
  return adminCommand('leave', 'take a node out of the cluster at once, without moving its sessions')
    .option('--node <name>', 'another node of the cluster, or the stand-in of a failed one')
    .option('--yes', 'do not ask for confirmation when sessions, queues or streams stay on the node')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const leave = (force: boolean) => client.call(api.cluster.leave, { node: flags.node, force })
      const answer = await leave(flags.yes ?? false).catch(async (fault: unknown) => {
        if (!(fault instanceof AdminRefusal) || fault.error !== 'would-lose') throw fault
        await confirm(io, `${fault.message}. Leave anyway?`)
        return leave(true)
      })
      if (flags.json) return printJson(io, answer)
      const { sessions, messages, waiting } = answer.lost
      note(io, 'the node has left the cluster, and stops')
      for (const address of answer.sources ?? [])
        note(
          io,
          `${escapeControls(address)} stays on the node: its messages are not available until the node is started again`,
        )
      if (sessions > 0) note(io, `${plural(sessions, 'session')} with ${plural(messages, 'message')} remain on it`)
      for (const { node, messages } of waiting)
        note(io, `${plural(messages, 'message')} for ${escapeControls(node)} remain on it`)
    })
}
