import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import { confirm } from '../confirm.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { printJson } from '../output.ts'
import { bytesText, plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'

const help = `
Run it on every node that has messages for the lost node: each has its own queue.`

/** `godwit cluster evict NODE`: removes a lost node, and drops the messages queued for it. */
export function evictCommand(io: Io): Command {
  return adminCommand('evict', 'forget a node that will not come back, and drop the messages that wait for it')
    .argument('<node>', 'name of the node, as shown by status')
    .option('--yes', 'do not ask for confirmation')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (node: string, flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const { nodes } = await client.call(api.cluster.status, {})
      const found = nodes.find((one) => one.node === node)
      const name = escapeControls(node)
      if (!found) throw new CliError(Exit.notFound, `no node is named ${name}`)
      const { queueMessages, queueBytes, state } = found
      const queue = `${plural(queueMessages, 'message')} (${bytesText(queueBytes)})`
      const question = `${name} is ${state}. Evict it, and drop the ${queue} that wait for it here?`
      await confirm(io, question, flags.yes)
      const answer = await client.call(api.cluster.evict, { node })
      if (flags.json) return printJson(io, answer)
      const { messages, bytes } = answer.lost
      note(io, `${name} was evicted; ${plural(messages, 'message')} (${bytesText(bytes)}) dropped`)
      note(io, 'if it is still running, restart it: it may not know that it was evicted')
    })
}
