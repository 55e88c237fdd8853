import { isIP } from 'node:net'
import { Argument, Command, InvalidArgumentError } from 'commander'
import { namesStore, otherBroker, storeDataHelp, type StoreFlags, storeFlags } from '../support/access/flags.ts'
import type { ListFlags } from '../support/admin/list.ts'
import { anyOf, ConfigOption } from '../support/config-option.ts'
import { type ShowFlags, showFlags } from '../support/output.ts'
import { applyHelp, commandGroup, integer, repeated } from '../support/flags.ts'
import { CliError, Exit, type Io, usageError } from '../support/io.ts'

export interface AclFlags extends StoreFlags {
  readonly aclFile?: string
}

export interface AclListFlags extends AclFlags, Pick<ListFlags, keyof ShowFlags | 'limit'> {
  readonly search?: string
}

export interface AclSetFlags extends AclFlags {
  readonly user?: readonly string[]
  readonly group?: readonly string[]
  readonly client?: readonly string[]
  readonly anonymous?: true
  readonly everybody?: true
  readonly address?: readonly string[]
  readonly userPattern?: string
  readonly clientPattern?: string
  /** The number of a rule in the file, or the id of a stored one. */
  readonly rule?: number | string
}

export interface AclTestFlags extends AclFlags {
  readonly client?: string
  readonly address?: string
  readonly group?: readonly string[]
  readonly retain?: true
  readonly will?: true
}

/** `godwit acl`: lists, changes and checks permissions. */
export function aclCommand(io: Io): Command {
  return commandGroup('acl', 'list, change and test ACL rules (authorization)')
    .addCommand(listCommand(io))
    .addCommand(setCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(testCommand(io))
}

const configOption = (): ConfigOption =>
  new ConfigOption('configuration file with the rules', (flags, env) =>
    namesStore(flags) ? otherBroker(flags, env) : anyOf('--acl-file')(flags, env),
  ).locatingIf(namesStore)
const aclFileHelp = 'use a Mosquitto acl_file instead of a configuration file'
const dryRunHelp = 'print the new file instead of saving it; with --stored, show which clients would be affected'
const ruleNumber = integer(1, 1_000_000_000)
const numberOrId = (text: string): number | string => (/^[\da-f]{16}$/.test(text) ? text : ruleNumber(text))

function ipAddress(text: string): string {
  if (isIP(text) === 0) throw new InvalidArgumentError('Expected an IP address such as 192.0.2.1.')
  return text
}

/** The commands for the store; undefined: those for files apply. @param rule an id implies `--stored` */
async function storedRules(flags: AclFlags, { env }: Io, rule?: number | string) {
  const { configOf, usesStore } = await import('../support/access/store.ts')
  const hasFile = (): boolean => (flags.aclFile ?? configOf(flags, env)) !== undefined
  return typeof rule === 'string' || (await usesStore(flags, hasFile, env)) ? import('./acl/stored.ts') : undefined
}

/** A rule with a number is in the configuration file, which a running broker knows if the command does not. */
async function withFileOf<Flags extends AclFlags>(
  rule: number | string | undefined,
  flags: Flags,
  io: Io,
): Promise<Flags> {
  if (typeof rule !== 'number' || namesStore(flags)) return flags
  const config = await (await storedRules(flags, io))?.configFileOf(flags, io)
  return config === undefined ? flags : { ...flags, config }
}

const listHelp = `
Lines of an acl_file have no rule number, because godwit does not change that file.`

function listCommand(io: Io): Command {
  return storeFlags(
    showFlags(new Command('ls').description('list the ACL rules in the files and the built-in database')),
  )
    .option('--data <directory>', storeDataHelp)
    .option('--search <text>', 'only rules that contain this text')
    .option(
      '--limit <count>',
      'maximum number of rows (default: all, but 100 stored rules on a terminal)',
      integer(1, 1e9),
    )
    .addOption(configOption())
    .option('--acl-file <file>', aclFileHelp)
    .addHelpText('after', listHelp)
    .action(async (flags: AclListFlags) =>
      ((await storedRules(flags, io)) ?? (await import('./acl/inspect.ts'))).listRules(flags, io),
    )
}

const setHelp = `
read is short for subscribe,receive, which a subscriber needs both of, and write for publish,retain,will.

Comments outside a replaced rule are kept. A running broker applies the
change immediately, unless the file has other rule changes that the broker has not loaded.

Imported deny rules can have a negative priority. An allow rule in the file gets a priority that keeps them in effect,
but overrides one that denies # to everybody. The command lists the deny rules concerned.

On a terminal, the command asks before it adds the first rule to a file, because everything else is denied from then
on. With --stored, it asks before a rule is replaced or clients lose subscriptions, and needs --yes without a terminal.`

function setCommand(io: Io): Command {
  return storeFlags(new Command('set'))
    .description('add or replace an ACL rule in the configuration file or built-in database')
    .addArgument(new Argument('<effect>', 'allow or deny').choices(['allow', 'deny']))
    .argument('<actions>', 'comma-separated list: publish, retain, will, subscribe, shared, receive; or read, write')
    .argument('<topics...>', 'topic filters; a level may be %c (client ID) or %u (user name)')
    .option('--user <name>', 'for this user; may be repeated', repeated)
    .option('--group <name>', 'for this group of users; may be repeated', repeated)
    .option('--client <id>', 'for any client with this ID, regardless of user; may be repeated', repeated)
    .option('--anonymous', 'for clients without a user name')
    .option('--everybody', 'for all clients')
    .option('--address <range>', 'only for clients from this IP address or CIDR range; may be repeated', repeated)
    .option('--user-pattern <regexp>', 'only for user names that match this RE2 pattern')
    .option('--client-pattern <regexp>', 'only for client IDs that match this RE2 pattern')
    .option('--rule <number>', 'replace the rule with this number or ID in godwit acl ls', numberOrId)
    .option('-y, --yes', 'do not ask for confirmation')
    .addOption(configOption())
    .option('--data <directory>', applyHelp)
    .option('--dry-run', dryRunHelp)
    .addHelpText('after', setHelp)
    .action(async (effect: string, list: string, topics: string[], given: AclSetFlags) => {
      const { expandedActions } = await import('../../clients/access/rules/rules.ts')
      const actions = expandedActions(list.split(',').map((action) => action.trim()))
      const flags = await withFileOf(given.rule, given, io)
      const commands = (await storedRules(flags, io, flags.rule)) ?? (await import('./acl/change.ts'))
      await commands.setRule({ effect, actions, topics }, flags, io)
    })
}

const removeHelp = `
Later rules are renumbered. The last rule is not removed if that would allow everything.`

function removeCommand(io: Io): Command {
  return storeFlags(new Command('rm'))
    .description('remove an ACL rule from the configuration file or built-in database')
    .argument('<number>', 'number of the rule in godwit acl ls, or ID of a stored rule', numberOrId)
    .addOption(configOption())
    .option('--data <directory>', applyHelp)
    .option('--dry-run', dryRunHelp)
    .option('-y, --yes', 'do not ask for confirmation')
    .addHelpText('after', removeHelp)
    .action(async (rule: number | string, given: AclFlags) => {
      const flags = await withFileOf(rule, given, io)
      const stored = await storedRules(flags, io, rule)
      if (stored) return stored.removeRule(rule, flags, io)
      await (await import('./acl/change.ts')).removeRule(rule as number, flags, io)
    })
}

const help = `
The filter may be a shared subscription: $share/GROUP/FILTER. The exit code is 0 when the action is allowed, 5 when it
is denied, and 3 when the rules contain an error.

A running broker answers with all its rules: those of its files and its built-in database, and those that a connected
client of the user got when it authenticated. Without a broker, or with --acl-file, the command reads only files.`

function testCommand(io: Io): Command {
  return storeFlags(new Command('test'))
    .option('--data <directory>', storeDataHelp)
    .description('show whether a client may publish or subscribe, and which rule decides')
    .argument('<user>', "user name; '' for a client without one")
    .addArgument(new Argument('<action>', 'pub or sub').choices(['pub', 'sub']))
    .argument('<topic>', 'topic for pub, topic filter for sub')
    .option('--client <id>', 'client ID, for rules that list client IDs or contain %c')
    .option('--address <ip>', 'IP address of the client, for rules with an address', ipAddress)
    .option('--group <name>', 'group of the user, in addition to its own; may be repeated', repeated)
    .option('--retain', 'pub: check a retained message')
    .option('--will', 'pub: check a last will')
    .addOption(configOption())
    .option('--acl-file <file>', aclFileHelp)
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (user: string, action: 'pub' | 'sub', topic: string, flags: AclTestFlags) => {
      if (action === 'sub' && (flags.retain || flags.will)) throw usageError('--retain and --will need pub')
      const { testAccess } = (await storedRules(flags, io)) ?? (await import('./acl/inspect.ts'))
      // The result is already printed; this only sets the exit code.
      if (!(await testAccess({ user, action, topic }, flags, io))) throw new CliError(Exit.refused, '')
    })
}
