import { readAclFile } from '../../access/acl-file.ts'
import type { LineFault } from '../../access/mosquitto-passwords.ts'
import type { Policy } from '../../access/rules.ts'
import { type Config, loadConfig } from '../../config/config.ts'
import { faultText } from '../../config/files.ts'
import { policiesOf } from '../../config/permissions.ts'
import { ConfigError } from '../../config/problem.ts'
import type { AclFlags } from '../acl.ts'
import { usageError } from '../flags.ts'
import type { Io } from '../io.ts'
import { readTextFile } from '../read-file.ts'

interface Rules {
  /** The policy of `permissions` comes before that of an acl_file. */
  readonly policies: readonly Policy[]
  readonly config?: Config
}

/** Reads the rules that the flags name. @throws ConfigError, or CliError when they name none */
export function readRules({ config: name, aclFile }: AclFlags, { env }: Io): Rules {
  if (aclFile === undefined) {
    if (name === undefined && !env['GODWIT_CONFIG'])
      throw usageError('name the rules: --config FILE or --acl-file FILE')
    const config = loadConfig({ flags: { config: name }, env, readFile: readTextFile })
    return { policies: policiesOf(config), config }
  }
  if (name !== undefined) throw usageError('use either --config or --acl-file')
  const problems: LineFault[] = []
  let policy: Policy | undefined
  try {
    policy = readAclFile(aclFile, readTextFile(aclFile), problems)
  } catch (fault) {
    throw new ConfigError([{ source: '--acl-file', message: `cannot read ${aclFile}: ${faultText(fault)}` }])
  }
  if (policy) return { policies: [policy] }
  throw new ConfigError(problems.map((problem) => ({ source: aclFile, column: 1, ...problem })))
}
