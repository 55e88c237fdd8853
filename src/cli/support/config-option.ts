import { lstatSync, readdirSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { attempt } from '../../base/util/attempt.ts'
import { type Io, note, warn } from './io.ts'

const usualName = 'godwit.yaml'

/** Names of the files that count as godwit.yaml. Commands that are given no other configuration use the first. */
export function configNamesIn(directory: string): string[] {
  // A directory may allow reading its files, but not listing them.
  const names = attempt(() => readdirSync(directory)) ?? [usualName, 'godwit.yml']
  // A link without a target counts: a broker must not start as if there were no file.
  return names
    .filter((name) => /^godwit\.ya?ml$/i.test(name) && attempt(() => lstatSync(resolve(directory, name))))
    .sort()
    .reverse()
    .sort((a, b) => Number(b === usualName) - Number(a === usualName))
}

/** The configuration files in the working directory, in the same order. */
export function localFiles(): string[] {
  return configNamesIn('.').map((name) => `./${name}`)
}

type GivenOptions = Readonly<Record<string, unknown>>

/** @returns the option or variable that is given in place of a configuration file, if there is one */
type Alternative = (flags: GivenOptions, env: Io['env']) => string | undefined | Promise<string | undefined>

/** `-c` of all commands that work with the configuration of a broker. */
export class ConfigOption extends Option {
  readonly alternative: Alternative
  /** The file only supplies defaults for `--data`, `--token-file`, `--admin` and `--cluster`. */
  readonly locates: boolean
  /** Whether these flags make another command use the file only to find the broker. */
  locatesWith: (flags: GivenOptions) => boolean = () => false

  constructor(description: string, alternative: Alternative = () => undefined, locates = false) {
    super('-c, --config <file>', `${description} (default: GODWIT_CONFIG, or else ./${usualName})`)
    this.alternative = alternative
    this.locates = locates
  }

  /** For a command that works either on files or on the store of a running broker. */
  locatingIf(usesStore: (flags: GivenOptions) => boolean): this {
    this.locatesWith = usesStore
    return this
  }

  /** For a command in which `-c` has another meaning. */
  withoutShort(): this {
    this.flags = '--config <file>'
    delete this.short
    return this
  }
}

/** `-c` of a command that needs only a directory or the admin listener of a node. */
export function locatingOption(alternative: Alternative = anyOf('--data', 'GODWIT_DATA')): ConfigOption {
  return new ConfigOption("the node's configuration file", alternative, true)
}

/** @param names of long options and of variables */
export function anyOf(...names: readonly string[]): (flags: GivenOptions, env: Io['env']) => string | undefined {
  return (flags, env) =>
    names.find((name) => (name.startsWith('--') ? flags[new Option(name).attributeName()] !== undefined : env[name]))
}

/** Chooses the configuration file before the action of a command, and sets the options that follow from it. */
export async function chooseConfig(command: Command, io: Io): Promise<void> {
  const option = command.options.find((one) => one instanceof ConfigOption)
  if (!option) return
  const flags = command.opts<GivenOptions & { readonly config?: string; readonly data?: string }>()
  // `config check FILE`, `store ls DIRECTORY`
  const argument = command.registeredArguments.findIndex((one) => !one.required && one.description.includes('--config'))
  if (command.args[argument] !== undefined) return
  const inVariable = io.env['GODWIT_CONFIG'] || undefined
  const [localFile, ...others] = localFiles()
  const hasLocal = localFile !== undefined
  if (flags.config === undefined && inVariable === undefined && !hasLocal) return

  const alternative = flags.config === undefined ? await option.alternative(flags, io.env) : undefined
  const named = flags.config ?? inVariable
  const usesLocal = named === undefined ? alternative === undefined : hasLocal && resolve(named) === resolve(localFile)
  if (hasLocal && !usesLocal) {
    const cause = alternative ?? (flags.config === undefined ? 'GODWIT_CONFIG' : '--config')
    const advice = named === undefined ? `; to use it, add --config ${basename(localFile)}` : ''
    const onlyLocates = option.locates || option.locatesWith(flags)
    if (!onlyLocates) warn(io, `${localFile} is not used, because ${cause} is set${advice}`)
    // A flag shows which broker is meant, but a variable or a context is easily forgotten.
    else if (!cause.startsWith('--')) warn(io, `${cause} selects the broker, not ${localFile}${advice}`)
  }
  if (alternative !== undefined) return
  if (named === undefined) {
    note(io, `using ${localFile}`)
    for (const other of others) warn(io, `${other} is not used, because ${localFile} exists`)
  }

  if (option.locates) {
    const { defaultsFrom } = await import('../commands/config/location.ts')
    for (const [key, value] of Object.entries(defaultsFrom(named ?? localFile!, flags, io.env)))
      if (flags[key] === undefined && command.options.some((one) => one.attributeName() === key))
        command.setOptionValueWithSource(key, value, 'config')
  } else if (named === undefined) command.setOptionValueWithSource('config', localFile, 'default')
}
