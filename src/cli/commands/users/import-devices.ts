import { importDeviceRows, type Inventory, noInventory, readInventory } from '../../../admin/api/device-import.ts'
import type { CsvUser, CsvUsers } from '../../../fleet/devices/csv/reader.ts'
import { storeCalls } from '../../support/access/store.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { countText, plural } from '../../support/text.ts'
import type { ImportUsersFlags } from '../users.ts'
import { reportLines } from './import.ts'
import type { AttributeTarget } from './import-attributes.ts'

/** `godwit users import` for an export of the list of devices. @throws CliError */
export async function importDevices(
  path: string,
  { devices: rows = [], warnings }: CsvUsers,
  flags: ImportUsersFlags,
  io: Io,
): Promise<void> {
  note(io, `${path} is a device registry export, so only attributes are imported and users are unchanged`)
  const call = await storeCalls(flags, io)
  const tried = await importDeviceRows(call, rows, true)
  reportLines(path, tried.faults, [...warnings, ...tried.warnings], io)
  if (tried.unknownDevices === rows.length)
    throw new CliError(
      Exit.notFound,
      'none of these devices is in the registry; to add their users, use --generate FILE',
    )
  const { changedDevices } = flags.dryRun ? tried : await importDeviceRows(call, rows, false)
  note(io, `${flags.dryRun ? 'would change' : 'changed'} the attributes of ${plural(changedDevices.length, 'device')}`)
}

/** Asks the broker which rows of a list of users name devices behind gateways. @throws CliError */
export async function inventoryOf(
  rows: readonly CsvUser[],
  target: AttributeTarget,
  generates: boolean,
): Promise<Inventory> {
  if (rows.every(({ attributes }) => attributes.size === 0)) return noInventory
  try {
    const given = rows.map((row) => ({ ...row, attributes: Object.fromEntries(row.attributes) }))
    return await readInventory(await target.connect(), given, generates)
  } catch (error) {
    if (error instanceof CliError && target.isOptional) return noInventory
    throw error
  }
}

/** Gives the devices behind gateways the attributes of their rows. @throws CliError */
export async function importInventory(
  inventory: Inventory,
  target: AttributeTarget,
  { dryRun }: ImportUsersFlags,
  io: Io,
): Promise<void> {
  const { devices } = inventory
  if (devices.length === 0) return
  const { changedDevices } = dryRun ? inventory : await importDeviceRows(await target.connect(), devices, false, true)
  const count = `${countText(changedDevices.length)} of ${plural(devices.length, 'device')}`
  note(io, `${dryRun ? 'would change' : 'changed'} the attributes of ${count} behind gateways, which need no user`)
}
