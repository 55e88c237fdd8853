import { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { anyOf, ConfigOption, locatingOption } from '../support/config-option.ts'
import { commandGroup, type CommonFlags } from '../support/flags.ts'
import { type Io, note } from '../support/io.ts'
import { statusCommand } from './replica/status.ts'

/** `godwit replica`: the copies of stores in PostgreSQL. */
export function replicaCommand(io: Io): Command {
  return commandGroup('replica', 'inspect and manage the PostgreSQL replica used for high availability')
    .addCommand(statusCommand(io))
    .addCommand(verifyCommand(io))
    .addCommand(rebuildCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(forgetCommand(io))
}

/** A command that connects to the database itself, and needs no running broker. */
function copyCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .addOption(new ConfigOption('configuration file that defines the replica', anyOf('GODWIT_REPLICA')))
    .option(
      '--node <name>',
      'node whose replica to use (default: from the configuration, or "broker" without a cluster)',
    )
}

const verifyHelp = `
Restores the replica to a temporary directory (TMPDIR), which needs room for all of the node's data, and reads all of
it. If the data directory is on this machine, the two logs are also compared. The broker can keep running. The exit
code is 1 if the replica is damaged, differs from the data directory or is out of date.`

function verifyCommand(io: Io): Command {
  return copyCommand('verify', 'read a replica and check that a broker can start from it')
    .option('--data <directory>', 'data directory to compare with (default: from the configuration)')
    .option('--json', 'print JSON')
    .addHelpText('after', verifyHelp)
    .action(async (flags: CommonFlags) => (await import('./replica/verify.ts')).verify(flags, io))
}

const rebuildHelp = `
The old replica is kept until the new one is complete. Until then, the node acknowledges messages from its local disk,
and no other node can take it over.`

function rebuildCommand(io: Io): Command {
  return adminCommand('rebuild', "copy all of a node's data to the replica again while the broker is running")
    .option('--node <name>', 'another node of the cluster')
    .addHelpText('after', rebuildHelp)
    .action(async (flags: AdminFlags) => {
      const { copy } = await callAdmin(flags, io, api.replica.rebuild, { node: flags.node })
      note(io, `rebuilding the replica of ${copy}; it is complete when godwit replica status shows replicating`)
    })
}

const forgetHelp = `
A stopped cluster node cannot start without its replica, where other nodes have stored its new messages. Use this
command only if that database is lost, because it gives up those messages.`

function forgetCommand(io: Io): Command {
  return new Command('forget')
    .description('let a stopped node start even though its replica is lost')
    .addOption(locatingOption())
    .option('--data <directory>', 'data directory of the node (default: from the configuration)')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', forgetHelp)
    .action(async (flags: CommonFlags) => (await import('./replica/forget.ts')).forget(flags, io))
}

function removeCommand(io: Io): Command {
  return copyCommand('rm', "delete a stopped broker's replica from the database")
    .option('--yes', 'do not ask for confirmation')
    .action(async (flags: CommonFlags) => (await import('./replica/copy.ts')).remove(flags, io))
}
