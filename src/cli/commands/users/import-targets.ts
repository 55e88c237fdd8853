import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { affectsClients } from '../../../admin/api/access-changes.ts'
import { verifierText } from '../../../clients/access/login/scram.ts'
import type { StoredUser } from '../../../clients/access/stored-access.ts'
import type { FileUser } from '../../../clients/access/login/users-file.ts'
import { allOf, api, type ApiCall } from '../../../admin/api/index.ts'
import { ConfigError } from '../../../node/config/problem.ts'
import { readAdminUrl } from '../../../base/platform/files/admin-files.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { showPreview, storeCalls } from '../../support/access/store.ts'
import { applyChanges, nodeOf, usersChange } from '../../support/admin/apply.ts'
import { AdminClient } from '../../support/admin/client.ts'
import { confirm, confirmOnTerminal } from '../../support/confirm.ts'
import { changeAccess } from '../defs/stored.ts'
import { CliError, Exit, type Io, usageError } from '../../support/io.ts'
import { plural } from '../../support/text.ts'
import { warnOfMissing } from './missing.ts'
import type { ImportUsersFlags } from '../users.ts'
import { changeUsers, fileOf, readUsers, tenantProblems } from './file.ts'
import { checkNewUsers } from './hidden.ts'
import { importQuestion } from './import.ts'
import type { UsersTarget, UsersByName } from './import-csv.ts'
import { noOldPassword, withValidOldPasswords } from './old-passwords.ts'
import { proofsOfBroker, proofsOfFile } from './proofs.ts'
import { noteReturning } from './returning.ts'

export async function fileTarget(names: ReadonlySet<string>, flags: ImportUsersFlags, io: Io): Promise<UsersTarget> {
  const file = fileOf(flags, io)
  if (flags.generate !== undefined && resolve(flags.generate) === resolve(file))
    throw usageError('--generate points to the users file: specify a new file for the passwords')
  const named = (users: ReadonlyMap<string, FileUser>): UsersByName =>
    new Map([...users].filter(([name]) => names.has(name)).map(([name, user]) => [name, withTexts(user)]))
  const before = named(readUsers(file, true))
  return {
    name: file,
    hasScram: flags.scram === true,
    proofs: await proofsOfFile(flags, io),
    users: await withValidOldPasswords(before, flags, io),
    attributes: { connect: () => brokerOfFile(flags, io), isOptional: true },
    async check(users) {
      const problems = tenantProblems(users, flags, io)
      if (problems.length > 0) throw new ConfigError(problems)
      const added = [...users].filter(([name]) => !before.has(name))
      await checkNewUsers(added, flags, io)
      const readmits = await noteReturning(
        added.map(([name]) => name),
        flags,
        io,
      )
      if (readmits && !flags.dryRun) await confirm(io, `Import ${plural(users.size, 'user')}?`, flags.yes)
      else await confirmReplacing(users, before, flags, io)
    },
    store: (users) =>
      changeUsers(file, (text) => {
        checkUnchanged(users, before, named(text.users))
        for (const [name, user] of users)
          text.set(name, {
            ...noOldPassword,
            ...user,
            scram: user.scram ?? null,
            certificate: user.certificate ?? null,
          })
      }),
    apply: async (changed) => void (await applyChanges([usersChange(file, changed)], flags, io)),
  }
}

/** @throws CliError when none runs */
async function brokerOfFile(flags: ImportUsersFlags, io: Io): Promise<ApiCall> {
  try {
    const node = nodeOf(flags, io.env)
    if (node.admin === undefined && (await readAdminUrl(node.data)) === undefined)
      throw new CliError(
        Exit.failure,
        `they are kept by the broker, not in the users file, and no broker with the REST API enabled is running on ${node.data}. Start it, and import the file again`,
      )
    return (await AdminClient.of(node, io.env)).call
  } catch (error) {
    const isExpected = error instanceof ConfigError || 'code' in Object(error)
    throw isExpected ? new CliError(Exit.failure, (error as Error).message) : error
  }
}

export function withTexts(user: FileUser): StoredUser {
  const { password, scram, certificate, oldPassword, oldPasswordUntil, tenant, groups } = user
  const secrets = { password: password?.text, scram: scram && verifierText(scram), oldPassword: oldPassword?.text }
  return definedOnly({ ...secrets, certificate, oldPasswordUntil, tenant, groups })
}

export async function storeTarget(
  names: ReadonlySet<string>,
  flags: ImportUsersFlags,
  io: Io,
  hashes: 'new' | 'copied' = 'new',
): Promise<UsersTarget> {
  const call = await storeCalls(flags, io)
  const read = async (): Promise<UsersByName> => {
    const all = await allOf((page) => call(api.access.exportUsers, page))
    return new Map(all.filter(({ name }) => names.has(name)).map(({ name, user }) => [name, definedOnly(user)]))
  }
  const change = (users: UsersByName, dryRun: boolean) =>
    changeAccess(call, { users: Array.from(users, ([name, user]) => ({ name, user })), dryRun }, io)
  let hasScram = flags.scram === true
  // The users of files come first in this list.
  const listed = await allOf(async (page) => {
    const answer = await call(api.access.users, page)
    hasScram ||= answer.scram === true
    return answer.items.at(-1)?.readOnly ? answer : { items: answer.items }
  })
  const inFile = listed.find(({ name, readOnly }) => readOnly && names.has(name))
  if (inFile)
    throw new CliError(
      Exit.refused,
      `the user "${inFile.name}" is in a file: change it there. To move users to the built-in database with their sessions, move their entries to a new file, reload, and import that file`,
    )
  if (hashes === 'new') await warnOfMissing(names, call, flags, io)
  const before = await read()
  return {
    name: 'the built-in database',
    hasScram,
    proofs: await proofsOfBroker(call),
    users: before,
    attributes: { connect: () => Promise.resolve(call), isOptional: false },
    async check(users, locksOut) {
      const preview = await change(users, true)
      if (affectsClients(preview) || (flags.dryRun && !locksOut)) showPreview(preview, io)
      if (!flags.dryRun && affectsClients(preview))
        await confirm(io, `Import ${plural(users.size, 'user')}?`, flags.yes)
      else await confirmReplacing(users, before, flags, io)
    },
    async store(users) {
      checkUnchanged(users, before, await read())
      await change(users, false)
    },
    apply: async () => {},
  }
}

async function confirmReplacing(users: UsersByName, before: UsersByName, flags: ImportUsersFlags, io: Io) {
  const existing = [...users.keys()].filter((name) => before.has(name)).length
  if (existing > 0 && !flags.dryRun) await confirmOnTerminal(io, importQuestion(users.size, existing), flags.yes)
}

/** Hashing can take minutes, in which someone else may add or change a user. */
function checkUnchanged(users: UsersByName, before: UsersByName, now: UsersByName): void {
  for (const name of users.keys())
    if (!isDeepStrictEqual(before.get(name), now.get(name)))
      throw new CliError(Exit.refused, `nothing was imported because the user "${name}" was changed during the import`)
}
