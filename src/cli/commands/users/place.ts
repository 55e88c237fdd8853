import { allOf, api, type ApiCall } from '../../../admin/api/index.ts'
import { isSameDirectory } from '../../../base/platform/files/same-path.ts'
import { namesStore } from '../../support/access/flags.ts'
import { askRunning, isLocal } from '../../support/access/running.ts'
import { storeCalls, usesStore } from '../../support/access/store.ts'
import type { AdminFlags } from '../../support/admin/client.ts'
import { CliError, type Io, warn } from '../../support/io.ts'
import type { FileFlags } from '../users.ts'
import { fileOf, hasUsersFile, owningConfig, readUsers } from './file.ts'

// Finds existing users in the users file or in the built-in database, whichever of the two a command would use for a new one.

export interface UserPlace<Flags> {
  readonly isStored: boolean
  /** They lead to that place. */
  readonly flags: Flags
}

/** Where all of these users are. Otherwise, or if the flags say so, where a new one would go. */
export async function placeOf<Flags extends FileFlags>(
  names: readonly string[],
  flags: Flags,
  io: Io,
): Promise<UserPlace<Flags>> {
  const isStored = await usesStore(flags, () => hasUsersFile(flags, io.env), io.env)
  if (namesStore(flags) || names.length === 0) return { isStored, flags }
  if (isStored) {
    const found = await inUsersFile(await storeCalls(flags, io), flags, io)
    const isInFile = found && names.every((name) => found.users.has(name))
    return isInFile ? { isStored: false, flags: { ...flags, file: found.file } } : { isStored, flags }
  }
  const inFile = readUsers(fileOf(flags, io), true)
  if (names.some((name) => inFile.has(name))) return { isStored, flags }
  const stored = await askOwner(flags, io, async (call, node) => {
    const known = await storedAmong(names, call)
    return names.every((name) => known.has(name)) ? node : undefined
  })
  return stored ? { isStored: true, flags: { ...flags, ...stored, stored: true } } : { isStored, flags }
}

/** Whether a user in the file has the name of a stored one. */
export async function isAlsoStored(name: string, flags: FileFlags, io: Io): Promise<boolean> {
  const stored = await askOwner(flags, io, (call) => storedAmong([name], call))
  return stored?.has(name) === true
}

/** The stored users with these names. */
export async function storedAmong(names: readonly string[], call: ApiCall) {
  const search = names.length === 1 ? names[0] : undefined
  const users = await allOf((page) => call(api.access.users, { ...page, search, stored: true }))
  const wanted = new Set(names)
  return new Map(users.filter(({ name }) => wanted.has(name)).map((user) => [user.name, user]))
}

/** Asks the running broker that has the users file. A failure is a warning, because the file can be used without it. */
export async function askOwner<Answer>(
  flags: FileFlags,
  io: Io,
  ask: (call: ApiCall, node: AdminFlags) => Promise<Answer>,
): Promise<Answer | undefined> {
  const isConfigured = owningConfig(flags, io) !== undefined
  try {
    return await askRunning(flags, io, async (call, node) => {
      const file = isConfigured ? undefined : (await call(api.access.users, { limit: 1 })).file
      return isConfigured || (file !== undefined && isSameDirectory(file, fileOf(flags, io)))
        ? ask(call, node)
        : undefined
    })
  } catch (error) {
    if (!isConfigured) return undefined
    if (!(error instanceof CliError)) throw error
    return void warn(io, `the built-in database was not searched: ${error.message}`)
  }
}

/** The users file of a broker on this machine, with the groups of the users that the broker has loaded from it. */
export async function inUsersFile(
  call: ApiCall,
  flags: FileFlags,
  io: Io,
): Promise<{ file: string; users: ReadonlyMap<string, readonly string[]> } | undefined> {
  if (!isLocal(flags, io)) return undefined
  let file: string | undefined
  // The users file comes first in this list.
  const listed = await allOf(async (page) => {
    const answer = await call(api.access.users, page)
    file = answer.file
    return answer.items.at(-1)?.source === 'users' ? answer : { items: answer.items }
  })
  const users = new Map(listed.filter(({ source }) => source === 'users').map(({ name, groups }) => [name, groups]))
  return file === undefined ? undefined : { file, users }
}
