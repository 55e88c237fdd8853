import { type DeviceContext, hasEnded } from './context.ts'
import type { AttributeChanges, DeviceName } from './device.ts'
import { deviceKey, nameOf } from './keys.ts'
import { sortedByName } from './merge.ts'
import { isTypeName } from './reported-types.ts'
import { type DeviceRow, emptyRow, type RowAttribute, rowText } from './row.ts'
import { attributeLimits } from './states.ts'

/** Adds the attributes of a row to `values`, without the hidden ones. */
export function valuesOf(
  { attributes }: Pick<DeviceRow, 'attributes'>,
  values = new Map<string, string>(),
): Map<string, string> {
  for (const { name, value } of attributes) if (value !== undefined && !isTypeName(name)) values.set(name, value)
  return values
}

/** Returns the row itself if no value changes. New attributes beyond the limit are left out. */
export function withAttributes(context: DeviceContext, row: DeviceRow, changes: AttributeChanges): DeviceRow {
  const byName = new Map<string, RowAttribute>(row.attributes.map((one) => [one.name, one]))
  let count = valuesOf(row).size
  let hasChanged = false
  // Removals come first, because they make room.
  for (const [name, value] of [...changes].sort(([, a], [, b]) => Number(a !== undefined) - Number(b !== undefined))) {
    const known = byName.get(name)
    const added = isTypeName(name) ? 0 : Number(value !== undefined) - Number(known?.value !== undefined)
    if (known?.value === value || (added > 0 && count >= attributeLimits.count)) continue
    count += added
    byName.set(name, { name, value, atMs: Math.max(Math.floor(context.clock.wall()), (known?.atMs ?? 0) + 1) })
    hasChanged = true
  }
  if (!hasChanged) return row
  const attributes = sortedByName([...byName.values()])
  if (attributes.length <= 2 * attributeLimits.count) return { ...row, attributes }
  // Removed attributes would pile up. A row that replaces all other versions does not need them.
  const { removedMs } = context.table.tombstoneOf(row)
  return { ...row, removedMs, attributes: attributes.filter(({ value }) => value !== undefined) }
}

/** Whether the entry is that of a user that has never connected, whose devices may come with any id. */
export function meansUser({ table }: DeviceContext, name: DeviceName): boolean {
  if (name.id !== name.user) return false
  const { connection, report } = table.get(deviceKey(name)) ?? emptyRow
  return connection === undefined && report === undefined
}

/** The row to build on. A new user inherits nothing from a deleted one with its name. */
export function currentRow(context: DeviceContext, key: string): DeviceRow {
  const row = context.table.get(key)
  if (row === undefined) return emptyRow
  return hasEnded(context, nameOf(key).user, row.account) ? context.table.tombstoneOf(row) : row
}

/** See `Devices.setAttributes`. */
export function changeAttributes(context: DeviceContext, key: string, changes: AttributeChanges): string | undefined {
  const { table, users } = context
  const row = currentRow(context, key)
  const problem = problemOf(valuesOf(row), changes)
  if (problem !== undefined) return problem
  const next = withAttributes(context, row, changes)
  if (next === row) return undefined
  const [added] = [...changes].find(([, value]) => value !== undefined) ?? []
  if (added !== undefined && table.fill >= 1) return `${added}: the device registry is full; raise memory.limitBytes`
  const { user } = nameOf(key)
  const account = row.account || (user === undefined ? '' : users.accountOf(user))
  table.set(key, { ...next, account, isEstablished: true })
  return undefined
}

function problemOf(values: Map<string, string>, changes: AttributeChanges): string | undefined {
  const { count, nameChars, valueChars } = attributeLimits
  for (const [name, value] of changes) if (value === undefined) values.delete(name)
  for (const [name, value] of changes) {
    if (value === undefined) continue
    if (name === '' || name.length > nameChars) return `${name}: a name must have 1 to ${nameChars} characters`
    if (isTypeName(name)) return `${name}: a name cannot begin with U+0003`
    if (value.length > valueChars) return `${name}: a value may have at most ${valueChars} characters`
    if (rowText(name) !== name || rowText(value) !== value)
      return `${name}: U+0001, U+0002 and halves of surrogate pairs are not allowed`
    if (!values.has(name) && values.size >= count)
      return `${name}: a device or user may have at most ${count} attributes`
    values.set(name, value)
  }
  return undefined
}
