import { asError } from '../base/message/reason.ts'
import { importFile } from '../base/platform/process/import-file.ts'
import { hookNames, type Hooks, hookShape, isHook } from '../clients/connections/hooks.ts'
import type { Config } from './config/config.ts'
import { authorizes } from './config/open-access.ts'
import { ConfigError } from './config/problem.ts'
import { didYouMean } from './config/suggest.ts'

/**
 * Loads the module of the key `hooks`. Each mistake stops the start, because a missing hook would allow what it should deny.
 * @param given the hooks of the host program, to which those of the module are added
 * @throws ConfigError
 */
export async function loadHooks(config: Config, given: Hooks = {}): Promise<Hooks> {
  if (config.hooks === undefined) return given
  const { file, place } = config.hooks
  const errorOf = (faults: readonly string[]): ConfigError =>
    new ConfigError(faults.map((fault) => ({ ...place, message: `${file} ${fault}` })))
  const exported = await importFile(file).catch((error: unknown) => {
    // The error of an ES module does not name the line.
    const hint = error instanceof SyntaxError ? `; node --check ${file} may show the line` : ''
    throw errorOf([`cannot be loaded: ${String(asError(error))}${hint}`])
  })
  const faults = Object.entries(exported).flatMap(([name, value]) => exportFault(name, value, given) ?? [])
  if (Object.keys(exported).length === 0) faults.push(`exports none of the hooks ${hookNames.join(', ')}`)
  if (faults.length > 0) throw errorOf(faults)
  const own = hookNames.flatMap((name) => (given[name] ? [[name, given[name].bind(given)] as const] : []))
  const hooks: Hooks = { ...exported, ...Object.fromEntries(own) }
  checkLogInHook(config, hooks)
  return hooks
}

function exportFault(name: string, value: unknown, given: Hooks): string | undefined {
  const hook = hookNames.find((known) => known === name)
  if (hook === undefined)
    return `exports "${name}", which is not a hook${didYouMean(name, hookNames) || `; the hooks are ${hookNames.join(', ')}`}`
  if (!isHook(value)) return `exports "${name}", which ${hookShape}`
  return given[hook] && `exports "${name}", which is also an option of createBroker`
}

/** @throws ConfigError if a listener relies on a hook for authentication or authorization, and there is none */
export function checkLogInHook({ hooks: module }: Config, hooks: Hooks): void {
  if (!module) return
  const problems = [
    ...(hooks.authenticate ? [] : module.withoutLogIn),
    ...(authorizes(hooks) ? [] : module.withoutRules),
  ]
  if (problems.length > 0) throw new ConfigError(problems)
}
