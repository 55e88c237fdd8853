import { basename, resolve } from 'node:path'
import { type Config, dataOf } from '../../config/config.ts'
import { parseFile } from '../../config/file.ts'
import { attempt } from '../../platform/attempt.ts'
import { localFiles } from '../config-option.ts'
import { CliError, Exit } from '../io.ts'
import { readTextFile } from '../read-file.ts'

/**
 * A start with `--listen` does not read ./godwit.yaml. It must not serve the data of that file without its log-ins.
 * @param cause the flag or variable with the addresses
 * @throws CliError
 */
export function refuseWithoutLocalFile(config: Config, cause: string): void {
  const [name] = config.file ? [] : localFiles()
  const file = name === undefined ? undefined : attempt(() => parseFile(name, readTextFile(name, false), []))
  if (!file || ![dataOf(file), dataOf(undefined)].some((data) => resolve(data) === resolve(config.data))) return
  const { auth, permissions, listeners = [] } = file.values
  if (!auth && !permissions && !listeners.some((one) => one.auth ?? one.tls?.requestCert)) return
  throw new CliError(
    Exit.config,
    `with ${cause}, the log-ins and permissions of ${name} would not apply: ` +
      `add --config ${basename(file.source)}, or --data with another directory for a separate broker`,
  )
}
