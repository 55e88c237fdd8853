import type { z } from 'zod'
import { userCsvContract } from '../api/user-csv.ts'
import { CsvLimitError, type CsvLimits, csvLimitsWithin } from '../../fleet/devices/csv/limits.ts'
import { EncodingError, textPieces } from '../../base/platform/files/read-file.ts'
import { lazyModule } from '../../base/platform/process/descriptors.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { inSlices, linesOf, serial, type SliceClock } from '../../base/util/steps.ts'
import { type CsvImportParts, importCsvRows } from '../access/csv-import.ts'
import { importDevices } from '../devices/device-import.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { malformed } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import type { AdminServices } from '../services.ts'

const loadReader = lazyModule(() => import('../../fleet/devices/csv/reader.ts'))

/** The import of a CSV file of users, or of an export of the list of devices. */
export function userCsvRoutes(parts: CsvImportParts, services: AdminServices, scans: DeviceScans): readonly Route[] {
  const { clock, memory } = services
  /** The limits are for one file at a time. */
  const inTurn = serial()
  return bind(userCsvContract, {
    read: ({ body }) => inTurn(() => read(body.content, csvLimitsWithin(memory.limitBytes), clock)).catch(explained),
    async import({ body, call }) {
      if (body.devices === undefined) return importCsvRows(parts, body, call, clock.wall())
      if (body.users.length > 0) throw malformed('devices: specify either users or devices')
      const { devices: rows, inventory = false, dryRun } = body
      const { deviceLines, ...outcome } = await importDevices(services, scans, rows, { inventory, dryRun })
      if (!inventory) return { users: [], ...outcome }
      const { users, mosquitto, stored } = parts.access()
      const ofUsers = rows.filter(({ id }) => users?.has(id) || mosquitto?.has(id) || stored.users.get(id))
      return { users: [], ...outcome, deviceLines, userLines: ofUsers.map(({ line }) => line) }
    },
  })
}

function explained(error: unknown): never {
  if (!(error instanceof CsvLimitError)) throw error
  throw malformed(`${error.message}, which is this broker's upload limit: use godwit users import`)
}

async function read(
  base64: string,
  limits: CsvLimits,
  clock: SliceClock,
): Promise<z.input<typeof userCsvContract.read.answer>> {
  if (Buffer.byteLength(base64, 'base64') > limits.bytes)
    throw new CsvLimitError(`the file exceeds ${Math.floor(limits.bytes / 1024)} KiB`)
  const { text, guessedEncoding } = decoded(Buffer.from(base64, 'base64'))
  checkLines(text, limits)
  const { users, devices, attributes, faults, warnings } = await inSlices(
    (await loadReader()).readCsvUsers(text, false, limits),
    clock,
  )
  const rows = (faults.length > 0 ? [] : users).map(
    ({ line, name, password, certificate, tenant, groups, attributes }) => ({
      line,
      name,
      user: definedOnly({
        password,
        certificate,
        tenant,
        groups: groups && [...groups],
        attributes: attributes.size > 0 ? Object.fromEntries(attributes) : undefined,
      }),
    }),
  )
  return {
    users: rows,
    ...(devices && { devices: faults.length > 0 ? [] : [...devices] }),
    attributes: [...attributes],
    faults: [...faults],
    warnings: [...warnings],
    guessedEncoding,
  }
}

function decoded(bytes: Buffer): { text: string; guessedEncoding: boolean } {
  // The signatures of ZIP archives (xlsx, ods, numbers) and of xls.
  if (['504b0304', 'd0cf11e0'].includes(bytes.toString('hex', 0, 4)))
    throw malformed('the file is a workbook: save its sheet as CSV, and import that file')
  let guessedEncoding = false
  try {
    const text = [...textPieces([bytes], () => (guessedEncoding = true))].join('')
    return { text, guessedEncoding }
  } catch (error) {
    throw error instanceof EncodingError ? malformed(`the file cannot be read: ${error.message}`) : error
  }
}

function checkLines(text: string, { lines, lineChars }: CsvLimits): void {
  let count = 0
  for (const line of linesOf([text.trimEnd()])) {
    if (++count > lines) throw new CsvLimitError(`the file has more than ${lines} lines`)
    if (line.length > lineChars) throw new CsvLimitError(`line ${count} has more than ${lineChars} characters`)
  }
}
