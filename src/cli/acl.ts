import { Argument, Command } from 'commander'
import { anyOf, ConfigOption } from './config-option.ts'
import { showFlags, type ShowFlags } from './output.ts'
import { applyHelp, commandGroup, integer, repeated, type CommonFlags } from './flags.ts'
import { CliError, Exit, type Io } from './io.ts'

export interface AclFlags extends CommonFlags {
  readonly config?: string
  readonly data?: string
  readonly aclFile?: string
}

export interface AclSetFlags extends AclFlags {
  readonly user?: readonly string[]
  readonly group?: readonly string[]
  readonly client?: readonly string[]
  readonly anonymous?: true
  readonly everybody?: true
  readonly rule?: number
}

export interface AclTestFlags extends AclFlags {
  readonly client?: string
  readonly group?: readonly string[]
  readonly retain?: true
  readonly will?: true
}

/** `godwit acl`: lists, changes and checks permissions. */
export function aclCommand(io: Io): Command {
  return commandGroup('acl', 'list, change and check what clients may do')
    .addCommand(listCommand(io))
    .addCommand(setCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(testCommand(io))
}

const configOption = (): ConfigOption => new ConfigOption('configuration file with the rules', anyOf('--acl-file'))
const aclFileHelp = 'acl_file of Mosquitto, instead of a configuration file'
const dryRunHelp = 'print the new file instead of saving it'
const ruleNumber = integer(1, 1_000_000_000)

const listHelp = `
Lines of an acl_file have no rule number, because godwit does not change that file.

Examples:
  godwit acl ls --config godwit.yaml
  godwit acl ls --acl-file mosquitto.acl --json`

function listCommand(io: Io): Command {
  return showFlags(new Command('ls').description('list the rules'))
    .addOption(configOption())
    .option('--acl-file <file>', aclFileHelp)
    .addHelpText('after', listHelp)
    .action(async (flags: AclFlags & ShowFlags) => (await import('./acl/inspect.ts')).listRules(flags, io))
}

const setHelp = `
A subscriber needs both subscribe and receive. Comments outside a replaced rule are kept. A running broker gets the
change at once, unless the rules of the file have other changes that it has not read.

Examples:
  godwit acl set allow publish,retain,will 'lamps/%u/#' --group lamps --config godwit.yaml
  godwit acl set allow subscribe,receive 'lamps/#' --user ann --config godwit.yaml
  godwit acl set deny receive lamps/+/key --everybody --rule 2 --config godwit.yaml`

function setCommand(io: Io): Command {
  return new Command('set')
    .description('add a rule to the configuration file, or replace one')
    .addArgument(new Argument('<effect>', 'allow or deny').choices(['allow', 'deny']))
    .argument('<actions>', 'separated by commas: publish, retain, will, subscribe, shared, receive')
    .argument('<topics...>', 'topic filters; a level may be %c (client id) or %u (user name)')
    .option('--user <name>', 'for this user; may be repeated', repeated)
    .option('--group <name>', 'for this group of users; may be repeated', repeated)
    .option('--client <id>', 'for any client with this id, whatever its user; may be repeated', repeated)
    .option('--anonymous', 'for clients without a user name')
    .option('--everybody', 'for all clients')
    .option('--rule <number>', 'replace this rule of godwit acl ls', ruleNumber)
    .addOption(configOption())
    .option('--data <directory>', applyHelp)
    .option('--dry-run', dryRunHelp)
    .addHelpText('after', setHelp)
    .action(async (effect: string, list: string, topics: string[], flags: AclSetFlags) => {
      const actions = list.split(',').map((action) => action.trim())
      await (await import('./acl/change.ts')).setRule({ effect, actions, topics }, flags, io)
    })
}

const removeHelp = `
The rules that follow get lower numbers. The last rule is not removed if that would allow everything.

Examples:
  godwit acl rm 2 --config godwit.yaml --yes`

function removeCommand(io: Io): Command {
  return new Command('rm')
    .description('remove a rule from the configuration file')
    .argument('<number>', 'number of the rule in godwit acl ls', ruleNumber)
    .addOption(configOption())
    .option('--data <directory>', applyHelp)
    .option('--dry-run', dryRunHelp)
    .option('-y, --yes', 'do not ask')
    .addHelpText('after', removeHelp)
    .action(async (number: number, flags: AclFlags) => (await import('./acl/change.ts')).removeRule(number, flags, io))
}

const help = `
The filter may be a shared subscription: $share/GROUP/FILTER. The exit code is 0 when the action is allowed, 5 when it
is denied, and 3 when the rules contain a mistake.`

function testCommand(io: Io): Command {
  return new Command('test')
    .description('show whether a client may publish or subscribe, and which rule decides')
    .argument('<user>', "user name; '' for a client without one")
    .addArgument(new Argument('<action>', 'pub or sub').choices(['pub', 'sub']))
    .argument('<topic>', 'topic for pub, topic filter for sub')
    .option('--client <id>', 'client id, for rules that name client ids or contain %c')
    .option('--group <name>', 'group of the user, in addition to those in the users file; may be repeated', repeated)
    .option('--retain', 'pub: check a retained message')
    .option('--will', 'pub: check a will')
    .addOption(configOption())
    .option('--acl-file <file>', aclFileHelp)
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (user: string, action: 'pub' | 'sub', topic: string, flags: AclTestFlags) => {
      const { testAccess } = await import('./acl/inspect.ts')
      // The result is already printed; this only sets the exit code.
      if (!testAccess({ user, action, topic }, flags, io)) throw new CliError(Exit.refused, '')
    })
}
