import { api } from '../../../admin/api/index.ts'
import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { ConfigError } from '../../../node/config/problem.ts'
import { previewed, storeCalls } from '../../support/access/store.ts'
import { applyChanges, usersChange } from '../../support/admin/apply.ts'
import { confirm } from '../../support/confirm.ts'
import { type Io, note, usageError } from '../../support/io.ts'
import { escapeControls, plural } from '../../support/text.ts'
import type { EditUserFlags, FileFlags } from '../users.ts'
import { changeUser, changeUsers, checkName, fileOf, readUser, tenantProblems, userMissing } from './file.ts'
import { inUsersFile, placeOf } from './place.ts'
import { update } from './stored.ts'

// Changes the groups and the tenant of users, in the users file or in the built-in database.

/** `godwit users edit`. */
export async function edit(name: string, { tenant: newTenant, group, ...given }: EditUserFlags, io: Io): Promise<void> {
  const tenant = newTenant === false ? null : newTenant
  const groups = group === false ? [] : group
  if (tenant === undefined && groups === undefined) throw usageError('specify what to change: --group or --tenant')
  const { isStored, flags } = await placeOf([name], given, io)
  if (isStored) return void (await update({ name, tenant, groups }, name, flags, io))
  const file = fileOf(flags, io)
  readUser(file, name)
  groups?.forEach((one) => checkName(one, 'group'))
  if (tenant && !isTenantName(tenant))
    throw usageError(`"${escapeControls(tenant)}" is not a valid tenant name: ${tenantNameRule}`)
  const problems = tenant ? tenantProblems([[name, { tenant }]], flags, io) : []
  if (problems.length > 0) throw new ConfigError(problems)
  if (flags.dryRun) return note(io, `would change ${name} in ${file}`)
  // A file has no preview of the clients that this affects.
  await confirm(io, `Change ${name} in ${file}?`, flags.yes)
  await changeUser(file, name, (users) =>
    users.set(name, definedOnly({ tenant, groups: groups?.length === 0 ? null : groups })),
  )
  note(io, `${name} was changed`)
  await applyChanges([usersChange(file, [name])], flags, io)
}

/** `godwit users groups add` and `rm`. @param names empty: all members */
export async function changeMembers(
  action: 'add' | 'remove',
  group: string,
  names: readonly string[],
  flags: FileFlags,
  io: Io,
): Promise<void> {
  checkName(group, 'group')
  const call = await storeCalls({ ...flags, stored: true }, io)
  const { file = '', users = new Map<string, readonly string[]>() } = (await inUsersFile(call, flags, io)) ?? {}
  const isAdding = action === 'add'
  const isAll = names.length === 0
  const ofFile = (isAll ? [...users.keys()] : [...new Set(names)]).filter(
    (name) => users.get(name)?.includes(group) === !isAdding,
  )
  const stored = names.filter((name) => !users.has(name))
  const skipsStore = isAll
    ? ofFile.length > 0 && (await call(api.access.users, { group, stored: true, limit: 1 })).total === 0
    : stored.length === 0
  const change = async (dryRun: boolean) => {
    const { changed, preview } = await (isAll && !skipsStore
      ? call(api.access.deleteGroup, { name: group, dryRun })
      : call(api.access.updateGroup, { name: group, [action]: stored, dryRun }))
    if (!dryRun && ofFile.length > 0) await changeInFile(file, ofFile, group, isAdding, flags, io)
    return { changed: changed + ofFile.length, ...(preview && { preview }) }
  }
  if (ofFile.length > 0) note(io, `${plural(ofFile.length, 'user')} in ${file}: no preview of the affected clients`)
  const [verb, preposition] = isAdding ? ['Add', 'to'] : ['Remove', 'from']
  const question = (count: number): string => `${verb} ${plural(count, 'user')} ${preposition} ${group}?`
  const done = await previewed(change, { question, asks: isAdding ? 'if-affected' : 'always' }, flags, io)
  if (done) note(io, `${plural(done.changed, 'user')} ${isAdding ? 'added' : 'removed'} ${preposition} ${group}`)
}

async function changeInFile(
  file: string,
  names: readonly string[],
  group: string,
  isMember: boolean,
  flags: FileFlags,
  io: Io,
): Promise<void> {
  await changeUsers(file, (text) => {
    const { users } = text
    for (const name of names) {
      if (!users.has(name)) throw userMissing(name, file)
      const groups = [...(users.get(name)!.groups ?? []).filter((one) => one !== group), ...(isMember ? [group] : [])]
      text.set(name, { groups: groups.length > 0 ? groups : null })
    }
  })
  await applyChanges([usersChange(file, names)], flags, io)
}
