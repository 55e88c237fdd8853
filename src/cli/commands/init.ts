import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { configNamesIn } from '../support/config-option.ts'
import { withFileFaults } from '../support/errors.ts'
import { CliError, Exit, note, usageError, type Io } from '../support/io.ts'
import { shellWord } from '../support/text.ts'
import type { PasswordFlags } from './users.ts'

interface InitFlags extends PasswordFlags {
  readonly user?: string
}

const configurationWith = (
  data: string,
): string => `# Relative paths are relative to this file. "godwit config show FILE" lists all settings.

listeners:
  # Only applications on this machine can connect here.
  - url: tcp://127.0.0.1:1883
  # WebSocket listener, required by the dashboard's test client.
  - url: ws://127.0.0.1:8083
  # To accept connections from other machines:
  # - url: tls://0.0.0.0:8883
  #   tls: { cert: broker.pem, key: broker.key }

data: ${data}

# Stored messages are acknowledged after they are synced to disk.
# durability: fsync

# With a replica (high availability), they must also reach PostgreSQL first.
# replica: postgres://godwit@db.example.com/mqtt

# Authentication is required. Add users with "godwit users add".
auth:
  users: users.yaml

# Members of these groups can log in to the dashboard with their passwords.
admin:
  groups: { admins: admin }

# ACL rules: anything not allowed is denied. '#' does not match topics that begin with $.
permissions:
  - effect: allow
    who: { groups: [admins] }
    actions: [publish, retain, will, subscribe, receive, shared]
    topics: ['#', '$queue/#', '$stream/#', '$amqp/#']
  - effect: allow
    who: { groups: [admins] }
    actions: [subscribe, receive, shared]
    topics: ['$SYS/#', '$dlq/#', '$events/#', '$sparkplug/#']
  # Other users may use only their own topics; %u is the user name. If they share topics,
  # as Home Assistant and its devices do, use ['#'] here.
  - effect: allow
    who: everybody
    actions: [publish, retain, will, subscribe, receive]
    topics: ['devices/%u/#']
`

const help = `
With this configuration, only this machine can connect and authentication is required. Members of the admins group may
use the dashboard and all topics, queues, streams and dead letters; others may use the topics under devices/NAME.
Existing files are never overwritten.`

/** `godwit init`: a starting configuration. */
export function initCommand(io: Io): Command {
  return new Command('init')
    .description('create a starter configuration: godwit.yaml and users.yaml')
    .argument('[directory]', 'directory for the files', '.')
    .option('--user <name>', 'add a first user to the admins group; prompts for the password or reads it from stdin')
    .option('--password-file <file>', 'read the password from this one-line file')
    .addHelpText('after', help)
    .action((directory: string, flags: InitFlags) =>
      withFileFaults(`write to ${directory}`, () => init(directory, flags, io)),
    )
}

async function init(directory: string, flags: InitFlags, io: Io): Promise<void> {
  const { user, passwordFile } = flags
  if (user === undefined && passwordFile !== undefined) throw usageError('--password-file needs --user')
  const [config, users] = [join(directory, 'godwit.yaml'), join(directory, 'users.yaml')]
  const existing = [...configNamesIn(directory).map((name) => join(directory, name)), users].find((file) =>
    existsSync(file),
  )
  if (existing !== undefined) throw new CliError(Exit.refused, `${existing} already exists: choose another directory`)
  const entry = user === undefined ? '' : await firstUser(user, flags, io)
  // In the image, a directory beside the file would not be on the data volume.
  const defaultData = io.env['GODWIT_DEFAULT_DATA']
  const data = defaultData ? JSON.stringify(resolve(defaultData)) : 'godwit-data'
  mkdirSync(directory, { recursive: true })
  writeFileSync(users, `users:\n${entry}`, { flag: 'wx', mode: 0o600 })
  try {
    writeFileSync(config, configurationWith(data), { flag: 'wx', mode: 0o640 })
  } catch (error) {
    rmSync(users)
    throw error
  }
  note(io, `wrote ${config} and ${users}.`)
  note(
    io,
    'Members of the admins group may use all topics; other users only those under devices/NAME (see "permissions"). Next:',
  )
  const flag = resolve(directory) === resolve() ? '' : ` --config ${shellWord(config)}`
  if (user === undefined) note(io, `  ${io.invocation} users add NAME --group admins${flag}`)
  note(io, `  ${io.invocation} start${flag}`)
}

/** @returns the entry for the users file */
async function firstUser(name: string, flags: PasswordFlags, io: Io): Promise<string> {
  const { checkName } = await import('./users/file.ts')
  const { newPassword } = await import('./users/password.ts')
  const { secretsOf } = await import('./users/actions.ts')
  const { writeEntry } = await import('../../clients/access/login/users-entries.ts')
  checkName(name)
  return writeEntry(name, { ...(await secretsOf(await newPassword(flags, io), false)), groups: ['admins'] }, 2)
}
