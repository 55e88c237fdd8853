import { Command } from 'commander'
import { anyOf, ConfigOption, locatingOption } from '../support/config-option.ts'
import { integer, commandGroup, type CommonFlags } from '../support/flags.ts'
import { usageError, type Io } from '../support/io.ts'
import { csvOption } from '../support/output.ts'

/** `godwit store`: inspects or fills a data directory that no broker is using. */
export function storeCommand(io: Io): Command {
  return commandGroup('store', 'inspect an offline data directory, or import into one')
    .addCommand(verifyCommand(io))
    .addCommand(listCommand(io))
    .addCommand(importCommand(io))
}

const help = `
The command changes nothing in the directory. The exit code is 1 when something is damaged, and 3 when the directory
is not a godwit data directory, was written by a newer version, or is in use by a broker.`

function directoryCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .argument('[directory]', 'data directory (default: from --config)')
    .addOption(locatingOption(anyOf('--data')))
    .option('--data <directory>', 'the same as the argument')
    .addHelpText('after', help)
}

function verifyCommand(io: Io): Command {
  return directoryCommand('verify', 'read the whole data directory, and report damage')
    .option('--json', 'print JSON')
    .action(async (directory: string | undefined, { json, data }: { json?: true; data?: string }) => {
      // The store and LMDB are slow to load, so other commands do not load them.
      const { verify } = await import('./store/verify.ts')
      await verify(directoryOf(directory ?? data), json ?? false, io)
    })
}

export interface StoreListFlags extends CommonFlags {
  readonly sessions?: true
  readonly retained?: true
  readonly limit?: number
  readonly csv?: true
}

function listCommand(io: Io): Command {
  return directoryCommand('ls', 'list sessions and retained messages')
    .option('--sessions', 'list the sessions; this is the default')
    .option('--retained', 'list the retained messages')
    .option(
      '--limit <number>',
      'maximum number of entries of each kind (default: 100; all with --json or --csv)',
      integer(0, 4_294_967_295),
    )
    .option('--json', 'print JSON')
    .addOption(csvOption())
    .action(async (directory: string | undefined, flags: StoreListFlags) => {
      const { list } = await import('./store/list.ts')
      await list(directoryOf(directory ?? flags.data), flags, io)
    })
}

export interface StoreImportFlags {
  readonly aedes: string
  readonly config?: string
  readonly data?: string
  readonly json?: true
}

const importHelp = `
Stop Aedes first. The data directory must be new. The command imports everything or nothing, and does not change the
source. The module runs as code. It may also export clientIds, a list of additional sessions to import.`

function importCommand(io: Io): Command {
  return new Command('import')
    .description('import the sessions and messages of an Aedes broker')
    .requiredOption('--aedes <module>', 'JavaScript file whose default export is the Aedes persistence')
    .addOption(new ConfigOption('node configuration file'))
    .option('--data <directory>', 'data directory (default: the one that godwit start uses)')
    .option('--json', 'print JSON')
    .addHelpText('after', importHelp)
    .action(async (flags: StoreImportFlags) => {
      const { importStore } = await import('./store/import.ts')
      await importStore(flags, io)
    })
}

function directoryOf(given: string | undefined): string {
  if (given === undefined) throw usageError('specify the data directory, or its configuration with -c')
  return given
}
