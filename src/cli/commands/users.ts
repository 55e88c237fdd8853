import { Command, InvalidArgumentError, Option } from 'commander'
import { keepOldRule, keepOldSeconds } from '../../admin/api/keep-old.ts'
import { emqxAlgorithms, type EmqxScheme, macFunctions, saltPositions } from '../../clients/access/login/emqx-scheme.ts'
import { namesStore, otherBroker, storeDataHelp, type StoreFlags, storeFlags } from '../support/access/flags.ts'
import { adminCommand } from '../support/admin/client.ts'
import type { ListFlags } from '../support/admin/list.ts'
import { ConfigOption } from '../support/config-option.ts'
import { applyHelp, commandGroup, integer, repeated } from '../support/flags.ts'
import { CliError, Exit, type Io, note, usageError, warn } from '../support/io.ts'
import { type ShowFlags, showFlags } from '../support/output.ts'
import { escapeControls } from '../support/text.ts'

/** `godwit users`: manages the users in the users file or the store of a broker. */
export function usersCommand(io: Io): Command {
  return commandGroup('users', 'manage users in the users file or the built-in database')
    .addCommand(addCommand(io))
    .addCommand(passwdCommand(io))
    .addCommand(editCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(listCommand(io))
    .addCommand(importCommand(io))
    .addCommand(groupsCommand(io))
    .addCommand(checkCommand(io))
}

/** Flags that select the users file or the store. */
export interface FileFlags extends StoreFlags {
  readonly file?: string
}

export interface ListUsersFlags extends FileFlags, Pick<ListFlags, keyof ShowFlags | 'limit'> {
  readonly search?: string
  readonly group?: string
}

export interface EditUserFlags extends Omit<FileFlags, 'tenant'> {
  readonly tenant?: string | false
  readonly group?: readonly string[] | false
}

export interface PasswordFlags {
  readonly passwordFile?: string
}

export interface AddUserFlags extends FileFlags, PasswordFlags {
  readonly group?: readonly string[]
  readonly scram?: true
  readonly generate?: true
  readonly certificate?: true
}

export interface KeepOldFlags {
  /** See `keepOldSeconds`. */
  readonly keepOld?: string
  readonly endOld?: true
}

export type PasswdFlags = AddUserFlags & KeepOldFlags & { readonly migrated?: true }

interface RemoveUserFlags extends FileFlags {
  readonly missing?: true
}

export interface ImportUsersFlags extends FileFlags, KeepOldFlags, Omit<EmqxScheme, 'algorithm'> {
  readonly hash?: EmqxScheme['algorithm']
  readonly replace?: true
  readonly rotate?: true
  readonly scram?: true
  /** The new file for generated passwords. */
  readonly generate?: string
}

function command(name: string, description: string): Command {
  return storeFlags(new Command(name))
    .description(description)
    .option('--file <file>', 'users file (default: GODWIT_USERS_FILE)')
    .addOption(new ConfigOption('broker configuration file', otherUsersFile).locatingIf(namesStore))
}

function changingCommand(name: string, description: string): Command {
  return command(name, description).option('--data <directory>', applyHelp)
}

async function otherUsersFile(flags: FileFlags, env: Io['env']): Promise<string | undefined> {
  if (namesStore(flags)) return otherBroker(flags, env)
  const file = flags.file ?? env['GODWIT_USERS_FILE']
  if (!file || (await import('./users/file.ts')).isLocalUsersFile(file)) return undefined
  return flags.file === undefined ? 'GODWIT_USERS_FILE' : '--file'
}

async function isStored(flags: FileFlags, { env }: Io): Promise<boolean> {
  const [{ usesStore }, { hasUsersFile }] = await Promise.all([
    import('../support/access/store.ts'),
    import('./users/file.ts'),
  ])
  return usesStore(flags, () => hasUsersFile(flags, env), env)
}

// argon2 and YAML are slow to load, so only the actions load them.
const inFile = () => import('./users/actions.ts')
const stored = () => import('./users/stored.ts')
const place = () => import('./users/place.ts')
const affiliation = () => import('./users/affiliation.ts')

const generateOption = (): Option =>
  new Option('--generate', 'generate the password, and print it once').conflicts('passwordFile')
const keepOldOption = (): Option =>
  new Option(
    '--keep-old <time>',
    'keep the old password valid for a time such as 7d, or until-used: until the new one is first used',
  ).argParser((text) => {
    if (keepOldSeconds(text) > 0) return text
    throw new InvalidArgumentError(`Expected ${keepOldRule}.`)
  })
const scramHelp = 'also allow SCRAM-SHA-256 authentication; always on for stored users if auth.scram is set'
const previewHelp = 'change nothing; for stored users, show which clients would be affected'

const passwordHelp = `
The command prompts for the password on a terminal, or reads one line from stdin. Passwords are never arguments,
because other users could see them in the process list. A running broker applies the change immediately.`

function addCommand(io: Io): Command {
  return changingCommand('add', 'add a user, creating the specified users file if necessary')
    .argument('<name>', 'user name')
    .option('--password-file <file>', 'read the password from this one-line file')
    .option('--tenant <name>', 'tenant of the user')
    .option('--group <name>', 'group of the user; may be repeated', repeated)
    .addOption(generateOption())
    .option('--scram', scramHelp)
    .option(
      '--certificate',
      'the user authenticates with a certificate (mTLS); add --generate or --password-file to set a password too',
    )
    .addHelpText('after', passwordHelp)
    .action((name: string, flags: AddUserFlags) => addUser(name, flags, io))
}

async function addUser(name: string, flags: AddUserFlags, io: Io): Promise<void> {
  if (await isStored(flags, io)) return (await stored()).add(name, flags, io)
  await (await inFile()).add(name, flags, io)
  // Only a warning, because scripts may add users before they configure the tenant.
  for (const { message } of (await import('./users/file.ts')).tenantProblems([[name, flags]], flags, io))
    warn(io, message)
}

function passwdCommand(io: Io): Command {
  const newPassword = ['keepOld', 'generate', 'passwordFile', 'scram']
  return changingCommand('passwd', 'change or remove the password of a user')
    .option('--yes', "do not ask before disconnecting a stored user's clients, or with --migrated")
    .argument('[name]', 'user name')
    .option('--password-file <file>', 'read the password from this one-line file')
    .addOption(generateOption())
    .option('--scram', scramHelp)
    .addOption(keepOldOption())
    .addOption(
      new Option('--end-old', 'revoke the old password kept by --keep-old, without setting a new one').conflicts(
        newPassword,
      ),
    )
    .addOption(
      new Option(
        '--certificate',
        'remove the password, so that the user authenticates only with a certificate',
      ).conflicts([...newPassword, 'endOld']),
    )
    .option(
      '--migrated',
      'with --certificate, instead of a name: select all users whose devices all last used a certificate',
    )
    .option('--dry-run', 'with --migrated: show which passwords would be removed, and change nothing')
    .addHelpText('after', passwordHelp)
    .action((name: string | undefined, flags: PasswdFlags) => changePasswords(name, flags, io))
}

async function changePasswords(name: string | undefined, flags: PasswdFlags, io: Io): Promise<void> {
  const { migrated = false, certificate, endOld, dryRun } = flags
  if ((name === undefined) !== migrated) throw usageError('specify either a user name or --certificate --migrated')
  if (migrated && !certificate) throw usageError('--migrated needs --certificate')
  if (dryRun && !migrated) throw usageError('--dry-run needs --migrated')
  if (name !== undefined)
    return changeUser(certificate ? 'dropPassword' : endOld ? 'endOld' : 'passwd', name, flags, io)
  return (await import('./users/migrated.ts')).dropMigratedPasswords(await isStored(flags, io), flags, io)
}

function confirmed(command: Command): Command {
  return command.option('--dry-run', previewHelp).option('--yes', 'do not ask for confirmation')
}

function editCommand(io: Io): Command {
  return confirmed(changingCommand('edit', "change a user's groups or tenant"))
    .argument('<name>', 'user name')
    .option(
      '--group <name>',
      "replace the user's groups; may be repeated",
      (name, before?: readonly string[] | false) => repeated(name, before || []),
    )
    .option('--no-group', 'remove the user from all groups')
    .option('--tenant <name>', 'move the user to this tenant')
    .option('--no-tenant', 'remove the user from its tenant')
    .action(async (name: string, flags: EditUserFlags) => (await affiliation()).edit(name, flags, io))
}

const checkHelp = `
Connects directly to the database, so no broker needs to be running. The hash is not printed. The exit code is 0 only if
the user could authenticate with the right password.`

function checkCommand(io: Io): Command {
  return new Command('check')
    .description('run the auth.sql queries for one user and show the results')
    .argument('<name>', 'user name')
    .option('--client-id <id>', 'for queries that take the client ID (default: the user name)')
    .addOption(new ConfigOption('configuration file with auth.sql'))
    .addHelpText('after', checkHelp)
    .action(async (name: string, flags: object) => (await import('./users/check.ts')).check(name, flags, io))
}

function groupsCommand(io: Io): Command {
  const list = showFlags(adminCommand('ls', 'list the groups that have users'))
    .option('--search <text>', 'only groups with this text in their name')
    .option('--limit <count>', 'most lines', integer(1, 1e9))
    .action(async (flags: ListFlags) => (await stored()).listGroups(flags, io))
  const add = confirmed(adminCommand('add', 'add users to a group'))
    .argument('<group>', 'group name')
    .argument('<users...>', 'user names')
    .action(async (name: string, users: string[], flags: FileFlags) =>
      (await affiliation()).changeMembers('add', name, users, flags, io),
    )
  const remove = confirmed(adminCommand('rm', 'remove users from a group'))
    .argument('<group>', 'group name')
    .argument('[users...]', 'user names (default: all)')
    .action(async (name: string, users: string[], flags: FileFlags) =>
      (await affiliation()).changeMembers('remove', name, users, flags, io),
    )
  return commandGroup('groups', 'manage the groups of a running broker')
    .addCommand(list)
    .addCommand(add)
    .addCommand(remove)
}

function removeCommand(io: Io): Command {
  return confirmed(changingCommand('rm', 'remove a user, and delete its sessions'))
    .argument('[name]', 'user name')
    .option('--missing', "instead of a name: all users that have been removed from the running broker's files")
    .action((name: string | undefined, flags: RemoveUserFlags) => removeUsers(name, flags, io))
}

async function removeUsers(name: string | undefined, flags: RemoveUserFlags, io: Io): Promise<void> {
  if ((name === undefined) !== (flags.missing === true)) throw usageError('specify either a user name or --missing')
  const { removeAllMissing, removeIfMissing } = await import('./users/missing.ts')
  const { fileOf, hasUsersFile } = await import('./users/file.ts')
  const file = !namesStore(flags) && hasUsersFile(flags, io.env) ? fileOf(flags, io) : undefined
  if (name === undefined) return removeAllMissing(file, flags, io)
  await removeUser(name, flags, io).catch(async (error: unknown) => {
    const isUnknown = error instanceof CliError && error.exit === Exit.notFound
    if (!isUnknown || !(await removeIfMissing(name, file, flags, io))) throw error
  })
}

/** A repetition must not reach a stored user that the user of a file has hidden, so such a name needs a flag that selects one place. */
async function removeUser(name: string, given: FileFlags, io: Io): Promise<void> {
  const { placeOf, isAlsoStored } = await place()
  const namesFile = given.file !== undefined && !namesStore(given)
  const { isStored: isInStore, flags } = namesFile
    ? { isStored: false, flags: given }
    : await placeOf([name], given, io)
  if (isInStore) return (await stored()).remove(name, flags, io)
  const hides = await isAlsoStored(name, flags, io)
  if (hides && !namesFile) {
    const file = (await import('./users/file.ts')).fileOf(flags, io)
    const text = `both ${file} and the built-in database have a user ${name}: select one with --file FILE or --stored`
    throw new CliError(Exit.refused, escapeControls(text))
  }
  if (hides) note(io, `the built-in database has a user ${name}, which is not removed: --stored selects it`)
  await (await inFile()).remove(name, flags, io)
}

function listCommand(io: Io): Command {
  return showFlags(command('ls', 'list the users in the users file and the built-in database'))
    .option('--data <directory>', storeDataHelp)
    .option('--search <text>', 'only users with this text in their name')
    .option('--group <name>', 'only members of this group')
    .option(
      '--limit <count>',
      'maximum number of rows (default: all, but 100 stored users on a terminal)',
      integer(1, 1e9),
    )
    .action(async (flags: ListUsersFlags) =>
      (await ((await isStored(flags, io)) ? stored() : inFile())).list(flags, io),
    )
}

async function changeUser(
  action: 'passwd' | 'dropPassword' | 'endOld',
  name: string,
  given: FileFlags,
  io: Io,
): Promise<void> {
  const { placeOf, isAlsoStored } = await place()
  const { isStored: isInStore, flags } = await placeOf([name], given, io)
  if (isInStore) return (await stored())[action](name, flags, io)
  await (await inFile())[action](name, flags, io)
  if (await isAlsoStored(name, flags, io))
    note(io, `the built-in database has another user ${name}, which is unchanged: --stored selects it`)
}

const importHelp = `
A CSV file has a header with the columns name, and optionally password, certificate, tenant and groups. The hashes of a
password_file are copied; outside a cluster, each is upgraded to argon2id when its user authenticates. Nothing is
imported if a line cannot be read, or if it would change an existing user and --replace is not given. Unchanged users
are skipped. To finish an interrupted import, repeat the same command.

Additional columns, such as site or imei, become attributes of the user's devices; columns that may hold secrets are
skipped.
Attributes require a running broker, even with a users file. Changing them does not require --replace or disconnect
clients.
A file from godwit devices ls --csv changes only the attributes of its devices, unless it has passwords or --generate is
given.

With --hash, the file is a CSV or JSON export of EMQX's built-in database. Take the values of --hash, --salt-position,
--mac-fun and --iterations from its password_hash_algorithm. Plain passwords are hashed. Users with is_superuser join
the group superusers.`

function importCommand(io: Io): Command {
  return changingCommand('import', 'import users from a CSV file, EMQX or a Mosquitto password_file')
    .argument('<file>', 'CSV file, EMQX JSON file, Mosquitto password_file or, with --stored, a users file')
    .option('--generate <new-file>', 'CSV: generate the missing passwords, and write them to this new CSV file')
    .option('--scram', `CSV: ${scramHelp}`)
    .addOption(
      new Option('--hash <algorithm>', 'EMQX: the hash algorithm').choices(emqxAlgorithms).conflicts('generate'),
    )
    .addOption(
      new Option('--salt-position <position>', 'EMQX: where the salt is added to the password').choices(saltPositions),
    )
    .addOption(new Option('--mac-fun <digest>', 'EMQX: the PBKDF2 digest').choices(macFunctions))
    .option('--iterations <count>', 'EMQX: the PBKDF2 iteration count', integer(1, 10_000_000))
    .option('--replace', 'update existing users with the passwords, tenants and groups in the file')
    .option('--rotate', 'CSV: with --generate, give existing users new passwords too; --keep-old implies it')
    .addOption(keepOldOption())
    .option('--end-old', 'CSV: revoke the old passwords that an earlier --keep-old kept for these users')
    .option('--dry-run', 'show what would be imported, and change nothing')
    .option('--yes', 'do not ask before existing users are changed')
    .addHelpText('after', importHelp)
    .action((path: string, flags: ImportUsersFlags) => importUsers(path, flags, io))
}

async function importUsers(path: string, flags: ImportUsersFlags, io: Io): Promise<void> {
  if ((flags.keepOld ?? flags.endOld) !== undefined && !flags.replace)
    throw usageError('--keep-old and --end-old change existing users, so they need --replace')
  if (flags.rotate && (!flags.replace || flags.generate === undefined))
    throw usageError('--rotate needs --replace and --generate')
  if (flags.hash === undefined && (flags.saltPosition ?? flags.macFun ?? flags.iterations) !== undefined)
    throw usageError('--salt-position, --mac-fun and --iterations need --hash')
  const { readImport, rejectEmqxJson } = await import('./users/import.ts')
  const file = readImport(path, io)
  if (file.format === 'csv' || flags.hash !== undefined) {
    const { fileTarget, storeTarget } = await import('./users/import-targets.ts')
    const open = async (names: ReadonlySet<string>) => {
      const found = await (await place()).placeOf([...names], flags, io)
      return (found.isStored ? storeTarget : fileTarget)(names, found.flags, io)
    }
    const run = flags.hash
      ? (await import('./users/import-emqx.ts')).importEmqx
      : (await import('./users/import-csv.ts')).importCsv
    return run(file, open, flags, io)
  }
  if (file.format === 'json') rejectEmqxJson(file)
  if (flags.generate !== undefined || flags.scram)
    throw usageError(`--generate and --scram need a CSV file with a header such as name,password; ${path} has none`)
  if (flags.endOld) throw usageError(`--end-old needs a CSV file with the column name; ${path} has none`)
  if (file.format === 'json')
    throw new CliError(
      Exit.config,
      `${path} is JSON, not a Mosquitto password_file: for JSON, see godwit defs import, which also accepts a dynamic-security.json with its rules`,
    )
  if (file.format === 'users-file') {
    if (flags.keepOld !== undefined || !(await isStored(flags, io)))
      throw usageError(`${path} is a users file: import it with --stored, and without --keep-old`)
    return (await import('./users/import-users-file.ts')).importUsersFile(file, flags, io)
  }
  const actions = await inFile()
  const found = await (await place()).placeOf(actions.namesIn(file), flags, io)
  return (found.isStored ? await stored() : actions).importUsers(file, found.flags, io)
}
