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
Reads the file as godwit start would with the same flags and variables, and also the files that it references: users,
rules, keys, certificates and tokens. Also checks the data directory, the files created at startup, and the listener
addresses.
It changes nothing, and works while the broker is running. The exit code is 3 when the next start would fail.`

function checkCommand(io: Io): Command {
  return configFlags(new Command('check').description('validate a configuration without starting a broker'))
    .argument('[file]', 'configuration file (default: from --config)')
    .option('--json', 'print JSON')
    .addHelpText('after', checkHelp)
    .action(async (file: string | undefined, flags: Flags & { readonly json?: true }) =>
      (await import('./config/check.ts')).check({ ...flags, config: file ?? flags.config }, io),
    )
}

function showCommand(io: Io): Command {
  return showFlags(configFlags(new Command('show').description('show the effective settings and the source of each')))
    .argument('[file]', 'configuration file (default: from --config)')
    .action(async (file: string | undefined, flags: Flags & ShowFlags) =>
      (await import('./config/inspect.ts')).show({ ...flags, config: file ?? flags.config }, io),
    )
}

const diffHelp = `
Compares the effective settings, not the text, so a default equals the same value set explicitly. Environment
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
Writes the configuration that godwit start -c runs for this file, including bridge passwords. The database password
of mosquitto-go-auth is not printed: with --output, it goes into the file sql-password, which only its owner can read.
Reports on stderr whether each option is converted, ignored or unsupported. A listener is omitted if it would give
clients more access than in Mosquitto. The exit code is 1 when the result can be used but options are unsupported, and 3
when there is no result or it does not pass godwit config check.`

function convertCommand(io: Io): Command {
  return new Command('convert')
    .description('convert a mosquitto.conf to a godwit configuration')
    .argument('<file>', 'Mosquitto 1.6, 2.0 or 2.1 configuration; the files in its include_dir are read too')
    .option('-o, --output <file>', 'new file for the configuration (default: stdout)')
    .option('--json', 'print the configuration and the report as JSON')
    .addHelpText('after', convertHelp)
    .action(async (file: string, flags: ConvertFlags) => (await import('./config/check.ts')).convert(file, flags, io))
}

function schemaCommand(io: Io): Command {
  return new Command('schema')
    .description("print the configuration file's JSON Schema, for editor completion and validation")
    .action(async () => {
      const { configSchema } = await import('../../node/config/schema.ts')
      io.stdout.write(`${JSON.stringify(configSchema(), undefined, 2)}\n`)
    })
}

const reloadHelp = `
The node reloads its configuration file and the files that it references, as on SIGHUP. An invalid configuration
changes nothing, and the exit code is 3.`

function reloadCommand(io: Io): Command {
  return showFlags(adminCommand('reload', "reload a running node's configuration"))
    .option('--dry-run', 'only show what would change and how connected clients would be affected')
    .option('--yes', 'do not ask on a terminal before users are removed')
    .option('--node <name>', 'another node of the cluster')
    .addHelpText('after', reloadHelp)
    .action(async (flags: AdminFlags & ShowFlags) => (await import('./config/inspect.ts')).reload(flags, io))
}
