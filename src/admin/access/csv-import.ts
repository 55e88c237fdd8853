import type { z } from 'zod'
import { isGeneratedPassword } from '../../clients/access/login/generated-password.ts'
import { fromStored, toStored } from '../../clients/access/login/no-password.ts'
import { keepOldFault, untilAfter, withoutOldPassword } from '../../clients/access/login/old-password.ts'
import type { StoredUser } from '../../clients/access/stored-access.ts'
import { api, type ApiCall } from '../api/index.ts'
import { keepOldSeconds } from '../api/keep-old.ts'
import type { CsvUserOutcome, LineProblem, userCsvContract } from '../api/user-csv.ts'
import {
  entryOf,
  givenHash,
  isChange,
  needsPassword,
  type PlannedUser,
  planUser,
  replacesPassword,
} from '../../fleet/devices/csv/plan.ts'
import type { PasswordHasher, Random } from '../../base/host.ts'
import { malformed, notPossible } from '../http/problem.ts'
import type { AccessInUse } from '../routes/access.ts'
import { refusal } from './changes.ts'

//   rows ─▶ compared with the stored users ─▶ hashed ─▶ stored ─▶ attributes

type ImportSpec = typeof userCsvContract.import
type ImportBody = z.output<ImportSpec['body']>
type ImportRow = ImportBody['users'][number]
type ImportAnswer = z.input<ImportSpec['answer']>

export interface CsvImportParts {
  readonly access: () => AccessInUse
  readonly hasher: PasswordHasher
  readonly random: Random
}

interface RowChange extends PlannedUser {
  readonly isGenerated: boolean
}

/**
 * Imports a batch of rows. Passwords are hashed one after the other, so that log-ins get their turn in between.
 * @param wallMs the present Unix time
 * @throws AdminProblem
 */
export async function importCsvRows(
  parts: CsvImportParts,
  body: ImportBody,
  call: ApiCall,
  wallMs: number,
): Promise<ImportAnswer> {
  const { dryRun, keepOld } = body
  const until = keepOld === undefined ? undefined : untilAfter(keepOldSeconds(keepOld), wallMs)
  const { changes, faults } = await planned(parts, body).catch(refusal)
  if (faults[0] && !dryRun) throw malformed(`line ${faults[0].line}: ${faults[0].message}`)
  if (faults[0]) return { users: [], faults }
  // Before anything is stored, because attributes can be refused too.
  const attributes = body.users.flatMap(({ name, user }) =>
    user.attributes ? [{ name, values: user.attributes }] : [],
  )
  const { changedAttributes = [] } = await call(api.access.importUsers, { attributes, dryRun: true })

  const users = []
  for (const change of changes) {
    const [name, user] = entryOf(change, await secretsOf(parts, change, dryRun).catch(refusal), until)
    users.push({ name, user })
  }
  for (const { row, old } of changes)
    if (JSON.stringify(old) !== JSON.stringify(fromStored(parts.access().stored.users.get(row.name))))
      throw notPossible(`the user ${JSON.stringify(row.name)} was changed during the import`)
  const { preview } = users.length > 0 ? await call(api.access.apply, { users, dryRun }) : { preview: undefined }
  if (!dryRun && attributes.length > 0) await call(api.access.importUsers, { attributes })

  const others = changedAttributes.filter((name) => !changes.some(({ row }) => row.name === name))
  const outcomes = [
    ...changes.map((change) => outcomeOf(change, until !== undefined)),
    ...others.map((name) => ({ name, change: 'attributes' as const })),
  ]
  return { users: outcomes, faults, ...(preview && { preview }) }
}

async function planned(
  parts: CsvImportParts,
  body: ImportBody,
): Promise<{ changes: RowChange[]; faults: LineProblem[] }> {
  const { access, hasher, random } = parts
  const { replace, generate, rotate, keepOld } = body
  if (rotate && !(replace && generate)) throw malformed('rotate: requires replace and generate')
  const rotates = replace && generate && (rotate || keepOld !== undefined)
  const changes: RowChange[] = []
  const faults: LineProblem[] = []
  const names = new Set<string>()
  for (const given of body.users) {
    const { line, name, user } = given
    if (names.has(name)) throw malformed(`users: ${JSON.stringify(name)} is given twice`)
    names.add(name)
    const { password, certificate, tenant, groups } = user
    const row = { line, name, password, certificate, tenant, groups, attributes: new Map<string, string>() }
    const old = fromStored(access().stored.users.get(name))
    const plan = await planUser(row, old, { hasher, random, rotates })
    const message = faultOf(access(), given, plan, body)
    if (message !== undefined) faults.push({ line, message })
    else if (isChange(plan)) changes.push({ ...plan, isGenerated: user.generated || password === undefined })
  }
  return { changes, faults }
}

function faultOf(
  access: AccessInUse,
  { name, user }: ImportRow,
  plan: PlannedUser,
  body: ImportBody,
): string | undefined {
  if (access.users?.has(name) || access.mosquitto?.has(name)) return `"${name}" is defined in a file: change it there`
  if (user.generated && !isGeneratedPassword(user.password))
    return `the password of "${name}" is marked as generated, but does not have the format of a generated password`
  if (!body.generate && needsPassword(plan.row, plan.old))
    return `"${name}" has no password: add one, set a "certificate" column to true, or choose to generate passwords; import a device behind a gateway after its first report`
  if (!isChange(plan)) return undefined
  if (plan.old && !body.replace)
    return `"${name}" already exists with a different password, tenant or groups: remove the row, or choose to replace existing users`
  if (plan.old && !plan.keepsPassword && body.keepOld !== undefined) {
    const isRotating = access.stored.oldPasswords.validRotation(name, plan.old) !== undefined
    const fault = keepOldFault(name, isRotating ? plan.old : withoutOldPassword(plan.old))
    if (fault !== undefined) return fault
  }
  const [, entry] = entryOf(plan, givenHash(plan) ?? placeholder)
  const fault = access.stored.userFault(name, toStored(entry))
  return fault && `"${name}": ${fault}`
}

/** A dry run needs only some new hash, and real ones take time. */
const placeholder: StoredUser = {
  password: `$6$${Buffer.alloc(12).toString('base64')}$${Buffer.alloc(64).toString('base64')}`,
}

async function secretsOf({ access }: CsvImportParts, change: RowChange, dryRun: boolean): Promise<StoredUser> {
  if (change.keepsPassword) return {}
  return givenHash(change) ?? (dryRun ? placeholder : access().stored.secretsOf(change.password, change.isGenerated))
}

function outcomeOf(change: RowChange, keepsOld: boolean): CsvUserOutcome {
  const { row, old, password, keepsPassword } = change
  const locksOut = !keepsOld && replacesPassword(change)
  const isNew = row.password === undefined && !keepsPassword
  return { name: row.name, change: old ? 'changed' : 'new', ...(isNew && { password }), ...(locksOut && { locksOut }) }
}
