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
    .addOption(new ConfigOption('configuration file of the broker', otherBroker).locatingIf(namesStore))
}

const exportHelp = `
The queues and streams of the configuration file are exported, and the declarations of durable AMQP queues. Others are
part of a backup. Of the outputs, only the stored ones are exported, without their connectors. Exchanges and bindings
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
is changed if a definition is invalid. A running broker gets the changes at once.

The definitions.json of RabbitMQ adds tenants, users, permissions, exchanges, queues and bindings to a running broker,
and changes no existing user. The dynamic-security.json of Mosquitto becomes users and permissions. The acl.conf of
EMQX replaces the permissions of the configuration file; whatever none of its rules matches is denied. Warnings name
what cannot be carried over.`

const virtualHostHelp = "for RabbitMQ's export of one virtual host: its name"

function importCommand(io: Io): Command {
  return showFlags(command('import', 'write definitions to the configuration file, the users file and the store'))
    .argument('<file>', 'file of godwit defs export, RabbitMQ, Mosquitto or EMQX (see below), or - for stdin')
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
  return showFlags(command('diff', 'list the changes from the configuration to a file; exit code 1 if there are any'))
    .option('--data <directory>', storeDataHelp)
    .option('--virtual-host <name>', virtualHostHelp)
    .argument('<file>', 'file of godwit defs export, or - for stdin')
    .action(async (file: string, flags: DefsFlags) =>
      (await import('./defs/actions.ts')).diffDefinitions(file, flags, io),
    )
}
