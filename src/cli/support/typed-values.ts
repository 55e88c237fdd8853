import type { Command } from 'commander'
import { parseHostPort } from '../../base/util/host-port.ts'
import { expandHome } from '../../base/platform/files/home.ts'
import { parseEndpoint } from './client/endpoint.ts'
import { checkUsage } from './flags.ts'
import { usageError } from './io.ts'

/** Names of the values of flags and arguments that are paths. */
const pathName = /^(.*file|directory|folder|path|backup|before|after)$/

/** Converts other forms of paths and addresses, before any command uses them. */
export function convertValues(command: Command): void {
  // A shell does not expand `--data=~/godwit` or a quoted path, and those of Windows expand none.
  for (const option of command.options) {
    const value: unknown = command.getOptionValue(option.attributeName())
    if (typeof value === 'string' && value.startsWith('~') && pathName.test(/<(.*)>/.exec(option.flags)?.[1] ?? ''))
      command.setOptionValueWithSource(option.attributeName(), expandHome(value), 'cli')
  }
  for (const [at, argument] of command.registeredArguments.entries()) {
    const value: unknown = command.processedArgs[at]
    if (typeof value === 'string' && pathName.test(argument.name())) command.processedArgs[at] = expandHome(value)
  }
  const host: unknown = command.getOptionValue('host')
  if (typeof host === 'string') splitHost(host, command)
}

/** `-h` also takes `host:port` and a URL. */
function splitHost(text: string, command: Command): void {
  const url = text.includes('://') ? checkUsage('--host: ', () => parseEndpoint(text)) : undefined
  const address = url ?? parseHostPort(text)
  if (typeof address === 'string') return
  if (command.getOptionValueSource('port') === 'cli')
    throw usageError('--host already contains a complete address, so omit --port')
  if (url && command.options.some(({ long }) => long === '--url'))
    return void command.setOptionValue('host', undefined).setOptionValue('url', url)
  if (url && url.protocol !== 'mqtt') throw usageError('--host: this command connects only over mqtt:// or tcp://')
  command.setOptionValue('host', address.host).setOptionValue('port', address.port)
}
