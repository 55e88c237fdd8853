import { join } from 'node:path'
import type { StoredToken } from '../../../admin/callers/stored-tokens.ts'
import { clock } from '../../../base/platform/host.ts'
import { type KeptRow, readKeptAccess } from '../../../base/platform/files/kept-access.ts'
import { banIn, banTargetText, isActiveBan, type StoredBan } from '../../../clients/access/bans/bans.ts'
import { isPasswordUse } from '../../../clients/access/login/password-uses.ts'
import { ruleText } from '../../../clients/access/rules/rules.ts'
import type { StoredRule } from '../../../clients/access/stored-access.ts'
import { entryOf, valueOfRow } from '../../../coordination/collections/collection-row.ts'
import { Collections } from '../../../coordination/collections/collections.ts'
import { tombstoneMs } from '../../../fleet/devices/retention.ts'
import { MemoryStore } from '../../../store/memory-store.ts'
import { asError } from '../../../base/message/reason.ts'
import { withStore } from '../store/open.ts'
import { configuredLimits, laterOwners } from './later-owners.ts'

// Finds what has taken access away since a backup. What has granted access is not kept, so a restore still undoes that.

const tables = [
  'stored-users',
  'removed-users',
  'used-passwords',
  'listed-names',
  'stored-rules',
  'bans',
  'past-bans',
  'api-tokens',
] as const
type Table = (typeof tables)[number]

/** Users and rules of another broker say nothing about those of the backup, even if they have the same names. A token has a unique key. */
const tablesOfOtherStore: readonly Table[] = ['bans', 'past-bans', 'api-tokens']

export interface LaterAccess {
  readonly rows: readonly KeptRow[]
  /** One for each change that an operator has made. */
  readonly lines: readonly string[]
  /** Why some changes may be missing. */
  readonly doubt: string | undefined
}

interface Change {
  readonly table: Table
  readonly key: string
  /** With the history of both stores. */
  readonly row: string
  readonly before: object | undefined
  readonly after: object | undefined
}

/** Compares a backup with the data that it will replace. Neither may be in use. @param createdMs when the backup was made */
export async function laterAccess(backup: string, data: string, createdMs: number): Promise<LaterAccess> {
  const pending = readKeptAccess(data)
  const saved = await readAccess(join(backup, 'data'))
  const current = await readAccess(data)
  const isSameStore = current.storeId === saved.storeId
  // The merge of a cluster tells which side is newer.
  const merged = new Collections(new MemoryStore(), clock)
  const changes = tables.flatMap((table) => {
    const { rows } = merged.of(table)
    const ofBackup = saved.rows.get(table)
    const ofCurrent = isSameStore || tablesOfOtherStore.includes(table) ? current.rows.get(table) : undefined
    const later = [...(ofCurrent ?? []), ...pending.flatMap(([of, ...row]) => (of === table ? [row] : []))]
    for (const [key, row] of later) {
      const known = ofBackup?.get(key)
      if (known === row) continue
      if (known !== undefined) rows.receive(key, known)
      rows.receive(key, row)
    }
    return [...rows]
      .filter(([key, row]) => row !== ofBackup?.get(key))
      .map(([key, row]): Change => ({
        table,
        key,
        row,
        before: valueOfRow(ofBackup?.get(key)),
        after: valueOfRow(row),
      }))
  })
  const replacements = replacementsOfRules(changes.filter(({ table }) => table === 'stored-rules'))
  const kept = changes.filter((change) => isKept(change) || replacements.has(change))
  const tokenRows = [saved, current].flatMap(({ rows }) => [...(rows.get('api-tokens')?.values() ?? [])])
  const tokenLimits = tokenRows.flatMap((row) => valueOfRow<StoredToken>(row)?.rights.limit ?? [])
  const limits = saved.storeId === undefined ? [] : [...tokenLimits, ...configuredLimits(data)]
  const mayLackTombstones = current.fault === undefined && clock.wall() - createdMs > tombstoneMs
  const owners = await laterOwners(
    join(backup, 'data'),
    isSameStore ? { path: data, mayLackTombstones } : undefined,
    limits,
    pending,
  )
  return {
    rows: [...kept.map(({ table, key, row }): KeptRow => [table, key, row]), ...owners.rows],
    lines: [...kept.flatMap((change) => lineOf(change) ?? []), ...owners.lines].sort(),
    // An interrupted restore has read the data before it moved it.
    doubt: pending.length > 0 && current.storeId === undefined ? undefined : current.fault,
  }
}

interface StoredAccessRows {
  readonly storeId?: number
  readonly rows: ReadonlyMap<Table, ReadonlyMap<string, string>>
  readonly fault: string | undefined
}

/** Unusable data is the usual reason for a restore, so no fault stops it. */
function readAccess(data: string): Promise<StoredAccessRows> {
  return withStore(data, ({ folder, store }): StoredAccessRows => {
    const rowsOf = (table: Table): Map<string, string> => {
      const rows = store.tables.get(table)
      return new Map([...(rows?.keys() ?? [])].map((key) => [key, rows!.get(key) as string]))
    }
    const fault = store.damage.length > 0 ? 'parts of it are damaged' : undefined
    return { storeId: folder.storeId, rows: new Map(tables.map((table) => [table, rowsOf(table)])), fault }
  }).catch((error: unknown) => ({ rows: new Map(), fault: asError(error).message }))
}

function isKept({ table, before, after }: Change): boolean {
  // A new password revokes the old one, and a change of the groups or the tenant revokes permissions.
  if (table === 'stored-users') return before !== undefined || after === undefined
  if (table === 'stored-rules') return after ? effectOf(after) === 'deny' : effectOf(before) === 'allow'
  if (table === 'api-tokens') return after === undefined
  if (table !== 'bans') return true
  const ban = after as StoredBan | undefined
  return ban !== undefined && !ban.automatic && isActiveBan(ban, clock.wall())
}

function effectOf(rule: object | undefined): StoredRule['effect'] | undefined {
  return (rule as StoredRule | undefined)?.effect
}

/** An edited rule has a new key. Without its new form, the removal of an allow rule would take away more than the edit did. */
function replacementsOfRules(changes: readonly Change[]): ReadonlySet<Change> {
  const byKey = new Map(changes.map((change) => [change.key, change]))
  const found = new Set(changes.filter(({ before, after }) => after === undefined && effectOf(before) === 'allow'))
  // The loop also visits the rules that it adds.
  for (const { row } of found)
    for (const [, successor = ''] of entryOf(row, {}).endings)
      if (byKey.has(successor)) found.add(byKey.get(successor)!)
  return found
}

function lineOf({ table, key, before, after }: Change): string | undefined {
  if (JSON.stringify(before) === JSON.stringify(after)) return undefined
  if (table === 'stored-users') return after ? `changed the password or settings of user ${key}` : `removed user ${key}`
  if (table === 'removed-users') return `removed user ${key} from the files`
  if (table === 'used-passwords') return isPasswordUse(key) ? undefined : `ended the old password of user ${key}`
  if (table === 'api-tokens') return `revoked the token ${(before as StoredToken).name}`
  if (table === 'bans') return `banned ${banTargetText(banIn(after as StoredBan))}`
  if (table !== 'stored-rules') return undefined
  return `${after ? 'added' : 'removed'} the rule ${ruleText((after ?? before) as StoredRule)}`
}
