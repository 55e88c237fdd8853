import { Command } from 'commander'
import type { Flags } from '../../node/config/overrides.ts'
import { adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { commandGroup } from '../support/flags.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import { configFlags } from '../support/config-flags.ts'
import type { ConvertFlags } from './config/check.ts'
import type { Io } from '../support/io.ts'

/** `godwit config`: checks, shows, compares and converts configurations, and makes a node read its own again. */
export function configCommand(io: Io): Command {
  return commandGroup('config', 'check, show, compare and convert configurations')
    .addCommand(checkCommand(io))
    .addCommand(showCommand(io))
    .addCommand(diffCommand(io))
    .addCommand(convertCommand(io))
    .addCommand(schemaCommand(io))
    .addCommand(reloadCommand(io))
}

// YAML and the schemas are slow to load, so only the actions load them.

const checkHelp = `
Reads the file as godwit start would with the same flags and variables, and also the files that it names: users, rules,
keys, certificates and tokens. Also checks the data directory, the files that a start creates, and the listener addresses.
It changes nothing, and works while the broker is running. The exit code is 3 when the next start would fail.`

function checkCommand(io: Io): Command {
  return configFlags(new Command('check').description('find mistakes in a configuration, without starting a broker'))
    .argument('[file]', 'configuration file (default: that of --config)')
    .option('--json', 'print JSON')
    .addHelpText('after', checkHelp)
    .action(async (file: string | undefined, flags: Flags & { readonly json?: true }) =>
      (await import('./config/check.ts')).check({ ...flags, config: file ?? flags.config }, io),
    )
}

function showCommand(io: Io): Command {
  return showFlags(configFlags(new Command('show').description('show all settings in use, and where each comes from')))
    .argument('[file]', 'configuration file (default: that of --config)')
    .action(async (file: string | undefined, flags: Flags & ShowFlags) =>
      (await import('./config/inspect.ts')).show({ ...flags, config: file ?? flags.config }, io),
    )
}

const diffHelp = `
Compares the settings in use, not the text, so that a default is the same as its value in the file. Environment
variables are ignored. Secrets are not compared. The exit code is 1 when there are differences.`

function diffCommand(io: Io): Command {
  return showFlags(adminCommand('diff', 'show the settings that differ between two configurations'))
    .argument('<before>', 'configuration file')
    .argument('[after]', 'other configuration file (default: the configuration of the running node)')
    .addHelpText('after', diffHelp)
    .action(async (before: string, after: string | undefined, flags: AdminFlags & ShowFlags) =>
      (await import('./config/inspect.ts')).diff(before, after, flags, io),
    )
}

const convertHelp = `
Writes the configuration that godwit start -c runs for this file, with the passwords of bridges. The database password
of mosquitto-go-auth is not printed: with --output, it goes into the file sql-password, which only its owner can read.
Reports on stderr whether each option is converted, ignored or unsupported. A listener is left out if it would give
clients more access than in Mosquitto. The exit code is 1 when the result can be used but options are unsupported, and 3
when there is no result or it does not pass godwit config check.`

function convertCommand(io: Io): Command {
  return new Command('convert')
    .description('convert a mosquitto.conf to a configuration of godwit')
    .argument('<file>', 'configuration of Mosquitto 1.6, 2.0 or 2.1; the files in its include_dir are read too')
    .option('-o, --output <file>', 'new file for the configuration (default: stdout)')
    .option('--json', 'print the configuration and the report as JSON')
    .addHelpText('after', convertHelp)
    .action(async (file: string, flags: ConvertFlags) => (await import('./config/check.ts')).convert(file, flags, io))
}

function schemaCommand(io: Io): Command {
  return new Command('schema')
    .description('print the JSON Schema of the configuration file, with which editors complete and check it')
    .action(async () => {
      const { configSchema } = await import('../../node/config/schema.ts')
      io.stdout.write(`${JSON.stringify(configSchema(), undefined, 2)}\n`)
    })
}

const reloadHelp = `
The node reads its configuration file again, with the files that it names, as after SIGHUP. An invalid configuration
changes nothing, and the exit code is 3.`

function reloadCommand(io: Io): Command {
  return showFlags(adminCommand('reload', 'make a running node read its configuration again'))
    .option('--dry-run', 'only tell what would change, and what it would do to connected clients')
    .option('--yes', 'do not ask on a terminal before users are removed')
    .option('--node <name>', 'another node of the cluster')
    .addHelpText('after', reloadHelp)
    .action(async (flags: AdminFlags & ShowFlags) => (await import('./config/inspect.ts')).reload(flags, io))
}
