import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { attempt } from '../platform/attempt.ts'
import { type Io, note } from './io.ts'

/** The configuration of commands that are given no other. */
export const localFile = './godwit.yaml'

type GivenOptions = Readonly<Record<string, unknown>>

/** @returns the option or variable that is given in place of a configuration file, if there is one */
type Alternative = (flags: GivenOptions, env: Io['env']) => string | undefined | Promise<string | undefined>

/** `-c` of all commands that work with the configuration of a broker. */
export class ConfigOption extends Option {
  readonly alternative: Alternative
  /** The file only supplies defaults for `--data`, `--token-file`, `--admin` and `--cluster`. */
  readonly locates: boolean

  constructor(description: string, alternative: Alternative = () => undefined, locates = false) {
    super('-c, --config <file>', `${description} (default: GODWIT_CONFIG, or else ${localFile})`)
    this.alternative = alternative
    this.locates = locates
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
  return new ConfigOption('configuration file of the node', alternative, true)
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
  const hasLocal = existsSync(localFile)
  if (flags.config === undefined && inVariable === undefined && !hasLocal) return

  const alternative = flags.config === undefined ? await option.alternative(flags, io.env) : undefined
  const named = flags.config ?? inVariable
  const usesLocal = named === undefined ? alternative === undefined : resolve(named) === resolve(localFile)
  const isSameNode = hasLocal && option.locates && (await isLocalData(flags.data, io.env))
  if (hasLocal && !usesLocal && !isSameNode) {
    const cause = alternative ?? (flags.config === undefined ? 'GODWIT_CONFIG' : '--config')
    const advice = named === undefined ? '; to use it, add --config godwit.yaml' : ''
    note(io, `warning: ${localFile} is not used, because ${cause} is given${advice}`)
  }
  if (alternative !== undefined) return
  if (named === undefined) note(io, `using ${localFile}`)

  if (option.locates) {
    const { defaultsFrom } = await import('./config/location.ts')
    for (const [key, value] of Object.entries(defaultsFrom(named ?? localFile, flags, io.env)))
      if (flags[key] === undefined && command.options.some((one) => one.attributeName() === key))
        command.setOptionValueWithSource(key, value, 'config')
  } else if (named === undefined) command.setOptionValueWithSource('config', localFile, 'default')
}

/** With the data directory of the local file, a command reaches the same node without the file. */
async function isLocalData(data: string | undefined, env: Io['env']): Promise<boolean> {
  if (data === undefined) return false
  const { defaultsFrom } = await import('./config/location.ts')
  return attempt(() => resolve(defaultsFrom(localFile, {}, env).data)) === resolve(data)
}
