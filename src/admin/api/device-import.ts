import { api, type ApiCall } from './index.ts'
import type { CsvDeviceRow, LineProblem } from './user-csv.ts'

// The import of an export of the list of devices, or of an inventory, for the command and the dashboard.

export interface DeviceImportOutcome {
  readonly changedDevices: string[]
  readonly faults: LineProblem[]
  readonly warnings: LineProblem[]
  unknownDevices: number
  /** The rows that name a device. */
  readonly deviceLines: number[]
}

/** A row of a list of users. */
export interface InventoryRow {
  readonly line: number
  readonly name: string
  readonly password?: string | undefined
  readonly certificate?: boolean | undefined
  readonly tenant?: string | undefined
  readonly groups?: readonly string[] | undefined
  readonly attributes: CsvDeviceRow['attributes']
}

/** What a list of users means for the devices behind gateways. */
export interface Inventory extends Pick<DeviceImportOutcome, 'changedDevices' | 'faults' | 'warnings'> {
  /** For `importDeviceRows`. */
  readonly devices: readonly CsvDeviceRow[]
  /** The rows from which no user is imported. */
  readonly takenLines: ReadonlySet<number>
}

export const noInventory: Inventory = {
  devices: [],
  takenLines: new Set(),
  changedDevices: [],
  faults: [],
  warnings: [],
}

const batchRows = 1000
/** The broker parses a request in one step, while its clients wait. */
const batchChars = 200_000

export async function importDeviceRows(
  call: ApiCall,
  rows: readonly CsvDeviceRow[],
  dryRun: boolean,
  inventory?: true,
): Promise<DeviceImportOutcome & { readonly userLines: number[] }> {
  const sum: DeviceImportOutcome = { changedDevices: [], faults: [], warnings: [], unknownDevices: 0, deviceLines: [] }
  const userLines: number[] = []
  for (let at = 0; at < rows.length;) {
    const devices: CsvDeviceRow[] = []
    for (let chars = 0; at < rows.length && devices.length < batchRows && chars < batchChars; at++) {
      devices.push(rows[at]!)
      chars += JSON.stringify(rows[at]).length
    }
    const answer = await call(api.userCsv.import, { devices, dryRun, inventory })
    sum.changedDevices.push(...(answer.changedDevices ?? []))
    sum.faults.push(...answer.faults)
    sum.warnings.push(...(answer.warnings ?? []))
    sum.unknownDevices += answer.unknownDevices ?? 0
    sum.deviceLines.push(...(answer.deviceLines ?? []))
    userLines.push(...(answer.userLines ?? []))
  }
  return { ...sum, userLines }
}

/**
 * Finds the rows that name devices behind gateways. These never log in, so a user would list each a second time. It changes nothing.
 * @param generates a row without a password can become a user
 */
export async function readInventory(
  call: ApiCall,
  rows: readonly InventoryRow[],
  generates: boolean,
): Promise<Inventory> {
  const all = rows.map(({ line, name, tenant, attributes }) => ({ line, id: name, tenant, attributes }))
  const tried = await importDeviceRows(call, all, true, true)
  const [ofDevices, ofUsers] = [new Set(tried.deviceLines), new Set(tried.userLines)]
  if (ofDevices.size === 0) return noInventory
  const { changedDevices, faults, warnings } = tried
  const takenLines = new Set<number>()
  for (const { line, name, password, certificate, groups } of rows) {
    const warn = (text: string): void => void warnings.push({ line, message: `${JSON.stringify(name)} ${text}` })
    const isUser = password !== undefined || certificate === true || ofUsers.has(line)
    if (ofDevices.has(line)) {
      if (isUser)
        warn('is both a device behind a gateway and a user; remove that user unless it connects to the broker itself')
      else takenLines.add(line)
      if (!isUser && groups) warn('is behind a gateway, so its group comes only from devices.topics')
    } else if (!isUser && generates) warn('becomes a user, as no gateway has reported for it')
    else if (!isUser) {
      warn('is skipped, as it has no password and no gateway has reported for it; import it after its first report')
      takenLines.add(line)
    }
  }
  return { devices: all.filter(({ line }) => ofDevices.has(line)), takenLines, changedDevices, faults, warnings }
}
