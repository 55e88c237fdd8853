import type { Command } from 'commander'
import { atAddress, logInLink } from '../../admin/dashboard/link.ts'
import { api } from '../../admin/api/index.ts'
import { machine } from '../../base/platform/machine.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import type { Io } from '../support/io.ts'
import { escapeControls } from '../support/text.ts'

/** `godwit dashboard`: prints a new log-in link. */
export function dashboardCommand(io: Io): Command {
  return adminCommand('dashboard', 'print a link to the web dashboard, valid for one login within 10 minutes')
    .option('--json', 'print JSON')
    .action(async (flags: AdminFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const { code, publicUrl, lanAddress, ...rest } = await client.call(api.logIn.code, {})
      // Through a tunnel, the local network of the broker is not that of the browser.
      const ownAddress = machine.addresses().find((address) => address === lanAddress)
      const url = logInLink(publicUrl ?? atAddress(client.origin, ownAddress), code)
      io.stdout.write(`${flags.json ? JSON.stringify({ ...rest, url }) : escapeControls(url)}\n`)
    })
}
