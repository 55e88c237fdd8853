import type { DeviceImportOutcome } from '../api/device-import.ts'
import type { CsvDeviceRow, LineProblem } from '../api/user-csv.ts'
import type { AttributeChanges, Device } from '../../fleet/devices/device.ts'
import { attributeLimits } from '../../fleet/devices/states.ts'
import { inSlices, type Steps } from '../../base/util/steps.ts'
import { refuseStalled } from '../full-disk.ts'
import { malformed } from '../http/problem.ts'
import { type DeviceServices, untilConfirmed } from './device-admin.ts'
import type { DeviceScans } from './scans.ts'
import { choicesText, isOwnedBy } from './selection.ts'

/**
 * Sets the attributes that differ in the rows of an export of the list. It changes no user.
 * @param inventory the rows mean only devices behind gateways
 * @throws AdminProblem for the first fault, unless it is a dry run
 */
export async function importDevices(
  services: DeviceServices,
  scans: DeviceScans,
  rows: readonly CsvDeviceRow[],
  { inventory, dryRun }: { readonly inventory: boolean; readonly dryRun: boolean },
): Promise<DeviceImportOutcome> {
  const { devices, clock, store } = services
  const idsOf = ({ id }: CsvDeviceRow): string[] => (inventory ? spellingsOf(id) : [id])
  const byId = new Map(rows.flatMap(idsOf).map((id) => [id, [] as Device[]]))
  await scans.read({
    names: [...byId.keys()],
    visit(device) {
      // A device that logs in with its own name inherits the attributes of that user.
      if (!inventory || (device.naming === 'topic' && device.id !== device.user)) byId.get(device.id)?.push(device)
    },
  })
  const deviceLines: number[] = []
  const faults: LineProblem[] = []
  const warnings: LineProblem[] = []
  const planned: (readonly [line: number, Device, AttributeChanges])[] = []
  let unknownDevices = 0
  function* plan(): Steps<void> {
    for (const row of rows) {
      const { line, id } = row
      const candidates = idsOf(row).map((one) => byId.get(one)!.filter((device) => isOwnedBy(device, row)))
      const found = candidates.find(({ length }) => length > 0) ?? []
      if (found.length > 0) deviceLines.push(line)
      if (found.length > 1) faults.push({ line, message: choicesText(found) })
      else if (found[0] === undefined) {
        unknownDevices++
        if (!inventory)
          warnings.push({ line, message: `the row was skipped: device ${JSON.stringify(id)} is not in the registry` })
      } else {
        const changes = changesOf(services, found[0], row, warnings)
        const { attributes } = found[0]
        const added = [...changes.keys()].filter((name) => !attributes.has(name)).length
        if (changes.size > 0 && found[0].naming === 'connection')
          warnings.push({
            line,
            message: `the row was skipped: ${JSON.stringify(id)} has a generated or empty client ID, so it has only its user's attributes`,
          })
        else if (added > 0 && attributes.size + added > attributeLimits.count)
          faults.push({ line, message: `a device can have at most ${attributeLimits.count} attributes` })
        else if (changes.size > 0) planned.push([line, found[0], changes])
      }
      yield
    }
  }
  function* write(): Steps<void> {
    for (const [line, device, changes] of planned) {
      const fault = devices.setAttributes(device, changes)
      if (fault !== undefined) throw malformed(`line ${line}: ${fault}`)
      yield
    }
  }
  await inSlices(plan(), clock)
  if (!dryRun && faults[0]) throw malformed(`line ${faults[0].line}: ${faults[0].message}`)
  if (!dryRun && planned.length > 0) {
    refuseStalled(store)
    await inSlices(write(), clock)
    await untilConfirmed(services)
  }
  return { changedDevices: planned.map(([, { id }]) => id), faults, warnings, unknownDevices, deviceLines }
}

/** The label of a device has its hexadecimal id in upper case, and most gateways write it in lower case. */
function spellingsOf(id: string): string[] {
  return /^(0x)?[\da-f:-]{12,}$/i.test(id) ? [id, id.toLowerCase(), id.toUpperCase()] : [id]
}

function changesOf(
  { devices }: DeviceServices,
  device: Device,
  { line, attributes }: CsvDeviceRow,
  warnings: LineProblem[],
): AttributeChanges {
  const changes = new Map<string, string>()
  for (const [name, value] of Object.entries(attributes)) {
    const old = device.attribute(name)
    if (!value || value === old?.trim()) continue
    const keep = (why: string): void => void warnings.push({ line, message: `${name} remains ${old}, because ${why}` })
    if (old === undefined) changes.set(name, value)
    else if (devices.isReported(name)) keep('the device reports it')
    else if (/^[+\d.]+$/.test(old) && value === String(Number(old)))
      keep(`a spreadsheet may have shortened it to ${value}: format the column as text`)
    else changes.set(name, value)
  }
  return changes
}
