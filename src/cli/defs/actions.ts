import { statSync } from 'node:fs'
import { changeOwned } from '../../platform/files/owned-file.ts'
import { applyChanges, definitionsChange, usersChange } from '../admin/apply.ts'
import { withFileFaults } from '../errors.ts'
import { type Column, printRows, type ShowFlags } from '../output.ts'
import { confirm } from '../confirm.ts'
import type { DefsFlags } from '../defs.ts'
import { CliError, Exit, note, usageError, type Io } from '../io.ts'
import { plural } from '../text.ts'
import { escapeControlsInLines } from '../terminal.ts'
import { changesBetween, type DefinitionChange, detailOf } from './definitions.ts'
import { prepareChanges, readDefinitions, readInstallation } from './files.ts'

/** `godwit defs export`. */
export async function exportDefinitions(file: string, flags: DefsFlags, io: Io): Promise<void> {
  const { config, definitions } = readInstallation(flags.config, false, io)
  if (config.values.auth?.mosquitto) note(io, 'the users and rules in the files of auth.mosquitto are not exported')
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
  const { definitions } = readInstallation(flags.config, true, io)
  const changes = changesBetween(definitions, await readDefinitions(file, io))
  if (changes.length === 0) return note(io, 'no differences')
  print(changes, flags, io)
  throw new CliError(Exit.failure, '')
}

/** `godwit defs import`. */
export async function importDefinitions(file: string, flags: DefsFlags, io: Io): Promise<void> {
  const installation = readInstallation(flags.config, true, io)
  const all = changesBetween(installation.definitions, await readDefinitions(file, io))
  const changes = flags.prune ? all : all.filter(({ action }) => action !== 'remove')
  if (changes.length === 0) return note(io, 'nothing to change')
  const write = prepareChanges(installation, changes)
  print(changes, flags, io)
  if (flags.dryRun) return note(io, `would make ${plural(changes.length, 'change')}`)
  const lost = changes.filter(({ action }) => action !== 'add').length
  if (lost > 0) await confirm(io, `Replace or remove ${plural(lost, 'definition')}?`, flags.yes)
  await withFileFaults('import the definitions', write)
  note(io, `made ${plural(changes.length, 'change')}`)
  const users = changes.filter(({ section }) => section === 'users').map(({ name }) => name!)
  const sections = changes.map(({ section }) => section).filter((section) => section !== 'users')
  const parts = [
    ...(users.length > 0 ? [usersChange(installation.usersFile!, users)] : []),
    ...(sections.length > 0 ? [definitionsChange(installation.config, sections)] : []),
  ]
  await applyChanges(parts, flags, io)
}

type ChangeRow = Pick<DefinitionChange, 'action' | 'section' | 'name'> & { readonly detail: string }

function print(changes: readonly DefinitionChange[], flags: ShowFlags, io: Io): void {
  const rows = changes.map((one) => ({
    action: one.action,
    section: one.section,
    name: one.name,
    detail: detailOf(one),
  }))
  printRows(rows, columns, flags, io)
}

const columns: readonly Column<ChangeRow>[] = [
  'action',
  'section',
  'name',
  { head: 'DIFFERENCE', plain: ({ detail }) => detail },
]
