import { type DeviceLimit, limitAttributes } from '../../../admin/api/device-limit.ts'
import { readConfigPath } from '../../../base/platform/files/config-path.ts'
import type { KeptRow } from '../../../base/platform/files/kept-access.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { addCount } from '../../../base/util/add-count.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { kindOf, nameOf, userKey } from '../../../fleet/devices/keys.ts'
import { decodeRow, emptyRow, encodeRow, type RowAttribute } from '../../../fleet/devices/row.ts'
import { parseFile } from '../../../node/config/file.ts'
import { plural } from '../../support/text.ts'
import { withStore } from '../store/open.ts'
import { isRegularFile } from './named-files.ts'

// Finds the devices that have left a device limit since a backup, such as those that have passed to another customer.

interface LaterOwners {
  readonly rows: readonly KeptRow[]
  readonly lines: readonly string[]
}

/**
 * @param saved the data directory of the backup
 * @param current undefined: it is unreadable, or that of another broker
 * @param pending what an earlier restore has kept, if no broker has started since
 */
export async function laterOwners(
  saved: string,
  current: string | undefined,
  limits: readonly DeviceLimit[],
  pending: readonly KeptRow[],
): Promise<LaterOwners> {
  const names = new Set(limits.flatMap(limitAttributes))
  if (names.size === 0) return { rows: [], lines: [] }
  const before = await readRows(saved, names)
  const later = current === undefined ? new Map<string, string>() : await readRows(current, names)
  for (const [table, key, row] of pending) if (table === 'devices') later.set(key, row)
  const rows: KeptRow[] = []
  const counts = new Map<string, number>()
  for (const [key, text] of later) {
    const { user, tenant } = nameOf(key)
    const [own, ofUser] = [key, userKey(user ?? '', tenant)].map((one) => {
      const row = before.get(one)
      return row === undefined ? undefined : decodeRow(row)
    })
    const old = [...(own?.attributes ?? []), ...(ofUser?.attributes ?? [])]
    const attributes = decodeRow(text).attributes.filter((one) => names.has(one.name) && replaces(one, old))
    if (attributes.length === 0) continue
    for (const { name } of attributes) addCount(counts, name, 1)
    // A row with another `removedMs` would not merge with that of the backup.
    rows.push(['devices', key, own ? encodeRow({ ...emptyRow, removedMs: own.removedMs, attributes }) : text])
  }
  const lines = Array.from(counts, ([name, count]) => `changed the attribute ${name} of ${plural(count, 'device')}`)
  return { rows, lines }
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

/** The rows of devices and users that have, or had, one of these attributes. */
function readRows(data: string, names: ReadonlySet<string>): Promise<Map<string, string>> {
  return withStore(data, ({ store }) => {
    const table = store.tables.get('devices')
    const rows = new Map<string, string>()
    for (const key of table?.keys() ?? []) {
      if (kindOf(key) !== 'device' && kindOf(key) !== 'user') continue
      const row = table!.get(key) as string
      if (decodeRow(row).attributes.some(({ name }) => names.has(name))) rows.set(key, row)
    }
    return rows
  })
}
