import { setTimeout as wait } from 'node:timers/promises'
import { Argument, type Command } from 'commander'
import type { TableReport, Verified } from '../../api/cluster.ts'
import { type AnswerOf, api } from '../../api/index.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { plural } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { type Column, numbers, rowsText, showFlags, type ShowFlags } from '../output.ts'

const help = `
verify compares hashes of the tables with every node that this one has a link to. The exit code is 1 when tables
differ that should be the same, or when a running node does not answer.`

/** `godwit cluster routes [verify]`: shows and compares the subscription tables. */
export function routesCommand(io: Io): Command {
  return showFlags(
    adminCommand('routes', 'show the subscription table of each node, and whether all nodes have the same'),
  )
    .addArgument(new Argument('[verify]', 'compare the tables with those of the other nodes').choices(['verify']))
    .addHelpText('after', help)
    .action(async (verify: string | undefined, flags: AdminFlags & ShowFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const routes = verify === undefined ? await client.call(api.cluster.routes, {}) : await verified(client)
      io.stdout.write(flags.json ? `${JSON.stringify(routes)}\n` : rowsText(routes.tables, columns, flags, io))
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
    const how = behind ? 'has not caught up' : 'has other entries under the same version'
    note(io, `the table of ${escapeControls(owner)}: ${escapeControls(peer)} ${how}`)
  }
  for (const node of silent) note(io, `${escapeControls(node)} does not answer`)
  if (differences.length > 0) throw new CliError(Exit.failure, `${plural(differences.length, 'table')} differ`)
  if (silent.length > 0) throw new CliError(Exit.failure, `${plural(silent.length, 'node')} could not be asked`)
  note(io, `all tables are the same on this node and ${plural(asked.length, 'other')}`)
}

const columns: readonly Column<TableReport>[] = [
  'node',
  { head: 'INCARNATION', plain: ({ incarnation }) => incarnation, right: true },
  { head: 'VERSION', plain: ({ version }) => version, right: true },
  numbers('ENTRIES', ({ entries }) => entries),
  'hash',
]
