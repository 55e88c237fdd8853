import { type DeviceLimit, limitAttributes } from '../../../admin/api/device-limit.ts'
import { readConfigPath } from '../../../base/platform/files/config-path.ts'
import type { KeptRow } from '../../../base/platform/files/kept-access.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { addCount } from '../../../base/util/add-count.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { kindOf, nameOf, userKey } from '../../../fleet/devices/keys.ts'
import { sortedByName } from '../../../fleet/devices/merge.ts'
import {
  decodeRow,
  type DeviceRow,
  emptyRow,
  encodeRow,
  isTombstone,
  type RowAttribute,
} from '../../../fleet/devices/row.ts'
import { parseFile } from '../../../node/config/file.ts'
import { plural } from '../../support/text.ts'
import { withStore } from '../store/open.ts'
import { isRegularFile } from './named-files.ts'

// Finds the devices that have left a device limit since a backup, such as those that were removed or have passed to another customer.

interface LaterOwners {
  readonly rows: readonly KeptRow[]
  readonly lines: readonly string[]
}

/** The data that a backup replaces. */
interface CurrentData {
  readonly path: string
  /** It is undamaged, and the backup is older than a tombstone gets, so a row that it lacks may have been removed. */
  readonly mayLackTombstones: boolean
}

/**
 * @param saved the data directory of the backup
 * @param current undefined: it is unreadable, or that of another broker
 * @param pending what an earlier restore has kept, if no broker has started since
 */
export async function laterOwners(
  saved: string,
  current: CurrentData | undefined,
  limits: readonly DeviceLimit[],
  pending: readonly KeptRow[],
): Promise<LaterOwners> {
  const names = new Set(limits.flatMap(limitAttributes))
  if (names.size === 0) return { rows: [], lines: [] }
  const before = await readRows(saved, names, (key, owned) => owned.has(userKeyOf(key)))
  const later = current ? await readRows(current.path, names, (key) => before.has(key)) : new Map<string, string>()
  for (const [table, key, row] of pending) if (table === 'devices') later.set(key, row)
  const rows: KeptRow[] = []
  const counts = new Map<string, number>()
  let removed = 0
  for (const key of new Set([...later.keys(), ...(current?.mayLackTombstones ? before.keys() : [])])) {
    const [own, ofUser, now] = [before.get(key), before.get(userKeyOf(key)), later.get(key)].map((row) =>
      row === undefined ? undefined : decodeRow(row),
    )
    const isReplaced = own !== undefined && (now === undefined || now.removedMs > own.removedMs)
    if (isReplaced && now && isTombstone(now) && kindOf(key) === 'device') {
      rows.push(['devices', key, later.get(key)!])
      removed++
      continue
    }
    const old = [...(own?.attributes ?? []), ...(ofUser?.attributes ?? [])]
    const changed = [...(now?.attributes ?? []), ...(isReplaced ? removalsOf(own, now) : [])]
    const attributes = sortedByName(changed.filter((one) => names.has(one.name) && replaces(one, old)))
    if (attributes.length === 0) continue
    for (const { name } of attributes) addCount(counts, name, 1)
    // A row with another `removedMs` would not merge with that of the backup.
    rows.push([
      'devices',
      key,
      own ? encodeRow({ ...emptyRow, removedMs: own.removedMs, attributes }) : later.get(key)!,
    ])
  }
  const lines = Array.from(counts, ([name, count]) => `changed the attribute ${name} of ${plural(count, 'device')}`)
  return { rows, lines: removed > 0 ? [...lines, `removed ${plural(removed, 'device')} from the registry`] : lines }
}

function userKeyOf(key: string): string {
  const { user = '', tenant } = nameOf(key)
  return userKey(user, tenant)
}

/** A row that has replaced another one does not record which attributes it has dropped. */
function removalsOf(old: DeviceRow, now: DeviceRow | undefined): RowAttribute[] {
  return old.attributes
    .filter(({ name }) => !now?.attributes.some((one) => one.name === name))
    .map(({ name, atMs }) => ({ name, atMs: atMs + 1, value: undefined }))
}

/** The limits in `admin.groups`, in the configuration of the last start. */
export function configuredLimits(data: string): DeviceLimit[] {
  const source = readConfigPath(data)
  if (source === undefined || !isRegularFile(source)) return []
  const groups = attempt(() => parseFile(source, readText(source), []))?.values.admin?.groups
  return Object.values(groups ?? {}).filter((entry) => typeof entry !== 'string')
}

/** @param old the attributes of the device in the backup, and then those of its user */
function replaces({ name, value, atMs }: RowAttribute, old: readonly RowAttribute[]): boolean {
  const valid = old.find((one) => one.name === name && one.value !== undefined)
  return valid !== undefined && valid.value !== value && valid.atMs < atMs
}

/** The rows of devices and users that have, or had, one of these attributes, and those that `isAlsoNeeded` selects. */
function readRows(
  data: string,
  names: ReadonlySet<string>,
  isAlsoNeeded: (key: string, owned: ReadonlySet<string>) => boolean,
): Promise<Map<string, string>> {
  return withStore(data, ({ store }) => {
    const table = store.tables.get('devices')
    const rowAt = (key: string): string => table!.get(key) as string
    const keys = [...(table?.keys() ?? [])].filter((key) => kindOf(key) === 'device' || kindOf(key) === 'user')
    const owned = new Set(keys.filter((key) => decodeRow(rowAt(key)).attributes.some(({ name }) => names.has(name))))
    return new Map(keys.filter((key) => owned.has(key) || isAlsoNeeded(key, owned)).map((key) => [key, rowAt(key)]))
  })
}
