import { resolve } from 'node:path'
import { dataOf } from '../../../config/config.ts'
import { parseFile } from '../../../config/file.ts'
import { attempt } from '../../../platform/attempt.ts'
import { readTextFile } from '../../support/read-file.ts'

/**
 * Whether a configuration file has log-ins or permissions for a broker.
 * @param data the directory of the broker, if a flag or variable names one
 */
export function restrictsAccess(name: string, data: string | undefined): boolean {
  const text = attempt(() => readTextFile(name, false))
  const file = text === undefined ? undefined : attempt(() => parseFile(name, text, []))
  // A mistake in the file must stop the start, and not remove the log-ins.
  if (!file) return text === undefined || /auth|permissions|requestCert/i.test(text)
  if (data !== undefined && resolve(data) !== resolve(dataOf(file))) return false
  const { auth, permissions, listeners = [] } = file.values
  return (auth ?? permissions) !== undefined || listeners.some((one) => one.auth ?? one.tls?.requestCert)
}
