import { type Command, Option } from 'commander'
import type { AdminFlags } from '../admin/client.ts'
import type { Io } from '../io.ts'

/** Flags of commands that work on files or on the store of a running broker. */
export interface StoreFlags extends AdminFlags {
  readonly stored?: true
}

export function storeFlags(command: Command): Command {
  const option = (flags: string, text: string): Option => new Option(flags, text).conflicts(['file', 'aclFile'])
  return command
    .addOption(
      option(
        '--stored',
        'use the built-in database of the running broker and its cluster; needed only to create an entry there',
      ),
    )
    .addOption(option('--admin <host:port>', "the broker's REST API address; implies --stored"))
    .addOption(option('--context <name>', 'broker context saved with godwit context add; implies --stored'))
    .option('--token-file <file>', 'API token file (default: the one in the data directory)')
}

export const storeDataHelp = 'data directory of the running broker (default: the configured directory)'

export function namesStore({ stored, admin, context }: StoreFlags): boolean {
  return (stored ?? admin ?? context) !== undefined
}

/** What names the broker in place of a configuration file, as for other admin commands. */
export async function otherBroker(flags: StoreFlags, env: Io['env']): Promise<string | undefined> {
  return namesStore(flags) ? (await import('../admin/client.ts')).otherNode({ ...flags }, env) : undefined
}
