import { Command } from 'commander'
import { ConfigOption } from './config-option.ts'
import { applyHelp, commandGroup, repeated, type CommonFlags } from './flags.ts'
import type { Io } from './io.ts'
import { type ShowFlags, showFlags } from './output.ts'

/** `godwit users`: manages the users file of a broker. */
export function usersCommand(io: Io): Command {
  return commandGroup('users', 'manage the users file of a broker')
    .addCommand(addCommand(io))
    .addCommand(passwdCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(listCommand(io))
    .addCommand(importCommand(io))
}

/** Flags that select the users file. */
export interface FileFlags extends CommonFlags {
  readonly file?: string
  readonly config?: string
  readonly data?: string
}

export interface PasswordFlags {
  readonly passwordFile?: string
}

export interface AddUserFlags extends FileFlags, PasswordFlags {
  readonly group?: readonly string[]
  readonly scram?: true
}

export interface ImportUsersFlags extends FileFlags {
  readonly replace?: true
}

function command(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('--file <file>', 'users file (default: GODWIT_USERS_FILE)')
    .addOption(new ConfigOption('configuration file that names the users file', otherUsersFile))
}

function changingCommand(name: string, description: string): Command {
  return command(name, description).option('--data <directory>', applyHelp)
}

async function otherUsersFile(flags: FileFlags, env: Io['env']): Promise<string | undefined> {
  const file = flags.file ?? env['GODWIT_USERS_FILE']
  if (!file || (await import('./users/file.ts')).isLocalUsersFile(file)) return undefined
  return flags.file === undefined ? 'GODWIT_USERS_FILE' : '--file'
}

// argon2 and YAML are slow to load, so only the actions load them.

const passwordHelp = `
The command asks for the password on a terminal, or reads one line from stdin. A password is never an argument,
because other users could see it in the list of processes. A running broker gets the change at once.`

function addCommand(io: Io): Command {
  return changingCommand('add', 'add a user; creates the users file if it does not exist')
    .argument('<name>', 'user name')
    .option('--password-file <file>', 'file that contains the password in one line')
    .option('--tenant <name>', 'tenant of the user')
    .option('--group <name>', 'group of the user; may be repeated', repeated)
    .option('--scram', 'also let the user log in by SCRAM-SHA-256')
    .addHelpText('after', passwordHelp)
    .action(async (name: string, flags: AddUserFlags) => (await import('./users/actions.ts')).add(name, flags, io))
}

function passwdCommand(io: Io): Command {
  return changingCommand('passwd', 'change the password of a user')
    .argument('<name>', 'user name')
    .option('--password-file <file>', 'file that contains the password in one line')
    .option('--scram', 'also let the user log in by SCRAM-SHA-256')
    .addHelpText('after', passwordHelp)
    .action(async (name: string, flags: AddUserFlags) => (await import('./users/actions.ts')).passwd(name, flags, io))
}

function removeCommand(io: Io): Command {
  return changingCommand('rm', 'remove a user')
    .argument('<name>', 'user name')
    .option('--yes', 'do not ask for confirmation')
    .action(async (name: string, flags: FileFlags) => (await import('./users/actions.ts')).remove(name, flags, io))
}

function listCommand(io: Io): Command {
  return showFlags(command('ls', 'list the users')).action(async (flags: FileFlags & ShowFlags) =>
    (await import('./users/actions.ts')).list(flags, io),
  )
}

const importHelp = `
The password hashes are copied; each is replaced by an argon2id hash when its user logs in. Nothing is imported when a
line cannot be read, or when a user exists already and --replace is not given.`

function importCommand(io: Io): Command {
  return changingCommand('import', 'import the users of a password_file of Mosquitto')
    .argument('<password-file>', 'password_file of Mosquitto')
    .option('--replace', 'replace the passwords of users who exist already')
    .option('--dry-run', 'show what would be imported, and change nothing')
    .addHelpText('after', importHelp)
    .action(async (from: string, flags: ImportUsersFlags) =>
      (await import('./users/actions.ts')).importUsers(from, flags, io),
    )
}
