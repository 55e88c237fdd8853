import { Command } from 'commander'
import { api } from '../../admin/api/index.ts'
import { adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { anyOf, ConfigOption, locatingOption } from '../support/config-option.ts'
import { commandGroup, type CommonFlags } from '../support/flags.ts'
import { type Io, note } from '../support/io.ts'
import { statusCommand } from './replica/status.ts'
import { escapeControls } from '../support/terminal.ts'

/** `godwit replica`: the copies of stores in PostgreSQL. */
export function replicaCommand(io: Io): Command {
  return commandGroup('replica', 'inspect and manage the copy of the store in PostgreSQL')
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
    .addOption(new ConfigOption('configuration file with the replica', anyOf('GODWIT_REPLICA')))
    .option('--node <name>', 'node of the copy (default: that of the configuration, or broker without a cluster)')
}

const verifyHelp = `
Restores the copy to a temporary directory (TMPDIR), which needs space for the whole store, and reads all of it. If the
data directory is on this machine, compares the two logs. The broker may be running. The exit code is 1 when the copy is
damaged, different or not current.`

function verifyCommand(io: Io): Command {
  return copyCommand('verify', 'read a copy, and check that a broker can start from it')
    .option('--data <directory>', 'data directory to compare with (default: that of the configuration)')
    .option('--json', 'print JSON')
    .addHelpText('after', verifyHelp)
    .action(async (flags: CommonFlags) => (await import('./replica/verify.ts')).verify(flags, io))
}

const rebuildHelp = `
The old copy stays until the new one is complete. Until then the node acknowledges from its local disk, and no other
node takes it over.`

function rebuildCommand(io: Io): Command {
  return adminCommand('rebuild', 'copy the whole store again, while the broker runs')
    .option('--node <name>', 'another node of the cluster')
    .addHelpText('after', rebuildHelp)
    .action(async (flags: AdminFlags) => {
      const { copy } = await callAdmin(flags, io, api.replica.rebuild, { node: flags.node })
      note(
        io,
        `rebuilding the copy of ${escapeControls(copy)}; it is complete when godwit replica status shows replicating`,
      )
    })
}

const forgetHelp = `
A stopped node of a cluster starts only with the replica in which other nodes have stored its new messages. Use this
command only if that database is lost, because it gives up those messages.`

function forgetCommand(io: Io): Command {
  return new Command('forget')
    .description('let a stopped node start although its replica is lost')
    .addOption(locatingOption())
    .option('--data <directory>', 'data directory of the node (default: that of the configuration)')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', forgetHelp)
    .action(async (flags: CommonFlags) => (await import('./replica/forget.ts')).forget(flags, io))
}

function removeCommand(io: Io): Command {
  return copyCommand('rm', 'delete the copy of a stopped broker from the database')
    .option('--yes', 'do not ask for confirmation')
    .action(async (flags: CommonFlags) => (await import('./replica/copy.ts')).remove(flags, io))
}
