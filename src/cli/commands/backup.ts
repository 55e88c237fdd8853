import { Command } from 'commander'
import { locatingOption } from '../support/config-option.ts'
import { dataHelp, commandGroup, integer, type CommonFlags } from '../support/flags.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import type { Io } from '../support/io.ts'

export interface RestoreFlags extends CommonFlags {
  readonly configTo?: string
  readonly exact?: true
  readonly replace?: true
  readonly streamGap?: number
}

/** `godwit backup`: copies of a data directory. */
export function backupCommand(io: Io): Command {
  return commandGroup('backup', 'create, verify and list backups of a data directory')
    .addCommand(createCommand(io))
    .addCommand(verifyCommand(io))
    .addCommand(listCommand(io))
}

const createHelp = `
The backup contains all stored data that the node had acknowledged when the command began, including stored users,
rules and bans. It also contains the configuration file from the last start, or from --config, and the files that it
references, such as users and ACL files. Files with keys and passwords are excluded, and the command lists them.

The command prints the path of the backup. If the store is damaged, the backup is kept and the exit code is 1.`

function createCommand(io: Io): Command {
  return new Command('create')
    .description('back up the data directory of a running or stopped node on this machine')
    .argument('<directory>', 'directory for backups; each one gets a new subdirectory')
    .addOption(locatingOption())
    .option('--data <directory>', dataHelp)
    .option('--json', 'print JSON')
    .addHelpText('after', createHelp)
    .action(async (directory: string, flags: CommonFlags) =>
      (await import('./backup/create.ts')).create(directory, flags, io),
    )
}

function verifyCommand(io: Io): Command {
  return new Command('verify')
    .description('check all files and records of a backup; the exit code is 1 if it is damaged')
    .argument('<backup>', 'path of the backup')
    .option('--json', 'print JSON')
    .action(async (backup: string, flags: CommonFlags) =>
      (await import('./backup/verify.ts')).verify(backup, flags, io),
    )
}

function listCommand(io: Io): Command {
  return showFlags(new Command('ls'))
    .description('list backups, oldest first')
    .argument('<directory>', 'directory for backups')
    .action(async (directory: string, flags: ShowFlags) =>
      (await import('./backup/list.ts')).list(directory, flags, io),
    )
}

const restoreHelp = `
Stored users, rules, bans and tokens are restored together with sessions and messages. With --replace, later user removals,
password changes, bans, and revoked rules and tokens stay in effect, and are listed. The configuration and the files with
users and rules never replace an existing file. Outside of --config-to, the command lists those that are missing, and
creates them only if you agree on a terminal; --yes does not create them.`

/** `godwit restore`. */
export function restoreCommand(io: Io): Command {
  return new Command('restore')
    .description('restore a backup to a data directory that no broker is using')
    .argument('<backup>', 'path of the backup')
    .addOption(locatingOption())
    .option('--data <directory>', dataHelp)
    .option('--replace', 'replace existing data, which is moved to replaced-TIME in the data directory')
    .option(
      '--exact',
      'with --replace, also undo later user removals, password changes, bans, rule changes and token revocations',
    )
    .option(
      '--stream-gap <offsets>',
      'number of offsets that each stream skips; must cover the most that any stream has used since the backup, or readers miss messages (default: up to a 15-digit offset)',
      integer(1, 100_000_000),
    )
    .option('--config-to <directory>', 'also restore the configuration file and the files beside it to this directory')
    .option('--dry-run', 'check the backup and the data directory, and change nothing')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', restoreHelp)
    .action(async (backup: string, flags: RestoreFlags) =>
      (await import('./backup/restore.ts')).restore(backup, flags, io),
    )
}
