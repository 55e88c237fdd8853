import type { Command } from 'commander'
import { logInLink } from '../../admin/dashboard/link.ts'
import { api } from '../../api/index.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import type { Io } from '../support/io.ts'
import { escapeControls } from '../support/terminal.ts'

/** `godwit dashboard`: prints a new log-in link. */
export function dashboardCommand(io: Io): Command {
  return adminCommand('dashboard', 'print a link to the web dashboard, valid for one log-in within 10 minutes')
    .option('--json', 'print JSON')
    .action(async (flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const { code, publicUrl, ...rest } = await client.call(api.logIn.code, {})
      const url = logInLink(publicUrl ?? client.origin, code)
      io.stdout.write(`${flags.json ? JSON.stringify({ ...rest, url }) : escapeControls(url)}\n`)
    })
}
