import { type EmqxUser, parseEmqxUsers } from '../../../fleet/devices/csv/emqx.ts'
import { type EmqxScheme, schemeFault, superusersGroup } from '../../../clients/access/login/emqx-scheme.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { type Io, note, usageError } from '../../support/io.ts'
import { firstNames, plural } from '../../support/text.ts'
import type { ImportUsersFlags } from '../users.ts'
import { type ImportedFile, reportLines } from './import.ts'
import { importUsers, type UsersTarget } from './import-csv.ts'

const flagNames = {
  algorithm: '--hash',
  saltPosition: '--salt-position',
  macFun: '--mac-fun',
  iterations: '--iterations',
}

/** `godwit users import --hash`. Nothing is changed unless all users can be imported. */
export async function importEmqx(
  { path, text }: ImportedFile,
  open: (names: ReadonlySet<string>) => Promise<UsersTarget>,
  flags: ImportUsersFlags,
  io: Io,
): Promise<void> {
  const scheme: EmqxScheme = { ...flags, algorithm: flags.hash! }
  const fault = schemeFault(scheme, (setting) => flagNames[setting])
  if (fault !== undefined) throw usageError(fault)
  if (flags.scram && scheme.algorithm !== 'plain') throw usageError('--scram needs the passwords, not their hashes')
  const [faults, warnings]: [LineError[], LineError[]] = [[], []]
  const users = parseEmqxUsers(text, scheme, faults, warnings)
  reportLines(path, faults, warnings, io)
  const target = await open(new Set(users.map(({ name }) => name)))
  const rows = users.map((user) => {
    const groups = groupsOf(user, target.users.get(user.name)?.groups)
    return { ...user, groups, tenant: undefined, attributes: new Map<string, string>() }
  })
  await importUsers(path, { users: rows, attributes: [], faults, warnings }, target, flags, io)
  const superusers = users.filter(({ isSuperuser }) => isSuperuser).map(({ name }) => name)
  if (superusers.length > 0) note(io, superusersText(superusers))
  if (scheme.algorithm !== 'plain' && scheme.algorithm !== 'bcrypt')
    note(io, 'a hash does not reveal how it was salted: test one known password before you migrate the devices')
}

/** The file decides only on the group of superusers. @returns undefined if the groups stay as they are */
function groupsOf({ isSuperuser }: EmqxUser, old: readonly string[] = []): readonly string[] | undefined {
  if (isSuperuser === undefined || isSuperuser === old.includes(superusersGroup)) return undefined
  return isSuperuser ? [...old, superusersGroup] : old.filter((group) => group !== superusersGroup)
}

function superusersText(names: readonly string[]): string {
  const rule = `godwit acl set allow publish,retain,will,subscribe,receive,shared '#' --group ${superusersGroup}`
  return `warning: is_superuser becomes the group ${superusersGroup} for ${plural(names.length, 'user')} (${firstNames(names)}). ACL rules still apply to them; to allow all topics except those that a deny rule names, run: ${rule}`
}
