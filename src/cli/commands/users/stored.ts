import { affectsClients, importPasswordFile } from '../../../admin/api/access-changes.ts'
import { api, type InputOf } from '../../../admin/api/index.ts'
import { random } from '../../../base/platform/host.ts'
import { generatePassword } from '../../../clients/access/login/generated-password.ts'
import { located, previewed, showPreview, storeCalls } from '../../support/access/store.ts'
import { AdminRefusal } from '../../support/admin/client.ts'
import { type ListFlags, showList } from '../../support/admin/list.ts'
import { confirm, confirmOnTerminal } from '../../support/confirm.ts'
import { type Io, note } from '../../support/io.ts'
import { numbers } from '../../support/output.ts'
import { Progress } from '../../support/progress.ts'
import { plural } from '../../support/text.ts'
import type { AddUserFlags, FileFlags, ImportUsersFlags, ListUsersFlags, PasswdFlags } from '../users.ts'
import { columns, passwordFileUsers } from './actions.ts'
import type { ImportedFile } from './import.ts'
import { noteKept, untilOf } from './old-passwords.ts'
import { getsPassword, newPassword, showBeforeRotation, showGenerated, warnOfNoCertificates } from './password.ts'
import { noteFingerprints, proofsOfBroker, warnOfProofs } from './proofs.ts'
import { storedAmong } from './place.ts'

// The commands of `godwit users` for the store of a running broker.

export async function list(flags: ListUsersFlags, io: Io): Promise<void> {
  const { search, group } = flags
  const source = {
    head: 'SOURCE',
    plain: (row: { readOnly: boolean }) => (row.readOnly ? 'file, read-only' : 'stored'),
  }
  await showList(api.access.users, { search, group }, [...columns, source], await located(flags, io.env), io)
}

export async function add(name: string, flags: AddUserFlags, io: Io): Promise<void> {
  const call = await storeCalls(flags, io)
  const { certificate, generate, tenant, group: groups } = flags
  const password = generate || !getsPassword(flags) ? undefined : await newPassword(flags, io)
  const added = await call(api.access.addUser, {
    name,
    password,
    certificate,
    generatePassword: certificate && generate,
    tenant,
    groups,
  })
  note(io, `${name} was added to the built-in database`)
  showGenerated(added.password, io)
  // An enrol token cannot read the methods, and the command must not fail because of a warning.
  const proofs = await proofsOfBroker(call).catch(() => undefined)
  if (proofs === undefined) return
  if ((password ?? generate) === undefined && !proofs.includes('certificate')) warnOfNoCertificates(io)
  warnOfProofs(proofs, 'listed', [name], io)
}

export async function passwd(name: string, flags: PasswdFlags, io: Io): Promise<void> {
  const secret = await secretOf(flags, io)
  const { keepOld } = flags
  const hasScram = keepOld !== undefined && (await listed(name, flags, io))?.scram === true
  const changed = await update({ name, ...secret, keepOld }, `the password of ${name}`, flags, io).catch(withEndOldHint)
  if (changed === 0) return note(io, `${name} already has this password`)
  noteKept('the', untilOf(flags), hasScram, io)
  warnOfProofs(await proofsOfBroker(await storeCalls(flags, io)), 'password', [name], io)
}

async function secretOf(flags: PasswdFlags, io: Io) {
  if (!flags.generate) return { password: await newPassword(flags, io) }
  // The answer of the broker can be lost, see `showBeforeRotation`.
  return flags.keepOld === undefined
    ? { generatePassword: true }
    : { password: generatePassword(random), generated: true }
}

export async function dropPassword(name: string, flags: FileFlags, io: Io): Promise<void> {
  const call = await storeCalls(flags, io)
  const change = (dryRun: boolean) => call(api.access.updateUser, { name, certificate: true, password: null, dryRun })
  if (!(await proofsOfBroker(call)).includes('certificate')) warnOfNoCertificates(io)
  if (await previewed(change, { question: `Remove the password of ${name}?`, asks: 'if-affected' }, flags, io))
    note(io, `${name} now authenticates only with a certificate`)
}

export async function endOld(name: string, flags: FileFlags, io: Io): Promise<void> {
  const user = await listed(name, flags, io)
  if (user && !user.oldPassword) return note(io, `${name} has no old password`)
  const call = await storeCalls(flags, io)
  const change = (dryRun: boolean) => call(api.access.updateUser, { name, endOld: true, dryRun })
  if (await previewed(change, { question: `Revoke the old password of ${name}?`, asks: 'if-affected' }, flags, io))
    note(io, `the old password of ${name} was revoked`)
}

async function listed(name: string, flags: FileFlags, io: Io) {
  return (await storedAmong([name], await storeCalls(flags, io))).get(name)
}

function withEndOldHint(error: unknown): never {
  if (error instanceof AdminRefusal && error.error === 'has-old-password')
    error.message += ' with godwit users passwd --end-old'
  throw error
}

export async function update(fields: InputOf<typeof api.access.updateUser>, what: string, flags: FileFlags, io: Io) {
  const call = await storeCalls(flags, io)
  const change = (dryRun: boolean) => {
    if (fields.generated && !dryRun) showBeforeRotation(fields.password!, io)
    return call(api.access.updateUser, { ...fields, dryRun })
  }
  const done = await previewed(change, { question: `Change ${what}?`, asks: 'if-affected' }, flags, io)
  if (done?.changed) note(io, `${what} was changed`)
  showGenerated(done?.password, io)
  return done?.changed
}

export async function remove(name: string, flags: FileFlags, io: Io): Promise<void> {
  const call = await storeCalls(flags, io)
  const change = async (dryRun: boolean) => {
    const result = await call(api.access.deleteUser, { name, dryRun })
    // Before the question, because the registry forgets the devices of a removed user.
    const proofs = dryRun ? await proofsOfBroker(call) : []
    warnOfProofs(proofs, 'removed', [name], io)
    if (proofs.includes('certificate')) await noteFingerprints(call, name, io)
    return result
  }
  const question = `Remove ${name} with its sessions and pending messages?`
  const done = await previewed(change, { question, asks: 'always' }, flags, io)
  const messages = done?.deletedMessages ? ` with ${plural(done.deletedMessages, 'queued message')}` : ''
  if (done) note(io, `${name} was removed${messages}`)
}

export async function importUsers(from: ImportedFile, flags: ImportUsersFlags, io: Io): Promise<void> {
  const call = await storeCalls(flags, io)
  const { replace, keepOld, dryRun } = flags
  const progress = new Progress(io)
  const { size } = passwordFileUsers(from, io)
  const { changed, preview } = await importPasswordFile(call, from.text, {
    replace,
    keepOld,
    dryRun,
    progress: (share, step) => progress.show(() => `${step}: ${Math.floor(share * 100)} %`),
    async confirm({ changed, preview }) {
      progress.end()
      const question = `Import ${plural(changed, 'user')}${replace ? ' and replace the passwords of existing users' : ''}?`
      if (affectsClients(preview)) {
        showPreview(preview, io)
        await confirm(io, question, flags.yes)
      } else if (replace) await confirmOnTerminal(io, question, flags.yes)
    },
  })
    .catch(withEndOldHint)
    .finally(() => progress.end())
  if (dryRun) showPreview(preview, io)
  const users = plural(changed, 'user')
  note(io, dryRun ? `would import ${users} into the built-in database` : `${users} imported into the built-in database`)
  if (keepOld !== undefined && changed > 0)
    noteKept('each', untilOf(flags), (await call(api.access.users, { limit: 1 })).scram === true, io)
  const existing = size - changed
  if (existing > 0) note(io, `${plural(existing, 'user')} already in the built-in database with the same password`)
  warnOfProofs(await proofsOfBroker(call), 'listed', changed, io)
}

export function listGroups(flags: ListFlags & { readonly search?: string }, io: Io): Promise<void> {
  const counts = [
    numbers('USERS', (row: { users: number; readOnlyUsers: number }) => row.users),
    numbers('IN FILES', (row: { users: number; readOnlyUsers: number }) => row.readOnlyUsers),
  ]
  return showList(api.access.groups, { search: flags.search }, ['name', ...counts], flags, io)
}
