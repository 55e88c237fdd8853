import { resolve } from 'node:path'
import { isName } from '../../../clients/access/identity.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { finish } from '../../../base/util/steps.ts'
import { type FileUser, openUsers, parseUsers, type UsersText } from '../../../clients/access/login/users-file.ts'
import { usersFileOf } from '../../../node/config/auth.ts'
import { ConfigError, type Problem } from '../../../node/config/problem.ts'
import { unknownTenants, type UserTenants } from '../../../node/config/user-tenants.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { changeOwned, OwnedFileError, readOwned } from '../../../base/platform/files/owned-file.ts'
import { noTenants } from '../../../clients/limits/tenants.ts'
import { configOf } from '../../support/access/store.ts'
import { localFiles } from '../../support/config-option.ts'
import { type ConfigFile, readConfigFile } from '../config/load.ts'
import { CliError, Exit, usageError, type Io } from '../../support/io.ts'
import { readError } from '../../support/read-file.ts'
import { escapeControls } from '../../support/text.ts'
import type { FileFlags } from '../users.ts'

/** The users file from the flags or the environment. @throws CliError when there is none, ConfigError */
export function fileOf({ file, config }: FileFlags, { env }: Io): string {
  if (file !== undefined) return file
  if (config !== undefined) return usersFileIn(config)
  if (env['GODWIT_USERS_FILE']) return env['GODWIT_USERS_FILE']
  if (env['GODWIT_CONFIG']) return usersFileIn(env['GODWIT_CONFIG'])
  throw usageError("specify the users file with --file FILE, or the broker's configuration with --config FILE")
}

/** Whether the flags or the environment lead to a users file. @throws ConfigError */
export function hasUsersFile({ file, config }: FileFlags, env: Io['env']): boolean {
  if (file !== undefined || (config === undefined && env['GODWIT_USERS_FILE'])) return true
  const source = config ?? env['GODWIT_CONFIG']
  return !!source && usersFileOf(readConfigFile(source)) !== undefined
}

/** Whether this is the users file of the configuration in the working directory. */
export function isLocalUsersFile(file: string): boolean {
  const [localFile] = localFiles()
  return localFile !== undefined && attempt(() => resolve(usersFileIn(localFile))) === resolve(file)
}

/** The configuration of the flags or the environment, if it has the users file that they select. */
export function owningConfig(flags: FileFlags, io: Io): ConfigFile | undefined {
  const source = configOf(flags, io.env)
  const config = source === undefined ? undefined : attempt(() => readConfigFile(source))
  const file = config && usersFileOf(config)
  return file !== undefined && resolve(file) === resolve(fileOf(flags, io)) ? config : undefined
}

/** The tenants of these users that the configuration lacks, if the command knows it. */
export function tenantProblems(users: UserTenants, flags: FileFlags, io: Io): Problem[] {
  const config = owningConfig(flags, io)
  return config ? unknownTenants(config.source, users, config.values.tenants ?? noTenants) : []
}

function usersFileIn(config: string): string {
  const parsed = readConfigFile(config)
  const file = usersFileOf(parsed)
  if (file === undefined && parsed.values.auth?.stored)
    throw new CliError(
      Exit.failure,
      `the users of ${config} are in the built-in database: start that broker with the REST API enabled`,
    )
  if (file === undefined)
    throw new CliError(Exit.config, `${config} does not specify a users file: add auth: { users: FILE }`)
  return file
}

/** @throws CliError, ConfigError */
export function readUsers(file: string, mayBeMissing = false): ReadonlyMap<string, FileUser> {
  let text: string
  try {
    text = readOwned(file, true)
  } catch (error) {
    if (mayBeMissing && (error as NodeJS.ErrnoException).code === 'ENOENT') return new Map()
    throw error instanceof OwnedFileError ? error : readError(file, error, Exit.config)
  }
  const faults: LineError[] = []
  const users = parseUsers(text, faults)
  throwIfFaults(file, faults)
  return users
}

/** @throws CliError, ConfigError; the file is unchanged then */
export async function changeUsers(file: string, change: (users: UsersText) => void): Promise<void> {
  await changeOwned(file, (text) => {
    const faults: LineError[] = []
    const users = finish(openUsers(text ?? '', faults))
    throwIfFaults(file, faults)
    change(users)
    return users.toString()
  })
}

/** @throws CliError when the file has no such user */
export function readUser(file: string, name: string): FileUser {
  const user = readUsers(file).get(name)
  if (!user) throw userMissing(name, file)
  return user
}

/** Like `changeUsers`. @throws CliError when another process has removed the user since it was read */
export function changeUser(
  file: string,
  name: string,
  change: (users: UsersText, current: FileUser) => void,
): Promise<void> {
  return changeUsers(file, (users) => {
    const current = users.users.get(name)
    if (!current) throw userMissing(name, file)
    change(users, current)
  })
}

/** @throws ConfigError when there are any */
function throwIfFaults(source: string, faults: readonly LineError[]): void {
  if (faults.length > 0) throw new ConfigError(faults.map((error) => ({ source, ...error })))
}

/** @throws CliError when no user can have this name */
export function checkName(name: string, what = 'user'): void {
  if (!isName(name))
    throw usageError(
      `"${escapeControls(name)}" is not a valid ${what} name: use 1 to 256 characters, and no control characters`,
    )
}

export function userMissing(name: string, file: string): CliError {
  return new CliError(Exit.notFound, `there is no user ${escapeControls(name)} in ${file}`)
}
