import { Command } from 'commander'
import { namesStore, otherBroker, storeDataHelp, type StoreFlags, storeFlags } from '../support/access/flags.ts'
import { ConfigOption } from '../support/config-option.ts'
import { applyHelp, commandGroup } from '../support/flags.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import type { Io } from '../support/io.ts'

export interface DefsFlags extends StoreFlags, ShowFlags {
  readonly prune?: true
  readonly virtualHost?: string
}

/** `godwit defs`: copies definitions between brokers. */
export function defsCommand(io: Io): Command {
  return commandGroup(
    'defs',
    'export, import and compare definitions: users, rules, bans, tenants, queues, streams, exchanges, outputs',
  )
    .addCommand(exportCommand(io))
    .addCommand(importCommand(io))
    .addCommand(diffCommand(io))
}

function command(name: string, description: string): Command {
  return storeFlags(new Command(name))
    .description(description)
    .addOption(new ConfigOption('broker configuration file', otherBroker).locatingIf(namesStore))
}

const exportHelp = `
The export includes the queues and streams in the configuration file, and durable AMQP queue declarations. Others are
covered by backups. Only stored outputs are exported, without their connectors. Exchanges and bindings
are exported if they and their queues are durable.`

function exportCommand(io: Io): Command {
  return command('export', 'write the definitions as JSON, including password hashes')
    .argument('[file]', 'file to write, or - for stdout', '-')
    .option('--data <directory>', storeDataHelp)
    .option('--yes', 'replace an existing file without asking')
    .addHelpText('after', exportHelp)
    .action(async (file: string, flags: DefsFlags) =>
      (await import('./defs/actions.ts')).exportDefinitions(file, flags, io),
    )
}

const importHelp = `
Named entries, such as users, are added or replaced one by one; the list of permissions is replaced as a whole. Nothing
is changed if a definition is invalid. A running broker applies the changes immediately.

A RabbitMQ definitions.json adds tenants, users, permissions, exchanges, queues and bindings to a running broker,
and never changes existing users. A Mosquitto dynamic-security.json becomes users and permissions. An acl.conf from
EMQX replaces the permissions in the configuration file; anything that its rules do not match is denied. Warnings list
what cannot be imported.`

const virtualHostHelp = 'virtual host name, for a RabbitMQ export of a single virtual host'

function importCommand(io: Io): Command {
  return showFlags(
    command('import', 'write definitions to the configuration file, the users file and the built-in database'),
  )
    .argument('<file>', 'file from godwit defs export, RabbitMQ, Mosquitto or EMQX (see below), or - for stdin')
    .option('--data <directory>', applyHelp)
    .option('--virtual-host <name>', virtualHostHelp)
    .option('--prune', 'also remove definitions that are not in the file')
    .option('--dry-run', 'show what would change, and change nothing')
    .option('--yes', 'do not ask before replacing or removing definitions')
    .addHelpText('after', importHelp)
    .action(async (file: string, flags: DefsFlags) =>
      (await import('./defs/actions.ts')).importDefinitions(file, flags, io),
    )
}

function diffCommand(io: Io): Command {
  return showFlags(command('diff', 'compare the configuration with a definitions file; exit code 1 if they differ'))
    .option('--data <directory>', storeDataHelp)
    .option('--virtual-host <name>', virtualHostHelp)
    .argument('<file>', 'file from godwit defs export, or - for stdin')
    .action(async (file: string, flags: DefsFlags) =>
      (await import('./defs/actions.ts')).diffDefinitions(file, flags, io),
    )
}
