import { dataOf, namesData } from '../../../node/config/data-directory.ts'
import { type ParsedFile, parseFile } from '../../../node/config/file.ts'
import { besideFile } from '../../../node/config/files.ts'
import { hostPortText } from '../../../base/util/host-port.ts'
import { ConfigError, type Problem } from '../../../node/config/problem.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { readDataPath } from '../../../base/platform/files/data-location.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import type { AdminFlags } from '../../support/admin/client.ts'
import { Exit, type Io } from '../../support/io.ts'
import { readWith } from '../../support/read-file.ts'

/** How commands find a node, by the names of their options. */
type NodeLocation = AdminFlags & { readonly data: string; readonly cluster?: string }

/** Where the node of a configuration file is. Variables override the file, as at the start. @throws CliError, ConfigError */
export function defaultsFrom(source: string, flags: { readonly data?: unknown }, env: Io['env']): NodeLocation {
  const file = parseLeniently(source)
  const { admin, cluster, durability } = file.values
  const path = (variable: string, name: string | undefined): string | undefined =>
    env[variable] || (name && besideFile(source, name))
  // Without a store there is no data directory in which the node could leave its address.
  const listen = durability === 'memory' && flags.data === undefined ? admin?.listen : undefined
  const running = namesData(file) ? undefined : readDataPath(env['GODWIT_RUNTIME_DIRECTORY'])
  return {
    data: env['GODWIT_DATA'] || (running ?? dataOf(file, env)),
    ...definedOnly({
      tokenFile: path('GODWIT_ADMIN_TOKEN_FILE', admin?.tokenFile),
      admin: typeof listen === 'object' ? hostPortText(listen) : undefined,
      cluster: path('GODWIT_CLUSTER_DIRECTORY', cluster?.directory),
    }),
  }
}

/** A mistake in another section must not keep an operator from reaching the running node. */
function parseLeniently(source: string): ParsedFile {
  const text = readWith(source, readText, Exit.config)
  const problems: Problem[] = []
  const whole = parseFile(source, text, problems)
  if (whole) return whole
  const sections = text.split(/^(?=\w)/m).filter((section) => /^(data|admin|durability|cluster):/.test(section))
  const hasData = sections.some((section) => section.startsWith('data:'))
  const part = hasData ? parseFile(source, sections.join(''), []) : undefined
  if (part) return part
  throw new ConfigError(problems)
}
