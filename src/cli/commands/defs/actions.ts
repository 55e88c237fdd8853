import { existsSync, statSync } from 'node:fs'
import type { NewUser } from '../../../admin/access/missing-users.ts'
import { affectsClients } from '../../../admin/api/access-changes.ts'
import type { ApiCall } from '../../../admin/api/index.ts'
import { changeOwned } from '../../../base/platform/files/owned-file.ts'
import { showPreview, storeCalls } from '../../support/access/store.ts'
import { applyChanges, definitionsChange, usersChange } from '../../support/admin/apply.ts'
import { withFileFaults } from '../../support/errors.ts'
import { type Column, printRows, type ShowFlags } from '../../support/output.ts'
import { confirm, confirmOnTerminal } from '../../support/confirm.ts'
import type { DefsFlags } from '../defs.ts'
import { CliError, Exit, type Io, note, usageError, warn } from '../../support/io.ts'
import { escapeControlsInLines, plural } from '../../support/text.ts'
import { checkNoneMissing } from '../users/missing.ts'
import { noteReturning } from '../users/returning.ts'
import { changeUsers } from '../users/file.ts'
import { proofsOfBroker, proofsOfConfig, warnOfProofs } from '../users/proofs.ts'
import { type DefinitionChange, detailOf } from './definitions.ts'
import { changeExchanges, renewQueues } from './exchanges.ts'
import { type Installation, prepareChanges } from './files.ts'
import { compare, filesOf, storedBesideFiles } from './sources.ts'
import { changeStored, readStored } from './stored.ts'

/** `godwit defs export`. */
export async function exportDefinitions(file: string, flags: DefsFlags, io: Io): Promise<void> {
  const files = await filesOf(flags, false, io)
  const stored = files ? await storedBesideFiles(flags, io) : await readStored(await storeCalls(flags, io))
  const definitions = { ...files?.definitions, ...stored }
  if (files?.config.values.auth?.mosquitto) note(io, 'the users and rules in the auth.mosquitto files are not exported')
  const text = escapeControlsInLines(`${JSON.stringify({ schemaVersion: 1, ...definitions }, undefined, 2)}\n`)
  if (file === '-') return void io.stdout.write(text)
  await withFileFaults(`write ${file}`, async () => {
    const existing = statSync(file, { throwIfNoEntry: false })
    if (existing && !existing.isFile()) throw usageError(`${file} is not a regular file; - stands for stdout`)
    if (existing) await confirm(io, `Replace ${file}?`, flags.yes)
    await changeOwned(file, () => text)
  })
  note(io, `wrote ${file}`)
}

/** `godwit defs diff`. */
export async function diffDefinitions(file: string, flags: DefsFlags, io: Io): Promise<void> {
  const { ofFiles, ofStore, warnings = [] } = await compare(file, flags, io)
  for (const warning of warnings) warn(io, warning)
  const changes = ofFiles.concat(ofStore)
  if (changes.length === 0) return note(io, 'no differences')
  print(changes, flags, io)
  throw new CliError(Exit.failure, '')
}

/** `godwit defs import`. */
export async function importDefinitions(file: string, flags: DefsFlags, io: Io): Promise<void> {
  const { files, call, warnings = [], expiring = [], ...all } = await compare(file, flags, io)
  const isWanted = ({ action }: DefinitionChange): boolean => flags.prune === true || action !== 'remove'
  const [ofFiles, ofStore] = [all.ofFiles.filter(isWanted), all.ofStore.filter(isWanted)]
  const changes = ofFiles.concat(ofStore)
  if (changes.length === 0) {
    if (!flags.dryRun) await createUsersFile(files, io)
    if (call && !flags.dryRun) await renewQueues(call, expiring)
    for (const warning of warnings) warn(io, warning)
    return note(io, 'nothing to change')
  }
  const write = ofFiles.length > 0 ? prepareChanges(files!, ofFiles) : undefined
  let readmits = false
  if (files?.usersFile !== undefined) {
    const added = ofFiles.filter(({ section, action }) => section === 'users' && action === 'add')
    const users = added.map(({ name, after }) => [name, after] as NewUser)
    const ofFile = { ...flags, file: files.usersFile }
    await checkNoneMissing(users, ofFile, io)
    readmits = await noteReturning(
      users.map(([name]) => name),
      ofFile,
      io,
    )
  }
  const preview = call && (await changeStored(call, ofStore, true, io))
  if (call) await changeExchanges(call, ofStore, true, io)
  const isFelt = preview !== undefined && affectsClients(preview)
  print(changes, flags, io)
  for (const warning of warnings) warn(io, warning)
  await warnOfUsers(changes, files, call, io)
  if (isFelt) showPreview(preview, io)
  if (flags.dryRun) return note(io, `would make ${plural(changes.length, 'change')}`)
  const lost = changes.filter(({ action }) => action !== 'add').length
  if (lost > 0) await confirm(io, `Replace or remove ${plural(lost, 'definition')}?`, flags.yes)
  else if (isFelt || readmits) await confirm(io, `Add ${plural(changes.length, 'definition')}?`, flags.yes)
  else if (warnings.length > 0)
    await confirmOnTerminal(io, `Import with ${plural(warnings.length, 'warning')}?`, flags.yes)
  if (write) await withFileFaults('import the definitions', write)
  await createUsersFile(files, io)
  if (call) await changeStored(call, ofStore, false, io)
  // A binding may need a queue of the configuration.
  if (files && write) await applyFiles(files, ofFiles, flags, io)
  const leftOut = call ? await changeExchanges(call, ofStore, false, io) : 0
  if (call) await renewQueues(call, expiring)
  note(io, `made ${plural(changes.length - leftOut, 'change')}`)
}

/** Covers the users that are added, enabled or removed, or get another password. */
async function warnOfUsers(
  changes: readonly DefinitionChange[],
  files: Installation | undefined,
  call: ApiCall | undefined,
  io: Io,
): Promise<void> {
  type User = { readonly password?: string; readonly disabled?: boolean } | undefined
  const users = changes.filter(({ section }) => section === 'users' || section === 'storedUsers')
  if (users.length === 0) return
  const proofs = files ? proofsOfConfig(files.config) : await proofsOfBroker(call!)
  const named = (test: (before: User, after: User) => unknown): string[] =>
    users.filter(({ before, after }) => test(before as User, after as User)).map(({ name }) => name!)
  const opened = named(
    (old, next) => next && !next.disabled && (!old || old.disabled || old.password !== next.password),
  )
  const removed = named((_, next) => !next)
  warnOfProofs(proofs, 'listed', opened, io)
  warnOfProofs(proofs, 'pruned', removed, io)
}

async function applyFiles(
  files: Installation,
  ofFiles: readonly DefinitionChange[],
  flags: DefsFlags,
  io: Io,
): Promise<void> {
  const users = ofFiles.filter(({ section }) => section === 'users').map(({ name }) => name!)
  const sections = ofFiles.map(({ section }) => section).filter((section) => section !== 'users')
  const parts = [
    ...(users.length > 0 ? [usersChange(files.usersFile!, users)] : []),
    ...(sections.length > 0 ? [definitionsChange(files.config, sections)] : []),
  ]
  await applyChanges(parts, flags, io)
}

/** A broker does not start without the users file that it names, also if all clients log in by certificate. */
async function createUsersFile(files: Installation | undefined, io: Io): Promise<void> {
  const file = files?.usersFile
  if (file === undefined || existsSync(file)) return
  await withFileFaults(`write ${file}`, () => changeUsers(file, () => {}))
  note(io, `wrote ${file}, without users`)
}

type ChangeRow = Pick<DefinitionChange, 'action' | 'section' | 'name'> & { readonly detail: string }

function print(changes: readonly DefinitionChange[], flags: ShowFlags, io: Io): void {
  const rows = changes.flatMap((change) => {
    const { action, section, name, details = [detailOf(change)] } = change
    return details.map((detail) => ({ action, section, name, detail }))
  })
  printRows(rows, columns, flags, io)
}

const columns: readonly Column<ChangeRow>[] = [
  'action',
  'section',
  'name',
  { head: 'DIFFERENCE', plain: ({ detail }) => detail },
]
