import { allOf, api, type ApiCall } from '../../../admin/api/index.ts'
import { type UserSummary, userSummary } from '../../../clients/access/login/user-summary.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { namesStore } from '../../support/access/flags.ts'
import { isLocal } from '../../support/access/running.ts'
import { showPreview, storeCalls } from '../../support/access/store.ts'
import { applyChanges, nodeOf, usersChange } from '../../support/admin/apply.ts'
import { confirm } from '../../support/confirm.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { firstNames, plural } from '../../support/text.ts'
import { changeAccess } from '../defs/stored.ts'
import type { FileFlags } from '../users.ts'
import { brokerOf, limitMs } from './broker.ts'
import { changeUsers, fileOf, readUsers } from './file.ts'
import { noOldPassword } from './old-passwords.ts'
import { proofsOfBroker } from './proofs.ts'

type User = Pick<UserSummary, 'name' | 'password' | 'scram' | 'tenant' | 'groups'>

/** The users file, or the store. */
interface Target {
  readonly name: string
  readonly call: ApiCall
  read(): Promise<readonly User[]>
  preview?(users: readonly User[]): Promise<void>
  /** @returns the number of changed users */
  dropPasswords(users: readonly User[]): Promise<number>
}

const reasons = {
  password: 'with a device that last used a password',
  unknown: 'with a device whose method is unknown, or with clients that have no fixed client ID',
  other: 'with a device that last used another method',
  shared: 'with a client that used it in the last week and has no device of its own, such as an AMQP backend',
  dashboard: 'that can log in to the dashboard',
  none: 'without a device that has connected',
}

/** `godwit users passwd --certificate --migrated`. */
export async function dropMigratedPasswords(isStored: boolean, flags: FileFlags, io: Io): Promise<void> {
  const target = await (isStored ? storeTarget : fileTarget)(flags, io)
  if (!(await proofsOfBroker(target.call)).includes('certificate'))
    throw new CliError(Exit.refused, 'no password was removed, because the broker has no auth.certificate')
  const targets = [target, ...(namesStore(flags) ? [] : await otherTarget(isStored, target.call, flags, io))]
  const plans = await Promise.all(targets.map(plan))
  const elsewhere = plans.map((one) => one.elsewhere).reduce((all, one) => all.intersection(one))
  await noteElsewhere(elsewhere, target.call, io)
  for (const [at, one] of targets.entries()) await dropFrom(one, plans[at]!, flags, io)
}

/** The other place of the broker's users, if it has any. */
async function otherTarget(isStored: boolean, call: ApiCall, flags: FileFlags, io: Io): Promise<Target[]> {
  const { file, total } = await call(api.access.users, { stored: true, limit: 1 })
  if (isStored) return file !== undefined && isLocal(flags, io) ? [await fileTarget({ ...flags, file }, io)] : []
  return total > 0 ? [await storeTarget({ ...flags, ...nodeOf(flags, io.env), stored: true }, io)] : []
}

async function dropFrom(target: Target, { migrated, kept }: Plan, flags: FileFlags, io: Io): Promise<void> {
  for (const [reason, text] of Object.entries(reasons)) {
    const users = kept.get(reason)
    if (users) note(io, `keeping the password of ${plural(users.length, 'user')} ${text}: ${examples(users)}`)
  }
  if (migrated.length === 0) return note(io, `no password to remove in ${target.name}`)
  await target.preview?.(migrated)
  const what = `the password of ${plural(migrated.length, 'user')} whose devices all use certificates`
  if (flags.dryRun) return note(io, `would remove ${what}: ${examples(migrated)}`)
  await confirm(io, `Remove ${what} (${examples(migrated)})?`, flags.yes)
  // Users and devices may have changed while the command waited for an answer.
  const confirmed = new Set(migrated.map(({ name }) => name))
  const current = (await plan(target)).migrated.filter(({ name }) => confirmed.has(name))
  note(io, `removed the password of ${plural(await target.dropPasswords(current), 'user')}`)
}

interface Plan {
  readonly migrated: readonly User[]
  readonly kept: ReadonlyMap<string, readonly User[]>
  /** The names whose devices all use certificates, but which the target does not have. */
  readonly elsewhere: ReadonlySet<string>
}

/** @throws CliError if the registry may lack devices */
async function plan(target: Target): Promise<Plan> {
  const all = await target.read()
  const users = all.filter(hasPassword)
  const {
    incomplete,
    certificate,
    password,
    unknown,
    other,
    shared = [],
    dashboard = [],
  } = await target.call(api.access.authentication, {})
  if (incomplete.length > 0)
    throw new CliError(
      Exit.failure,
      `keeping all passwords (${plural(users.length, 'user')}), because the device registry is incomplete: ${incomplete.join('; ')}`,
    )
  const byMethod = { certificate, password, unknown, other, shared, dashboard }
  const methods = new Map(Object.entries(byMethod).flatMap(([method, names]) => names.map((name) => [name, method])))
  const kept = Map.groupBy(users, ({ name }) => methods.get(name) ?? 'none')
  const elsewhere = new Set(certificate).difference(new Set(all.map(({ name }) => name)))
  return { migrated: kept.get('certificate') ?? [], kept, elsewhere }
}

function hasPassword({ password, scram }: User): boolean {
  return password !== null || scram
}

/** Says how to remove the passwords that this command cannot reach. */
async function noteElsewhere(names: ReadonlySet<string>, call: ApiCall, io: Io): Promise<void> {
  if (names.size === 0) return
  const listed = new Map<string, User & { readOnly: boolean; source: string }>()
  // The users of files come first, and hide stored users with the same name.
  for (const user of await allOf((page) => call(api.access.users, page)))
    if (names.has(user.name) && !listed.has(user.name)) listed.set(user.name, user)
  const withPassword = [...listed.values()].filter(hasPassword)
  const inFiles = withPassword.filter(({ readOnly }) => readOnly)
  for (const [users, where, remedy] of [
    [inFiles.filter(({ source }) => source === 'users'), 'in the users file', 'name it with --file, without --stored'],
    [inFiles.filter(({ source }) => source === 'mosquitto'), 'in the password_file', 'see docs/guides/mosquitto.md'],
    [
      [...names].filter((name) => !listed.has(name)).map((name) => ({ name })),
      "outside the broker's user list",
      'if auth.sql has their passwords, set their hashes to NULL in the database',
    ],
  ] as const)
    if (users.length > 0)
      note(io, `skipping ${plural(users.length, 'migrated user')} ${where} (${examples(users)}): ${remedy}`)
}

function examples(users: readonly Pick<User, 'name'>[]): string {
  return firstNames(users.map(({ name }) => name))
}

async function fileTarget(flags: FileFlags, io: Io): Promise<Target> {
  const file = fileOf(flags, io)
  const client = await brokerOf(file, flags, io)
  let users: User[] | undefined
  return {
    name: file,
    call: client.within(limitMs),
    read: () => Promise.resolve((users ??= [...readUsers(file)].map((entry) => userSummary(entry)))),
    async dropPasswords(migrated) {
      let names: string[] = []
      await changeUsers(file, (text) => {
        const present = text.users
        names = migrated.map(({ name }) => name).filter((name) => present.has(name))
        for (const name of names) text.set(name, { certificate: true, password: null, scram: null, ...noOldPassword })
      })
      await applyChanges([usersChange(file, names)], flags, io)
      return names.length
    },
  }
}

async function storeTarget(flags: FileFlags, io: Io): Promise<Target> {
  const call = await storeCalls(flags, io)
  const withoutPassword = ({ name, tenant, groups }: User) => {
    const affiliation = definedOnly({ tenant: tenant ?? undefined, groups: groups.length > 0 ? groups : undefined })
    return { name, user: { certificate: true, ...affiliation } }
  }
  const change = (users: readonly User[], dryRun: boolean) =>
    changeAccess(call, { users: users.map(withoutPassword), dryRun }, io)
  return {
    name: 'the built-in database',
    call,
    async read() {
      const users = await allOf((page) => call(api.access.users, page))
      // The devices of such a name belong to the user in the file.
      const inFiles = new Set(users.filter(({ readOnly }) => readOnly).map(({ name }) => name))
      return users.filter(({ name }) => !inFiles.has(name))
    },
    preview: async (users) => showPreview(await change(users, true), io),
    dropPasswords: (users) => change(users, false).then(() => users.length),
  }
}
